// SPDX-License-Identifier: Apache-2.0

package import Bytes
internal import ColumnCodec
package import Model

/// The live values of some columns in all rows of a block. They are valid only during the call that gets them.
package struct BlockCells {
    package let rowCount: Int
    fileprivate let values: UnsafeBufferPointer<ByteView?>

    /// The values of a column, by its place among those of the scan; nil is null.
    package subscript(column: Int) -> UnsafeBufferPointer<ByteView?> {
        UnsafeBufferPointer(rebasing: values[column * rowCount..<(column + 1) * rowCount])
    }
}

/// Gives a scan that needs no keys whole blocks as columns, so that no row is built, merged or taken apart.
///
/// It takes a block whose rows all last, and among whose keys no other source has anything. The cursor gives all other rows.
package final class CellScan {
    package enum Verdict {
        /// Nothing was taken, so the cursor has to give the block's rows.
        case declined
        case taken
        /// It was taken, and the scan wants no more for now.
        case last
    }

    private static let columnCountMax: Int = 64
    private static let windowSizeMax: Int = 32 << 10
    private static let backoffMax: Int = 64

    private let columns: [UInt32]
    /// Stored blocks that were read with one call, and where they begin in their file.
    private var window: ByteWriter = ByteWriter(capacity: 0)
    private var windowOffset: Int = 0
    /// The last block that was taken, as it is stored.
    private var last: ByteWriter = ByteWriter(capacity: 0)
    /// A declined block is decoded twice. So after each attempt in vain, twice as many blocks are left to the cursor.
    private var (backoff, blocksToLeave): (Int, Int) = (0, 0)

    /// Nil unless each column has one cell in each row, and the table's rows depend on nothing but their cells.
    package init?(_ columns: [ColumnSchema], of table: TableSchema) {
        guard columns.count <= Self.columnCountMax, columns.allSatisfy({ $0.kind == .regular && !$0.type.isMultiCell }),
            table.statics.isEmpty, table.collection == nil, table.view == nil, !table.needsFullDecoding
        else { return nil }
        self.columns = columns.map(\.id)
        guard Set(self.columns).count == columns.count else { return nil }
    }

    /// Offers the blocks behind the cursor's row. Call it when that is taken, and the cursor `isAtEndOfColumnBlock`.
    ///
    /// - Returns: whether any was taken. Then the cursor's key is that of the last row taken, and its value is of no use.
    package func pass(_ cursor: MergeCursor, to take: (BlockCells) -> Verdict) throws(StorageError) -> Bool {
        guard blocksToLeave == 0 else {
            blocksToLeave -= 1
            return false
        }
        guard let (source, file) = cursor.soleFile, let blocks = cursor.blocks, let ahead = file.index.copy(),
            ahead.entryOffset == file.index.entryOffset, ahead.next()
        else {
            return false
        }
        cursor.limitToOthers(source)
        window.removeAll()
        var (rowCount, verdict): (Int, Verdict) = (0, .taken)
        // The separator of the next block is above all keys of this one.
        while verdict == .taken, let entry = try? IndexEntry(ahead.value), entry.hasOnlyRows,
            cursor.cost.work + rowCount + entry.entryCount < cursor.workMax, ahead.next(),
            cursor.passLimit.count == 0 || ahead.key.compare(cursor.passLimit.view) <= 0,
            !blocks.cache.contains(entry.handle, fileNumber: file.reader.fileNumber)
        {
            guard let stored = stored(entry.handle, of: file.reader), let cells = cells(in: stored, of: file.reader) else { break }
            verdict = take(cells)
            guard verdict != .declined else { break }
            blocks.noteScanned(size: StoredBlock.statedCount(stored), of: file.reader)
            _ = file.index.next()
            file.block = entry
            last.removeAll()
            last.append(stored)
            rowCount += cells.rowCount
        }
        guard rowCount > 0 else {
            (blocksToLeave, backoff) = (backoff, min(2 * backoff + 1, Self.backoffMax))
            return false
        }
        backoff = 0
        try enterLastRow(of: file)
        cursor.follow(source, rowCount: rowCount)
        return true
    }

    /// Only this block needs its keys. An error here must not make the read begin anew, since rows were taken.
    private func enterLastRow(of file: SSTableCursor) throws(StorageError) {
        let handle: BlockHandle = file.block.handle
        guard file.enterLast(of: try StoredBlock.decode(last.view, narrowedTo: [], at: handle.offset, of: file.reader)) else {
            throw file.reader.corruption(handle, "a data block", "malformed bytes")
        }
        (file.source as? NarrowedBlocks)?.last = handle
    }

    /// A checked block of columns; nil for any other, and if the system does not have it in memory. The cursor reports errors.
    private func stored(_ handle: BlockHandle, of reader: SSTableReader) -> ByteView? {
        guard reader.contains(handle), handle.storedCount <= ColumnDecoder.blockSizeMax else { return nil }
        if window.count == 0 || handle.offset < windowOffset || handle.end > windowOffset + window.count {
            let size: Int = max(min(2 * window.count, Self.windowSizeMax, reader.file.size - handle.offset), handle.storedCount)
            window.removeAll()
            windowOffset = handle.offset
            guard (try? StoredBlock.readIfCached(reader.file, at: handle.offset, count: size, into: &window)) == true else {
                return nil
            }
        }
        let stored: ByteView = window.view[handle.offset - windowOffset..<handle.end - windowOffset]
        guard StoredBlock.hasColumns(stored) else { return nil }
        return (try? StoredBlock.check(stored, at: handle.offset, salt: reader.salt, path: reader.path)).map { stored }
    }

    private func cells(in stored: ByteView, of reader: SSTableReader) -> BlockCells? {
        let payload: ByteView = stored.prefix(stored.count - SSTableFormat.trailerCount)
        return ColumnDecoder.values(
            of: columns,
            in: payload,
            blockSize: StoredBlock.statedCount(stored),
            dictionary: reader.dictionary
        )
        .map { BlockCells(rowCount: $0.rowCount, values: $0.values) }
    }
}

extension IndexEntry {
    /// Whether each entry of the block is a row with something live, which no range of its file deletes.
    fileprivate var hasOnlyRows: Bool { deadEntryCount == 0 && !hasMarkers && !hasPartitionDeletions && openDeletion == nil }
}

extension MergeCursor {
    /// Whether the current row is the last of a block, in a file with columns.
    package var isAtEndOfColumnBlock: Bool {
        sourceCount == 1
            && heads[pending[0]].file?._withUnsafeGuaranteedRef {
                $0.data.nextOffset == $0.data.entriesEnd && $0.reader.statistics.columns.blockCount > 0
            } == true
    }

    /// The file that alone has the current row, if the read goes forward and no deletion is open.
    fileprivate var soleFile: (source: Int, file: SSTableCursor)? {
        guard !isReversed, !emitsDeletions, sourceCount == 1, partitionDeletion == nil, rangeDeletion == nil, passedSource == nil,
            case .sstable(let file, _) = sources[pending[0]]
        else { return nil }
        return (pending[0], file)
    }
}
