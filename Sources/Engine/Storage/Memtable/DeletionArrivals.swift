// SPDX-License-Identifier: Apache-2.0

internal import Model
internal import Synchronization

/// The bounds of the deletion times that a shard's memtables have got, which another thread collects.
final class DeletionArrivals: Sendable {
    private let earliest: Atomic<Int64> = Atomic(.max)
    private let latestWrite: Atomic<Int64> = Atomic(.min)

    /// The bounds move about once a second, so most calls only read them.
    func note(_ times: DeletionTimes) {
        if times.earliest < earliest.load(ordering: .relaxed) { earliest.min(times.earliest, ordering: .relaxed) }
        if times.latestWrite > latestWrite.load(ordering: .relaxed) { latestWrite.max(times.latestWrite, ordering: .relaxed) }
    }

    var earliestUntaken: Int64 { earliest.load(ordering: .relaxed) }

    /// The bounds since the last call, without `maxTimestamp`.
    func take() -> DeletionTimes {
        var times = DeletionTimes()
        times.earliest = earliest.exchange(.max, ordering: .relaxed)
        times.latestWrite = latestWrite.exchange(.min, ordering: .relaxed)
        return times
    }
}
