// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// A shard's blocks for one cursor of a scan that uses only some columns. Rows may lack the cells of the others.
///
/// Such a block goes to that cursor alone, and never into the cache.
final class NarrowedBlocks: BlockSource {
    private let blocks: ShardBlocks
    private let columns: [UInt32]
    /// The block that the cursor has had last.
    var last: BlockHandle?

    init(_ blocks: ShardBlocks, columns: [UInt32]) { (self.blocks, self.columns) = (blocks, columns) }

    func block(_ handle: BlockHandle, of reader: SSTableReader) throws(StorageError) -> Block {
        // The block of a seek is read whole and cached, since a short read needs no other.
        let isInRun: Bool = last.map { $0.end == handle.offset || handle.end == $0.offset } ?? false
        last = handle
        return try isInRun ? blocks.block(handle, of: reader, narrowedTo: columns) : blocks.block(handle, of: reader)
    }

    func fetch(_ handle: BlockHandle, of reader: SSTableReader) { blocks.fetch(handle, of: reader) }

    func fetchInOrder(_ handle: BlockHandle, of reader: SSTableReader) { blocks.fetchInOrder(handle, of: reader) }

    func readAhead(_ handles: [BlockHandle], of reader: SSTableReader) { blocks.readAhead(handles, of: reader) }

    func beginAnew(without reader: SSTableReader) -> Bool { blocks.beginAnew(without: reader) }

    func isBelow(_ key: ByteView, block handle: BlockHandle, of reader: SSTableReader) -> Bool {
        blocks.isBelow(key, block: handle, of: reader)
    }
}

extension MergeCursor {
    /// Lets rows lack the cells of other columns, or have outdated ones. The same rows come out. Call it before the first `next`.
    ///
    /// Such rows must never be stored, or be compared with those of another replica.
    ///
    /// - Parameter blocks: those of the cursor's table.
    package func narrow(to columns: [UInt32], in blocks: ShardBlocks) {
        // A later insert with a TTL replaces a row's liveness. After that has expired, the row exists by its older cells alone.
        guard !sources.contains(where: \.hasExpiringRows) else { return }
        for source in sources {
            switch source {
            case .memtable, .past: break
            case .sstable(let cursor, _), .partial(let cursor, _, _):
                if cursor.reader.statistics.columns.blockCount > 0 { cursor.source = NarrowedBlocks(blocks, columns: columns) }
            }
        }
    }
}

extension SourceCursor {
    fileprivate var hasExpiringRows: Bool {
        switch self {
        case .memtable(_, let memtable): memtable.hasExpiringRows
        case .past(let cursor): cursor.past.memtable.hasExpiringRows
        case .sstable(let cursor, _), .partial(let cursor, _, _): cursor.reader.statistics.expiringRowCount > 0
        }
    }
}
