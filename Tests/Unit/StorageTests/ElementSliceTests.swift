// SPDX-License-Identifier: Apache-2.0

import Bytes
import Environment
import Model
import TestEffort
import Testing

@testable import Storage

@Suite struct ElementSliceTests {
    private let key: [UInt8] = TestEntries.row(TestEntries.partition("p"), 1)
    private let table: TableSchema = {
        let columns = [
            ColumnSchema(id: 1, name: "p", type: .text, kind: .partitionKey),
            ColumnSchema(id: 2, name: "c", type: .int, kind: .clustering),
            ColumnSchema(id: 3, name: "m", type: .map(.int, .int, frozen: false), kind: .regular),
            ColumnSchema(id: 4, name: "v", type: .int, kind: .regular),
        ]
        return TableSchema(
            id: UUID(high: 1, low: 2),
            keyspace: "k",
            name: "t",
            columns: columns,
            nextColumnID: 5,
            options: TableOptions()
        )
    }()

    private func path(_ number: Int) -> [UInt8] { ValueCoding.int32(Int32(number)) }

    private func update(_ elements: some Sequence<Int>, _ flags: Cell.Flags, at time: Int64, clears: Bool = false) -> TestEntry {
        var value = ByteWriter()
        RowEncoder.begin(liveness: nil, base: time, to: &value)
        if clears { RowEncoder.append(Cell(column: 3, flags: .collectionDeletion, timestamp: time - 1), base: time, to: &value) }
        for element in elements {
            path(element).withView { path in
                let cell = Cell(
                    column: 3,
                    flags: flags.union(.path),
                    timestamp: time,
                    ttl: 9,
                    localTime: time + 9,
                    path: path,
                    value: path
                )
                RowEncoder.append(cell, base: time, to: &value)
            }
        }
        RowEncoder.append(Cell(column: 4, flags: .tombstone, timestamp: time), base: time, to: &value)
        return TestEntry(key: key, value: value.array)
    }

    private func slices(_ ranges: [Range<Int>]) -> ElementSlices {
        ElementSlices([3: ranges.map { (path($0.lowerBound), path($0.upperBound)) }])
    }

    /// The timestamps of the live elements in some ranges; nil if the row does not exist.
    private func read(
        _ ranges: [Range<Int>],
        of store: TableStore,
        at now: Int64,
        by slices: ElementSlices?
    ) throws -> [Int: Int64]? {
        let cursor = try store.cursor(lower: key, upper: key + [0], now: now)
        cursor.elementSlices = slices
        guard try cursor.next() else { return nil }
        var (row, found) = (try RowFragment(cursor.value), [Int: Int64]())
        while let cell = try row.nextCell() {
            guard cell.isLive(at: now), let number = Int32(cql: cell.path).map(Int.init) else { continue }
            if ranges.contains(where: { $0.contains(number) }) { found[number] = cell.timestamp }
        }
        return withExtendedLifetime(cursor) { found }
    }

    @Test(arguments: 1...UInt64(Effort.seeds(4))) func slicesAgreeWithTheWholeRow(seed: UInt64) throws {
        var random = SeededNumbers(seed: seed)
        func range(atMost size: Int) -> Range<Int> {
            let start = max(Int.random(in: -200..<600, using: &random), 0)
            return start..<start + Int.random(in: 1...size, using: &random)
        }
        let store = TableStore.test(table)
        for time in stride(from: Int64(2), to: 60, by: 2) {
            switch Int.random(in: 0..<8, using: &random) {
            case 0: try store.write(update(0..<1200, .tombstone, at: time))
            case 1: try store.write(update(range(atMost: 600), [], at: time, clears: true))
            case 2:
                var value = ByteWriter()
                EntryHeader.appendPartitionDeletion(Deletion(timestamp: time - 5, localTime: time), to: &value)
                try store.write(TestEntry(key: TestEntries.partition("p") + [Key.partitionDeletion], value: value.array))
            case let kind: try store.write(update(range(atMost: 600), [.tombstone, .expiring, []][kind % 3], at: time))
            }
            if time % 12 == 0 { try store.flushToMemory() }
            let ranges = [range(atMost: 1), range(atMost: 40), range(atMost: 40)]
            let sliced = try read(ranges, of: store, at: time, by: slices(ranges))
            let whole = try read(ranges, of: store, at: time, by: nil)
            try #require(sliced == whole, "at \(time)")
        }
    }

    @Test(arguments: [2500, 9999]) func anElementDoesNotCostTheMap(element: Int) throws {
        let store = TableStore.test(table)
        try store.write(update(0..<5000, [], at: 1))
        try store.flushToMemory()
        try store.write(update(0..<10, .tombstone, at: 2))
        let ranges = [element..<element + 1]
        let slices = slices(ranges)
        #expect(try read(ranges, of: store, at: 3, by: slices) == (element < 5000 ? [element: 1] : [:]))
        #expect((1...150).contains(slices.passedCount))
        let merged = try read([0..<5000], of: store, at: 3, by: slices)
        #expect(merged?.count == (element < 5000 ? 2 : 1))
    }
}
