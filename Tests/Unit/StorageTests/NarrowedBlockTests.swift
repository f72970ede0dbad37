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

    /// A file, and a few later writes in the memtable.
    private func store(seed: UInt64, oddness: Int, count: Int) throws -> TableStore {
        var samples = ColumnSamples(seed: seed, isCollection: false, oddness: oddness)
        let entries = samples.entries(count)
        let store = TableStore.test(samples.table, [LiveSSTable(number: 1, reader: try file(entries, of: samples.table))])
        var deletion = ByteWriter()
        RowEncoder.begin(liveness: nil, deletion: Deletion(timestamp: .max, localTime: 1), to: &deletion)
        for entry in entries.dropFirst(count / 2).prefix(3) where entry.value[0] == RowFragment.hasLiveness {
            try store.write(TestEntry(key: entry.key, value: deletion.array))
        }
        return store
    }

    /// The values of the live rows, and how many of those came as columns.
    private func scan(_ store: TableStore, _ columns: [ColumnSchema], by scan: CellScan?) throws -> (rows: [[[UInt8]?]], count: Int)
    {
        let cursor = try store.cursor(lower: KeyBounds(.all).lower, upper: [], now: 5)
        var (rows, count) = ([[[UInt8]?]](), 0)
        while try cursor.next() {
            var (row, values) = (try RowFragment(cursor.value), [[UInt8]?](repeating: nil, count: columns.count))
            while let cell = try row.nextCell() {
                if cell.isLive(at: 5), let place = columns.firstIndex(where: { $0.id == cell.column }) {
                    values[place] = cell.value.array
                }
            }
            rows.append(values)
            guard cursor.isAtEndOfColumnBlock else { continue }
            _ = try scan?.pass(cursor) { cells in
                rows += (0..<cells.rowCount).map { row in columns.indices.map { cells[$0][row]?.array } }
                count += cells.rowCount
                return .taken
            }
        }
        return (rows, count)
    }

    @Test func blocksComeAsColumnsWithTheValuesOfTheirRows() throws {
        var (rowCount, columnCount) = (0, 0)
        for seed in 1...UInt64(Effort.seeds(9)) {
            let store = try store(seed: seed, oddness: [0, 0, 2000][Int(seed % 3)], count: 900)
            let columns = Array(store.schema.regulars.filter { !$0.type.isMultiCell }.reversed().dropFirst())
            let (id, others) = (store.schema.id, store.schema.columns.filter { $0.kind != .static })
            let table = TableSchema(id: id, keyspace: "k", name: "t", columns: others, nextColumnID: 200)
            guard let cells = CellScan(columns, of: table) else { continue }
            let found = try scan(store, columns, by: cells)
            #expect(try found.rows == scan(store, columns, by: nil).rows, "seed \(seed)")
            (rowCount, columnCount) = (rowCount + found.rows.count, columnCount + found.count)
        }
        #expect(columnCount > rowCount / 4, "\(columnCount) of \(rowCount)")
    }

    /// The first read gets narrowed blocks, and the last whole ones from the cache.
    @Test(arguments: 1...UInt64(Effort.seeds(4))) func aProjectedAnswerDoesNotDependOnTheCache(seed: UInt64) throws {
        let store = try store(seed: seed, oddness: 400, count: 500)
        let run = ReplicaRead.Run(bounds: KeyBounds(.all), now: 5)
        let results = try (0..<3).map { _ in try ReplicaRead.read(run, of: store, columns: [4]) }
        #expect(results.allSatisfy { $0.mutation == results[0].mutation && $0.digest == results[0].digest })
        let whole = try ReplicaRead.read(run, of: store)
        #expect(whole.rowCount == results[0].rowCount && whole.mutation.count > results[0].mutation.count)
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
