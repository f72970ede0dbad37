// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Environment
internal import Model
internal import Node
internal import Synchronization

extension Operation {
    /// A waiting write checks its deadline after so many nanoseconds.
    private static let intentWaitStep: UInt64 = 100_000_000

    /// Call it before a plain write reads its documents. It waits for the open transactions that have written them.
    ///
    /// All waits of a command together end after `DocumentSettings.intentWait`. Its write then makes those transactions fail.
    ///
    /// - Parameter ids: partition keys.
    @inline(__always)
    func awaitIntents(on ids: some Sequence<[UInt8]>, in table: TableSchema) async throws(DocumentError) {
        guard !service.node.intents.isEmpty else { return }
        for id in ids {
            while case let left = intentWaitLeft, left > 0,
                let holder = service.node.intents.holder(of: id, in: table, besides: retry?.session)
            {
                let start: UInt64 = service.clock.monotonicNanoseconds()
                _ = await proxy.awaitEnd(of: holder, timeout: min(left, Self.intentWaitStep))
                (outer ?? self).intentWaitTime.add(service.clock.monotonicNanoseconds() - start, ordering: .relaxed)
                try checkDeadline()
            }
        }
    }

    private var intentWaitLeft: UInt64 {
        let limit: UInt64 = service.settings.intentWait
        return limit - min((outer ?? self).intentWaitTime.load(ordering: .relaxed), limit)
    }
}
