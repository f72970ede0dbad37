// SPDX-License-Identifier: Apache-2.0

import Bytes
import Environment
import FaultInjection
import Model
import TestEffort
import Testing

@testable import Storage

/// Postings in files: what the rows have, in order, however much memory there is for sorting.
@Suite struct PostingTests {
    private static let table = TableSchema(
        id: UUID(high: 1, low: 2),
        keyspace: "k",
        name: "t",
        columns: [
            ColumnSchema(id: 1, name: "p", type: .text, kind: .partitionKey),
            ColumnSchema(id: 2, name: "c", type: .int, kind: .clustering),
            ColumnSchema(id: 3, name: "v", type: .blob, kind: .regular),
        ],
        nextColumnID: 4,
        indexes: [
            IndexSchema(id: 1, name: "i", column: 3, part: .whole, implementation: "sai"),
            IndexSchema(id: 3, name: "j", column: 2, part: .whole, implementation: "sai"),
        ],
        nextIndexID: 4
    )

    private func options(memory: Int) -> SSTableWriterOptions {
        var schema = ByteWriter()
        Self.table.encode(to: &schema)
        var options = SSTableWriterOptions()
        options.schema = schema.array
        options.table = Self.table
        options.postingMemory = memory
        options.identity = 7
        return options
    }

    private func entries(_ seed: UInt64) -> [TestEntry] {
        TestEntries.mixture(seed: seed, partitionCount: 60, rowsMax: 40, valueMax: 30)
    }

    @Test("sorted in memory or in runs, files are the same", arguments: [64, 4096, 1 << 20])
    func spilling(memory: Int) throws {
        let entries = entries(5)
        let fileSystem = MemoryFileSystem()
        try fileSystem.createDirectory("/t")
        try writeSSTable(fileSystem, "/t/1", entries, options: options(memory: memory))
        try writeSSTable(fileSystem, "/t/2", entries, options: options(memory: 1 << 24))
        #expect(try fileSystem.list("/t") == ["1", "2"])
        let one = try SSTableReader.open(fileSystem: fileSystem, path: "/t/1")
        let two = try SSTableReader.open(fileSystem: fileSystem, path: "/t/2")
        #expect(one.indexes?.entries == two.indexes?.entries)
        #expect(one.count == two.count)
        #expect((one.indexes?.entry(1)?.postingCount ?? 0) > 100)
        #expect((one.indexes?.entry(3)?.termCount ?? 0) > 10)
        for path in ["/t/1", "/t/2"] {
            let report = SSTableVerifier.verify(fileSystem: fileSystem, path: path)
            #expect(report.isSound, "\(report.problems)")
        }
    }

    @Test("postings from runs are written in steps, between which the file can be given up", arguments: [false, true])
    func inSteps(isAbandoned: Bool) throws {
        let fileSystem = MemoryFileSystem()
        try fileSystem.createDirectory("/t")
        let whole = try writeSSTable(fileSystem, "/t/1", entries(5), options: options(memory: 1 << 24))
        let writer = try SSTableWriter(fileSystem: fileSystem, path: "/t/2", options: options(memory: 4096))
        for entry in entries(5) { try entry.key.withView { key in try entry.value.withView { try writer.add(key: key, value: $0) } } }
        for _ in 0..<5 { #expect(try writer.writePostings(budget: 500) == false) }
        if isAbandoned {
            writer.abandon()
        } else {
            while try !writer.writePostings(budget: 500) {}
            #expect(try writer.finish().count == whole.count)
            #expect(SSTableVerifier.verify(fileSystem: fileSystem, path: "/t/2").problems == [])
        }
        #expect(try fileSystem.list("/t") == (isAbandoned ? ["1"] : ["1", "2"]))
    }

    /// It may come from a file whose checksums are true.
    @Test func aKeyThatIsMalformedIsAnError() throws {
        let fileSystem = MemoryFileSystem()
        try fileSystem.createDirectory("/t")
        let key = TestEntries.partition("p") + [Key.clustered, Key.component, 1, Key.endRow]
        let entry = TestEntry(key: key, value: TestEntries.value([1]))
        #expect(throws: StorageError.self) {
            try writeSSTable(fileSystem, "/t/1", [entry], options: options(memory: 1 << 20))
        }
        #expect(try fileSystem.list("/t").isEmpty)
    }

    /// Another shard that has the file may give them up while this one reads: its rows must not be missing then.
    @Test func postingsThatAreGivenUpAreNotTakenForNone() throws {
        let fileSystem = MemoryFileSystem()
        try writeSSTable(fileSystem, "1", entries(9), options: options(memory: 1 << 20))
        let quarantine = Quarantine(clock: ManualClock())
        let reader = try SSTableReader.open(fileSystem: fileSystem, path: "1", fileNumber: 1, quarantine: quarantine)
        let isGivenUp = reader.giveUpPostings()
        #expect(isGivenUp && reader.indexes == nil)
        let cursor = PostingCursor(.sstable(reader, UncachedBlocks()))
        try cursor.seek(atOrAfter: .empty)
        #expect(cursor.isValid)
    }

    private func fileWithDamagedPostings() throws -> SSTableReader {
        let fileSystem = MemoryFileSystem()
        try writeSSTable(fileSystem, "1", entries(9), options: options(memory: 1 << 20))
        // They stand behind the rows, which begin behind 32 bytes.
        let region = try SSTableReader.open(fileSystem: fileSystem, path: "1").statistics.regionCount
        try fileSystem.flipBit("1", offset: 32 + region + 2, bit: 1)
        let quarantine = Quarantine(clock: ManualClock())
        return try SSTableReader.open(fileSystem: fileSystem, path: "1", fileNumber: 1, quarantine: quarantine)
    }

    @Test(arguments: [false, true]) func anEstimateBeginsAnewOnlyOnceForDamagedPostings(isRough: Bool) throws {
        let reader = try fileWithDamagedPostings()
        let blocks = ShardBlocks(cache: BlockCache(capacity: 1 << 20))
        func estimate() throws -> Int {
            blocks.begin(nil)
            let (cursor, range) = (PostingCursor(.sstable(reader, blocks)), KeyBounds(lower: [0], upper: [0, 0, 0, 1, 1]))
            return try isRough ? cursor.roughCount(in: range) : cursor.estimatedCount(in: range)
        }
        #expect(throws: StorageError.wouldBlock) { try estimate() }
        #expect(try estimate() == 1 && !blocks.beginsAnew)
    }

    @Test func aReadThatMeetsTheSameDamageAgainFails() throws {
        let reader = try fileWithDamagedPostings()
        let blocks = ShardBlocks(cache: BlockCache(capacity: 1 << 20))
        for beginsAnew in [true, false, true] {
            blocks.begin(nil)
            let error = #expect(throws: StorageError.self) { try PostingCursor(.sstable(reader, blocks)).seek(atOrAfter: .empty) }
            #expect((error == .wouldBlock) == beginsAnew && blocks.beginsAnew == beginsAnew)
        }
    }

    /// One of the shards that have the file meets the damage first, while the others are about to.
    @Test func damagedPostingsFailNoReadInAnyShard() throws {
        let reader = try fileWithDamagedPostings()
        for _ in 0..<2 {
            let blocks = ShardBlocks(cache: BlockCache(capacity: 1 << 20))
            let cursor = PostingCursor(.sstable(reader, blocks))
            #expect(throws: StorageError.wouldBlock) { try cursor.seek(atOrAfter: .empty) }
            #expect(blocks.beginsAnew)
        }
    }

    /// Its checksums are true, and so are its counts: only the rows tell.
    @Test("postings that the rows don't have are found", arguments: [2, 3])
    func postingsOfAnotherColumn(column: Int) throws {
        let index = IndexSchema(id: 1, name: "i", column: 3, part: .whole)
        let written = IndexSchema(id: 1, name: "i", column: UInt32(column), part: .whole)
        var schema = ByteWriter()
        Self.table.changing(indexes: [index]).encode(to: &schema)
        var settings = options(memory: 1 << 20)
        settings.schema = schema.array
        settings.table = Self.table.changing(indexes: [written])
        let partition = TestEntries.partition("p")
        let rows = (UInt32(1)...5).map { number in
            TestEntry(key: TestEntries.row(partition, number), value: TestEntries.value([UInt8(number)]))
        }
        let fileSystem = MemoryFileSystem()
        try writeSSTable(fileSystem, "1", rows, options: settings)
        let report = SSTableVerifier.verify(fileSystem: fileSystem, path: "1")
        #expect(report.isSound == (column == 3), "\(report.problems)")
    }

    @Test func aFileThatFailsLeavesNothing() throws {
        let entries = entries(6)
        var n = 1
        while true {
            let fileSystem = MemoryFileSystem()
            try fileSystem.createDirectory("/t")
            let faults = FaultInjectingFileSystem(wrapping: fileSystem, plan: .transient(n))
            let isWritten = (try? writeSSTable(faults, "/t/1", entries, options: options(memory: 2048))) != nil
            guard faults.fired else { break }
            let names = try fileSystem.list("/t")
            // A removal may be what failed.
            #expect(isWritten || names.filter { !$0.hasSuffix(".tmp") }.isEmpty, "operation \(n)")
            n += Effort.isThorough ? 3 : 11
        }
        #expect(n > 20)
    }

    @Test("a flipped bit in postings is found", arguments: Array(stride(from: 0, to: 40, by: Effort.isThorough ? 1 : 3)))
    func damage(number: Int) throws {
        let fileSystem = MemoryFileSystem()
        try writeSSTable(fileSystem, "1", entries(8), options: options(memory: 1 << 20))
        let reader = try SSTableReader.open(fileSystem: fileSystem, path: "1")
        let size = reader.count
        var bytes = ByteWriter(capacity: size)
        let file = try fileSystem.open("1")
        try bytes.append(upTo: size) { (buffer) throws(FileError) in
            try file.read(at: 0, into: buffer)
        }
        // The sections of postings lie between the region and the filter.
        let place = SSTableFixtureBounds.place(number, of: 40, reader)
        var damaged = bytes.array
        damaged[place] ^= 1 << UInt8(number % 8)
        let copy = try fileSystem.create("2")
        try damaged.withView { (view) throws(FileError) in try copy.append(view) }
        copy.close()
        let report = SSTableVerifier.verify(fileSystem: fileSystem, path: "2")
        #expect(!report.isSound, "byte \(place)")
        // A salvage finds it too, and loses nothing by it.
        #expect(SSTableSalvager.salvage(fileSystem: fileSystem, path: "1", to: nil, identity: 1).isSound)
        let salvage = SSTableSalvager.salvage(fileSystem: fileSystem, path: "2", to: nil, identity: 1)
        #expect(!salvage.isSound && salvage.failure == nil && salvage.lost.isEmpty, "byte \(place)")
    }
}

/// Where in a file the postings are.
private enum SSTableFixtureBounds {
    static func place(_ number: Int, of count: Int, _ reader: SSTableReader) -> Int {
        let start = 32 + reader.statistics.regionCount
        let length = max(1, (reader.count - start) / 3)
        return start + number * length / count
    }
}
