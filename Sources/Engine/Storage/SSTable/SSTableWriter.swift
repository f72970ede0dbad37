// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Environment
package import Model

/// How an SSTable is written.
package struct SSTableWriterOptions: Sendable {
    package var codec = Codec.lz4
    /// For codecs that have levels.
    package var compressionLevel = 1
    /// How many times as long as its compressed form a data block must be to be stored in that: `min_compress_ratio`.
    package var compressionRatioMin = 1.0
    /// For data blocks, with the codec zstd; stored in the file.
    package var dictionary: TrainedDictionary?
    /// Set to store the blocks of rows and of postings as columns where that pays.
    package var columns: ColumnOptions?
    /// The uncompressed size at which a data block is closed, in bytes: `chunk_length_in_kb`.
    package var blockCount = 16_384
    /// `bloom_filter_fp_chance`; at 1 there is no filter.
    package var filterFalsePositiveChance = 0.01
    /// Names the file among all that ever stood on the volume: a random number.
    ///
    /// Blocks of another file in its place are told apart by it.
    package var identity: UInt64 = 0
    /// `TableSchema.encode` of the table.
    package var schema: [UInt8] = []
    /// The table whose secondary indexes get their postings in the file; nil for none.
    package var table: TableSchema?
    /// The memory in which postings are sorted, in bytes. The filters and the addresses of rows are built in as much.
    package var postingMemory = 32 << 20
    /// `StoreOptions.termExtractors`.
    package var termExtractors: TermExtractorFactory?
    package var origin = SSTableOrigin.flush
    package var level = 0
    /// Microseconds since 1970.
    package var createdAt: Int64 = 0
    /// Name and version of the program.
    package var createdBy = "tholos"
    /// `SSTableStatistics.replacedPercentage`.
    package var replacedPercentage: Int?
    /// Whether the postings of a collection get a `RowAddress`.
    package var writesAddresses: Bool = false
    /// Set to record `SSTableStatistics.stripe`, for a `ShardMap` that ignores so many bits.
    package var stripeBits: Int?
    /// Whether to record `SSTableStatistics.ids`.
    package var recordsIDs: Bool = false
    /// Set to record `SSTableStatistics.replacingShare`.
    var sample: ReplacementSample.Source?
    var planted: PlantedBugs = []

    package init() {}
}

/// What `SSTableWriter.finish` made.
package struct SSTableSummary: Sendable {
    package let path: String
    /// The file's size in bytes.
    package let count: Int
    package let statistics: SSTableStatistics
}

/// Writes one SSTable front to back, under a temporary name until it is complete and durable.
///
/// The format stands at `SSTableFormat`, the reader is `SSTableReader`. Used by one thread. After an
/// error of `add` only `abandon` may follow; `finish` cleans up by itself.
package final class SSTableWriter {
    /// What the name of an unfinished file ends in.
    package static let temporarySuffix = ".tmp"
    /// The longest entry, key and value together, in bytes.
    package static let entryCountMax = SSTableFormat.blockCountMax / 2

    private let fileSystem: any FileSystem
    private let path: String
    private let options: SSTableWriterOptions
    /// The postings of the table's indexes; nil when there are none.
    private let postings: PostingCollector?
    // One thread owns all this.
    private var output: BlockOutput
    private var data: BlockBuilder
    private var attempts = CompressionAttempts()
    private let columns: ColumnBlocks?
    private var hasDictionaryCopy: Bool = false
    /// The size at which the block that is being built is closed.
    private var blockSize: Int
    private var index: BlockIndexBuilder
    private var statistics: StatisticsBuilder
    private var paxos: PaxosSummary.Builder?
    private var filter: FilterBuilder
    /// Those that are written, starting with the rows; empty while entries may be added.
    private var sections: [Section] = []
    private var firstKey: [UInt8] = []
    private var lastKey = ByteWriter(capacity: 256)
    private var hasEntries = false
    private let sample: ReplacementSample?
    /// The range deletion that is open after the last entry.
    private var openDeletion: Deletion?
    /// That of the last entry's partition.
    private var partitionDeletion: Deletion?
    /// The index entry of the block that is being built, and its key.
    private var dataEntry = IndexEntry.none
    private var dataSeparator = ByteWriter(capacity: 256)
    private var scratch = ByteWriter(capacity: 64)
    /// `ColumnRanges` of each index block.
    private var rangeSets = ByteWriter(capacity: 64)
    private var dataBlockCount = 0
    private var indexBlockCount = 0
    private var uncompressedCount = 0
    private var storedCount = 0
    private var isDone = false
    private let minorVersion: UInt16

    /// Creates the file `path` + `temporarySuffix`; `finish` renames it to `path`.
    package convenience init(
        fileSystem: any FileSystem,
        path: String,
        options: SSTableWriterOptions
    ) throws(StorageError) {
        let file: any AppendableFile
        do throws(FileError) {
            file = try fileSystem.create(path + SSTableWriter.temporarySuffix)
        } catch {
            throw .file(error)
        }
        self.init(to: file, fileSystem: fileSystem, path: path, options: options)
    }

    /// Writes to an empty file. Unless that is the one of the other initializer, only `finishUnsynced` may complete it.
    init(to file: any AppendableFile, fileSystem: any FileSystem, path: String, options: SSTableWriterOptions) {
        invariant(options.blockCount > 0, "a block size above 0")
        invariant(options.dictionary == nil || options.codec == .zstd, "dictionaries are for zstd")
        invariant(options.dictionary == nil || options.columns == nil, "columns have a dictionary of their own")
        self.fileSystem = fileSystem
        self.path = path
        self.options = options
        postings = options.table.flatMap {
            PostingCollector(
                $0,
                fileSystem: fileSystem,
                path: path,
                sortMemory: options.postingMemory,
                extractors: options.termExtractors,
                writesAddresses: options.writesAddresses,
                columns: options.columns
            )
        }
        columns = options.columns.map { ColumnBlocks($0, arePostings: false) }
        blockSize = options.columns?.blockSize ?? options.blockCount
        let plainVersion: UInt16 =
            postings?.writesAddresses == true ? SSTableFormat.minorVersionWithoutStripe : SSTableFormat.minorVersionWithoutAddresses
        let rowVersion: UInt16 = options.stripeBits == nil ? plainVersion : SSTableFormat.minorVersionWithoutColumns
        let wordlessVersion: UInt16 = options.columns == nil ? rowVersion : SSTableFormat.minorVersionWithoutWords
        let wordVersion: UInt16 = postings?.hasWords == true ? SSTableFormat.minorVersionWithoutIDs : wordlessVersion
        minorVersion = options.recordsIDs || options.sample != nil ? SSTableFormat.minorVersion : wordVersion
        sample = options.sample.map(ReplacementSample.init)
        filter = FilterBuilder(fileSystem: fileSystem, path: path, memory: options.postingMemory)
        data = BlockBuilder(
            restartInterval: SSTableFormat.dataRestartInterval,
            capacity: options.blockCount * 2
        )
        index = BlockIndexBuilder(codec: options.codec, level: options.compressionLevel)
        statistics = options.table.map { StatisticsBuilder($0) } ?? StatisticsBuilder(schema: options.schema)
        paxos = options.table?.holdsPaxosStates == true ? PaxosSummary.Builder() : nil
        output = BlockOutput(file, salt: SSTableFormat.salt(identity: options.identity), minor: minorVersion)
        statistics.gatherStripe(ignoredBits: options.stripeBits)
        statistics.gathersIDs = options.recordsIDs
    }

    /// How many bytes the file has so far, the blocks that are being built included: for a caller that
    /// ends files at a size.
    package var estimatedCount: Int { output.offset + data.count }

    /// Uses a memtable's postings, which must be exactly those of the entries that will be added.
    func adopt(_ known: MemtablePostings, rowCount: Int) { postings?.adopt(known, rowCount: rowCount) }

    /// Uses a `TraitsCollector.part`, whose whole is given all rows.
    func adopt(_ traits: TraitsCollector) { postings?.adopt(traits) }

    /// The dictionary of its columns, once it has one.
    var columnDictionary: ZstdDictionary? { columns?.dictionary }

    /// How many entries were added.
    package var entryCount: Int { statistics.statistics.entryCount }

    /// Adds an entry; keys come strictly ascending.
    ///
    /// - Throws: `.file` when the disk refuses; `.corruption` when `value` is not what its header says.
    package func add(key: ByteView, value: ByteView) throws(StorageError) {
        let last = lastKey.view
        let shared = last.commonPrefixCount(key)
        invariant(!isDone, "an entry after the end of an SSTable")
        let isAbove = shared < key.count && (shared == last.count || last[shared] < key[shared])
        guard isAbove || !hasEntries else { throw misplaced(key, "a key above the one before") }
        let count = key.count + value.count
        guard count <= SSTableWriter.entryCountMax else { throw tooLarge(key, count) }
        if !data.isEmpty, count - BlockBuilder.uncounted(shared) >= blockSize { try cutDataBlock() }
        if dataEntry.isDead { try endDeletedRun(before: value) }
        if data.isEmpty { try copyDictionary() }
        if !hasEntries || statistics.isFirst(key, shared: shared) { try beginPartition(key) }
        let facts: EntryFacts
        do throws(MalformedBytes) {
            facts = try statistics.add(key: key, value: value)
            if facts.kind == .row { try paxos?.add(key: key, partitionLength: statistics.currentPartitionLength, value: value) }
            if data.isEmpty { beginDataBlock(key, shared) }
            if facts.kind == .marker { openDeletion = try RangeMarker(value).after }
            if facts.kind == .partitionDeletion { partitionDeletion = try EntryHeader.readPartitionDeletion(value) }
        } catch {
            throw malformedEntry(key, error)
        }
        if let postings, facts.kind == .row || facts.kind == .staticRow {
            // Nothing else is stored before the block that is being built.
            let address = RowAddress(blockOffset: output.offset, entryOffset: data.nextOffset)
            try postings.add(
                key: key,
                partitionLength: statistics.currentPartitionLength,
                value: value,
                address: facts.kind == .row && shared <= RowAddress.sharedMax ? address : .none,
                shadow: Deletion.stronger(partitionDeletion, openDeletion),
                malformed: { malformedEntry(key, $0) }
            )
        }
        sample?.add(key: key, partitionLength: statistics.currentPartitionLength, size: count, facts)
        dataEntry.add(facts)
        data.append(key: key, shared: shared, value: value)
        lastKey.truncate(to: shared)
        lastKey.append(ByteView(key.base + shared, count: key.count - shared))
        hasEntries = true
        if data.fill >= blockSize || facts.isDead && isBehindRunStart { try cutDataBlock() }
    }

    /// Adds the postings of a row that is in another file, to a `Companion`.
    func addPostings(
        key: ByteView,
        partitionLength: Int,
        value: ByteView,
        address: RowAddress,
        shadow: Deletion?,
        malformed: (MalformedBytes) -> StorageError
    ) throws(StorageError) {
        try postings?.add(
            key: key,
            partitionLength: partitionLength,
            value: value,
            address: address,
            shadow: shadow,
            malformed: malformed
        )
    }

    private func beginPartition(_ key: ByteView) throws(StorageError) {
        if hasEntries {
            statistics.endPartition(lastKey: lastKey.view)
        } else {
            firstKey = key.array
        }
        statistics.beginPartition(key)
        partitionDeletion = nil
        guard openDeletion == nil else { throw misplaced(key, SSTableWriter.ending) }
        if options.filterFalsePositiveChance < 1 {
            let partition = key.prefix(statistics.currentPartitionLength)
            try filter.add(PartitionFilter.hash(partition: partition))
        }
    }

    private func beginDataBlock(_ key: ByteView, _ shared: Int) {
        dataEntry = IndexEntry.none
        dataEntry.openDeletion = openDeletion
        dataSeparator.removeAll()
        dataSeparator.append(key.prefix(min(shared + 1, key.count)))
    }

    private static let ending = "the end of a range deletion in its partition"

    /// An entry that can't stand here. It comes from files with true checksums that were damaged in memory before they were
    /// written, or by who has sent them: their compaction fails, and all else goes on.
    @inline(never)
    private func misplaced(_ key: ByteView, _ expected: String) -> StorageError {
        .corruption(
            CorruptionError(
                path: path,
                offset: output.offset,
                expected: expected,
                found: "another entry that was to be written",
                keys: KeySpan(first: lastKey.array, last: key.array),
                advice: "check this machine's memory; 'tholos sstable verify' finds the file that it comes from"
            )
        )
    }

    /// No write is that large, but a row with a collection that is added to for years may become so by merging.
    @inline(never)
    private func tooLarge(_ key: ByteView, _ count: Int) -> StorageError {
        let place = KeySpan(first: key.array, last: key.array)
        let text = "a row has \(count) bytes, more than \(SSTableWriter.entryCountMax); delete some of it (keys \(place))"
        return .file(FileError(operation: .append, path: path, reason: .system(code: 27, text: text)))
    }

    @inline(never)
    private func malformedEntry(_ key: ByteView, _ error: MalformedBytes) -> StorageError {
        .corruption(
            CorruptionError(
                path: path,
                offset: output.offset,
                expected: error.expected,
                found: "something else at byte \(error.offset) of an entry that was to be written",
                keys: KeySpan(first: key.array, last: key.array)
            )
        )
    }

    // MARK: Runs of deletions

    // Reads pass over blocks with nothing but deletions. So that they needn't look for the ends of a long run among other
    // entries, it has blocks of its own, but for its first deletions: that it is long is only known then.

    /// Whether the block that is being built has something else than deletions, and then the first ones of a long run.
    private var isBehindRunStart: Bool {
        statistics.deadRun >= SSTableFormat.deletedRunMin && !dataEntry.isDead && mayCloseEarly
    }

    /// Whether another block may be closed before it is full: only while all have at least half of their size on average, and
    /// not where keys are long, since each block and its entry in the index have a whole one.
    private var mayCloseEarly: Bool {
        BlockBuilder.uncounted(lastKey.count) == 0
            && (dataBlockCount == 0 || uncompressedCount / dataBlockCount >= blockSize / 2)
    }

    /// Closes the blocks of a long run of deletions if the next entry isn't one. That one must not be counted yet: what is counted
    /// belongs to these blocks.
    private func endDeletedRun(before value: ByteView) throws(StorageError) {
        guard index.isInDeletedRun || dataEntry.entryCount >= SSTableFormat.deletedRunMin, !SSTableWriter.isDead(value) else {
            return
        }
        if !data.isEmpty, index.isInDeletedRun || mayCloseEarly { try cutDataBlock() }
        if data.isEmpty, index.isInDeletedRun, try index.cut(to: &output) { endIndexBlock() }
    }

    /// Whether an entry that isn't counted yet is nothing but deletions (`EntryFacts.isDead`).
    private static func isDead(_ value: ByteView) -> Bool {
        guard value.count > 0, value[0] & (EntryHeader.marker | EntryHeader.partitionDeletion) == 0 else { return true }
        return SSTableCursor.isDeletedRow(value, at: .min)
    }

    // MARK: Blocks

    private func cutDataBlock() throws(StorageError) {
        let content = data.finish()
        dataEntry.handle = try store(content)
        if let columns { blockSize = (columns.isTried ? options.columns?.blockSize : nil) ?? options.blockCount }
        dataBlockCount += 1
        statistics.endBlock(dataEntry)
        uncompressedCount += content.count
        storedCount += dataEntry.handle.storedCount
        data.removeAll()
        if try index.add(dataEntry, key: dataSeparator.view, to: &output) { endIndexBlock() }
    }

    /// Stores the columns' dictionary before the first block that uses it, so that no single damage costs all blocks.
    private func copyDictionary() throws(StorageError) {
        guard !hasDictionaryCopy, let dictionary = columnDictionary else { return }
        hasDictionaryCopy = true
        _ = try dictionary.bytes.withView { (view) throws(StorageError) in try output.store(view, codec: .lz4, level: 1) }
    }

    private func store(_ content: ByteView) throws(StorageError) -> BlockHandle {
        if let payload = columns?.payload(of: content), Double(payload.count) * options.compressionRatioMin <= Double(content.count)
        {
            return try output.store(columns: payload, contentSize: content.count)
        }
        return try output.store(
            content,
            codec: options.codec,
            level: options.compressionLevel,
            dictionary: options.dictionary?.dictionary,
            ratioMin: options.compressionRatioMin,
            attempts: &attempts
        )
    }

    /// Counts an index block that was written.
    private func endIndexBlock() {
        indexBlockCount += 1
        guard statistics.gathersRanges else { return }
        scratch.removeAll()
        statistics.endIndexBlock().append(to: &scratch)
        rangeSets.appendLengthPrefixed(scratch.view)
        statistics.limitRanges(&rangeSets, fileCount: output.offset + (columns?.statistics.savedSize ?? 0))
    }

    // MARK: The end

    /// Completes the file, makes it durable and gives it its name.
    ///
    /// On an error nothing stands under the name, and the temporary file is removed if that works.
    package func finish() throws(StorageError) -> SSTableSummary {
        invariant(!isDone, "an SSTable is finished once")
        isDone = true
        do throws(StorageError) {
            return try publish()
        } catch {
            output.close()
            postings?.discard()
            filter.discard()
            // What remains of the file is also removed when the engine starts; errors don't matter here.
            try? fileSystem.remove(path + SSTableWriter.temporarySuffix)
            throw error
        }
    }

    /// Completes the file under its temporary name. The caller syncs and renames it.
    ///
    /// After an error only `abandon` may follow.
    func finishUnsynced() throws(StorageError) {
        _ = try writePostings(budget: .max)
        _ = try writeSections()
        try output.finish()
        isDone = true
    }

    /// Ends the rows, and writes about `budget` bytes of their postings; false if more are left.
    ///
    /// A large file's postings take seconds, which `finish` alone would spend in one step. After an error only `abandon` may follow.
    func writePostings(budget: Int) throws(StorageError) -> Bool {
        if sections.isEmpty {
            guard openDeletion == nil else { throw misplaced(lastKey.view, SSTableWriter.ending) }
            if !data.isEmpty { try cutDataBlock() }
            if try index.cut(to: &output) { endIndexBlock() }
            if hasEntries { statistics.endPartition(lastKey: lastKey.view) }
            sections = [Section(.region, offset: SSTableFormat.headerCount, count: output.offset - SSTableFormat.headerCount)]
        }
        guard let postings, sections.count == 1 else { return true }
        sections += try postings.write(to: &output, codec: options.codec, level: options.compressionLevel, budget: budget) ?? []
        return sections.count > 1
    }

    private func publish() throws(StorageError) -> SSTableSummary {
        _ = try writePostings(budget: .max)
        let result = try writeSections()
        try output.synchronize()
        let temporary = path + SSTableWriter.temporarySuffix
        do throws(FileError) {
            try fileSystem.rename(temporary, to: path)
        } catch {
            throw .file(error)
        }
        do throws(FileError) {
            try fileSystem.syncDirectory(FilePath.parent(of: path) ?? ".")
        } catch {
            // Whether the name is durable isn't known, so the file must not be used under it.
            try? fileSystem.remove(path)
            throw .file(error)
        }
        return SSTableSummary(path: path, count: output.offset, statistics: result)
    }

    private func writeSections() throws(StorageError) -> SSTableStatistics {
        var result = statistics.finished(firstKey: firstKey, lastKey: lastKey.array)
        result.regionCount = sections[0].count
        result.dataBlockCount = dataBlockCount
        result.indexBlockCount = indexBlockCount
        result.uncompressedCount = uncompressedCount
        result.storedCount = storedCount
        result.codec = options.codec
        result.columns = [columns, postings?.columns].reduce(ColumnStatistics()) { $0 + ($1?.statistics ?? ColumnStatistics()) }
        result.blockCount =
            2 * (columns?.statistics.blockCount ?? 0) > dataBlockCount ? options.columns?.blockSize ?? blockSize : blockSize
        result.filterFalsePositiveChance = options.filterFalsePositiveChance
        result.origin = options.origin
        result.level = options.level
        result.createdAt = options.createdAt
        result.createdBy = options.createdBy
        result.identity = options.identity
        result.replacedPercentage = options.replacedPercentage
        result.replacingShare = sample?.share
        if options.planted.contains(.narrowIDRange) { result.ids = result.ids?.narrowed }
        result.paxos = paxos?.finished()
        if filter.count > 0 {
            let shape = FilterShape(
                keyCount: filter.count,
                falsePositiveChance: options.filterFalsePositiveChance
            )
            result.filterProbeCount = shape.probeCount
            sections.append(try filter.write(shape, to: &output))
        }
        if statistics.gathersRanges {
            let handle = try output.store(rangeSets.view, codec: options.codec, level: 1)
            sections.append(Section(.columnRanges, at: handle, required: false))
        }
        if result.columns.blockCount > 0 {
            sections.append(Section(.columnCodec, at: try output.store(.empty, codec: .none, level: 0)))
        }
        let made = columnDictionary.map { TrainedDictionary(dictionary: $0, sampleCount: columns?.sampleSize ?? 0) }
        if let dictionary = options.dictionary ?? made {
            result.dictionarySampleCount = dictionary.sampleCount
            let bytes = dictionary.dictionary.bytes
            let handle = try bytes.withView { (view) throws(StorageError) in
                try output.store(view, codec: .zstd, level: 3)
            }
            sections.append(Section(.dictionary, at: handle))
        }
        let schema = try options.schema.withView { (view) throws(StorageError) in
            try output.store(view, codec: .none, level: 0)
        }
        sections.append(Section(.schema, at: schema))
        scratch.removeAll()
        result.encode(to: &scratch)
        let statistics = try output.store(scratch.view, codec: .none, level: 0)
        sections.append(Section(.statistics, at: statistics))
        let topIndex = try index.finish(to: &output)
        sections.append(Section(.topIndex, at: topIndex))
        try writeDirectory(sections)
        return result
    }

    private func writeDirectory(_ sections: [Section]) throws(StorageError) {
        scratch.removeAll()
        for section in sections { section.append(to: &scratch) }
        let directory = try output.store(scratch.view, codec: .none, level: 0)
        var footer = Footer(
            directory: directory,
            salt: SSTableFormat.salt(identity: options.identity),
            fileCount: directory.end + SSTableFormat.footerCount
        )
        footer.minor = minorVersion
        scratch.removeAll()
        footer.append(to: &scratch, offset: directory.end)
        try output.append(scratch.view)
    }

    /// Gives up: closes and removes the temporary file.
    ///
    /// Errors of that don't matter, since the engine also removes such files when it starts.
    package func abandon() {
        guard !isDone else { return }
        isDone = true
        output.close()
        postings?.discard()
        filter.discard()
        try? fileSystem.remove(path + SSTableWriter.temporarySuffix)
    }
}

extension Section {
    fileprivate init(_ id: SectionID, at handle: BlockHandle, required: Bool = true) {
        self.init(id, offset: handle.offset, count: handle.storedCount, required: required)
    }
}
