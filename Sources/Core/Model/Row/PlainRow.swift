// SPDX-License-Identifier: Apache-2.0

package import Bytes

/// A row fragment as most writes make it: an INSERT or UPDATE of short values without TTL, deletions or collections.
///
/// All that it says has one timestamp, so that a look at its columns tells whether it replaces another one whole. For the
/// layout see `RowFragment`.
package struct PlainRow {
    /// The timestamp of all that it says.
    package let timestamp: Int64
    private let hasLiveness: Bool
    private let cells: ByteView

    /// What an entry's value is, if it is such a fragment; nil for anything else, malformed bytes included.
    package init?(_ value: ByteView) {
        var reader = ByteReader(value)
        guard let header = try? reader.readByte(), header == RowFragment.hasLiveness || header == RowFragment.hasBase,
            let timestamp = try? reader.readSignedVarint()
        else { return nil }
        self.timestamp = timestamp
        hasLiveness = header == RowFragment.hasLiveness
        cells = value.dropFirst(reader.offset)
        var offset = 0
        while let cell = PlainRow.cell(of: cells, at: offset) { offset = cell.end }
        guard offset == cells.count else { return nil }
    }

    /// Whether it says something later of all that `old` says: then their merge is this fragment, to the byte.
    package func replaces(_ old: ByteView) -> Bool {
        guard let old = PlainRow(old), timestamp > old.timestamp, hasLiveness || !old.hasLiveness else { return false }
        // Both have their cells in the order of their columns.
        var offset = 0
        var oldOffset = 0
        while let oldCell = PlainRow.cell(of: old.cells, at: oldOffset) {
            var column: UInt8
            repeat {
                guard let cell = PlainRow.cell(of: cells, at: offset) else { return false }
                column = cell.column
                offset = cell.end
            } while column < oldCell.column
            guard column == oldCell.column else { return false }
            oldOffset = oldCell.end
        }
        return true
    }

    /// The column of the cell at `offset`, and where it ends; nil behind the last, and for a cell that isn't plain.
    ///
    /// A plain one is told from three bytes: it has a value of less than 128 bytes and the base timestamp, and is of one of
    /// the first 128 columns.
    @inline(__always)
    static func cell(of cells: ByteView, at offset: Int) -> (column: UInt8, end: Int)? {
        guard offset + 3 <= cells.count else { return nil }
        let column = cells.base.load(fromByteOffset: offset, as: UInt8.self)
        let flags = cells.base.load(fromByteOffset: offset + 1, as: UInt8.self)
        let length = cells.base.load(fromByteOffset: offset + 2, as: UInt8.self)
        let end = offset + 3 + Int(length)
        guard flags == Cell.Flags.baseTimestamp.rawValue, (column | length) < 0x80, end <= cells.count
        else { return nil }
        return (column, end)
    }
}
