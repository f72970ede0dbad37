// SPDX-License-Identifier: Apache-2.0

internal import Environment
import Synchronization

/// Gives write timestamps: microseconds since 1970, never the same twice and never going back while the node runs.
///
/// Those of conditional writes don't go back at a restart either. Plain writes begin with the wall clock again, so that
/// one that was years ahead once isn't followed for ever.
package final class WriteClock: Sendable {
    private let clock: any Clock
    private let last = Atomic<Int64>(0)
    private let bound: TimestampBound

    init(_ clock: any Clock, _ bound: TimestampBound) {
        self.clock = clock
        self.bound = bound
    }

    /// The next timestamp.
    package func next() -> Int64 { next(at: clock.microsecondsSinceEpoch()) }

    /// The next timestamp for what has come at a time of the wall clock.
    package func next(at now: Int64) -> Int64 {
        var seen = last.load(ordering: .relaxed)
        while true {
            let next = max(now, seen &+ 1)
            let (exchanged, original) = last.compareExchange(
                expected: seen,
                desired: next,
                ordering: .relaxed
            )
            if exchanged { return next }
            seen = original
        }
    }

    /// The time for what writes nothing. It may be the same twice, but is never in an earlier second than before, so that what
    /// has expired stays so. All shards share the clock: those that only read change it once a second.
    package func now() -> Int64 { now(at: clock.microsecondsSinceEpoch()) }

    /// The same for what has come at a time of the wall clock.
    package func now(at now: Int64) -> Int64 {
        let seen = last.load(ordering: .relaxed)
        if now <= seen { return seen }
        return now / 1_000_000 == seen / 1_000_000 ? now : next(at: now)
    }

    /// The next timestamp of a conditional write, for use in this turn of its shard. Nil if none may be given before
    /// `whenCovered` calls back.
    func nextConditional() -> Int64? {
        let timestamp = nextAfterAll()
        return bound.covers(timestamp) ? timestamp : nil
    }

    /// Calls back when it is worth another try, or with what stands against it.
    func whenCovered(_ done: @escaping @Sendable (String?) -> Void) {
        bound.move(over: nextAfterAll(), done)
    }

    private func nextAfterAll() -> Int64 { bound.next(next()) }
}
