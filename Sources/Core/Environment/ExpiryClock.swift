// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// The time by which expired data is deleted. A deletion cannot be undone, so this clock distrusts a wall clock that runs ahead.
package final class ExpiryClock: Sendable {
    /// For how many seconds a forward jump of the wall clock is ignored.
    package enum Delay: Int64 {
        /// For deletions that users wait for.
        case short = 30
        /// For deletions that only save some space.
        case long = 86_400
    }

    /// A period without a jump. Both values are microseconds.
    private struct Period {
        /// The wall clock minus the monotonic clock.
        let offset: Int64
        /// On the monotonic clock.
        var end: Int64
    }

    /// Smaller steps of the wall clock are no jumps, in microseconds.
    private static let jumpMin: Int64 = 1_000_000

    private let clock: any Clock
    /// Both their offsets and their ends ascend.
    private let periods: Mutex<[Period]> = Mutex([])
    private let offsetMax: Atomic<Int64> = Atomic(.max)

    init(_ clock: any Clock) {
        self.clock = clock
        _ = microseconds(.short)
    }

    /// Sets the highest offset from the monotonic clock that other nodes confirm, in microseconds.
    package func limit(toOffset offset: Int64) { offsetMax.store(offset, ordering: .relaxed) }

    /// Seconds since 1970.
    package func seconds(_ delay: Delay) -> Int64 { microseconds(delay) / 1_000_000 }

    /// Microseconds since 1970; never later than the wall clock.
    package func microseconds(_ delay: Delay) -> Int64 {
        periods.withLock { periods in
            // A pause between the two readings can only raise the offset, and the next call undoes that.
            let now = Int64(clock.monotonicNanoseconds() / 1000)
            let offset = clock.microsecondsSinceEpoch() - now
            if !periods.isEmpty { periods[periods.count - 1].end = now }
            periods.removeAll { $0.offset > offset - Self.jumpMin || now - $0.end > Delay.long.rawValue * 1_000_000 }
            periods.append(Period(offset: offset, end: now))
            let trusted = periods.first { now - $0.end <= delay.rawValue * 1_000_000 }?.offset ?? offset
            let confirmed = offsetMax.load(ordering: .relaxed)
            return max(now + (trusted - Self.jumpMin > confirmed ? confirmed : trusted), 0)
        }
    }
}
