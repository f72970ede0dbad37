// SPDX-License-Identifier: Apache-2.0

package import Bytes
internal import Model

/// The bounds of the times in some tombstones and expiring values, which come from the clocks of their writers.
package struct DeletionTimes: Sendable, Equatable {
    /// The earliest start of a grace period, in seconds since 1970.
    package var earliest: Int64 = .max
    /// When the last one was written, in seconds since 1970.
    package var latestWrite: Int64 = .min
    /// The largest timestamp of a tombstone.
    package var maxTimestamp: Int64 = .min

    package init() {}

    /// Reads an entry of a mutation.
    package init(key: ByteView, value: ByteView) throws(MalformedBytes) {
        guard !value.isEmpty else { return }
        if value[0] & EntryHeader.marker != 0 {
            note(try RangeDeletion(start: key, value: value).deletion)
        } else if value[0] & EntryHeader.partitionDeletion != 0 {
            note(try EntryHeader.readPartitionDeletion(value))
        } else {
            var row = try RowFragment(value)
            if let liveness = row.liveness, liveness.ttl != 0 {
                note(liveness.expiry, ttl: liveness.isTakenBack ? 0 : liveness.ttl)
            }
            if let deletion = row.deletion { note(deletion) }
            _ = row.skipPlainCells()
            while let cell = try row.nextCell() {
                if cell.flags.contains(.tombstone) || cell.flags.contains(.collectionDeletion) {
                    note(Deletion(timestamp: cell.timestamp, localTime: cell.localTime))
                } else if cell.flags.hasLocalTime {
                    note(cell.localTime, ttl: cell.ttl)
                }
            }
        }
    }

    package var isEmpty: Bool { self == DeletionTimes() }

    package mutating func formUnion(_ other: DeletionTimes) {
        earliest = min(earliest, other.earliest)
        latestWrite = max(latestWrite, other.latestWrite)
        maxTimestamp = max(maxTimestamp, other.maxTimestamp)
    }

    private mutating func note(_ deletion: Deletion) {
        note(deletion.localTime, ttl: 0)
        maxTimestamp = max(maxTimestamp, deletion.timestamp)
    }

    private mutating func note(_ localTime: Int64, ttl: UInt32) {
        earliest = min(earliest, localTime)
        latestWrite = max(latestWrite, localTime &- Int64(ttl))
    }
}
