// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
internal import Model

/// A Bloom filter of the index keys in an SSTable's extracted postings, so that a read of one key skips the files without it.
///
/// An index key is a term without the tie-break and the partition key at its end. The filter is stored like the partition filter.
struct TermFilter {
    /// About 1 % of absent keys pass.
    private static let bitsPerKey: Int = 10
    private static let probeCount: Int = 6
    /// Only so many bytes of a key are hashed, since long terms are cut in postings.
    private static let hashedLengthMax: Int = 1024

    /// The indexes with extracted terms.
    private let indexes: [(id: UInt32, tieBreakLength: Int)]
    private let memory: Int
    private var postingsLeft: Int
    private var keyCount: Int = 0
    private var lastHash: UInt64?
    /// The keys that are not in `lines` yet. If a file's keys do not all fit, each remaining posting is expected to have its own.
    private var hashes: [UInt64] = []
    /// Empty until the size is chosen.
    private var lines: [UInt64] = []

    /// - Parameters:
    ///   - postingCount: the most postings that will be added.
    ///   - memory: about the most bytes of the filter. Hashes take a quarter as much.
    init(indexes: [IndexSchema], postingCount: Int, memory: Int) {
        self.indexes = indexes.map { ($0.id, $0.tieBreakLength) }
        self.memory = memory
        postingsLeft = postingCount
    }

    static func hash(key: ByteView, index: UInt32) -> UInt64 {
        Checksum.xxh3(key.prefix(min(key.count, hashedLengthMax)), seed: UInt64(index))
    }

    /// The hash of the index key in a posting.
    static func hash(posting: ByteView, placeOffset: Int, tieBreakLength: Int) -> UInt64 {
        let term: ByteView = posting[4..<placeOffset - 1]
        let place: ByteView = posting.dropFirst(placeOffset)
        // The partition key follows the token. A zero in it takes two bytes, and a single zero ends it.
        var (offset, length): (Int, Int) = (8, tieBreakLength)
        while offset + 1 < place.count, place[offset] != 0 || place[offset + 1] == 0xFF {
            offset += place[offset] == 0 ? 2 : 1
            length += 1
        }
        let key: ByteView = term.count < PostingMerge.termLengthMax ? term.prefix(max(term.count - length, 0)) : term
        return hash(key: key, index: posting.loadBigEndian(0, as: UInt32.self))
    }

    /// The section and shape of a file's filter; nil if it has none.
    static func layout(in sections: [Section]) -> (section: Section, shape: FilterShape)? {
        guard let section = sections.first(where: { $0.id == SectionID.termFilter.rawValue }) else { return nil }
        return FilterPages.shape(section, probeCount: probeCount).map { (section, $0) }
    }

    /// Call it for each posting, in order.
    mutating func add(_ posting: ByteView, placeOffset: Int) {
        postingsLeft -= 1
        let id = posting.loadBigEndian(0, as: UInt32.self)
        guard let index = indexes.first(where: { $0.id == id }) else { return }
        let hash: UInt64 = Self.hash(posting: posting, placeOffset: placeOffset, tieBreakLength: index.tieBreakLength)
        guard hash != exchange(&lastHash, with: hash) else { return }
        hashes.append(hash)
        keyCount += 1
        if hashes.count >= memory / 32 { insertHashes(expecting: max(postingsLeft, 0)) }
    }

    mutating func write(to output: inout BlockOutput) throws(StorageError) -> [Section] {
        insertHashes(expecting: 0)
        // With half of its bits, a filter lets over a tenth of the absent keys pass.
        guard 64 * lines.count >= keyCount * Self.bitsPerKey / 2 else { return [] }
        let filter: Block = exchange(&lines, with: []).withUnsafeBytes { Block(copying: ByteView($0)) }
        return [try FilterPages.write(filter, as: .termFilter, to: &output)]
    }

    /// The first call sizes the filter, for these keys and so many more.
    private mutating func insertHashes(expecting moreCount: Int) {
        defer { hashes.removeAll(keepingCapacity: true) }
        if lines.isEmpty {
            let lineCount: Int = min((keyCount + moreCount) * Self.bitsPerKey / 8, memory) / FilterShape.lineBytes + 1
            lines = Array(repeating: 0, count: lineCount * FilterShape.lineBytes / 8)
        }
        let shape = FilterShape(lineCount: 8 * lines.count / FilterShape.lineBytes, probeCount: Self.probeCount)
        lines.withUnsafeMutableBytes { [hashes] bytes in
            guard let base = bytes.baseAddress else { return }
            for hash in hashes {
                PartitionFilter.insert(hash, into: base + shape.line(of: hash) * FilterShape.lineBytes, probes: shape.probeCount)
            }
        }
    }
}

extension IDRange {
    /// The ranks of the terms of `_id_` in some ascending ranges.
    init(termsIn ranges: [KeyBounds]) {
        let (lower, upper): ([UInt8], [UInt8]) = (ranges.first?.lower ?? [], ranges.last?.upper ?? [])
        self.init(
            lower.withView { PartitionRank(partitionKey: $0) },
            upper.isEmpty ? .max : upper.withView { PartitionRank(partitionKey: $0) }
        )
    }

    /// Whether one of its ids may be the start of a term with one of some ranks.
    func mayBegin(termIn terms: IDRange) -> Bool {
        lowest <= terms.highest && (terms.lowest <= highest || terms.lowest <= highest.extended)
    }
}

extension TableStore {
    /// The sources that may have postings in some ranges of an index.
    func postingSources(of index: UInt32, in ranges: [KeyBounds], _ terms: IndexTermReader) throws(StorageError) -> [PostingSource]
    {
        var sources: [PostingSource] = []
        try appendPostingSources(of: index, in: ranges, terms, to: &sources)
        return sources
    }

    /// `postingSources`, for an array that is reused.
    func appendPostingSources(
        of index: UInt32,
        in ranges: [KeyBounds],
        _ terms: IndexTermReader,
        to sources: inout [PostingSource]
    ) throws(StorageError) {
        sources += memtablePostingSources
        let ids: IDRange = sstables.count > 1 && terms.isOfIDs ? IDRange(termsIn: ranges) : .all
        let start: Int = sources.count
        var filterCount: Int = 0
        // A merge would scatter the neighbours in `_id_`, which files by age keep together.
        defer {
            terms.isOfIDs
                ? readDebt.note(glances: sources.count - start) : readDebt.note(seeks: sources.count - start, glances: filterCount)
        }
        // With many keys nearly every file has one of them.
        guard !sstables.isEmpty, ranges.count <= 32, ranges.allSatisfy(terms.isOneKey) else {
            for sstable in sstables where sstable.ids.mayBegin(termIn: ids) {
                sources.append(.sstable(sstable.holder(of: index), blocks))
            }
            return
        }
        let hashes: [UInt64] = ranges.map { $0.lower.withView { TermFilter.hash(key: $0, index: index) } }
        var isBlocked = false
        for sstable in sstables where sstable.ids.mayBegin(termIn: ids) {
            filterCount += 1
            let holder: SSTableReader = sstable.holder(of: index)
            let filtered: SSTableReader = planted.contains(.filterCompanionBySSTable) ? sstable.reader : holder
            do throws(StorageError) {
                for hash in hashes where try filtered.mayContain(term: hash, through: blocks) {
                    sources.append(.sstable(holder, blocks))
                    break
                }
            } catch .wouldBlock {
                // The other files ask for their pages too, so that the disk reads them all at once.
                isBlocked = true
            }
        }
        if isBlocked { throw .wouldBlock }
    }
}
