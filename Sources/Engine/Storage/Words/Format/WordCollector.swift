// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model
internal import Words

/// Makes one word index's entries for an SSTable that is being written.
///
/// They pass through the file's `PostingSorter`, each with its value behind its key. Lists are gathered in memory first, and go
/// there in pieces whenever that is full. `WordChunker` joins the pieces.
final class WordCollector {
    let index: UInt32
    private let reader: WordReader
    private let sorter: PostingSorter
    private let memoryMax: Int
    private var table: WordTable = WordTable()
    private var rowCount: Int = 0
    /// The keys and versions of the rows since the last chunk.
    private var rows: ByteWriter = ByteWriter(capacity: 1024)
    private var lastKey: ByteWriter = ByteWriter()
    private var entry: ByteWriter = ByteWriter(capacity: 1024)

    init(_ index: UInt32, _ reader: WordReader, _ sorter: PostingSorter, memoryMax: Int) {
        (self.index, self.reader, self.sorter, self.memoryMax) = (index, reader, sorter, memoryMax)
    }

    /// - Parameter shadow: the deletion of a partition or a range in the same file that covers the row.
    func add(key: ByteView, value: ByteView, shadow: Deletion?, malformed: (MalformedBytes) -> StorageError) throws(StorageError) {
        let found: Cell?
        do throws(MalformedBytes) { found = try reader.cell(in: value) } catch { throw malformed(error) }
        guard let cell = found, shadow?.covers(cell.timestamp) != true else { return }
        table.add(cell, reader)
        table.endRow(rowCount)
        rows.appendLengthPrefixed(key)
        rows.appendLittleEndian(cell.version)
        lastKey.removeAll()
        lastKey.append(key)
        rowCount += 1
        if rowCount % WordEntry.rowsPerChunk == 0 { try passRows() }
        if table.byteCount > memoryMax { try passLists() }
    }

    /// Call it after the last row.
    func finish() throws(StorageError) {
        if rows.count > 0 { try passRows() }
        try passLists()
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

    private func passLists() throws(StorageError) {
        for number in 0..<table.termCount {
            guard case let list = table.list(number), !list.isEmpty else { continue }
            WordEntry.list.begin(index, in: &entry)
            entry.append(table.name(number))
            entry.append(WordEntry.endOfTerm)
            WordEntry.append(number: rowCount, to: &entry)
            try pass { $0.append(list) }
        }
        table = WordTable()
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
    private var value: ByteWriter = ByteWriter(capacity: 1024)
    private var (chunk, whole): (ListSummary, ListSummary) = (ListSummary(), ListSummary())
    private var lastOrdinal: Int = -1

    func add(_ entry: ByteView, keySize: Int, to output: Output) throws(StorageError) {
        guard entry[4] == WordEntry.list.rawValue else {
            try finish(to: output)
            return try output(entry.prefix(keySize), entry.dropFirst(keySize))
        }
        if case let list = entry.prefix(keySize - WordEntry.numberSize), !list.equals(key.view) {
            try finish(to: output)
            key.append(list)
        }
        var (reader, posting): (ByteReader, WordPosting) = (ByteReader(entry.dropFirst(keySize)), WordPosting())
        while !reader.isAtEnd {
            do { try posting.readNext(from: &reader) } catch {
                invariantFailure("a list that was just made is malformed: \(error)")
            }
            if chunk.count.rows == WordEntry.postingsPerChunk { try cut(isFinal: false, to: output) }
            posting.encode(after: lastOrdinal) { postings.append($0) }
            lastOrdinal = posting.ordinal
            chunk.add(posting)
            whole.add(posting)
        }
    }

    /// Ends the present list, if there is one.
    func finish(to output: Output) throws(StorageError) {
        guard key.count > 0 else { return }
        try cut(isFinal: true, to: output)
        key.removeAll()
        whole = ListSummary()
    }

    private func cut(isFinal: Bool, to output: Output) throws(StorageError) {
        let size: Int = key.count
        if isFinal { key.append(WordEntry.finalChunk) } else { WordEntry.append(number: lastOrdinal, to: &key) }
        value.removeAll()
        (isFinal ? whole : chunk).append(to: &value)
        value.append(postings.view)
        try output(key.view, value.view)
        key.truncate(to: size)
        postings.removeAll()
        (chunk, lastOrdinal) = (ListSummary(), -1)
    }
}
