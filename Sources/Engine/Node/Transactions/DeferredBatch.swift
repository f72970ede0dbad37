// SPDX-License-Identifier: Apache-2.0

internal import Environment
import Synchronization

/// Collects clean-up that nobody waits for, so that many requests share its messages and syncs.
package final class DeferredBatch<Item: Sendable>: Sendable {
    private let delay: UInt64
    private let items: Mutex<[Item]> = Mutex([])

    /// - Parameter delay: how long the first item of a batch waits for others, in nanoseconds.
    package init(delay: UInt64) { self.delay = delay }

    /// - Parameter run: gets the whole batch if these are its first items, unless the node stops before.
    package func add(_ new: [Item], on node: Node, run: @escaping @Sendable ([Item]) async -> Void) {
        let isFirst: Bool = items.withLock { items in
            items += new
            return items.count == new.count
        }
        guard isFirst, !new.isEmpty else { return }
        node.shards[0].executor.schedule(after: delay) { [self] in runNow(on: node, run) }
    }

    /// Ends the wait of the items that have come so far.
    func runNow(on node: Node, _ run: @escaping @Sendable ([Item]) async -> Void) {
        let batch: [Item] = items.withLock { exchange(&$0, with: []) }
        guard !batch.isEmpty, !node.transactions.isStopped else { return }
        Task(executorPreference: node.shards[0].executor) { await run(batch) }
    }
}
