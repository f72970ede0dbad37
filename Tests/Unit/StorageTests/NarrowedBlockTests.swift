// SPDX-License-Identifier: Apache-2.0

import Bytes
import Environment
import Model
import TestEffort
import Testing

@testable import Storage

@Suite struct NarrowedBlockTests {
    private func file(_ entries: [TestEntry], of table: TableSchema) throws -> SSTableReader {
        let fileSystem = MemoryFileSystem()
        var options = SSTableWriterOptions()
        (options.table, options.schema) = (table, SSTableFixture.encoded(table))
        options.columns = ColumnOptions(table, level: nil, isLasting: true)
        try writeSSTable(fileSystem, "1", entries, options: options)
        return try SSTableReader.open(fileSystem: fileSystem, path: "1")
    }

    private func read(_ reader: SSTableReader, from source: any BlockSource) throws -> [TestEntry] {
        let cursor = SSTableCursor(reader, source: source)
        var entries: [TestEntry] = []
        try cursor.seekToFirst()
        while cursor.isValid {
            entries.append(TestEntry(key: cursor.key.array, value: cursor.value.array))
            try cursor.next()
        }
        return entries
    }

    /// An entry without the cells that a narrowed block may lack.
    private func essence(_ entry: TestEntry, _ columns: [UInt32]) throws -> TestEntry {
        guard entry.value[0] == RowFragment.hasLiveness else { return entry }
        return try entry.value.withView { value in
            var row = try RowFragment(value)
            var kept = value.prefix(value.count - row.cells.count).array
            var rest = row.cells
            while let cell = try row.nextCell() {
                if columns.contains(cell.column) || cell.timestamp != row.base {
                    kept += rest.prefix(rest.count - row.cells.count).array
                }
                rest = row.cells
            }
            return TestEntry(key: entry.key, value: kept)
        }
    }

    @Test(arguments: 0..<UInt64(Effort.seeds(24))) func onlyUnusedCellsOfLastingRowsAreDropped(seed: UInt64) throws {
        var samples = ColumnSamples(seed: seed, isCollection: false, oddness: [0, 0, 400][Int(seed % 3)])
        let entries = samples.entries(500)
        var random = SeededNumbers(seed: seed)
        let columns = samples.table.regulars.map(\.id).filter { _ in random.next() % 3 == 0 }
        let blocks = ShardBlocks(cache: BlockCache(capacity: 1 << 20))
        let reader = try file(entries, of: samples.table)
        let narrowed = try read(reader, from: NarrowedBlocks(blocks, columns: columns))
        #expect(try narrowed.map { try essence($0, columns) } == entries.map { try essence($0, columns) })
        #expect(try read(reader, from: blocks) == entries)
    }

    @Test func aFirstScanDecodesLessAndALaterOneFillsTheCache() throws {
        var samples = ColumnSamples(seed: 17, isCollection: false, oddness: 0)
        let entries = samples.entries(1500)
        let reader = try file(entries, of: samples.table)
        let blocks = ShardBlocks(cache: BlockCache(capacity: 64 << 20))
        let costs: [(bytes: Int, reads: Int)] = try (0..<3).map { _ in
            let before = (blocks.seen.bytes, blocks.readAtOnceCount)
            let found = try read(reader, from: NarrowedBlocks(blocks, columns: [4]))
            #expect(found.count == entries.count)
            return (blocks.seen.bytes - before.0, blocks.readAtOnceCount - before.1)
        }
        #expect(2 * costs[0].bytes < costs[1].bytes && costs[2].reads == 0, "\(costs)")
    }
}
