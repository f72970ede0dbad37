// SPDX-License-Identifier: Apache-2.0

internal import Environment
import Synchronization

/// Collects clean-up that nobody waits for, so that many requests share its messages and syncs.
package final class DeferredBatch<Item: Sendable>: Sendable {
    private struct State {
        /// Their timer owns them. Items may refer to the node, and would keep it alive after its executors have stopped.
        weak var items: Collected<[Item]>?
        /// What the timer will do with them.
        weak var run: Collected<@Sendable ([Item]) async -> Void>?
        /// The batches that are in work, by their numbers.
        var running: [Int: Task<Void, Never>] = [:]
        var startedCount: Int = 0
    }

    private let delay: UInt64
    private let state: Mutex<State> = Mutex(State())

    /// - Parameter delay: how long the first item of a batch waits for others, in nanoseconds.
    package init(delay: UInt64) { self.delay = delay }

    /// - Parameter run: gets the whole batch if these are its first items, unless the node stops before.
    package func add(_ new: [Item], on node: Node, run: @escaping @Sendable ([Item]) async -> Void) {
        guard !new.isEmpty else { return }
        let work = Collected<@Sendable ([Item]) async -> Void>(run)
        let (items, isFirst) = state.withLock { state in
            let earlier = state.items
            let items = earlier ?? Collected<[Item]>([])
            items.change { $0 += new }
            state.items = items
            if earlier == nil { state.run = work }
            return (items, earlier == nil)
        }
        guard isFirst else { return }
        node.shards[0].executor.schedule(after: delay) { [self] in withExtendedLifetime(items) { runNow(on: node, work.value) } }
    }

    /// Runs the items that have come so far, and waits for them. Call it before the node stops.
    package func finish(on node: Node) async {
        if let work = state.withLock({ $0.run }) { runNow(on: node, work.value) }
        for task in state.withLock({ Array($0.running.values) }) { await task.value }
    }

    /// Ends the wait of the items that have come so far.
    func runNow(on node: Node, _ run: @escaping @Sendable ([Item]) async -> Void) {
        state.withLock { state in
            let batch: [Item] = state.items.take()?.value ?? []
            guard !batch.isEmpty, !node.transactions.isStopped else { return }
            let number = state.startedCount
            state.startedCount += 1
            state.running[number] = start(number, on: node) { await run(batch) }
        }
    }

    private func start(_ number: Int, on node: Node, _ body: @escaping @Sendable () async -> Void) -> Task<Void, Never> {
        Task(executorPreference: node.shards[0].executor) { [self] in
            await body()
            state.withLock { $0.running[number] = nil }
        }
    }
}
