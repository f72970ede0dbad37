// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Environment
internal import Model
internal import Node
internal import Synchronization

extension Operation {
    /// A waiting write checks its deadline after so many nanoseconds.
    private static let intentWaitStep: UInt64 = 100_000_000
    /// A node that hangs holds up a change of definitions for so many nanoseconds.
    private static let peerPatience: UInt64 = 1_000_000_000

    /// Call it before a plain write reads its documents. It waits for the open transactions that have written them.
    ///
    /// All waits of a command together end after `DocumentSettings.intentWait`. Its write then makes those transactions fail.
    ///
    /// - Parameter ids: partition keys.
    @inline(__always)
    func awaitIntents(on ids: some Sequence<[UInt8]>, in table: TableSchema) async throws(DocumentError) {
        guard !runtime.node.intents.isEmpty else { return }
        for id in ids {
            while case let left = intentWaitLeft, left > 0,
                let holder = runtime.node.intents.holder(of: id, in: table, besides: retry?.session)
            {
                let start: UInt64 = runtime.clock.monotonicNanoseconds()
                _ = await proxy.awaitEnd(of: holder, timeout: min(left, Self.intentWaitStep))
                (outer ?? self).intentWaitTime.add(runtime.clock.monotonicNanoseconds() - start, ordering: .relaxed)
                try checkDeadline()
            }
        }
    }

    /// Waits for the transactions that have written a collection, or a `DefinitionMark.scope`, by now.
    ///
    /// It gives up after half of their lifetime, since their client may be gone, or be waiting for this very command.
    func awaitTransactions(writing scope: String, of namespace: Namespace) async throws(DocumentError) {
        let end = runtime.clock.monotonicNanoseconds() + runtime.settings.transactionLifetime / 2
        var open = await proxy.openTransactions(writing: scope, timeout: Self.peerPatience)
        var attempt = 0
        while !open.isEmpty, runtime.clock.monotonicNanoseconds() < end {
            attempt += 1
            try await backOff(attempt: attempt)
            open.formIntersection(await proxy.openTransactions(writing: scope, timeout: Self.peerPatience))
        }
        guard !open.isEmpty else { return }
        let name = ExtendedJSON.quoted(namespace.description)
        runtime.settings.notice(
            "A change of \(name) has waited in vain for open transactions, which may now fail; "
                + "end them before create, createIndexes or collMod, or lower document_transaction_lifetime"
        )
    }

    private var intentWaitLeft: UInt64 {
        let limit: UInt64 = runtime.settings.intentWait
        return limit - min((outer ?? self).intentWaitTime.load(ordering: .relaxed), limit)
    }
}
