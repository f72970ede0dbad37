// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// A deletion or an expired cell.
///
/// Compaction drops both by the same rules.
struct Tombstone {
    /// For an expired cell, the local time is the end of its TTL.
    let deletion: Deletion
    let isExpired: Bool

    /// Visits those of an entry.
    ///
    /// Each bound of a range deletion counts, as in a file's statistics.
    static func forEach(in value: ByteView, now: Int64, _ body: (Tombstone) -> Void) throws(MalformedBytes) {
        guard value.count > 0 else { throw MalformedBytes(offset: 0, expected: "a value") }
        if value[0] & EntryHeader.marker != 0 {
            let marker: RangeMarker = try RangeMarker(value)
            if let deletion = marker.after ?? marker.before { body(Tombstone(deletion: deletion, isExpired: false)) }
            return
        }
        if value[0] & EntryHeader.partitionDeletion != 0 {
            return body(Tombstone(deletion: try EntryHeader.readPartitionDeletion(value), isExpired: false))
        }
        var row: RowFragment = try RowFragment(value)
        if let deletion = row.deletion { body(Tombstone(deletion: deletion, isExpired: false)) }
        var hasExpiredCell: Bool = false
        while let cell = try row.nextCell() {
            guard !cell.isLive(at: now), !cell.isOriginalKey else { continue }
            let isExpired: Bool = cell.flags.contains(.expiring)
            hasExpiredCell = hasExpiredCell || isExpired
            body(Tombstone(deletion: Deletion(timestamp: cell.timestamp, localTime: cell.localTime), isExpired: isExpired))
        }
        // The row's own TTL counts only where no cell stands for it.
        if let liveness = row.liveness, !liveness.isLive(at: now), !hasExpiredCell {
            body(Tombstone(deletion: Deletion(timestamp: liveness.timestamp, localTime: liveness.expiry), isExpired: true))
        }
    }
}
