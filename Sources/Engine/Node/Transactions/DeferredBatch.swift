// SPDX-License-Identifier: Apache-2.0

internal import Environment
import Synchronization

/// Collects clean-up that nobody waits for, so that many requests share its messages and syncs.
package final class DeferredBatch<Item: Sendable>: Sendable {
    private struct State {
        /// Their timer owns them. Items may refer to the node, and would keep it alive after its executors have stopped.
        weak var items: Collected<[Item]>?
    }

    private let delay: UInt64
    private let state: Mutex<State> = Mutex(State())

    /// - Parameter delay: how long the first item of a batch waits for others, in nanoseconds.
    package init(delay: UInt64) { self.delay = delay }

    /// - Parameter run: gets the whole batch if these are its first items, unless the node stops before.
    package func add(_ new: [Item], on node: Node, run: @escaping @Sendable ([Item]) async -> Void) {
        guard !new.isEmpty else { return }
        let (items, isFirst) = state.withLock { state in
            let earlier = state.items
            let items = earlier ?? Collected<[Item]>([])
            items.change { $0 += new }
            state.items = items
            return (items, earlier == nil)
        }
        guard isFirst else { return }
        node.shards[0].executor.schedule(after: delay) { [self] in withExtendedLifetime(items) { runNow(on: node, run) } }
    }

    /// Ends the wait of the items that have come so far.
    func runNow(on node: Node, _ run: @escaping @Sendable ([Item]) async -> Void) {
        let batch: [Item] = state.withLock { $0.items.take()?.value ?? [] }
        guard !batch.isEmpty, !node.transactions.isStopped else { return }
        Task(executorPreference: node.shards[0].executor) { await run(batch) }
    }
}
