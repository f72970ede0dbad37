// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// A limit on concurrent connections, which several ports may share.
package final class ConnectionQuota: Sendable {
    package let limit: Int
    /// Tells an operator where the limit comes from.
    package let origin: String
    private let used: Atomic<Int> = Atomic(0)
    private let refused: Atomic<Int> = Atomic(0)

    package init(limit: Int, origin: String) {
        self.limit = limit
        self.origin = origin
    }

    var count: Int { min(used.load(ordering: .relaxed), limit) }

    /// Counts a connection until `release`; false at the limit.
    func acquire() -> Bool {
        if used.wrappingAdd(1, ordering: .relaxed).newValue <= limit { return true }
        release()
        return false
    }

    /// The connections that its ports have refused, at this limit or at their own.
    package var refusedCount: Int { refused.load(ordering: .relaxed) }

    func noteRefusal() { refused.wrappingAdd(1, ordering: .relaxed) }

    func release() { used.wrappingSubtract(1, ordering: .relaxed) }
}
