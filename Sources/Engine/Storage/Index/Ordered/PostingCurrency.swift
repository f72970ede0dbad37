// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// Tells which postings are current without reading their rows, and finds such rows without asking other sources.
///
/// A posting is current if its source has one live version of the row, and no source that may be as new has another. Use it
/// within one turn of the shard.
final class PostingCurrency {
    /// What a check needs of one of `files`. Like `Origin`, it has no counted references, which would cost more than the check.
    private struct File {
        let reader: Unmanaged<SSTableReader>
        let tokens: TokenRange?
        /// Its place in `files`, if it is live only for some of its tokens.
        let partialPlace: Int?

        init(at place: Int, of files: [LiveSSTable]) {
            reader = .passUnretained(files[place].reader)
            tokens = files[place].tokens
            partialPlace = files[place].ranges == nil ? nil : place
        }
    }

    private struct Origin {
        /// Its place in `memtables`.
        var memtable: Int?
        var file: File?
        /// The places in `rivals` of the other files whose writes to its tokens may be as new. So may those of any other memtable.
        var rivals: Range<Int> = 0..<0
    }

    private let memtables: [Memtable]
    private let memtableRows: [OrderedMap]
    private let files: [LiveSSTable]
    private let rivals: [File]
    /// By the number of the source; nil if its rows may have expired or been deleted with their partition.
    private let origins: [Origin?]
    private let blocks: ShardBlocks
    /// One for each posting of a batch, as far as they were needed. Each is retained once.
    private var cursors: [Unmanaged<SSTableCursor>?] = []
    /// A bit for each posting of the last batch whose row `fragment` can give.
    private var located: UInt32 = 0
    /// Those of them whose cursor stands at the row already.
    private var found: UInt32 = 0
    /// Those of them whose address is in a memtable or a cached block. They need no cursor.
    private var addressed: UInt32 = 0
    /// Whether the data blocks of a whole batch may be held at once.
    private let hasSmallRows: Bool
    private let past: PastMemtable?
    /// The posting of the last call of `fragment`.
    private var lastAsked: Int?
    private let hasUnsettledRows: Bool

    init(_ sources: [PostingSource], of table: TableStore) {
        let memtables: [Memtable] = table.memtables.filter { !$0.isEmpty }
        let hasRangeDeletions: Bool = memtables.contains { $0.partitionDeletionCount > 0 || $0.markers.count > 0 }
        let files: [LiveSSTable] = table.byTimestamp
        blocks = table.blocks
        past = table.past?.active
        hasSmallRows = table.largestRowSize <= 64 << 10
        hasUnsettledRows = memtables.contains { $0.postings?.unsettled.byteCount != 0 }
        var rivals: [File] = []
        origins = sources.map { source in
            guard !hasRangeDeletions else { return nil }
            var origin = Origin()
            var ownPlace: Int?
            let oldest: Int64
            switch source {
            case .memtable(let postings, _):
                guard let place = memtables.firstIndex(where: { $0.postings === postings }) else { return nil }
                origin.memtable = place
                oldest = memtables[place].minTimestamps.write
            case .sstable(let holder, _):
                let reader: SSTableReader = holder.rows
                let facts: SSTableStatistics = reader.statistics
                guard facts.expiringCellCount + facts.partitionDeletionCount + facts.rangeMarkerCount == 0 else { return nil }
                ownPlace = files.indices.first { files[$0].reader.fileNumber == reader.fileNumber }
                origin.file = ownPlace.map { File(at: $0, of: files) }
                oldest = facts.minTimestamp
            }
            let tokens: TokenRange = origin.file?.tokens ?? .all
            let ids: IDRange = ownPlace.map { files[$0].ids } ?? .all
            let start: Int = rivals.count
            for place in files.indices where files[place].tokens?.intersection(tokens) != nil {
                guard files[place].reader.statistics.maxTimestamp >= oldest else { break }
                if place != ownPlace, files[place].ids.overlaps(ids) { rivals.append(File(at: place, of: files)) }
            }
            origin.rivals = start..<rivals.count
            return origin
        }
        self.memtables = memtables
        memtableRows = memtables.map(\.rows)
        self.files = files
        self.rivals = rivals
    }

    deinit { for case let cursor? in cursors { blocks.takeBack(cursor.takeRetainedValue()) } }

    /// A bit for each posting of a memtable whose address will probably serve.
    func addressedInMemtables(of batch: borrowing PostingBatch) -> UInt32 {
        var known: UInt32 = 0
        for number in 0..<batch.count where batch.address(number) != .none {
            guard let place = origins[batch.source(number)]?.memtable else { continue }
            if !mayBeUnsettled(Key.token(of: batch.key(number)), in: place) { known |= 1 << number }
        }
        return known
    }

    /// Finds the blocks with the rows of a batch's current postings, each in its posting's own source.
    ///
    /// All take one step before the next, so that their memory is waited for at once.
    ///
    /// - Parameter wanted: a bit for each posting.
    func locateRows(of batch: borrowing PostingBatch, among wanted: UInt32 = .max) {
        if cursors.isEmpty { cursors = Array(repeating: nil, count: PostingBatch.countMax) }
        var inFiles: UInt32 = 0
        (located, found, addressed) = (0, 0, 0)
        if let last = lastAsked.take() { cursors[last]?.borrow { $0.detach() } }
        // An error is met again by the ordinary read.
        for number in 0..<batch.count where wanted >> number & 1 == 1 {
            guard (try? isCurrent(batch.key(number), in: batch.source(number))) == true else { continue }
            guard let reader = origins[batch.source(number)]?.file?.reader else {
                located |= 1 << number
                guard let place = origins[batch.source(number)]?.memtable, batch.address(number) != .none else { continue }
                memtableRows[place].fetch(entry: UInt32(batch.address(number).bits))
                addressed |= 1 << number
                continue
            }
            if blocks.cache.fetchRow(at: batch.address(number), fileNumber: reader.borrow { $0.fileNumber }) {
                located |= 1 << number
                addressed |= 1 << number
                continue
            }
            inFiles |= 1 << number
            cursors[number]?.borrow { cursor in
                cursor.detach()
                reader.borrow { cursor.reuse(for: $0) }
            }
            if cursors[number] == nil { cursors[number] = .passRetained(blocks.cursor(reader.takeUnretainedValue())) }
        }
        guard inFiles != 0 else { return }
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
                let key: ByteView = batch.key(number)
                guard let isFound = cursors[number]?.borrow({ $0.data.approach(key) }) else { continue }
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
            let key: ByteView = batch.key(number)
            if cursors[number]?.borrow({ step($0, key) }) == true { kept |= 1 << number }
        }
        return kept
    }

    /// The row of a located posting, valid until the next call; nil if it must be read in the ordinary way. Ask in order.
    func fragment(_ number: Int, of batch: borrowing PostingBatch) throws(StorageError) -> ByteView? {
        // Blocks may be large.
        if let last = exchange(&lastAsked, with: number) { cursors[last]?.borrow { $0.detach() } }
        guard located >> number & 1 == 1, case let key = batch.key(number) else { return nil }
        if isAddressed(number) { return try addressedFragment(number, of: batch) }
        if let place = origins[batch.source(number)]?.memtable { return memtables[place].row(key) }
        if found >> number & 1 == 1 { return cursors[number]?.borrow { $0.data.value } }
        guard let cursor = cursors[number]?.takeUnretainedValue() else { return nil }
        if let error = cursor.take(.loadDataBlock, atOrAfter: key) ?? cursor.take(.findEntry, atOrAfter: key) { throw error }
        return cursor.isValid && cursor.key.equals(key) ? cursor.value : nil
    }

    /// Whether a posting of the last batch leads to its row without a search.
    func isAddressed(_ number: Int) -> Bool { addressed >> number & 1 == 1 }

    /// `fragment` for such a posting. It may be asked for again.
    @inline(__always)
    func addressedFragment(_ number: Int, of batch: borrowing PostingBatch) throws(StorageError) -> ByteView? {
        let (key, address) = (batch.key(number), batch.address(number))
        guard let place = origins[batch.source(number)]?.memtable else {
            guard let reader = origins[batch.source(number)]?.file?.reader else { return nil }
            return try reader.borrow { (reader) throws(StorageError) in try blocks.cachedRow(key, at: address, of: reader) }
        }
        let rows: OrderedMap = memtableRows[place]
        // A later row arrives while this one is copied. To ask for a whole batch at once would stall the processor.
        if case let later = number + 2, isAddressed(later), batch.source(later) == batch.source(number) {
            rows.value(ofEntry: UInt32(batch.address(later).bits)).prefetchStart()
        }
        assert(rows.key(ofEntry: UInt32(address.bits)).equals(key), "a posting has the address of another row")
        let value: ByteView = rows.value(ofEntry: UInt32(address.bits))
        return value.count < Memtable.longRowMin ? value : memtables[place].row(key)
    }

    /// False means that only the row can tell.
    func isCurrent(_ key: ByteView, in source: Int) throws(StorageError) -> Bool {
        guard let origin = origins[source] else { return false }
        let token: Token = Key.token(of: key)
        if let place = origin.memtable, mayBeUnsettled(token, in: place) { return false }
        if origin.memtable != nil, past?.savedRow(key) != nil { return false }
        if let file = origin.file, !isLive(file, at: token) { return false }
        for place in memtableRows.indices where place != origin.memtable && memtableRows[place].find(key).isValid { return false }
        guard !origin.rivals.isEmpty else { return true }
        let hash: UInt64 = PartitionFilter.hash(partition: Key.partition(of: key))
        for place in origin.rivals where isLive(rivals[place], at: token) {
            if try rivals[place].reader.borrow({ (reader) throws(StorageError) in try reader.mayContain(hash, through: blocks) }) {
                return false
            }
        }
        return true
    }

    @inline(__always)
    private func mayBeUnsettled(_ token: Token, in place: Int) -> Bool {
        hasUnsettledRows && memtables[place].postings?.unsettled.mayContain(token) == true
    }

    @inline(__always)
    private func isLive(_ file: File, at token: Token) -> Bool {
        guard let place = file.partialPlace else { return file.tokens?.contains(token) == true }
        return files[place].mayHold(token)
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
