// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// Reduces an entry's value to its live data or to its tombstones, as of `now` in seconds since 1970.
enum EntryFilter {
    /// Writes the part of a merged row that a read returns; false if a read does not see the row.
    ///
    /// The shards of a counter become one cell with their sum.
    static func keepLive(
        _ value: ByteView,
        of table: TableSchema,
        now: Int64,
        into writer: inout ByteWriter
    ) throws(MalformedBytes) -> Bool {
        var row: RowFragment = try RowFragment(value)
        let liveness: Liveness? = row.liveness.flatMap { $0.isLive(at: now) ? $0 : nil }
        var isLive: Bool = liveness != nil
        RowEncoder.begin(liveness: liveness, base: row.base, to: &writer)
        var counters: [(column: UInt32, timestamp: Int64, sum: Int64)] = []
        while let cell = try row.nextCell() {
            let isDropped: Bool = cell.column < table.holdsColumn.count && !table.holdsColumn[Int(cell.column)]
            if cell.isOriginalKey { RowEncoder.append(cell, base: row.base, to: &writer) }
            guard cell.isLive(at: now), !isDropped, !table.dropTimes.hides(cell) else { continue }
            if !row.isStrict { isLive = true }
            if table.isCounter {
                if counters.last?.column != cell.column { counters.append((cell.column, .min, 0)) }
                counters[counters.count - 1].timestamp = max(counters[counters.count - 1].timestamp, cell.timestamp)
                counters[counters.count - 1].sum &+= Int64(cql: cell.value) ?? 0
            } else if table.view == nil || table.column(id: cell.column) != nil {
                RowEncoder.append(cell, base: row.base, to: &writer)
            }
        }
        for (column, timestamp, sum) in counters {
            ValueCoding.int64(sum).withView {
                RowEncoder.append(Cell(column: column, flags: [], timestamp: timestamp, value: $0), base: row.base, to: &writer)
            }
        }
        return isLive
    }

    /// Writes the tombstones and expired cells of an entry; false if it has none.
    static func keepTombstones(_ value: ByteView, now: Int64, into writer: inout ByteWriter) throws(MalformedBytes) -> Bool {
        var hasAny: Bool = false
        try Tombstone.forEach(in: value, now: now) { _ in hasAny = true }
        guard hasAny else { return false }
        guard value[0] & (EntryHeader.marker | EntryHeader.partitionDeletion) == 0 else {
            writer.append(value)
            return true
        }
        var row: RowFragment = try RowFragment(value)
        let liveness: Liveness? = row.liveness.flatMap { $0.isLive(at: now) ? nil : $0 }
        RowEncoder.begin(liveness: liveness, deletion: row.deletion, base: row.base, to: &writer)
        while let cell = try row.nextCell() {
            if !cell.isLive(at: now) {
                RowEncoder.append(cell.flags.hasValue ? cell.withoutValue : cell, base: row.base, to: &writer)
            }
        }
        return true
    }
}
