// SPDX-License-Identifier: Apache-2.0

internal import Environment
import Synchronization

/// Gives write timestamps: microseconds since 1970 by the wall clock (docs/internals/cluster.md).
///
/// They ascend through small backward steps of the wall clock. After a larger step they return with it, so that a clock that was
/// ahead once is not followed for ever.
package final class WriteClock: Sendable {
    /// How far a timestamp may be ahead of the wall clock and still count as the present, in microseconds. It covers a leap second.
    package static let leadMax: Int64 = 1_000_000

    private let clock: any Clock
    private let planted: PlantedBugs
    private let last = Atomic<Int64>(0)
    private let peak: Atomic<Int64> = Atomic(0)

    init(_ environment: Environment) {
        clock = environment.clock
        planted = environment.planted
    }

    /// The next timestamp.
    package func next() -> Int64 { next(at: clock.microsecondsSinceEpoch()) }

    /// The next timestamp for what has come at a time of the wall clock.
    package func next(at now: Int64) -> Int64 {
        var seen = last.load(ordering: .relaxed)
        while true {
            let next = correctedTime(seen, at: now) ?? max(now, seen &+ 1)
            let (exchanged, original) = last.compareExchange(
                expected: seen,
                desired: next,
                ordering: .releasing
            )
            if exchanged { return next }
            seen = original
        }
    }

    /// The time for what writes nothing. It may be the same twice.
    package func now() -> Int64 { now(at: clock.microsecondsSinceEpoch()) }

    /// The same for what has come at a time of the wall clock.
    package func now(at now: Int64) -> Int64 {
        let seen = last.load(ordering: .acquiring)
        return correctedTime(seen, at: now) ?? max(now, seen)
    }

    /// The latest timestamp that was given before the wall clock was set back; 0 if it never was.
    package var latestBeforeSetBack: Int64 { peak.load(ordering: .relaxed) }

    /// Whether earlier timestamps are ahead of the next one.
    package func isSetBack(at time: Int64? = nil) -> Bool { now(at: time ?? clock.microsecondsSinceEpoch()) <= latestBeforeSetBack }

    /// Notes the timestamp of a write that was stamped just above a stored one, if that was from before the clock was set back.
    package func noteRaised(_ timestamp: Int64) {
        if timestamp <= latestBeforeSetBack + Self.leadMax { peak.max(timestamp, ordering: .relaxed) }
    }

    /// The wall clock's time, if it was set back by more than `leadMax` since the timestamp `seen`.
    @inline(__always)
    private func correctedTime(_ seen: Int64, at time: Int64) -> Int64? { seen &- time > Self.leadMax ? present(behind: seen) : nil }

    @inline(never)
    private func present(behind seen: Int64) -> Int64? {
        guard !planted.contains(.keepFastClock) else { return nil }
        // The caller's time may just be old.
        let present = clock.microsecondsSinceEpoch()
        guard seen &- present > Self.leadMax else { return nil }
        peak.max(seen, ordering: .relaxed)
        return present
    }
}
