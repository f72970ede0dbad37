// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// Caches where some of the cells of long rows in SSTables begin, so that a cell is found by a binary search.
struct CellIndexes {
    private struct Row: Hashable {
        let block: ShardBlocks.Place
        let offset: Int
    }

    private static let cellsPerOffset: Int = 32
    /// The limit of `size`, which makes 1 MiB.
    private static let sizeMax: Int = 256 << 10
    private static let sizePerRow: Int = 32

    private var rows: [Row: [UInt32]] = [:]
    private var size: Int = 0

    /// The offsets among the cells of the row at which a cursor stands; empty if its block may lack cells.
    mutating func offsets(at cursor: SSTableCursor) throws(MalformedBytes) -> [UInt32] {
        guard !(cursor.source is NarrowedBlocks) else { return [] }
        let block: ShardBlocks.Place = ShardBlocks.Place(file: cursor.reader.fileNumber, offset: cursor.block.handle.offset)
        let key: Row = Row(block: block, offset: cursor.data.entryOffset)
        if let known = rows[key] { return known }
        var row: RowFragment = try RowFragment(cursor.value)
        let total: Int = row.cells.count
        var (offsets, count): ([UInt32], Int) = ([], 0)
        while !row.hasNoCells {
            if count % Self.cellsPerOffset == 0 { offsets.append(UInt32(truncatingIfNeeded: total - row.cells.count)) }
            _ = try row.nextCell()
            count += 1
        }
        let added: Int = offsets.capacity + Self.sizePerRow
        guard added <= Self.sizeMax else { return offsets }
        if size + added > Self.sizeMax { self = CellIndexes() }
        rows[key] = offsets
        size += added
        return offsets
    }
}
