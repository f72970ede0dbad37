// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model
internal import Words

/// A word index in one SSTable or its companion.
final class FileWords: WordSegment {
    /// What a long list came to when the mask had so many rows.
    struct KnownCount {
        var count: TermCount
        var maskedCount: Int
    }

    struct CountKey: Hashable {
        let term: [UInt8]
        let ordinals: [Range<Int>]
    }

    private static let knownTokensMax: Int = 1 << 15

    /// Its live tokens shrink while it is compacted.
    var sstable: LiveSSTable
    let holder: SSTableReader
    /// Valid after `open`.
    private(set) var rowCount: Int = 0
    private(set) var isOpen: Bool = false
    var mask: RowMask = RowMask()
    var nextExpiry: Int64 = .min
    let isOrdered: Bool = true
    var knownCounts: [CountKey: KnownCount] = [:]
    /// Whether its comparison with the other files has begun.
    var isCompared: Bool = false
    /// The id of the indexed column.
    let column: UInt32
    let blocks: ShardBlocks
    private let index: UInt32
    private let section: PostingSectionCursor
    private var rows: RowList
    /// The first ordinal from a token on. The ends of the ring's ranges come again and again.
    private var ordinalsByToken: [UInt64: Int] = [:]

    /// Nil unless the file has the index.
    init?(_ sstable: LiveSSTable, index: IndexSchema, _ blocks: ShardBlocks) {
        holder = sstable.holder(of: index.id)
        guard sstable.postings(of: index.id) != nil, let section = PostingSectionCursor(holder, source: blocks) else { return nil }
        (self.sstable, self.index, column, self.blocks, self.section) = (sstable, index.id, index.column, blocks, section)
        rows = RowList(of: index.id, rowCount: 0, section)
    }

    /// False once a read has found its postings damaged.
    var isUsable: Bool { !holder.hasDamagedPostings }

    /// The tokens from its first key to its last, as far as it is live for them.
    var tokens: [TokenRange] { sstable.tokens.map { (sstable.ranges ?? [.all]).common(with: [$0]) } ?? [] }

    func open() throws(StorageError) {
        var key: ByteWriter = ByteWriter()
        WordEntry.rowCount.begin(index, in: &key)
        try section.seek(atOrAfter: key.view)
        guard section.isValid, section.key.equals(key.view) else { throw section.malformed() }
        var value: ByteReader = ByteReader(section.value)
        guard let count = try? value.readCount(max: Int(UInt32.max)) else { throw section.malformed() }
        (rowCount, isOpen, rows) = (count, true, RowList(of: index, rowCount: count, section))
    }

    func cursor(of term: ByteView) throws(StorageError) -> WordCursor { try WordCursor(of: term, in: index, newSection()) }

    func cursor(withPositionsOf term: ByteView) throws(StorageError) -> WordCursor { try cursor(of: term) }

    /// The rows of a term, masked ones included. It needs no cursor of its own.
    func count(of term: ByteView) throws(StorageError) -> TermCount { try WordCursor(of: term, in: index, section).whole.count }

    func terms(in ranges: [WordRange]) -> any TermCursor { FileTerms(ranges, in: index, newSection()) }

    func row(_ ordinal: Int) throws(StorageError) -> (key: ByteView, version: UInt64) { try rows.row(ordinal) }

    func newRowList() -> RowList { RowList(of: index, rowCount: rowCount, newSection()) }

    /// The first row from a key on. At the end, its ordinal is `rowCount` and its key is empty.
    func firstRow(atOrAfter target: ByteView) throws(StorageError) -> (ordinal: Int, key: ByteView, version: UInt64) {
        try rows.seek(atOrAfter: target)
        return (rows.ordinal, rows.key, rows.version)
    }

    /// Lends a cursor over the entries of its SSTable.
    func withEntries<Value>(_ body: (SSTableCursor) throws(StorageError) -> Value) throws(StorageError) -> Value {
        let entries: SSTableCursor = blocks.cursor(sstable.reader)
        defer { blocks.takeBack(entries) }
        return try body(entries)
    }

    /// When the indexed cell of one of its rows was written.
    func timestamp(of key: ByteView, _ reader: WordReader) throws(StorageError) -> Int64? {
        try withEntries { (entries) throws(StorageError) in
            try entries.seek(atOrAfter: key)
            return entries.isValid && entries.key.equals(key) ? try entries.timestamp(reader) : nil
        }
    }

    func ordinals(of wanted: [TokenRange]) throws(StorageError) -> [Range<Int>] {
        guard let span = sstable.tokens else { return [] }
        if ordinalsByToken.count > Self.knownTokensMax { ordinalsByToken = [:] }
        var runs: [Range<Int>] = []
        for range in tokens.common(with: wanted) {
            let start: Int = range.first == span.first ? 0 : try firstOrdinal(from: range.first.biased)
            let end: Int = range.last == span.last ? rowCount : try firstOrdinal(from: range.last.biased + 1)
            guard start < end else { continue }
            if let last = runs.last, last.upperBound == start {
                runs[runs.count - 1] = last.lowerBound..<end
            } else {
                runs.append(start..<end)
            }
        }
        return runs
    }

    private func firstOrdinal(from token: UInt64) throws(StorageError) -> Int {
        if let known = ordinalsByToken[token] { return known }
        let bound: [UInt8] = withUnsafeBytes(of: token.bigEndian) { Array($0) }
        let ordinal: Int = try bound.withView { (view) throws(StorageError) in try firstRow(atOrAfter: view).ordinal }
        ordinalsByToken[token] = ordinal
        return ordinal
    }

    private func newSection() -> PostingSectionCursor { PostingSectionCursor(holder, source: blocks) ?? section }
}

extension SSTableCursor {
    /// When the present entry's indexed cell was written; nil unless it has a value.
    func timestamp(_ words: WordReader) throws(StorageError) -> Int64? {
        do throws(MalformedBytes) { return try words.cell(in: value)?.timestamp } catch { throw malformedEntry(error) }
    }
}

private final class FileTerms: TermCursor {
    /// A seek costs about as much as so many steps.
    private static let stepsMax: Int = 12

    private var ranges: ArraySlice<WordRange>
    private let index: UInt32
    private let section: PostingSectionCursor
    /// The key from which on terms are left.
    private var start: ByteWriter = ByteWriter()

    init(_ ranges: [WordRange], in index: UInt32, _ section: PostingSectionCursor) {
        (self.ranges, self.index, self.section) = (ranges[...], index, section)
        beginRange()
    }

    func current(_ budget: inout Int) throws(StorageError) -> ByteView? {
        while let range = ranges.first {
            var stepCount: Int = 0
            while section.isValid, section.key.compare(start.view) < 0, stepCount < Self.stepsMax {
                try section.next()
                stepCount += 1
            }
            budget -= 4 + 3 * stepCount
            if !section.isValid || section.key.compare(start.view) < 0 {
                budget -= 60
                try section.seek(atOrAfter: start.view)
            }
            guard section.isValid, WordEntry.list.isKind(of: section.key, in: index) else { return nil }
            guard let term = WordEntry.term(in: section.key) else { throw section.malformed() }
            if range.upper.withView({ term.compare($0) < 0 }) { return term }
            ranges.removeFirst()
            beginRange()
        }
        return nil
    }

    func advance(sharing size: Int?) {
        guard let term = WordEntry.term(in: section.key) else { return }
        WordEntry.list.begin(index, in: &start)
        // Only words are passed by their prefixes, and no byte of UTF-8 is FF.
        let isShared: Bool = size.map { $0 == term.count || term[$0] != 0xFF } ?? false
        start.append(term.prefix(isShared ? size ?? 0 : term.count))
        start.append(isShared ? 0xFF : WordEntry.endOfTerm + 1)
    }

    private func beginRange() {
        WordEntry.list.begin(index, in: &start)
        start.append(ranges.first?.lower ?? [])
    }
}
