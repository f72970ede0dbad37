// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model
internal import Words

/// Checks the entries of one word index in their order: that they agree with each other, and name rows that the file has.
///
/// It does not analyze the rows again, so that it needs no extractor.
struct WordVerifier {
    private var rowCount: Int?
    private var namedCount: Int = 0
    private var directoryCount: Int = 0
    private var lastKey: [UInt8] = []
    /// Of the list that is not at its final chunk yet.
    private var (term, whole, lastOrdinal): ([UInt8], ListSummary, Int) = ([], ListSummary(), -1)

    /// Whether nothing is missing after the last entry.
    var isComplete: Bool {
        rowCount == namedCount && term.isEmpty
            && directoryCount == (namedCount + WordEntry.rowsPerChunk - 1) / WordEntry.rowsPerChunk
    }

    /// - Parameter hasRow: whether the SSTable has a row with this key.
    /// - Returns: false if the entry is wrong.
    mutating func accepts(key: ByteView, value: ByteView, hasRow: (ByteView) -> Bool) -> Bool {
        var reader: ByteReader = ByteReader(value)
        do throws(MalformedBytes) {
            switch key.count < WordEntry.prefixSize ? nil : WordEntry(rawValue: key[4]) {
            case .rowCount: rowCount = try reader.readCount()
            case .rows:
                guard
                    WordEntry.number(key.dropFirst(WordEntry.prefixSize).prefix(min(key.count - 5, 5))) * WordEntry.rowsPerChunk
                        == namedCount
                else { return false }
                while !reader.isAtEnd {
                    let row: ByteView = try reader.readLengthPrefixed()
                    guard lastKey.withView({ row.compare($0) > 0 }), hasRow(row) else { return false }
                    _ = try reader.readView(8)
                    lastKey.refill(row)
                    namedCount += 1
                }
            case .directory:
                guard try reader.readCount() == directoryCount else { return false }
                directoryCount += 1
            case .list: return try acceptsChunk(key, &reader)
            case nil: return false
            }
        } catch {
            return false
        }
        return reader.isAtEnd
    }

    private mutating func acceptsChunk(_ key: ByteView, _ reader: inout ByteReader) throws(MalformedBytes) -> Bool {
        guard let name = WordEntry.term(in: key), term.isEmpty || term.withView({ name.equals($0) }) else { return false }
        let head: ChunkHead = try ChunkHead(from: &reader)
        let stated: ListSummary = try ListSummary(from: &reader)
        var (posting, chunk): (WordPosting, ListSummary) = (WordPosting(), ListSummary())
        while !reader.isAtEnd {
            try posting.readNext(from: &reader)
            guard posting.ordinal > lastOrdinal, posting.ordinal < namedCount, posting.frequency > 0 else { return false }
            lastOrdinal = posting.ordinal
            chunk.add(posting)
            whole.add(posting)
        }
        var positions: WordPositions = WordPositions(head.positions)
        let isLater: Bool = head.followsChunk || whole.count.rows > WordEntry.postingsPerChunk
        guard positions.ends(with: posting), isLater == !term.isEmpty else { return false }
        let suffix: ByteView = key.dropFirst(WordEntry.prefixSize + name.count + 1)
        guard suffix.count == 1 else {
            term.refill(name)
            return suffix.count == WordEntry.numberSize && stated == chunk && WordEntry.number(suffix) == lastOrdinal
        }
        defer { (term, whole, lastOrdinal) = ([], ListSummary(), -1) }
        return suffix[0] == WordEntry.finalChunk && stated == whole
    }
}
