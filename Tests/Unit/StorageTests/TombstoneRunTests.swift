// SPDX-License-Identifier: Apache-2.0

import Bytes
import Environment
import Model
import TestEffort
import Testing

@testable import Storage

/// A replica that jumps over cached runs of tombstones answers as one that reads them all.
@Suite struct TombstoneRunTests {
    private let partition: [UInt8] = TestEntries.partition("p")
    private let table: TableSchema = {
        var options = TableOptions()
        options.gcGraceSeconds = 50
        let columns = [
            ColumnSchema(id: 1, name: "p", type: .text, kind: .partitionKey),
            ColumnSchema(id: 2, name: "c", type: .int, kind: .clustering),
            ColumnSchema(id: 3, name: "v", type: .blob, kind: .regular),
        ]
        return TableSchema(id: UUID(high: 1, low: 2), keyspace: "k", name: "t", columns: columns, nextColumnID: 4, options: options)
    }()

    private func row(_ number: UInt32, liveness: Liveness? = nil, deletion: Deletion? = nil) -> TestEntry {
        var value = ByteWriter()
        RowEncoder.begin(liveness: liveness, deletion: deletion, to: &value)
        return TestEntry(key: TestEntries.row(partition, number), value: value.array)
    }

    private func run(_ rows: Range<UInt32>, now: Int64) -> ReplicaRead.Run {
        let lower = TestEntries.marker(partition, rows.lowerBound, end: Key.endBefore)
        var run = ReplicaRead.Run(bounds: KeyBounds(lower: lower, upper: TestEntries.row(partition, rows.upperBound)), now: now)
        run.omitsTombstones = true
        return run
    }

    /// Reads as a lone node does.
    private func firstKey(_ run: ReplicaRead.Run, of store: TableStore) throws -> (key: [UInt8]?, work: Int) {
        let cursor = try store.cursor(lower: run.bounds.lower, upper: run.bounds.upper, isReversed: run.isReversed, now: run.now)
        cursor.workMax = run.workMax
        return (try cursor.next() ? cursor.key.array : nil, cursor.cost.work)
    }

    @Test func theCacheKeepsToItsLimit() throws {
        let store = TableStore.test(table)
        for number: UInt32 in 0..<1000 { try store.write(row(number, deletion: Deletion(timestamp: 1, localTime: 1))) }
        for limit in [1000, 10_000] {
            store.blocks.tombstoneRunLimit.bytesMax = limit
            _ = try ReplicaRead.read(run(0..<1000, now: 1), of: store)
            #expect(store.blocks.tombstoneRunLimit.byteCount <= limit)
        }
        #expect(store.blocks.tombstoneRunLimit.byteCount > 1000)
    }

    @Test func theChecksOfTheCheckedBuildFindAnOutdatedCache() throws {
        let store = TableStore.test(table)
        for number: UInt32 in 0..<1000 { try store.write(row(number, deletion: Deletion(timestamp: 1, localTime: 1))) }
        let run = run(0..<1000, now: 1)
        let rest = KeyBounds(lower: run.bounds.upper, upper: run.bounds.upper)
        #expect(store.isRight(try ReplicaRead.read(run, of: store), for: run))
        #expect(store.isRightToSkip(from: run.bounds, to: rest, now: 1))
        let outdated = store.tombstoneRuns
        try store.write(row(500, liveness: Liveness(timestamp: 2)))
        store.tombstoneRuns = outdated
        #expect(!store.isRight(try ReplicaRead.read(run, of: store), for: run))
        #expect(!store.isRightToSkip(from: run.bounds, to: rest, now: 1))
    }

    private func change(at step: Int64, _ random: inout SeededNumbers) -> TestEntry {
        let number = UInt32.random(in: 0..<600, using: &random)
        let deletion = Deletion(timestamp: step, localTime: step)
        var value = ByteWriter()
        switch Int.random(in: 0..<40, using: &random) {
        case 0:
            EntryHeader.appendPartitionDeletion(Deletion(timestamp: step - 100, localTime: step), to: &value)
            return TestEntry(key: partition + [Key.partitionDeletion], value: value.array)
        case 1..<8:
            TestEntries.marker(partition, number + 20, end: Key.endAfter).withView {
                RangeDeletion.append(end: $0, deletion: deletion, to: &value)
            }
            return TestEntry(key: TestEntries.marker(partition, number, end: Key.endBefore), value: value.array)
        case 8..<12: return row(number, liveness: Liveness(timestamp: step))
        case 12..<24: return row(number, liveness: Liveness(timestamp: step, ttl: 5, expiry: step + 5))
        default: return row(number, deletion: deletion)
        }
    }

    @Test(arguments: 1...UInt64(Effort.seeds(6)))
    func cachedRunsFollowWritesFlushesAndTime(seed: UInt64) throws {
        var random = SeededNumbers(seed: seed)
        let warm = TableStore.test(table)
        let cold = TableStore.test(table)
        for number: UInt32 in 0..<600 {
            for store in [warm, cold] {
                try store.write(row(number, deletion: Deletion(timestamp: 0, localTime: Int64(number / 20))))
            }
        }
        for step: Int64 in 1...120 {
            let entry = change(at: step, &random)
            for store in [warm, cold] { try store.write(entry) }
            if step % 25 == 0 { try warm.flushToMemory() }
            let start = UInt32.random(in: 0..<400, using: &random)
            var run = run(step % 3 == 0 ? start..<start + 200 : 0..<700, now: step - Int64.random(in: 0...3, using: &random))
            run.isReversed = Bool.random(using: &random)
            run.rowsMax = Int.random(in: 1...12, using: &random)
            var short = run
            short.workMax = Int.random(in: 1...200, using: &random)
            _ = try ReplicaRead.read(short, of: warm)
            cold.tombstoneRuns.removeAll()
            let expected = try ReplicaRead.read(run, of: cold)
            let found = try ReplicaRead.read(run, of: warm)
            let isSame = found.digest == expected.digest && found.rowCount == expected.rowCount && found.horizon == expected.horizon
            try #require(isSame && warm.isRight(found, for: run), "step \(step)")
            _ = try firstKey(short, of: warm)
            let first = try firstKey(run, of: cold)
            for _ in 0..<2 {
                try #require(ReplicaRead.read(run, of: warm).digest == expected.digest, "step \(step)")
                try #require(firstKey(run, of: warm).key == first.key, "step \(step)")
            }
        }
    }

    @Test(arguments: [false, true]) func aFilesOwnRangeDeletionIsPassedByBlocks(isReversed: Bool) throws {
        let store = TableStore.test(table)
        for number: UInt32 in 0..<6000 { try store.write(row(number, liveness: Liveness(timestamp: 1))) }
        var value = ByteWriter()
        TestEntries.marker(partition, 5989, end: Key.endAfter).withView {
            RangeDeletion.append(end: $0, deletion: Deletion(timestamp: 2, localTime: 1), to: &value)
        }
        try store.write(TestEntry(key: TestEntries.marker(partition, 10, end: Key.endBefore), value: value.array))
        try store.flushToMemory()
        var run = run(10..<6000, now: 1)
        if isReversed { run = self.run(0..<5990, now: 1) }
        run.isReversed = isReversed
        let first = try firstKey(run, of: store)
        // Each deleted row that is looked at counts twice. Only those in the blocks of the two markers are.
        #expect(first.key == TestEntries.row(partition, isReversed ? 9 : 5990) && first.work < 6000, "\(first.work)")
    }

    @Test func theHeadOfAQueueCostsTheSameWhileItIsConsumed() throws {
        let store = TableStore.test(table)
        for number: UInt32 in 0..<1000 { try store.write(row(number, liveness: Liveness(timestamp: 1))) }
        var head = run(0..<1000, now: 1)
        head.rowsMax = 1
        for number: UInt32 in 0..<1000 {
            if number % 400 == 0 { try store.flushToMemory() }
            let found = try ReplicaRead.read(head, of: store)
            try #require(found.horizon == TestEntries.row(partition, number) && found.cost.work < 32)
            let first = try firstKey(head, of: store)
            try #require(first.key == found.horizon && first.work < 2 * DeadRange.workMin)
            try store.write(row(number, deletion: Deletion(timestamp: 2, localTime: 1)))
        }
    }
}
