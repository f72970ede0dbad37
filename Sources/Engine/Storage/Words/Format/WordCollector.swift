// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model
internal import Words

/// Makes one word index's entries for an SSTable that is being written.
///
/// They pass through the file's `PostingSorter`, each with its value behind its key. Lists are gathered in memory first, and go
/// there in pieces whenever that is full. `WordChunker` joins the pieces. A row with too many terms goes there in parts, which have
/// no positions.
///
///     piece = size of the postings (varint) postings `WordPositions`
final class WordCollector {
    /// A row may take the lists so far beyond their memory, so that few rows need parts.
    private static let rowSlack: Int = 1 << 20

    let index: UInt32
    private let reader: WordReader
    private let sorter: PostingSorter
    private let memoryMax: Int
    private let table: WordTable = WordTable()
    private var rowCount: Int = 0
    /// How often the lists were passed on. It keeps the pieces of a list in order.
    private var passCount: Int = 0
    /// That of a pass within a row, where nothing can be thrown.
    private var failure: StorageError?
    /// The keys and versions of the rows since the last chunk.
    private var rows: ByteWriter = ByteWriter(capacity: 1024)
    private var lastKey: ByteWriter = ByteWriter()
    private var entry: ByteWriter = ByteWriter(capacity: 1024)

    init(_ index: UInt32, _ reader: WordReader, _ sorter: PostingSorter, memoryMax: Int) {
        (self.index, self.reader, self.sorter, self.memoryMax) = (index, reader, sorter, memoryMax)
        table.limit(to: memoryMax + Self.rowSlack) { [unowned self] _ in
            guard failure == nil else { return }
            do throws(StorageError) { try passLists() } catch { failure = error }
        }
    }

    /// - Parameter shadow: the deletion of a partition or a range in the same file that covers the row.
    func add(key: ByteView, value: ByteView, shadow: Deletion?, malformed: (MalformedBytes) -> StorageError) throws(StorageError) {
        let found: Cell?
        do throws(MalformedBytes) { found = try reader.cell(in: value) } catch { throw malformed(error) }
        guard let cell = found, shadow?.covers(cell.timestamp) != true else { return }
        table.add(cell, reader)
        if let failure { throw failure }
        if table.hasOverflowed {
            try passLists()
            table.removeAll()
        }
        table.endRow(rowCount)
        rows.appendLengthPrefixed(key)
        rows.appendLittleEndian(cell.version)
        lastKey.removeAll()
        lastKey.append(key)
        rowCount += 1
        if rowCount % WordEntry.rowsPerChunk == 0 { try passRows() }
        guard table.byteCount > memoryMax else { return }
        try passLists()
        table.removeAll()
    }

    /// Call it after the last row.
    func finish() throws(StorageError) {
        if rows.count > 0 { try passRows() }
        try passLists()
        table.removeAll()
        WordEntry.rowCount.begin(index, in: &entry)
        try pass { [rowCount] in $0.appendVarint(rowCount) }
    }

    private func passRows() throws(StorageError) {
        let chunk: Int = (rowCount - 1) / WordEntry.rowsPerChunk
        WordEntry.rows.begin(index, in: &entry)
        WordEntry.append(number: chunk, to: &entry)
        try pass { [rows = rows.view] in $0.append(rows) }
        rows.removeAll()
        WordEntry.directory.begin(index, in: &entry)
        WordTerm.appendEscaped(lastKey.view, to: &entry)
        entry.append(WordEntry.endOfTerm)
        try pass { $0.appendVarint(chunk) }
    }

    /// Passes on the lists of the rows that have ended, and the parts of the present one.
    private func passLists() throws(StorageError) {
        for number in 0..<table.termCount {
            if case let list = table.list(number), !list.isEmpty {
                beginPiece(2 * passCount, of: number)
                try pass { [positions = table.positions(number)] entry in
                    list.withView { entry.appendLengthPrefixed($0) }
                    entry.append(positions)
                }
            }
            if let part = table.part(number, ofRow: rowCount) {
                beginPiece(2 * passCount + 1, of: number)
                try pass { part.append(to: &$0) }
            }
        }
        passCount += 1
    }

    private func beginPiece(_ piece: Int, of term: Int) {
        WordEntry.list.begin(index, in: &entry)
        entry.append(table.name(term))
        entry.append(WordEntry.endOfTerm)
        WordEntry.append(number: piece, to: &entry)
    }

    /// Sorts the entry whose key was just made.
    private func pass(value: (inout ByteWriter) -> Void) throws(StorageError) {
        let keySize: Int = entry.count
        value(&entry)
        try sorter.add(entry.view, placeOffset: keySize, address: .none)
    }
}

/// Cuts the sorted pieces of lists into chunks, and passes the other entries of word indexes on as they are.
final class WordChunker {
    typealias Output = (_ key: ByteView, _ value: ByteView) throws(StorageError) -> Void

    /// The key of the present list, up to the end of its term.
    private var key: ByteWriter = ByteWriter()
    private var postings: ByteWriter = ByteWriter(capacity: 1024)
    private var positions: ByteWriter = ByteWriter(capacity: 1024)
    /// The gaps of the chunk's last postings that are unknown. They are written only if known ones follow.
    private var unknownCount: Int = 0
    private var value: ByteWriter = ByteWriter(capacity: 1024)
    private var (chunk, whole): (ListSummary, ListSummary) = (ListSummary(), ListSummary())
    private var lastOrdinal: Int = -1
    /// The sum of the present term's parts in one row, while more may come.
    private var joined: PostingPart?
    /// For each row that came in parts, the `BM25.code` of its last field. A field's list comes just before those of its words.
    private var lengthCodes: [Int: UInt8] = [:]

    func add(_ entry: ByteView, keySize: Int, to output: Output) throws(StorageError) {
        guard entry[4] == WordEntry.list.rawValue else {
            try finish(to: output)
            return try output(entry.prefix(keySize), entry.dropFirst(keySize))
        }
        if case let list = entry.prefix(keySize - WordEntry.numberSize), !list.equals(key.view) {
            try finish(to: output)
            key.append(list)
        }
        if let part = PostingPart(entry.dropFirst(keySize)) {
            if joined?.ordinal != part.ordinal { try endParts(to: output) }
            return joined = joined?.adding(part) ?? part
        }
        try endParts(to: output)
        var piece: ByteReader = ByteReader(entry.dropFirst(keySize))
        guard let list = try? piece.readLengthPrefixed() else { invariantFailure("a piece that was just made is malformed") }
        var (reader, posting): (ByteReader, WordPosting) = (ByteReader(list), WordPosting())
        var gaps: WordPositions = WordPositions(entry.dropFirst(keySize + piece.offset))
        while !reader.isAtEnd {
            do { try posting.readNext(from: &reader) } catch {
                invariantFailure("a list that was just made is malformed: \(error)")
            }
            try add(posting, gaps: gaps.take(through: posting), to: output)
        }
    }

    @inline(__always)
    private func add(_ posting: WordPosting, gaps: ByteView, to output: Output) throws(StorageError) {
        if chunk.count.rows == WordEntry.postingsPerChunk || positions.count >= WordPositions.chunkSize {
            try cut(isFinal: false, to: output)
        }
        if gaps.isEmpty {
            unknownCount += WordPositions.count(forFrequency: posting.frequency)
        } else {
            for _ in 0..<exchange(&unknownCount, with: 0) { positions.append(0) }
            positions.append(gaps)
        }
        posting.encode(after: lastOrdinal) { postings.append($0) }
        lastOrdinal = posting.ordinal
        chunk.add(posting)
        whole.add(posting)
    }

    private func endParts(to output: Output) throws(StorageError) {
        guard let part = joined.take() else { return }
        if part.kind == .field { lengthCodes[part.ordinal] = BM25.code(ofLength: part.frequency) }
        let code: UInt8 = part.kind == .word ? lengthCodes[part.ordinal] ?? 0 : 0
        try add(WordPosting(ordinal: part.ordinal, frequency: part.frequency, lengthCode: code), gaps: .empty, to: output)
    }

    /// Ends the present list, if there is one.
    func finish(to output: Output) throws(StorageError) {
        guard key.count > 0 else { return }
        try endParts(to: output)
        try cut(isFinal: true, to: output)
        key.removeAll()
        whole = ListSummary()
    }

    private func cut(isFinal: Bool, to output: Output) throws(StorageError) {
        let size: Int = key.count
        if isFinal { key.append(WordEntry.finalChunk) } else { WordEntry.append(number: lastOrdinal, to: &key) }
        value.removeAll()
        let followsChunk: Bool = whole.count.rows > chunk.count.rows
        if positions.count > 0 || followsChunk && whole.count.rows <= WordEntry.postingsPerChunk {
            ChunkHead(positions: positions.view, followsChunk: followsChunk).append(to: &value)
        }
        (isFinal ? whole : chunk).append(to: &value)
        value.append(postings.view)
        try output(key.view, value.view)
        key.truncate(to: size)
        postings.removeAll()
        positions.removeAll()
        (chunk, lastOrdinal, unknownCount) = (ListSummary(), -1, 0)
    }
}
