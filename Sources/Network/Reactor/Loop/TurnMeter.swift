// SPDX-License-Identifier: Apache-2.0

internal import Glibc

/// A histogram of a loop's turns. A turn lasts from one poll to the next, and no new request is seen meanwhile.
package struct TurnTimes: Sendable {
    /// The upper bounds of the buckets, in nanoseconds; one more bucket has no bound.
    package static let bounds: [UInt64] = [100, 250, 500, 1000, 2500, 5000, 10_000, 25_000, 100_000, 1_000_000].map { $0 * 1000 }

    /// The turns in each bucket, not cumulative.
    package private(set) var counts: [Int] = Array(repeating: 0, count: TurnTimes.bounds.count + 1)
    package private(set) var nanoseconds: UInt64 = 0

    package init() {}

    mutating func note(_ duration: UInt64) {
        counts[Self.bounds.firstIndex { duration <= $0 } ?? Self.bounds.count] += 1
        nanoseconds &+= duration
    }

    package mutating func add(_ other: TurnTimes) {
        for index in counts.indices { counts[index] += other.counts[index] }
        nanoseconds &+= other.nanoseconds
    }
}

/// A turn in which a loop has computed for long.
package struct Stall: Sendable {
    /// How many nanoseconds of CPU time make a turn a stall.
    package static let durationMin: UInt64 = 10_000_000

    package let duration: UInt64
    /// The request that has taken at least half of it, if that is known.
    package let cause: String?
}

/// Measures the turns of a loop.
struct TurnMeter {
    /// Reading the CPU time is a system call, so turns that begin within so many nanoseconds share a reading.
    private static let readingInterval: UInt64 = 2_000_000

    var onStall: ((Stall) -> Void)?
    private(set) var times: TurnTimes = TurnTimes()
    /// When the poll of the current turn has returned.
    private(set) var start: UInt64 = 0
    private var reading: (time: UInt64, cpuTime: UInt64) = (0, 0)
    private var suspect: (duration: UInt64, name: String)?

    private static var cpuTime: UInt64 {
        var time: timespec = timespec()
        // tidy: time: the simulator replaces the event loop, and has no CPU time
        clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time)
        return UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec)
    }

    mutating func begin(at time: UInt64) {
        start = time
        if onStall != nil, time >= reading.time + Self.readingInterval { reading = (time, Self.cpuTime) }
    }

    mutating func blame(_ name: @autoclosure () -> String, for duration: UInt64) {
        if duration >= Stall.durationMin / 2, duration > suspect?.duration ?? 0 { suspect = (duration, name()) }
    }

    /// A thread that only waits for a core has no request to blame, so a stall is judged by its CPU time.
    mutating func end(at time: UInt64) {
        let duration: UInt64 = time - start
        times.note(duration)
        guard duration >= Stall.durationMin / 2 else { return }
        let suspect: (duration: UInt64, name: String)? = suspect.take()
        guard let onStall, case let used = min(Self.cpuTime - reading.cpuTime, duration), used >= Stall.durationMin else { return }
        onStall(Stall(duration: used, cause: suspect.flatMap { 2 * $0.duration >= used ? $0.name : nil }))
    }
}
