// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Words

/// Walks forward through the postings of one term.
final class WordCursor {
    static let end: Int = .max

    /// Where it stands: before the first posting at first, and at the ordinal `end` after the last.
    private(set) var posting: WordPosting = WordPosting()
    private(set) var whole: ListSummary = ListSummary()
    /// What the present chunk has at most, and its last ordinal; `end` for the final chunk.
    private(set) var chunk: ListSummary = ListSummary()
    private(set) var chunkLast: Int = -1
    private var reader: ByteReader = ByteReader(.empty)
    private var positions: WordPositions = WordPositions(.empty)
    private let section: PostingSectionCursor?
    /// The key of the list up to the end of its term, or the postings and positions of a chunk in memory.
    private var bytes: ByteWriter
    private var listKeySize: Int = 0
    private var bitmap: RowBitmap?
    /// The first ordinal of the present chunk of a file.
    private var chunkFirst: Int = 0

    /// A list in memory.
    init(_ postings: [UInt8], positions gaps: [UInt8] = []) {
        section = nil
        bytes = ByteWriter(capacity: postings.count + gaps.count + 1)
        bytes.append(postings)
        bytes.append(gaps)
        reader = ByteReader(bytes.view.prefix(postings.count))
        positions = WordPositions(bytes.view.dropFirst(postings.count))
        var (rest, last): (ByteReader, WordPosting) = (reader, WordPosting())
        while !rest.isAtEnd, (try? last.readNext(from: &rest)) != nil { whole.add(last) }
        (chunk, chunkLast) = (whole, Self.end)
    }

    /// The rows of a bitmap, each with the frequency 1. It makes their chunks as it comes to them.
    init(rows: RowBitmap) {
        (section, bitmap) = (nil, rows)
        bytes = ByteWriter(capacity: 4 * WordEntry.postingsPerChunk)
        whole.add(WordPosting())
        whole.count = TermCount(rows: rows.count, occurrences: rows.count)
        chunk = whole
    }

    /// A list in a file, which may lack it.
    init(of term: ByteView, in index: UInt32, _ section: PostingSectionCursor) throws(StorageError) {
        self.section = section
        bytes = ByteWriter(capacity: term.count + 16)
        WordEntry.list.begin(index, in: &bytes)
        bytes.append(term)
        bytes.append(WordEntry.endOfTerm)
        listKeySize = bytes.count
        bytes.append(WordEntry.finalChunk)
        try section.seek(atOrAfter: bytes.view)
        let followsChunk: Bool = try load(section)
        whole = chunk
        // A longer list begins in another chunk.
        if followsChunk || whole.count.rows > WordEntry.postingsPerChunk { chunkLast = -1 }
    }

    /// Moves to the first posting from `target` on, unless it stands there or later.
    @inline(__always)
    func advance(to target: Int) throws(StorageError) {
        guard posting.ordinal < target else { return }
        var (next, rest): (WordPosting, ByteReader) = (posting, reader)
        if target > chunkLast {
            try seek(target)
            (next, rest) = (WordPosting(), reader)
        }
        while next.ordinal < target {
            guard !rest.isAtEnd else {
                next.ordinal = Self.end
                break
            }
            do { try next.readNext(from: &rest) } catch { throw malformed() }
        }
        (posting, reader) = (next, rest)
    }

    /// Passes the postings of its chunk that lie before `limit` and count at most `value`, until another comes.
    ///
    /// - Returns: the first ordinal that it has not ruled out.
    func pass(before limit: Int, upTo value: Float, by scoring: WordQuery.Scoring, _ budget: inout Int) throws(StorageError) -> Int
    {
        // After an interrupted seek, it has no chunk.
        guard posting.ordinal <= chunkLast else { return posting.ordinal }
        var (next, rest): (WordPosting, ByteReader) = (posting, reader)
        defer { (posting, reader) = (next, rest) }
        while next.ordinal < limit, scoring.value(frequency: Float(next.frequency), lengthCode: next.lengthCode) <= value {
            budget -= 1
            guard !rest.isAtEnd else { return next.ordinal + 1 }
            do { try next.readNext(from: &rest) } catch { throw malformed() }
        }
        return min(next.ordinal, limit)
    }

    /// Writes the positions of its posting, as many as the frequency. Returns false if they are unknown.
    @inline(__always)
    func readPositions(into buffer: UnsafeMutablePointer<Int32>) -> Bool {
        posting.ordinal <= chunkLast && positions.read(of: posting, into: buffer)
    }

    private func seek(_ target: Int) throws(StorageError) {
        guard let section else {
            bytes.removeAll()
            chunkLast = bitmap?.encode(from: target, countMax: WordEntry.postingsPerChunk / 4, to: &bytes) ?? Self.end
            return reader = ByteReader(bytes.view)
        }
        // The section lets go of the old chunk, also if the new one must be waited for.
        let isNear: Bool = chunkLast >= 0 && target - chunkLast <= chunkLast - chunkFirst
        chunkLast = -1
        bytes.truncate(to: listKeySize)
        WordEntry.append(number: min(target, 1 << 32), to: &bytes)
        // A near row is mostly in the next entry, which takes no search of the file's index.
        if isNear, section.isValid { try section.next() }
        if !isNear || !section.isValid || section.key.compare(bytes.view) < 0 { try section.seek(atOrAfter: bytes.view) }
        _ = try load(section)
    }

    /// Takes the chunk at which the section stands. Returns whether its head says that it is not the list's first.
    private func load(_ section: PostingSectionCursor) throws(StorageError) -> Bool {
        guard section.isValid, section.key.hasPrefix(bytes.view.prefix(listKeySize)) else {
            (reader, positions, chunk, chunkLast) = (ByteReader(.empty), WordPositions(.empty), ListSummary(), Self.end)
            return false
        }
        reader = ByteReader(section.value)
        guard let head = try? ChunkHead(from: &reader), let summary = try? ListSummary(from: &reader) else { throw malformed() }
        (positions, chunk) = (WordPositions(head.positions), summary)
        let suffix: ByteView = section.key.dropFirst(listKeySize)
        chunkLast = suffix.count == WordEntry.numberSize ? WordEntry.number(suffix) : Self.end
        var (first, rest): (WordPosting, ByteReader) = (WordPosting(), reader)
        if chunkLast != Self.end, (try? first.readNext(from: &rest)) != nil { chunkFirst = first.ordinal }
        return head.followsChunk
    }

    @inline(never)
    private func malformed() -> StorageError { section?.malformed() ?? .stopped }
}
