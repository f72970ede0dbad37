// SPDX-License-Identifier: Apache-2.0

import Bytes
import Environment
import Model
import Testing

@testable import Storage

@Suite("SSTable filters and statistics")
struct SSTableFilterTests {
    @Test("A filter meets its chance of false positives", arguments: [0.5, 0.1, 0.01, 0.001])
    func chance(chance: Double) throws {
        let keys = 20_000
        let shape = FilterShape(keyCount: keys, falsePositiveChance: chance)
        var numbers = SeededNumbers(seed: 1)
        let present = (0..<keys).map { _ in numbers.next() }
        var builder = FilterBuilder(fileSystem: MemoryFileSystem(), path: "1", memory: 32 << 20)
        for hash in present { try builder.add(hash) }
        let filter = try builder.build(0..<shape.lineCount, of: shape, spilled: nil)
        func contains(_ hash: UInt64) -> Bool {
            let line = filter.view.base + shape.line(of: hash) * FilterShape.lineBytes
            return PartitionFilter.contains(hash, in: line, probes: shape.probeCount)
        }
        #expect(present.allSatisfy { contains($0) })
        let tries = 200_000
        let passing = (0..<tries).count { _ in contains(numbers.next()) }
        let measured = Double(passing) / Double(tries)
        #expect(measured < chance * 1.15 + 0.0002)
        // A filter that is much better than asked for is larger than needed.
        #expect(measured > chance * 0.7)
    }

    @Test("A filter takes the bits that theory asks for, and a quarter more at most")
    func size() {
        // Bits a key of a Bloom filter without lines: 1.44 log2(1 / chance).
        for (chance, ideal) in [(0.1, 4.79), (0.01, 9.57), (0.001, 14.35)] {
            let shape = FilterShape(keyCount: 100_000, falsePositiveChance: chance)
            let bits = Double(shape.count * 8) / 100_000
            #expect(bits >= ideal * 0.98 && bits < ideal * 1.25, "\(chance): \(bits)")
        }
        let empty = FilterShape(keyCount: 0, falsePositiveChance: 0.01)
        #expect(empty.lineCount == 1)
    }

    @Test("A filter that is too large for memory is read by pages, through the cache")
    func paged() throws {
        let fileSystem = MemoryFileSystem()
        var options = SSTableWriterOptions()
        options.filterFalsePositiveChance = 0.00001
        var entries: [TestEntry] = []
        for index in 0..<300_000 {
            var key = ByteWriter()
            key.appendBigEndian(UInt64(index) << 40)
            key.append(0x41)
            key.append(0)
            key.append(Key.clustered)
            key.append(Key.endRow)
            entries.append(TestEntry(key: key.array, value: [0]))
        }
        try writeSSTable(fileSystem, "1", entries, options: options)
        let reader = try SSTableReader.open(fileSystem: fileSystem, path: "1")
        let shape = try #require(reader.filterShape)
        #expect(shape.count > 1 << 20)
        #expect(reader.memoryCount < 100_000)
        let blocks = ShardBlocks(cache: BlockCache(capacity: 4 << 20))
        for index in stride(from: 0, to: entries.count, by: 97) {
            let key = entries[index].key
            let partition = key.withView { Key.partition(of: $0).array }
            let mayContain = try partition.withView { (view) throws(StorageError) in
                try reader.mayContain(partition: view, through: blocks)
            }
            #expect(mayContain)
        }
        #expect(blocks.readAtOnceCount <= shape.count / SSTableFormat.filterPageCount + 1)
        #expect(SSTableVerifier.verify(fileSystem: fileSystem, path: "1").problems == [])
        try damagedPage(fileSystem, reader, shape)
    }

    /// A node does without a page that is damaged: any partition may be there then.
    private func damagedPage(_ fileSystem: MemoryFileSystem, _ sound: SSTableReader, _ shape: FilterShape) throws {
        let source = UncachedBlocks()
        var numbers = SeededNumbers(seed: 2)
        // Of a partition that isn't there, in the first page.
        var hash = numbers.next()
        while try shape.line(of: hash) * FilterShape.lineBytes >= SSTableFormat.filterPageCount
            || sound.mayContain(hash, through: source)
        {
            hash = numbers.next()
        }
        try fileSystem.flipBit("1", offset: try #require(sound.filterOffset), bit: 1)
        #expect(throws: StorageError.self) { try sound.mayContain(hash, through: source) }
        let quarantine = Quarantine(clock: ManualClock())
        let reader = try SSTableReader.open(fileSystem: fileSystem, path: "1", fileNumber: 1, quarantine: quarantine)
        #expect(quarantine.damages.isEmpty)
        #expect(try reader.mayContain(hash, through: source))
        #expect(quarantine.damages.count == 1)
        // Compactions take the file, and make the filter anew.
        #expect(!quarantine.holds(file: 1))
    }

    @Test("Without a filter every partition may be there")
    func noFilter() throws {
        let fileSystem = MemoryFileSystem()
        var options = SSTableWriterOptions()
        options.filterFalsePositiveChance = 1
        let entries = TestEntries.mixture(seed: 30, partitionCount: 5, rowsMax: 5)
        try writeSSTable(fileSystem, "1", entries, options: options)
        let reader = try SSTableReader.open(fileSystem: fileSystem, path: "1")
        #expect(reader.filterShape == nil)
        #expect(try reader.mayContain(12_345, through: UncachedBlocks()))
    }

    @Test("Statistics say what was written, and come back the same")
    func statistics() throws {
        let partition = TestEntries.partition("p")
        var deletion = ByteWriter()
        EntryHeader.appendPartitionDeletion(Deletion(timestamp: 3, localTime: 50), to: &deletion)
        var row = ByteWriter()
        RowEncoder.begin(
            liveness: Liveness(timestamp: 100, ttl: 60, expiry: 900),
            deletion: Deletion(timestamp: 40, localTime: 45),
            to: &row
        )
        for (column, flags) in [(2, []), (3, .tombstone), (4, .expiring), (5, .collectionDeletion)]
            as [(UInt32, Cell.Flags)]
        {
            let cell = Cell(
                column: column,
                flags: flags,
                timestamp: 100 + Int64(column),
                ttl: 30,
                localTime: 800
            )
            RowEncoder.append(cell, base: 100, to: &row)
        }
        let open = Deletion(timestamp: 9, localTime: 60)
        let entries = [
            TestEntry(key: partition + [Key.partitionDeletion], value: deletion.array),
            TestEntry(key: partition + [Key.staticRow], value: TestEntries.value([1])),
            TestEntry(
                key: TestEntries.marker(partition, 4, end: Key.endBefore),
                value: TestEntries.markerValue(nil, open)
            ),
            TestEntry(key: TestEntries.row(partition, 4), value: row.array, open: open),
            TestEntry(
                key: TestEntries.marker(partition, 4, end: Key.endAfter),
                value: TestEntries.markerValue(open, nil),
                open: open
            ),
        ]
        let fileSystem = MemoryFileSystem()
        let summary = try writeSSTable(fileSystem, "1", entries)
        let found = summary.statistics
        #expect(found.entryCount == 5)
        #expect(found.rowCount == 1)
        #expect(found.staticRowCount == 1)
        #expect(found.cellCount == 5)
        #expect(found.cellTombstoneCount == 1)
        #expect(found.collectionDeletionCount == 1)
        #expect(found.rowDeletionCount == 1)
        #expect(found.rangeMarkerCount == 2)
        #expect(found.partitionDeletionCount == 1)
        #expect(found.tombstoneCount == 6)
        #expect(found.expiringCellCount == 1)
        #expect(found.expiringRowCount == 1)
        #expect(found.permanentCount == 3)
        #expect(found.minTimestamp == 3 && found.maxTimestamp == 1_000)
        #expect(found.minLocalTime == 45 && found.maxLocalTime == 900)
        #expect(found.minTTL == 30 && found.maxTTL == 60)
        #expect(found.columnCellCounts == [2: 1, 3: 2, 4: 1, 5: 1])
        #expect(found.minClustering.last == Key.endBefore)
        #expect(found.maxClustering.last == Key.endAfter)
        #expect(found.largestPartitions.map(\.partition) == [partition])
        let reader = try SSTableReader.open(fileSystem: fileSystem, path: "1")
        #expect(reader.statistics == found)
    }

    /// By the least of them it is decided whether deletions elsewhere may be purged, by the greatest whether a read needs the
    /// file or the block.
    @Test("The timestamps of memtable, file and block are those of whatever is in them")
    func timestamps() throws {
        for (index, entry) in Self.entriesOfOneTimestamp().enumerated() {
            let memtable = Memtable(capacity: 1 << 20)
            try memtable.apply(entry)
            #expect(memtable.minTimestamps.write == 70, "entry \(index)")
            let files = MemoryFileSystem()
            let statistics = try writeSSTable(files, "1", memtable).statistics
            #expect(statistics.minTimestamp == 70 && statistics.maxTimestamp == 70, "entry \(index)")
            let cursor = SSTableCursor(try SSTableReader.open(fileSystem: files, path: "1"), source: UncachedBlocks())
            try cursor.seekToFirst()
            #expect(cursor.block.maxTimestamp == 70, "entry \(index)")
        }
    }

    /// One of each kind, written at 70.
    private static func entriesOfOneTimestamp() -> [TestEntry] {
        func encoded(_ append: (inout ByteWriter) -> Void) -> [UInt8] {
            var writer = ByteWriter()
            append(&writer)
            return writer.array
        }
        func cell(_ flags: Cell.Flags, size: Int, hasBase: Bool = false) -> [UInt8] {
            TestEntries.cell(flags, size: size, timestamp: 70, hasBase: hasBase)
        }
        let partition = TestEntries.partition("p")
        let deletion = Deletion(timestamp: 70, localTime: 5)
        let rows = [
            encoded { RowEncoder.begin(liveness: Liveness(timestamp: 70), to: &$0) },
            encoded { RowEncoder.begin(liveness: nil, deletion: deletion, to: &$0) },
            cell([], size: 4, hasBase: true), cell([], size: 200, hasBase: true), cell([], size: 4),
            cell(.expiring, size: 4), cell(.tombstone, size: 0), cell(.collectionDeletion, size: 0),
        ]
        let end = TestEntries.marker(partition, 9, end: Key.endBefore)
        let range = encoded { writer in
            end.withView { RangeDeletion.append(end: $0, deletion: deletion, to: &writer) }
        }
        let whole = encoded { EntryHeader.appendPartitionDeletion(deletion, to: &$0) }
        return rows.map { TestEntry(key: TestEntries.row(partition, 4), value: $0) } + [
            TestEntry(key: TestEntries.marker(partition, 1, end: Key.endBefore), value: range),
            TestEntry(key: partition + [Key.partitionDeletion], value: whole),
        ]
    }

    @Test("The largest partitions and the histograms are those of the sizes")
    func partitionSizes() throws {
        var entries: [TestEntry] = []
        for index in 0..<40 {
            let partition = TestEntries.partition("p\(index)")
            for row in 0..<(index + 1) {
                entries.append(
                    TestEntry(key: TestEntries.row(partition, UInt32(row)), value: [0])
                )
            }
        }
        entries.sort { $0.key.lexicographicallyPrecedes($1.key) }
        let fileSystem = MemoryFileSystem()
        let found = try writeSSTable(fileSystem, "1", entries).statistics
        #expect(found.largestPartitions.map(\.rowCount) == Array((31...40).reversed()))
        // Sizes 1, 2, 3-4, 5-8, 9-16, 17-32, 33-40.
        #expect(found.partitionRowHistogram.buckets == [1, 1, 2, 4, 8, 16, 8])
        #expect(found.partitionRowHistogram.percentile(0.5) == 32)
    }
}
