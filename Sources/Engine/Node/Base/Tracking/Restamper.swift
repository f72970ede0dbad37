// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model
internal import Storage

/// Gives the rows of a group's parts the timestamp of their commit. Its buffers serve many parts.
struct Restamper: ~Copyable {
    private var row: ByteWriter = ByteWriter(capacity: 512)
    /// The key and the cell of a history row, which both have its timestamp.
    private var historyKey: ByteWriter = ByteWriter(capacity: 0)
    private var historyCell: ByteWriter = ByteWriter(capacity: 0)

    mutating func append(
        _ mutation: [UInt8],
        in tracked: TrackedKeyspace?,
        time: Int64,
        to writer: inout MutationWriter
    ) throws(MalformedBytes) {
        var keepsTimestamps = false
        var lastTable: UUID?
        try MutationReader.forEachEntry(of: mutation) { (table, key, value) throws(MalformedBytes) in
            if table != lastTable { writer.begin(table: table) }
            lastTable = table
            let isHistory = table == tracked?.history.storageID
            if keepsTimestamps, !isHistory { return writer.add(key: key, value: value) }
            row.removeAll()
            historyKey.removeAll()
            if table == tracked?.locks.storageID {
                keepsTimestamps = try RowFragment(value).deletion?.timestamp == TrackedKeyspace.keptTimestamps
                PartitionVersion(time: time, cellTime: keepsTimestamps ? PartitionVersion(value).cellTime : time).append(to: &row)
            } else {
                try stamp(value, at: key, isHistory: isHistory, time: time)
            }
            writer.add(key: historyKey.count == 0 ? key : historyKey.view, value: row.view)
        }
    }

    private mutating func stamp(_ value: ByteView, at key: ByteView, isHistory: Bool, time: Int64) throws(MalformedBytes) {
        let deletion = Deletion(timestamp: time, localTime: time / 1_000_000)
        if value.count > 0, value[0] == EntryHeader.partitionDeletion {
            return EntryHeader.appendPartitionDeletion(deletion, to: &row)
        }
        if value.count > 0, value[0] == RangeDeletion.header {
            return RangeDeletion.append(end: try RangeDeletion(start: key, value: value).end, deletion: deletion, to: &row)
        }
        var fragment = try RowFragment(value)
        RowEncoder.begin(
            liveness: fragment.liveness.map { Liveness(timestamp: time, ttl: $0.ttl, expiry: $0.expiry) },
            deletion: fragment.deletion.map { _ in deletion },
            base: fragment.liveness == nil && !fragment.hasNoCells ? time : nil,
            to: &row
        )
        while var cell = try fragment.nextCell() {
            // A collection that is replaced is deleted just before its new elements.
            cell.timestamp = cell.flags.contains(.collectionDeletion) && cell.timestamp < fragment.base ? time - 1 : time
            if isHistory {
                cell.value = HistoryHeader.stamp(cell.value, at: key, time: time, key: &historyKey, record: &historyCell)
            }
            RowEncoder.append(cell, base: time, to: &row)
        }
    }
}
