// SPDX-License-Identifier: Apache-2.0

internal import Environment

/// Lets the steps of searches run on a shard as far as their memory fits. The others wait in the order of their arrival.
///
/// Steps of each order of size have a lane of their own, so that small and large ones never wait for each other.
/// A lane always runs one step, since the requests that hold the budget may be waiting for it. Used on the shard's executor.
final class SearchQueue: @unchecked Sendable {  // Owner: the shard's executor.
    struct Waiter {
        /// In bytes.
        let size: Int
        let isCancelled: @Sendable () -> Bool
        /// Is told whether the step has got its memory, or was cancelled.
        let resume: @Sendable (Bool) -> Void
    }

    private struct Lane {
        var usedSize: Int = 0
        var waiters: ArraySlice<Waiter> = []
    }

    /// How often it looks for waiters that were cancelled, in nanoseconds.
    private static let pause: UInt64 = 50_000_000

    /// What steps keep for later ones.
    let columns: ColumnCache = ColumnCache()
    private var budget: MemoryBudget = MemoryBudget(size: .max)
    private var laneSize: Int = .max
    private var lanes: [Lane] = [Lane(), Lane(), Lane()]
    private var isWatching: Bool = false

    /// The searches of all shards take at most half of what blocking stages may, which their own sorts need too.
    func draw(on budget: MemoryBudget, shardCount: Int) {
        (self.budget, laneSize) = (budget, budget.limit(of: .stages) / 2 / shardCount / lanes.count)
        columns.draw(on: budget, sizeMax: budget.limit(of: .stages) / 4 / shardCount)
    }

    /// Reserves the memory of a step, unless it must `wait`.
    func enter(size: Int) -> Bool { lanes[Self.lane(of: size)].waiters.isEmpty && reserve(size) }

    func wait(_ waiter: Waiter, on executor: any Executor) {
        lanes[Self.lane(of: waiter.size)].waiters.append(waiter)
        guard !isWatching else { return }
        isWatching = true
        watch(on: executor)
    }

    /// Gives back the memory of a step.
    func leave(size: Int, on executor: any Executor) {
        budget.release(size, for: .stages)
        lanes[Self.lane(of: size)].usedSize -= size
        admit(to: Self.lane(of: size), on: executor)
    }

    private static func lane(of size: Int) -> Int { size <= 128 << 10 ? 0 : size <= 1 << 20 ? 1 : 2 }

    private func reserve(_ size: Int) -> Bool {
        let lane: Int = Self.lane(of: size)
        if lanes[lane].usedSize == 0 {
            budget.take(size, for: .stages)
        } else {
            guard size <= laneSize - lanes[lane].usedSize, budget.reserve(size, for: .stages) else { return false }
        }
        lanes[lane].usedSize += size
        return true
    }

    private func admit(to lane: Int, on executor: any Executor) {
        while let waiter = lanes[lane].waiters.first, reserve(waiter.size) {
            // A slice would keep the waiter and its query.
            lanes[lane].waiters[lanes[lane].waiters.startIndex] = Waiter(size: 0, isCancelled: { true }, resume: { _ in })
            lanes[lane].waiters.removeFirst()
            executor.execute { [resume = waiter.resume] in resume(true) }
        }
    }

    private func watch(on executor: any Executor) {
        executor.schedule(after: Self.pause) { [self] in
            for lane in lanes.indices {
                var left: ArraySlice<Waiter> = []
                for waiter in lanes[lane].waiters {
                    if waiter.isCancelled() {
                        executor.execute { [resume = waiter.resume] in resume(false) }
                    } else {
                        left.append(waiter)
                    }
                }
                lanes[lane].waiters = left
                admit(to: lane, on: executor)
            }
            isWatching = lanes.contains { !$0.waiters.isEmpty }
            if isWatching { watch(on: executor) }
        }
    }
}
