// SPDX-License-Identifier: Apache-2.0

import Bytes
import Environment
import Model
import Node
import Storage
import Testing

@testable import ModelHarness

/// Whoever causes a backlog waits for it, and nobody else.
@Suite struct BackpressureTests {
    private let busy = TestTables.table("busy", number: 1)
    private let quiet = TestTables.table("quiet", number: 2)
    private let fileSystem = MemoryFileSystem()
    private let clock = ManualClock()

    private func insert(_ number: Int, into table: TableSchema, size: Int = 200) -> TestMutation {
        let partition = TestTables.partition("one")
        var mutation = TestMutation(partition)
        mutation.begin(table)
        var random = SplitMix64(seed: UInt64(number))
        let value = (0..<size).map { _ in UInt8(truncatingIfNeeded: random.next()) }
        mutation.add(TestTables.row(partition, number), TestValue.insert(value, at: 10))
        return mutation
    }

    /// Starts a write, and tells whether it was held up. The shard runs, the background doesn't.
    private func isHeld(_ mutation: TestMutation, by node: TestNode, acknowledged: Box<Int> = Box(0)) -> Bool {
        let before = node.node.tasks.admissions.first?.delayedWrites ?? 0
        node.startWrite(mutation) { error in
            #expect(error == nil)
            acknowledged.value += 1
        }
        node.settleShards()
        return node.node.tasks.admissions.first?.delayedWrites ?? 0 > before
    }

    /// A node on which `busy` has 50 overlapping files, and compactions hardly move.
    private func openInDebt() throws -> TestNode {
        let first = try TestNode(fileSystem, clock: clock) { $0.commitLog.segmentSize = 1 << 20 }
        try first.change(TestTables.keyspace, .putTable(busy), .putTable(quiet))
        for number in 0..<50 {
            try first.write(insert(number, into: busy, size: 30_000))
            try first.flush()
        }
        try first.close()
        let node = try TestNode(fileSystem, clock: clock) { options in
            options.commitLog.segmentSize = 1 << 20
            options.store.compactsAutomatically = true
            options.store.compactionThroughput = 1
        }
        node.drain()
        node.advance(seconds: 60)
        try #require(node.node.tasks.admissions[0].reason == "many SSTables are waiting for compaction")
        return node
    }

    @Test func theDebtOfOneTableDelaysNoOther() throws {
        let node = try openInDebt()
        let (late, prompt) = (Box(0), Box(0))
        for number in 100..<120 {
            #expect(isHeld(insert(number, into: busy), by: node, acknowledged: late))
            #expect(!isHeld(insert(number, into: quiet), by: node, acknowledged: prompt))
        }
        node.drain()
        #expect((late.value, prompt.value) == (0, 20))
        #expect(node.node.shards[0].store.writeDelay(ofRowsIn: [quiet, quiet]) == 0)
        #expect(node.node.shards[0].store.writeDelay(ofRowsIn: [quiet, busy]) > 0)
        node.advance(seconds: 1)
        #expect(late.value == 20)
        #expect(try node.scan(busy).count == 70)
    }

    @Test func aSmallWritePassesALargeOneOfItsTable() throws {
        let node = try openInDebt()
        let (large, small) = (Box(0), Box(0))
        #expect(isHeld(insert(100, into: busy, size: 200_000), by: node, acknowledged: large))
        // Small writes wait only once they have a quarter of the bytes of the large ones.
        let first = try #require((0..<400).first { isHeld(insert(101 + $0, into: busy), by: node, acknowledged: small) })
        #expect((150...250).contains(first))
        node.advance(milliseconds: 200)
        #expect((large.value, small.value) == (0, first + 1))
        node.advance(milliseconds: 800)
        #expect(large.value == 1)
    }

    @Test func fullMemtablesDelayTheTablesThatFillThem() throws {
        let node = try TestNode(fileSystem, clock: clock) { options in
            options.store.memtableSpace = 16 << 10
            options.store.unflushedSpaceMax = 400 << 10
        }
        try node.change(TestTables.keyspace, .putTable(busy), .putTable(quiet))
        let acknowledged = Box(0)
        let first = try #require((0..<2_000).first { isHeld(insert($0, into: busy), by: node, acknowledged: acknowledged) })
        // A table is delayed as soon as it writes about as much.
        let second = try #require((0..<2_000).first { isHeld(insert($0, into: quiet), by: node, acknowledged: acknowledged) })
        #expect(second > 5)
        #expect(node.node.shards[0].store.hasRoom)
        node.drain()
        node.advance(seconds: 1)
        #expect(acknowledged.value == first + second + 2)
        #expect(node.node.shards[0].store.heldWriteCount == 0)
    }
}
