// SPDX-License-Identifier: Apache-2.0

import Bytes
import Environment
import Model
import Testing

@testable import Storage

/// Takes a row's partition key as its key, as `_id_` does.
private struct IDTerms: IDExtractor {
    let isID: Bool = true

    func extract(cell: ByteView, partitionKey: ByteView, into terms: inout TermList) {
        terms.bytes.append(partitionKey)
        terms.append(partitionKey)
    }
}

@Suite struct IDRangeTests {
    private static let factory: TermExtractorFactory = { _ in IDTerms() }

    private static func key(_ id: [UInt8]) -> [UInt8] {
        var writer: ByteWriter = ByteWriter()
        id.withView { Key.appendPartition($0, to: &writer) }
        return writer.array + [Key.clustered, Key.endRow]
    }

    private static func id(_ number: Int) -> [UInt8] { [7, 0, UInt8(number >> 8), UInt8(number & 255)] }

    private static func row(_ number: Int, at timestamp: Int64 = 1) -> TestEntry {
        TestEntry(key: key(id(number)), value: TestEntries.value([1], timestamp: timestamp))
    }

    private static func tombstone(_ number: Int) -> TestEntry {
        var writer: ByteWriter = ByteWriter()
        RowEncoder.begin(liveness: nil, deletion: Deletion(timestamp: 5, localTime: 5), base: 5, to: &writer)
        return TestEntry(key: key(id(number)), value: writer.array)
    }

    private func file(
        _ number: UInt64,
        _ entries: [TestEntry],
        in files: MemoryFileSystem = MemoryFileSystem(),
        _ change: (inout SSTableWriterOptions) -> Void = { _ in }
    ) throws -> LiveSSTable {
        var options: SSTableWriterOptions = SSTableWriterOptions()
        (options.table, options.termExtractors, options.recordsIDs) = (ByteTerms.table, Self.factory, true)
        options.schema = SSTableFixture.encoded(ByteTerms.table)
        change(&options)
        try writeSSTable(files, "1", entries.sorted { $0.key.lexicographicallyPrecedes($1.key) }, options: options)
        return LiveSSTable(number: number, reader: try SSTableReader.open(fileSystem: files, path: "1", fileNumber: number))
    }

    private func table(_ files: [LiveSSTable]) -> TableStore {
        TableStore(
            schema: ByteTerms.table,
            sstables: files,
            blocks: ShardBlocks(cache: BlockCache(capacity: 1 << 20)),
            memtableCapacity: 1 << 20,
            indexLimits: IndexLimits(),
            extractors: Self.factory,
            tokens: [.all]
        )
    }

    private func finds(_ number: Int, in table: TableStore) throws -> Bool {
        try Self.key(Self.id(number)).withView { key in
            try table.get(key, partitionLength: key.count - 2).map { try RowFragment($0).deletion == nil } ?? false
        }
    }

    @Test func readsSkipTheFilesOutsideTheirIDsButNoTombstone() throws {
        // Without filters, only the ranges can spare a file.
        let parts: [[TestEntry]] = [
            (0..<30).map { Self.row($0) }, (30..<60).map { Self.row($0, at: 2) }, (60..<90).map { Self.row($0, at: 3) },
        ]
        let files: [LiveSSTable] = try parts.indices.map {
            try file(UInt64($0 + 1), parts[$0]) { $0.filterFalsePositiveChance = 1 }
        }
        let store: TableStore = table(files)
        for number in 0..<90 { #expect(try finds(number, in: store) && store.fileCount == 1) }
        let rank: PartitionRank = Self.id(40).withView { PartitionRank(partitionKey: $0) }
        _ = try store.cursor(lower: KeyBounds(.all).lower, upper: [], ids: IDRange(rank, .max))
        #expect(store.fileCount == 2)
        let terms: IndexTermReader = try #require(store.termReader(of: 1))
        func sourceCount(_ lower: [UInt8], _ upper: [UInt8]) throws -> Int {
            try store.postingSources(of: 1, in: [KeyBounds(lower: lower, upper: upper)], terms).count
        }
        #expect(try sourceCount(Self.id(31), Self.id(58)) == 1 && sourceCount(Self.id(60), []) == 1 && sourceCount([], []) == 3)
        // A scan resumes at a whole term.
        #expect(try sourceCount(Self.id(59) + Self.id(59), []) == 2)
        let deleting: LiveSSTable = try file(4, [Self.tombstone(3)] + (90..<120).map { Self.row($0, at: 5) })
        #expect(try !finds(3, in: table(files + [deleting])))
    }

    @Test func aScanOfIDsSkipsNoFileWithATermInItsRange() {
        var numbers: SeededNumbers = SeededNumbers(seed: 1)
        func bytes(_ count: Int) -> [UInt8] { (0..<count).map { _ in [0, 0, 1, 255][Int.random(in: 0..<4, using: &numbers)] } }
        for _ in 0..<2000 {
            let start: [UInt8] = bytes(Int.random(in: 0...16, using: &numbers))
            let ids: [[UInt8]] = (0..<3).map { _ in start + bytes(2) }
            let ranks: [PartitionRank] = ids.map { Self.key($0).withView { PartitionRank(Key.partition(of: $0)) } }.sorted()
            let term: [UInt8] = ids[0] + ids[0]
            let lower: [UInt8] = Array(term.prefix(Int.random(in: 0...term.count, using: &numbers)))
            let range: IDRange = IDRange(termsIn: [KeyBounds(lower: lower, upper: term + [0])])
            #expect(IDRange(ranks[0], ranks[2]).mayBegin(termIn: range), "\(ids) from \(lower)")
        }
    }

    @Test(arguments: [false, true]) func verifyFindsARangeThatIsTooNarrow(isNarrow: Bool) throws {
        let files: MemoryFileSystem = MemoryFileSystem()
        _ = try file(1, (0..<5).map { Self.row($0) }, in: files) { $0.planted = isNarrow ? [.narrowIDRange] : [] }
        let problems: [StorageError] = SSTableVerifier.verify(fileSystem: files, path: "1").problems
        #expect(problems.map { "\($0)".contains("range of ids") } == (isNarrow ? [true] : []))
    }

    /// The ids interleave, and a third of the filter's answers are false.
    @Test(arguments: [0, 4, 1]) func aSampleTellsWhatPartReplacesSomething(period: Int) throws {
        let old: LiveSSTable = try file(1, (0..<600).map { Self.row(2 * $0) }) { $0.filterFalsePositiveChance = 0.3 }
        let rows: [TestEntry] = (0..<600).map { Self.row(period > 0 && $0 % period == 0 ? 2 * $0 : 2 * $0 + 1, at: 2) }
        let new: LiveSSTable = try file(2, rows) { $0.sample = ReplacementSample.Source(entryCount: 600) { [old.reader] } }
        let share: Int = try #require(new.reader.statistics.replacingShare)
        #expect(period == 4 ? (100...400).contains(share) : share == 1000 * period)
    }

    @Test func aRestoredCopyOfAFileIsNotFresh() throws {
        let rows: [TestEntry] = (0..<20).map { Self.row(2 * $0, at: Int64(100 + $0)) }
        let later: [TestEntry] = (0..<20).map { Self.row(2 * $0 + 1, at: Int64(118 + $0)) }
        let files: [LiveSSTable] = [try file(1, rows), try file(2, later), try file(3, rows)]
        #expect(files.map { FreshFiles.mayRepeat($0, in: $0.tokens ?? .all, oneOf: files) } == [false, false, true])
    }

    @Test func waitingFilesDelayNoWritesBeforeTheirMerge() {
        let conditions = CompactionConditions(space: TokenSpace([.all]), now: 0, graceHorizon: .never, flushSize: 64 << 20)
        let strategy: CompactionStrategy = CompactionStrategy(CompactionSettings(), conditions)
        let files: [SSTableFacts] = (1...30).map { number in
            var file = SSTableFacts(number: UInt64(number), size: number > 15 ? 100 << 20 : 1600 << 20, tokens: .all)
            file.replacingShare = 0
            return file
        }
        #expect(strategy.choose(files).isEmpty && strategy.backlog(files) == 0)
    }

    @Test(arguments: [0, 3, 20, 90]) func postingsSortAsTheirKeysDo(gap: Int) throws {
        var numbers: SeededNumbers = SeededNumbers(seed: UInt64(gap))
        func bytes(_ count: Int) -> [UInt8] { (0..<count).map { _ in [0, 1, 128, 255][Int.random(in: 0..<4, using: &numbers)] } }
        // Keys tie in their ranks again and again, and some are prefixes of others.
        let keys: [[UInt8]] = (0..<1500).map { _ in
            let middle: [UInt8] = (0..<gap).flatMap { $0 % 17 == 0 ? [UInt8.random(in: 0...1, using: &numbers)] : [9] }
            return [1] + middle + bytes(Int.random(in: 0...6, using: &numbers))
        }
        let sorter: PostingSorter = PostingSorter(fileSystem: MemoryFileSystem(), path: "1", memoryMax: 1 << 20)
        for key in keys { try key.withView { try sorter.add($0, placeOffset: 0, address: .none) } }
        var sorted: [[UInt8]] = []
        _ = try sorter.drain(budget: .max) { key, _, _ in sorted.append(key.array) }
        #expect(sorted == Set(keys).sorted { $0.lexicographicallyPrecedes($1) })
    }
}
