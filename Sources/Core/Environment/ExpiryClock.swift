// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// The time by which expired data is deleted. A deletion cannot be undone, so this clock distrusts a wall clock that runs ahead.
package final class ExpiryClock: Sendable {
    /// For how many seconds a forward jump of the wall clock is ignored.
    package enum Delay: Int64 {
        /// For deletions that can be undone.
        case short = 30
        /// Even then, the clock catches up only at `catchUpRate`.
        case long = 86_400
    }

    /// Follows the wall clock's offset from the boot clock, but its jumps only after a delay. All values are microseconds.
    private struct Follower {
        var offset: Int64
        /// The time on the boot clock up to which it has used its chance to catch up.
        var time: Int64
        /// Ascending offsets, each of which counts if the wall clock has not fallen below it by its time on the boot clock.
        var jumps: [(offset: Int64, due: Int64)] = []

        mutating func observe(_ seen: Int64, at now: Int64, due: Int64, isGradual: Bool) {
            defer { time = now }
            guard abs(seen - offset) >= ExpiryClock.jumpMin else { return self = Follower(offset: seen, time: now) }
            let floor = seen - ExpiryClock.jumpMin
            let earlierDue = jumps.first { $0.offset > floor }?.due
            jumps = jumps.filter { $0.offset <= floor && ($0.offset > offset) == (seen > offset) }
            jumps.append((seen, earlierDue ?? due))
            while let first = jumps.first, first.due <= now {
                if isGradual, first.offset > offset {
                    time = min(max(time, first.due), now)
                    let gain = min(first.offset - offset, (now - time) * ExpiryClock.catchUpRate)
                    offset += gain
                    time += gain / ExpiryClock.catchUpRate
                    if offset < first.offset { return }
                }
                offset = jumps.removeFirst().offset
            }
        }
    }

    /// Smaller steps of the wall clock are no jumps, in microseconds.
    private static let jumpMin: Int64 = 1_000_000
    /// The seconds that it gains on the wall clock in a second. So the harm of a wrong clock does not depend on the size of its error.
    package static let catchUpRate: Int64 = 4
    /// A downtime across a boot looks like a jump. It is ignored until the machine has had so many microseconds to set its clock.
    private static let bootDelay: Int64 = 3_600_000_000
    /// So much of the uptime before a boot's first process counts for catching up. Otherwise short processes would fall ever further behind.
    private static let uptimeCreditMax: Int64 = 6 * 3_600_000_000

    private let clock: any Clock
    private let boot: (any BootClock)?
    private let followers: Mutex<[Delay: Follower]> = Mutex([:])
    private let offsetMax: Atomic<Int64> = Atomic(.max)

    init(_ clock: any Clock) {
        self.clock = clock
        boot = clock as? any BootClock
        _ = microseconds(.short)
    }

    private var monotonicTime: Int64 { Int64(clock.monotonicNanoseconds() / 1000) }
    private var bootTime: Int64 { boot?.microsecondsSinceBoot() ?? monotonicTime }

    /// Sets the highest offset from the monotonic clock that other nodes confirm, in microseconds; `.max` if there are none.
    package func limit(toOffset offset: Int64) { offsetMax.store(offset, ordering: .relaxed) }

    /// The time for deletions that cannot be undone, in microseconds since 1970.
    package var finalMicroseconds: Int64 { microseconds(.long) }

    package var finalSeconds: Int64 { seconds(.long) }

    /// The time for deletions that remove no user's values. It follows a jump that other nodes confirm.
    package var confirmedSeconds: Int64 { seconds(offsetMax.load(ordering: .relaxed) == .max ? .long : .short) }

    /// The seconds of jumps and downtimes that the final time has yet to catch up with.
    package var lagSeconds: Int64 { (clock.microsecondsSinceEpoch() - ownTime(.long)) / 1_000_000 }

    /// Seconds since 1970.
    package func seconds(_ delay: Delay) -> Int64 { microseconds(delay) / 1_000_000 }

    /// Microseconds since 1970; never later than the wall clock.
    package func microseconds(_ delay: Delay) -> Int64 {
        let time = ownTime(delay)
        let limit = offsetMax.load(ordering: .relaxed)
        let confirmed = limit == .max ? time : monotonicTime + limit
        return max(time - Self.jumpMin > confirmed ? confirmed : time, 0)
    }

    private func ownTime(_ delay: Delay) -> Int64 {
        followers.withLock { followers in
            // A pause between the two readings can only raise the offset, and the next call undoes that.
            let now = bootTime
            let seen = clock.microsecondsSinceEpoch() - now
            for kind in [Delay.short, .long] {
                let due = now + kind.rawValue * 1_000_000
                followers[kind, default: Follower(offset: seen, time: now)].observe(
                    seen,
                    at: now,
                    due: due,
                    isGradual: kind == .long
                )
            }
            return now + min(followers[delay]?.offset ?? seen, seen)
        }
    }

    /// What `resume` needs in the next process (docs/internals/cluster.md).
    package var record: String {
        let numbers = followers.withLock { $0[.long] }.map { [bootTime, $0.offset] + $0.jumps.flatMap { [$0.offset, $0.due] } }
        return (["1", boot?.bootID ?? "unknown"] + (numbers ?? []).map(\.description)).joined(separator: " ")
    }

    /// Treats a change of the wall clock since an earlier process as a jump. A malformed record is ignored.
    package func resume(from record: String) {
        let words = record.split(separator: " ").map(String.init)
        let numbers = words.dropFirst(2).compactMap { Int64($0) }.filter { $0.magnitude < 1 << 60 }
        guard words.count >= 4, words[0] == "1", numbers.count == words.count - 2, numbers.count.isMultiple(of: 2) else { return }
        let now = bootTime
        let isSameBoot = words[1] == boot?.bootID && now >= numbers[0]
        let shift = isSameBoot ? 0 : now - numbers[0]
        var follower = Follower(offset: numbers[1] - shift, time: isSameBoot ? numbers[0] : max(now - Self.uptimeCreditMax, 0))
        follower.jumps = stride(from: 2, to: numbers.count, by: 2).map { (numbers[$0] - shift, numbers[$0 + 1] + shift) }
        let due = isSameBoot ? now + Delay.long.rawValue * 1_000_000 : Self.bootDelay
        follower.observe(clock.microsecondsSinceEpoch() - now, at: now, due: due, isGradual: true)
        followers.withLock { [follower] in $0[.long] = follower }
    }
}
