// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
internal import Model
internal import Words

/// The postings of an SSTable's rows: written with the rows, in sections of their own.
///
///     postings       = (data-block+ index-block)*     as the region has them
///     postings-top   = one block that lists the index blocks
///     indexes        = one block: for each index whose postings are all there
///                      id (varint) postings (varint) terms (varint)
///     multikey       = one block, only if some of them have a definition: for each of those
///                      id (varint) multikey fields (varint)
///     term-filter    = pages of a `TermFilter` of those
///     traits         = one block, for each index with a `CoveringExtractor`: id (4 bytes) traits (8 bytes)
///     words          = one block, for each word index and analyzed index: id (4 bytes) `Analyzer.fingerprint` (8 bytes)
///     libraries      = one block, for each of those: id (4 bytes) `LibraryMark`
///
/// The blocks are those of the region: entries are postings (`PostingKey`), the value is the offset of
/// the place and perhaps a `RowAddress`; the counts of index entries are those of postings. The reader is `AttachedIndexes`.
/// A word index has other entries (`WordEntry`), in blocks of their own.
enum PostingSection {
    /// The uncompressed size at which a block of postings is closed, in bytes.
    static let blockCount = 16_384
    /// The same for a collection. Most of its scans need a few postings from every file, and each costs a whole block.
    static let orderedBlockSize: Int = 4096
    /// The memory in which postings are sorted before they are written to temporary files, in bytes.
    static let sortMemory = 32 << 20
}

/// Collects the postings of a file's rows while they are written, and writes them behind the rows.
///
/// Used by the thread that writes the file.
final class PostingCollector {
    private let builder: PostingBuilder
    private let sorter: PostingSorter
    /// The covered indexes that have a definition.
    private let extracted: [UInt32]
    private var traits: TraitsCollector?
    private let words: [WordCollector]
    /// Those of each index whose terms are words.
    private let libraries: [(index: UInt32, mark: LibraryMark)]
    private let chunker: WordChunker = WordChunker()
    private let table: TableSchema
    private let extractors: TermExtractorFactory?
    /// The postings of all rows that will be added, if a memtable has them. They then need no extracting and sorting.
    private var known: MemtablePostings?
    private var knownAddresses: AddressTable?
    /// Only indexes with a definition get addresses, since the others are read in the order of the rows.
    let writesAddresses: Bool
    let columns: ColumnBlocks?
    /// Set between two calls of `write`.
    private var pausedWriter: PostingWriter?
    private var pausedFilter: TermFilter?

    /// A collector for the indexes of `table` in the file `path`; nil when it has none.
    init?(
        _ table: TableSchema,
        fileSystem: any FileSystem,
        path: String,
        sortMemory: Int,
        extractors: TermExtractorFactory? = nil,
        writesAddresses: Bool,
        columns: ColumnOptions? = nil
    ) {
        guard !table.indexes.isEmpty else { return nil }
        let builder = PostingBuilder(table, extractors: extractors)
        guard !builder.covered.isEmpty else { return nil }
        (self.builder, self.table, self.extractors) = (builder, table, extractors)
        extracted = table.indexes.filter { $0.definition != nil && !$0.isWordIndex && builder.covered.contains($0.id) }.map(\.id)
        let readers = table.indexes.compactMap { index in WordReader(index, of: table, extractors: extractors).map { (index.id, $0) } }
        libraries = readers.map { ($0, $1.libraries) } + table.indexes.filter(\.isAnalyzed).map { ($0.id, LibraryMark.current) }
        // Rows that share a token get no address, so it would not pay in a history.
        let hasClustering = table.columns.contains { $0.kind == .clustering }
        self.writesAddresses = writesAddresses && !hasClustering && !extracted.isEmpty
            && extracted.count + readers.count == builder.covered.count
        self.columns = columns.map { ColumnBlocks($0, arePostings: true) }
        traits = TraitsCollector(table, extractors: extractors)
        let sorter = PostingSorter(fileSystem: fileSystem, path: path, memoryMax: readers.isEmpty ? sortMemory : sortMemory / 2)
        self.sorter = sorter
        words = readers.map { WordCollector($0, $1, sorter, memoryMax: sortMemory / 2 / readers.count) }
    }

    var hasWords: Bool { !libraries.isEmpty }

    /// Uses a memtable's postings in place of those of the entries. Call it before `add`.
    func adopt(_ postings: MemtablePostings, rowCount: Int) {
        known = postings
        if writesAddresses { knownAddresses = AddressTable(rowCount: rowCount, memory: sorter.memoryMax) }
    }

    /// Uses a `TraitsCollector.part` in place of its own survey. Call it before `add`.
    func adopt(_ part: TraitsCollector) { traits = part }

    /// Takes the postings of an entry.
    ///
    /// - Parameter shadow: the deletion of a partition or a range in the same file that covers the row.
    /// - Parameter malformed: the error for an entry that can't be read: its key may come from a file or another node,
    ///   and is looked into nowhere else.
    func add(
        key: ByteView,
        partitionLength: Int,
        value: ByteView,
        address: RowAddress,
        shadow: Deletion?,
        malformed: (MalformedBytes) -> StorageError
    ) throws(StorageError) {
        for collector in words { try collector.add(key: key, value: value, shadow: shadow, malformed: malformed) }
        traits?.add(value)
        knownAddresses?.insert(address, of: key)
        guard known == nil else { return }
        let address = writesAddresses ? address : .none
        // This bounds the postings of one row that are in memory together.
        builder.credit = 1 << 20
        do throws(MalformedBytes) {
            try builder.build(key: key, partitionLength: partitionLength, value: value)
        } catch {
            throw malformed(error)
        }
        for number in 0..<builder.count {
            try sorter.add(builder.key(number), placeOffset: builder.placeOffset(number), address: address)
        }
        for index in builder.omitted { try addOneByOne(of: index, key: key, value: value, address: address, malformed: malformed) }
    }

    private func addOneByOne(
        of index: UInt32,
        key: ByteView,
        value: ByteView,
        address: RowAddress,
        malformed: (MalformedBytes) -> StorageError
    ) throws(StorageError) {
        var failure: StorageError?
        let fields: UInt32? = IndexTermReader(index, of: table, extractors: extractors)?.forEachKey(of: value) { indexKey in
            guard failure == nil else { return }
            do throws(MalformedBytes) { try builder.build(indexKey, of: index, key: key) } catch { return failure = malformed(error) }
            do throws(StorageError) {
                try sorter.add(builder.key(0), placeOffset: builder.placeOffset(0), address: address)
            } catch {
                failure = error
            }
        }
        if let failure { throw failure }
        builder.note(multikeyFields: fields ?? 0, of: index)
    }

    /// Writes the sections, or about `budget` bytes of postings from temporary files; nil if it must be called again.
    func write(
        to output: inout BlockOutput,
        codec: Codec,
        level: Int,
        budget: Int
    ) throws(StorageError) -> [Section]? {
        if pausedWriter == nil { for collector in words { try collector.finish() } }
        // A block of columns takes several times as long to read.
        let blockSize: Int = extracted.isEmpty && columns == nil ? PostingSection.blockCount : PostingSection.orderedBlockSize
        let postingCount: Int = known?.maps[0].count ?? sorter.count
        let writer: PostingWriter =
            pausedWriter ?? PostingWriter(codec: codec, level: level, blockSize: blockSize, start: output.offset, columns: columns)
        var filter: TermFilter =
            pausedFilter.take() ?? TermFilter(indexes: table.indexes.filter { extracted.contains($0.id) }, postingCount: postingCount, memory: sorter.memoryMax)
        let isDone: Bool = try forEachPosting(budget: budget) { (key, placeOffset, address) throws(StorageError) in
            if !words.isEmpty {
                let id: UInt32 = key.loadBigEndian(0, as: UInt32.self)
                guard !words.contains(where: { $0.index == id }) else {
                    return try chunker.add(key, keySize: placeOffset) { (key, value) throws(StorageError) in
                        try writer.add(wordEntry: key, value, to: &output)
                    }
                }
                try chunker.finish { (key, value) throws(StorageError) in try writer.add(wordEntry: key, value, to: &output) }
            }
            try writer.add(key, placeOffset: placeOffset, address: address, to: &output)
            filter.add(key, placeOffset: placeOffset)
        }
        guard isDone else {
            pausedWriter = writer
            pausedFilter = filter
            return nil
        }
        sorter.discard()
        try chunker.finish { (key, value) throws(StorageError) in try writer.add(wordEntry: key, value, to: &output) }
        let sections = try writer.finish(builder.covered, to: &output) + writeMarks(to: &output)
        guard !extracted.isEmpty else { return sections }
        var list = ByteWriter()
        for id in extracted {
            list.appendVarint(UInt64(id))
            list.appendVarint(UInt64(known?.multikeyFields(of: id) ?? builder.multikeyFields(of: id)))
        }
        let handle = try output.store(list.view, codec: .none, level: 0)
        let traits: [Section] = try traits?.write(to: &output) ?? []
        return sections + [Section(.multikey, offset: handle.offset, count: handle.storedCount, required: false)] + traits
            + (try filter.write(to: &output))
    }

    private func writeMarks(to output: inout BlockOutput) throws(StorageError) -> [Section] {
        guard !libraries.isEmpty else { return [] }
        var list: ByteWriter = ByteWriter()
        var marks: ByteWriter = ByteWriter()
        for (id, mark) in libraries {
            marks.appendBigEndian(id)
            marks.append(mark.bytes)
            list.appendBigEndian(id)
            list.appendBigEndian(Analyzer.fingerprint)
        }
        let handle = try output.store(list.view, codec: .none, level: 0)
        let marked: BlockHandle = try output.store(marks.view, codec: .none, level: 0)
        return [
            Section(.words, offset: handle.offset, count: handle.storedCount, required: false),
            Section(.libraries, offset: marked.offset, count: marked.storedCount, required: false),
        ]
    }

    private func forEachPosting(
        budget: Int,
        _ body: (_ key: ByteView, _ placeOffset: Int, RowAddress) throws(StorageError) -> Void
    ) throws(StorageError) -> Bool {
        guard let map = known?.maps[0] else { return try sorter.drain(budget: budget, body) }
        var addresses = knownAddresses.take()
        func posting(at position: OrderedMap.Position) -> (key: ByteView, offset: Int) {
            var value: ByteReader = ByteReader(map.value(position))
            guard let offset = try? value.readCount(max: .max) else { invariantFailure("a memtable holds a malformed posting") }
            return (map.key(position), offset)
        }
        var position: OrderedMap.Position = map.first
        var next = position.isValid ? posting(at: position) : nil
        while let (key, offset) = next {
            position = map.next(position, lines: 2)
            next = position.isValid ? posting(at: position) : nil
            if let next { addresses?.fetch(next.key.dropFirst(next.offset)) }
            try body(key, offset, addresses?.address(of: key.dropFirst(offset)) ?? .none)
        }
        return true
    }

    /// Removes the temporary files of a file that is given up.
    func discard() { sorter.discard() }
}

/// Writes sorted postings as blocks.
private final class PostingWriter {
    private let codec: Codec
    private let level: Int
    private let blockSize: Int
    private let columns: ColumnBlocks?
    /// Where the postings begin in the file.
    private let start: Int
    private var data = BlockBuilder(
        restartInterval: SSTableFormat.dataRestartInterval,
        capacity: 2 * PostingSection.blockCount
    )
    private var index: BlockIndexBuilder
    private var lastKey = ByteWriter(capacity: 256)
    private var lastTermLength = 0
    /// Whether the present block has the entries of word indexes, which the column codec does not know.
    private var holdsWords: Bool = false
    private var separator = ByteWriter(capacity: 256)
    private var scratch = ByteWriter(capacity: 64)
    private var counts: [(index: UInt32, postings: Int, terms: Int)] = []

    init(codec: Codec, level: Int, blockSize: Int, start: Int, columns: ColumnBlocks?) {
        self.columns = columns
        self.start = start
        self.blockSize = blockSize
        self.codec = codec
        self.level = level
        index = BlockIndexBuilder(codec: codec, level: level)
    }

    func add(
        _ key: ByteView,
        placeOffset: Int,
        address: RowAddress,
        to output: inout BlockOutput
    ) throws(StorageError) {
        scratch.removeAll()
        address.appendPosting(placeOffset: placeOffset, to: &scratch)
        try append(key, scratch.view, placeOffset: placeOffset, to: &output)
    }

    func add(wordEntry key: ByteView, _ value: ByteView, to output: inout BlockOutput) throws(StorageError) {
        try append(key, value, placeOffset: nil, to: &output)
    }

    /// - Parameter placeOffset: nil for an entry of a word index.
    @inline(__always)
    private func append(_ key: ByteView, _ value: ByteView, placeOffset: Int?, to output: inout BlockOutput) throws(StorageError) {
        if holdsWords != (placeOffset == nil), !data.isEmpty { try cutData(&output) }
        holdsWords = placeOffset == nil
        let shared = lastKey.view.commonPrefixCount(key)
        if data.isEmpty {
            separator.removeAll()
            separator.append(key.prefix(min(shared + 1, key.count)))
        }
        count(key, placeOffset, shared)
        data.append(key: key, shared: shared, value: value)
        lastKey.truncate(to: shared)
        lastKey.append(key.dropFirst(shared))
        if data.fill >= (holdsWords ? PostingSection.orderedBlockSize : blockSize) { try cutData(&output) }
    }

    private func count(_ key: ByteView, _ placeOffset: Int?, _ shared: Int) {
        let isNewTerm = placeOffset.map { shared < $0 || lastTermLength != $0 } ?? false
        lastTermLength = placeOffset ?? 0
        let id = key.loadBigEndian(0, as: UInt32.self)
        if counts.last?.index != id { counts.append((id, 0, 0)) }
        counts[counts.count - 1].postings += 1
        if isNewTerm { counts[counts.count - 1].terms += 1 }
    }

    private func cutData(_ output: inout BlockOutput) throws(StorageError) {
        let content: ByteView = data.finish()
        let handle: BlockHandle =
            if !holdsWords, let payload = columns?.payload(of: content) {
                try output.store(columns: payload, contentSize: content.count)
            } else if holdsWords, codec == .lz4 {
                // Gaps and positions seldom repeat, so they shrink only by the entropy coding that LZ4 lacks.
                try output.store(content, codec: .zstd, level: 1)
            } else {
                try output.store(content, codec: codec, level: level)
            }
        var entry = IndexEntry(handle: handle)
        entry.entryCount = data.entryCount
        data.removeAll()
        _ = try index.add(entry, key: separator.view, to: &output)
    }

    /// Writes what is left, and the sections' list for the directory.
    func finish(
        _ indexes: [UInt32],
        to output: inout BlockOutput
    ) throws(StorageError) -> [Section] {
        if !data.isEmpty { try cutData(&output) }
        _ = try index.cut(to: &output)
        let end = output.offset
        let topHandle = try index.finish(to: &output)
        scratch.removeAll()
        for id in indexes {
            scratch.appendVarint(UInt64(id))
            scratch.appendVarint(counts.first { $0.index == id }?.postings ?? 0)
            scratch.appendVarint(counts.first { $0.index == id }?.terms ?? 0)
        }
        let list = try output.store(scratch.view, codec: .none, level: 0)
        return [
            Section(.postings, offset: start, count: end - start, required: false),
            Section(
                .postingsTop,
                offset: topHandle.offset,
                count: topHandle.storedCount,
                required: false
            ),
            Section(.indexes, offset: list.offset, count: list.storedCount, required: false),
        ]
    }
}
