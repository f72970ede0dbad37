// SPDX-License-Identifier: Apache-2.0

package import Bytes

/// Leaves out of a row fragment what no read can see any more and nothing older can need.
package struct RowPurge: Sendable {
    /// Deletions made before this moment (seconds since 1970) are past their grace period. Who purges several partitions
    /// sets it for each (`PurgeHorizon`).
    package var graceHorizon: Int64
    /// Cells that have expired by this moment (seconds since 1970) lose their values.
    package var now = Int64.min
    /// The columns that the table has, by id; cells of others belong to dropped columns. Those of ids beyond belong to columns
    /// that this node hasn't heard of yet: another one that has may have sent its SSTables.
    package let columns: [Bool]
    private let dropTimes: DropTimes
    private let decimalKeyColumns: [UInt32]

    package init(graceHorizon: Int64, table: TableSchema) {
        self.graceHorizon = graceHorizon
        columns = table.holdsColumn
        dropTimes = table.dropTimes
        decimalKeyColumns = table.decimalKeyColumns
    }

    /// Whether a deletion may go: past its grace period, and older than all that it could hide
    /// elsewhere (`olderThan`, the smallest write timestamp outside of the compaction).
    package func canDrop(_ deletion: Deletion, olderThan: Int64) -> Bool {
        deletion.localTime < graceHorizon && deletion.timestamp < olderThan
    }

    /// Whether a value is certain to stay as it is, whatever is elsewhere: a row of the common kind,
    /// without deletions and TTLs, with cells of columns that are there, whose values have less than 16 KiB
    /// and whose timestamps are the base timestamp; in a large row, any values and timestamps. Of others, `purge` decides.
    package func keepsAll(_ view: ByteView) -> Bool {
        guard let fragment = try? RowFragment(view), fragment.deletion == nil else { return false }
        if let liveness = fragment.liveness, liveness.ttl != 0 { return false }
        if view.count >= RowMerge.largeSizeMin { return keepsCells(of: fragment) }
        guard fragment.base > dropTimes.latestOfLiveColumns else { return false }
        let cells = fragment.cells
        guard cells.count > 0 || fragment.liveness != nil else { return false }
        var offset = 0
        while offset + 3 <= cells.count {
            let column = Int(cells[offset])
            var length = Int(cells[offset + 2])
            guard cells[offset + 1] == Cell.Flags.baseTimestamp.rawValue, column < 0x80, column < columns.count, columns[column]
            else { return false }
            offset += 3
            if length >= 0x80 {
                guard offset < cells.count, cells[offset] < 0x80 else { return false }
                length = length & 0x7F | Int(cells[offset]) << 7
                offset += 1
            }
            offset += length
        }
        return offset == cells.count
    }

    private func keepsCells(of fragment: RowFragment) -> Bool {
        var fragment: RowFragment = fragment
        while !fragment.hasNoCells {
            guard let cell = try? fragment.nextCell(), !cell.flags.hasLocalTime, !isDropped(cell) else { return false }
        }
        return true
    }

    /// Appends what is left of a fragment.
    ///
    /// - Parameters:
    ///   - olderThan: as for `canDrop`. The liveness of a strict row hides nothing but others.
    package func purge(
        _ view: ByteView,
        olderThan: MinTimestamps,
        into writer: inout ByteWriter
    ) throws(MalformedBytes) {
        var fragment = try RowFragment(view)
        var liveness = fragment.liveness
        let oldest = fragment.isStrict ? olderThan.liveness : olderThan.write
        if let kept = liveness, kept.ttl != 0,
            canDrop(Deletion(timestamp: kept.timestamp, localTime: kept.expiry), olderThan: oldest)
        {
            liveness = nil
            // Nothing of the row is ever seen again.
            if fragment.isStrict { return RowEncoder.begin(liveness: nil, to: &writer) }
        }
        let deletion = fragment.deletion.flatMap { canDrop($0, olderThan: olderThan.write) ? nil : $0 }
        let base = fragment.usesBase ? fragment.base : nil
        RowEncoder.begin(
            liveness: liveness,
            deletion: deletion,
            base: base,
            isStrict: fragment.isStrict,
            to: &writer
        )
        // The last cell that is no original key.
        var previous: Cell?
        while let cell = try fragment.nextCell() {
            if isDropped(cell) { continue }
            if cell.isOriginalKey {
                // It goes with the values that it was written with, which may be in other files.
                var isUsed = previous.map { $0.isLive(at: now) && cell.originalKey(of: $0) != nil } ?? false
                if decimalKeyColumns.contains(cell.column) { isUsed = liveness != nil ? true : try hasValues(view) }
                if isUsed || cell.timestamp >= olderThan.write { RowEncoder.append(cell, base: base ?? 0, to: &writer) }
                continue
            }
            previous = cell
            if cell.flags.hasLocalTime,
                canDrop(Deletion(timestamp: cell.timestamp, localTime: cell.localTime), olderThan: olderThan.write)
            {
                continue
            }
            let hasExpired = cell.flags.contains(.expiring) && cell.localTime <= now
            RowEncoder.append(hasExpired ? cell.withoutValue : cell, base: base ?? 0, to: &writer)
        }
    }

    private func isDropped(_ cell: Cell) -> Bool {
        let index = Int(cell.column)
        return index < columns.count && !columns[index] ? !dropTimes.keeps(cell) : dropTimes.hides(cell)
    }

    private func hasValues(_ view: ByteView) throws(MalformedBytes) -> Bool {
        var fragment = try RowFragment(view)
        while let cell = try fragment.nextCell() {
            if cell.isLive(at: now), !isDropped(cell) { return true }
        }
        return false
    }
}
