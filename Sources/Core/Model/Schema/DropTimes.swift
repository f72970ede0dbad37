// SPDX-License-Identifier: Apache-2.0

package import Bytes

/// When the columns of a table were last dropped.
///
/// Cells that are stamped at or before that time are deleted. Later cells are kept, and are visible when the column is added again.
package struct DropTimes: Sendable {
    private let byColumn: [UInt32: Int64]
    /// The latest drop time of a column that the table has again; `Int64.min` if there is none.
    let latestOfLiveColumns: Int64

    init(_ dropped: [DroppedColumn], holdsColumn: [Bool]) {
        var byColumn: [UInt32: Int64] = [:]
        var latest: Int64 = .min
        for column in dropped {
            guard let id = column.id, Int(id) < holdsColumn.count else { continue }
            byColumn[id] = column.droppedTime
            if holdsColumn[Int(id)] { latest = max(latest, column.droppedTime) }
        }
        self.byColumn = byColumn
        latestOfLiveColumns = latest
    }

    /// Whether a column that the table has may have hidden cells.
    package var affectsReads: Bool { latestOfLiveColumns != .min }

    /// Whether a cell of a column that the table has was written before the column's last drop.
    package func hides(_ cell: Cell) -> Bool {
        cell.timestamp <= latestOfLiveColumns && cell.timestamp <= byColumn[cell.column] ?? .min
    }

    /// Whether a cell of a dropped column would be visible if the column were added again.
    func keeps(_ cell: Cell) -> Bool { cell.timestamp > byColumn[cell.column] ?? .max }

    /// A row fragment without its hidden cells.
    package func visible(_ fragment: ByteView) throws(MalformedBytes) -> [UInt8] {
        var writer: ByteWriter = ByteWriter(capacity: fragment.count)
        try appendVisible(fragment, to: &writer)
        return writer.array
    }

    package func appendVisible(_ fragment: ByteView, to writer: inout ByteWriter) throws(MalformedBytes) {
        var row: RowFragment = try RowFragment(fragment)
        let base: Int64? = row.usesBase ? row.base : nil
        RowEncoder.begin(liveness: row.liveness, deletion: row.deletion, base: base, isStrict: row.isStrict, to: &writer)
        while let cell = try row.nextCell() {
            if !hides(cell) { RowEncoder.append(cell, base: base ?? 0, to: &writer) }
        }
    }
}
