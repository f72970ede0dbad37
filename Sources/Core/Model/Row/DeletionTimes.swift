// SPDX-License-Identifier: Apache-2.0

package import Bytes

/// The bounds of the times in some tombstones and expiring values, which come from the clocks of their writers.
package struct DeletionTimes: Sendable, Equatable {
    /// The earliest start of a grace period, in seconds since 1970.
    package var earliest: Int64 = .max
    /// When the last one was written, in seconds since 1970.
    package var latestWrite: Int64 = .min
    /// The largest timestamp of a tombstone.
    package var maxTimestamp: Int64 = .min

    package init() {}

    package var isEmpty: Bool { earliest == .max }

    package mutating func formUnion(_ other: DeletionTimes) {
        earliest = min(earliest, other.earliest)
        latestWrite = max(latestWrite, other.latestWrite)
        maxTimestamp = max(maxTimestamp, other.maxTimestamp)
    }

    /// Takes note of an entry of a mutation, and returns its latest timestamp.
    package mutating func note(key: ByteView, value: ByteView) throws(MalformedBytes) -> Int64 {
        var oldest = MinTimestamps.max
        guard value[0] & EntryHeader.marker != 0 else { return try oldest.note(allOf: value, deletions: &self) }
        let deletion = try RangeDeletion(start: key, value: value).deletion
        note(deletion)
        return deletion.timestamp
    }

    mutating func note(_ liveness: Liveness) {
        if liveness.ttl != 0 { note(liveness.expiry, ttl: liveness.isTakenBack ? 0 : liveness.ttl) }
    }

    @inline(__always)
    mutating func note(_ cell: Cell) {
        guard cell.flags.hasLocalTime, !cell.isOriginalKey else { return }
        if cell.flags.hasValue { return note(cell.localTime, ttl: cell.ttl) }
        note(Deletion(timestamp: cell.timestamp, localTime: cell.localTime))
    }

    package mutating func note(_ deletion: Deletion) {
        note(deletion.localTime, ttl: 0)
        maxTimestamp = max(maxTimestamp, deletion.timestamp)
    }

    private mutating func note(_ localTime: Int64, ttl: UInt32) {
        earliest = min(earliest, localTime)
        latestWrite = max(latestWrite, localTime &- Int64(ttl))
    }
}
