// SPDX-License-Identifier: Apache-2.0

internal import Admission

/// A change stream in `listrequests` and `currentOp`, which show it for as long as it is open, also between its batches.
final class ListedStream: RunningRequest {
    /// The `aggregate` that opened it.
    let opener: Invocation

    init(_ opener: Invocation) { self.opener = opener }

    var summary: RequestSummary {
        let own: RequestSummary = opener.summary
        return RequestSummary(.documents, own.requester, table: own.table, shape: "change stream: \(own.shape)")
    }

    var mayIdle: Bool { true }

    func stop(_: StopReason) {
        opener.operation.kill()
        opener.service.cursors.close { $0.operation === opener.operation }
    }
}
