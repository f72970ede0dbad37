// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// Tells which postings are current without reading their rows, and finds such rows without asking other sources.
///
/// A posting is current if its source has one live version of the row, and no source that may be as new has another. Use it
/// within one turn of the shard.
final class PostingCurrency {
    private final class Origin {
        var memtable: Memtable?
        var sstable: LiveSSTable?
        /// The other sources, whose writes to its tokens may be as new.
        var rivalMemtables: [Memtable] = []
        var rivalFiles: [LiveSSTable] = []
    }

    /// By the number of the source; nil if its rows may have expired or been deleted with their partition.
    private let origins: [Origin?]
    private let blocks: ShardBlocks
    /// One for each posting of a batch, as far as they were needed.
    private var cursors: [SSTableCursor?] = []
    /// A bit for each posting of the last batch whose row `fragment` can give.
    private var located: UInt32 = 0
    /// Those of them whose cursor stands at the row already.
    private var found: UInt32 = 0
    /// Whether the data blocks of a whole batch may be held at once.
    private let hasSmallRows: Bool

    init(_ sources: [PostingSource], of table: TableStore) {
        let memtables: [Memtable] = table.memtables.filter { !$0.isEmpty }
        let hasRangeDeletions: Bool = memtables.contains { $0.partitionDeletionCount > 0 || $0.markers.count > 0 }
        let files: [LiveSSTable] = table.byTimestamp
        blocks = table.blocks
        hasSmallRows = table.largestRowSize <= 64 << 10
        origins = sources.map { source in
            guard !hasRangeDeletions else { return nil }
            let origin: Origin = Origin()
            let oldest: Int64
            switch source {
            case .memtable(let postings, _):
                guard let memtable = memtables.first(where: { $0.postings === postings }) else { return nil }
                (origin.memtable, oldest) = (memtable, memtable.minTimestamps.write)
            case .sstable(let reader, _):
                let facts: SSTableStatistics = reader.statistics
                guard facts.expiringCellCount + facts.partitionDeletionCount + facts.rangeMarkerCount == 0 else { return nil }
                origin.sstable = files.indices.first { files[$0].reader === reader }.map { files[$0] }
                oldest = facts.minTimestamp
            }
            origin.rivalMemtables = memtables.filter { $0 !== origin.memtable }
            let tokens: TokenRange = origin.sstable?.tokens ?? .all
            for place in files.indices where files[place].tokens?.intersection(tokens) != nil {
                guard files[place].reader.statistics.maxTimestamp >= oldest else { break }
                if files[place].reader !== origin.sstable?.reader { origin.rivalFiles.append(files[place]) }
            }
            return origin
        }
    }

    deinit { for case let cursor? in cursors { blocks.takeBack(cursor) } }

    /// Finds the blocks with the rows of a batch's current postings, each in its posting's own source.
    ///
    /// All take one step before the next, so that their memory is waited for at once.
    func locateRows(of batch: borrowing PostingBatch) {
        if cursors.isEmpty { cursors = Array(repeating: nil, count: PostingBatch.countMax) }
        var inFiles: UInt32 = 0
        (located, found) = (0, 0)
        // An error is met again by the ordinary read.
        for number in 0..<batch.count where (try? isCurrent(batch.key(number), in: batch.source(number))) == true {
            guard let reader = origins[batch.source(number)]?.sstable?.reader else {
                located |= 1 << number
                continue
            }
            inFiles |= 1 << number
            cursors[number]?.detach()
            cursors[number]?.reuse(for: reader)
            if cursors[number] == nil { cursors[number] = blocks.cursor(reader) }
        }
        inFiles = keep(inFiles, of: batch) {
            $0.take(.findIndexBlock, atOrAfter: $1) == nil && $0.take(.fetchIndexBlock, atOrAfter: $1) == nil
        }
        inFiles = keep(inFiles, of: batch) { cursor, key in
            guard cursor.take(.findDataBlock, atOrAfter: key) == nil, cursor.top.isValid else { return false }
            blocks.cache.fetchPlace(of: cursor.block.handle, fileNumber: cursor.reader.fileNumber)
            return true
        }
        located |= inFiles
        let cached: UInt32 = keep(inFiles, of: batch) { cursor, key in
            _ = cursor.take(.fetchDataBlock, atOrAfter: key)
            return hasSmallRows && blocks.cache.contains(cursor.block.handle, fileNumber: cursor.reader.fileNumber)
        }
        findEntries(cached, of: batch)
    }

    /// Searches cached data blocks in turns, since each entry on the way to a row is in another line of memory.
    private func findEntries(_ rows: UInt32, of batch: borrowing PostingBatch) {
        var searching: UInt32 = keep(rows, of: batch) { $0.take(.loadDataBlock, atOrAfter: $1) == nil }
        searching = keep(searching, of: batch) { $0.data.beginApproach(to: $1) }
        while searching != 0 {
            var rest: UInt32 = searching
            while rest != 0 {
                let number: Int = rest.trailingZeroBitCount
                rest &= rest - 1
                guard let cursor = cursors[number], let isFound = cursor.data.approach(batch.key(number)) else { continue }
                searching &= ~(1 << number)
                if isFound { found |= 1 << number }
            }
        }
    }

    /// Takes a step for some rows of a batch, given as bits, and returns those for which it succeeds.
    @inline(__always)
    private func keep(_ rows: UInt32, of batch: borrowing PostingBatch, step: (SSTableCursor, ByteView) -> Bool) -> UInt32 {
        var kept: UInt32 = 0
        for number in 0..<batch.count where rows >> number & 1 == 1 {
            if let cursor = cursors[number], step(cursor, batch.key(number)) { kept |= 1 << number }
        }
        return kept
    }

    /// The row of a located posting, valid until the next call; nil if it must be read in the ordinary way. Ask in order.
    func fragment(_ number: Int, of batch: borrowing PostingBatch) throws(StorageError) -> ByteView? {
        // Blocks may be large.
        if number > 0 { cursors[number - 1]?.detach() }
        guard located >> number & 1 == 1, case let key = batch.key(number) else { return nil }
        if let memtable = origins[batch.source(number)]?.memtable { return memtable.row(key) }
        guard let cursor = cursors[number] else { return nil }
        if found >> number & 1 == 1 { return cursor.data.value }
        if let error = cursor.take(.loadDataBlock, atOrAfter: key) ?? cursor.take(.findEntry, atOrAfter: key) { throw error }
        return cursor.isValid && cursor.key.equals(key) ? cursor.value : nil
    }

    /// False means that only the row can tell.
    func isCurrent(_ key: ByteView, in source: Int) throws(StorageError) -> Bool {
        guard let origin = origins[source] else { return false }
        let token: Token = Key.token(of: key)
        guard origin.memtable?.postings?.unsettled.mayContain(token) != true, origin.sstable?.mayHold(token) != false else {
            return false
        }
        for memtable in origin.rivalMemtables where memtable.rows.find(key).isValid { return false }
        guard !origin.rivalFiles.isEmpty else { return true }
        let hash: UInt64 = PartitionFilter.hash(partition: Key.partition(of: key))
        for file in origin.rivalFiles where file.mayHold(token) {
            if try file.reader.mayContain(hash, through: blocks) { return false }
        }
        return true
    }
}

/// The rows of a memtable whose postings may be stale: they were written again, are deleted, or expire.
///
/// It is a Bloom filter of their tokens with one probe.
struct UnsettledRows {
    private static let wordCount: Int = 4096

    /// Empty until the first insertion.
    private var words: [UInt64] = []

    var byteCount: Int { 8 * words.count }

    func mayContain(_ token: Token) -> Bool {
        !words.isEmpty && words[Int(token.biased >> 6) % Self.wordCount] >> (token.biased & 63) & 1 == 1
    }

    /// Call it for each write, before the memtable merges it.
    mutating func note(key: ByteView, value: ByteView, isRewrite: Bool) {
        guard isRewrite || !Self.isLasting(value), key.count >= 8, case let token = Key.token(of: key) else { return }
        if words.isEmpty { words = Array(repeating: 0, count: Self.wordCount) }
        words[Int(token.biased >> 6) % Self.wordCount] |= 1 << (token.biased & 63)
    }

    private static func isLasting(_ value: ByteView) -> Bool {
        guard var row = try? RowFragment(value), row.deletion == nil else { return false }
        while let cell = try? row.nextCell() { if cell.flags.contains(.expiring) { return false } }
        return true
    }
}
