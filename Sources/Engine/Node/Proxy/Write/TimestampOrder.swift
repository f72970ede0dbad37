// SPDX-License-Identifier: Apache-2.0

internal import Environment
import Synchronization

/// Gives the tracked updates of one call ascending timestamps, so that their events keep their order (`UpdateOptions.isOrdered`).
///
/// Each update first makes closes wait for it, and reports the clock that its timestamp must be above. When all have reported, the
/// first gets a timestamp above all those clocks, and each of the others the next.
///
/// Nobody waits long for an update, because that may itself be waiting for the partitions of this call. Those behind it are *postponed*.
final class TimestampOrder: Sendable {
    private struct State {
        var hasReported: [Bool]
        var missingCount: Int
        var clock: Int64 = 0
        /// The last update that may be written.
        var last: Int = .max
        /// The timestamp of the first update, once it is known.
        var start: Int64?
        var hasTimer: Bool = false
        var waiting: [(shard: Shard, resume: @Sendable () -> Void)] = []
    }

    private let node: Node
    /// How long the replicas' promises are waited for, in nanoseconds.
    private let patience: UInt64
    private let state: Mutex<State>

    init(count: Int, on node: Node) {
        self.node = node
        patience = max(200_000_000, UInt64(count) * 1_500_000)
        state = Mutex(State(hasReported: Array(repeating: false, count: count), missingCount: count))
    }

    /// Nil until all have reported. An update that has reported later must also stay above its own clock.
    func timestamp(of index: Int) -> Int64? { state.withLock { $0.start.map { $0 + Int64(index) } } }

    func isPostponed(_ index: Int) -> Bool { state.withLock { index > $0.last } }

    /// Reports for some updates, and calls `resume` on the shard's executor once they have timestamps.
    ///
    /// - Parameter isPatient: whether the others are sure to report, as on a lone node.
    func arrive(
        _ indices: some Sequence<Int>,
        clock: Int64,
        on shard: Shard,
        isPatient: Bool = false,
        resume: @escaping @Sendable () -> Void
    ) {
        let needsTimer: Bool = state.withLock { state in
            for index in indices where !exchange(&state.hasReported[index], with: true) { state.missingCount -= 1 }
            state.clock = max(state.clock, clock)
            state.waiting.append((shard, resume))
            return !isPatient && state.missingCount > 0 && !exchange(&state.hasTimer, with: true)
        }
        if needsTimer { shard.executor.schedule(after: patience) { [self] in open(isOverdue: true) } }
        open(isOverdue: false)
    }

    /// Goes on without an update, unless it has reported, and postpones those behind it.
    func skip(_ index: Int) {
        state.withLock { state in
            guard !exchange(&state.hasReported[index], with: true) else { return }
            state.missingCount -= 1
            state.last = min(state.last, index)
        }
        open(isOverdue: false)
    }

    private func open(isOverdue: Bool) {
        let waiting: [(shard: Shard, resume: @Sendable () -> Void)] = state.withLock { state in
            if state.start == nil {
                guard state.missingCount == 0 || isOverdue else { return [] }
                let start: Int64 = max(state.clock, node.clock.now()) + 1
                node.clock.raise(to: start + Int64(state.hasReported.count))
                state.start = start
                state.last = min(state.last, state.hasReported.firstIndex(of: false) ?? .max)
            }
            return exchange(&state.waiting, with: [])
        }
        for (shard, resume) in waiting { shard.executor.execute(resume) }
    }
}
