// SPDX-License-Identifier: Apache-2.0

internal import Model
internal import Synchronization

/// The bounds of the deletion times that a shard's memtables have got, which another thread collects.
final class DeletionArrivals: Sendable {
    private let earliest: Atomic<Int64> = Atomic(.max)
    private let latestWrite: Atomic<Int64> = Atomic(.min)
    /// The earliest time that was taken and that the horizons may not cover yet, and the number of takes.
    private let taken: Mutex<(earliest: Int64, count: Int)> = Mutex((.max, 0))

    /// The bounds move about once a second, so most calls only read them.
    func note(_ times: DeletionTimes) {
        if times.earliest < earliest.load(ordering: .relaxed) { earliest.min(times.earliest, ordering: .relaxed) }
        if times.latestWrite > latestWrite.load(ordering: .relaxed) { latestWrite.max(times.latestWrite, ordering: .relaxed) }
    }

    var earliestUntaken: Int64 { earliest.load(ordering: .relaxed) }

    /// The earliest time for which the horizon of an absence may still move back.
    var earliestPending: Int64 { taken.withLock { min($0.earliest, earliestUntaken) } }

    var takeCount: Int { taken.withLock { $0.count } }

    /// Of the times taken, only those from `start` on stay pending. It does nothing if a further take has followed.
    func release(before start: Int64, takeCount: Int) {
        taken.withLock { if $0.count == takeCount { $0.earliest = start } }
    }

    /// The bounds since the last call, without `maxTimestamp`.
    func take() -> DeletionTimes {
        var times = DeletionTimes()
        taken.withLock { taken in
            times.earliest = earliest.exchange(.max, ordering: .relaxed)
            taken = (min(taken.earliest, times.earliest), taken.count + 1)
        }
        times.latestWrite = latestWrite.exchange(.min, ordering: .relaxed)
        return times
    }
}
