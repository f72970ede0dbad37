// SPDX-License-Identifier: Apache-2.0

import Bytes
import Environment
import Model
import Testing

@testable import ModelHarness
@testable import Node
@testable import Storage

/// Deleting frees a full disk, however large the files are beside `diskReserve`.
@Suite struct CompactionReserveTests {
    private let table = TestTables.table("one", number: 1)
    private let fileSystem = MemoryFileSystem()

    private func open(reserveMax: Int, shards: Int = 1) throws -> TestNode {
        let node = try TestNode(fileSystem, shardCount: shards) { options in
            options.store.diskReserve = 200_000
            options.store.compactionReserveMax = reserveMax
            options.commitLog.segmentSize = 32 << 10
        }
        if node.node.schema.tables.isEmpty { try node.change(TestTables.keyspace, .putTable(table)) }
        node.drain()
        return node
    }

    private func mutation(_ number: Int, deletes: Bool = false) -> TestMutation {
        let partition = TestTables.partition("partition \(number)")
        var mutation = TestMutation(partition)
        var random = SplitMix64(seed: UInt64(number))
        mutation.begin(table)
        let deletion = TestValue.row(deletion: Deletion(timestamp: 20, localTime: ManualClock().secondsSinceEpoch()))
        mutation.add(TestTables.row(partition, 0), deletes ? deletion : TestValue.insert(random.bytes(10_000), at: 10))
        return mutation
    }

    /// Writes files that all overlap, until the node refuses writes. Returns the number of rows.
    private func fill(_ node: TestNode, rowCountMax: Int = .max) throws -> Int {
        var count = 0
        while count < rowCountMax, !node.node.shards.contains(where: \.store.isDiskFull) {
            for _ in 0..<6 {
                try node.write(mutation(count))
                count += 1
            }
            try node.flush()
            for shard in node.node.shards { shard.store.lookAtDisk() }
            node.drain()
        }
        return count
    }

    private func compact(_ node: TestNode) throws -> StorageError? {
        let result = Box<StorageError??>(nil)
        node.node.compact([table.storageID]) { result.value = .some($0) }
        for _ in 0..<10 { node.advance(seconds: 1) }
        return try #require(result.value)
    }

    @Test(arguments: [1, 3]) func theReserveHoldsAMergeOfRowsThatMostlySurvive(shards: Int) throws {
        fileSystem.capacity = 4_000_000
        let node = try open(reserveMax: 3_000_000, shards: shards)
        let count = try fill(node)
        for number in stride(from: 0, to: count, by: 5) { try node.write(mutation(number, deletes: true)) }
        #expect(try compact(node) == nil)
        #expect(try node.scan(table).count == count - (count + 4) / 5)
        try node.write(mutation(count))
    }

    @Test func withoutThatReserveTheRoomForTheSurvivorsIsEnough() throws {
        fileSystem.capacity = 2_500_000
        let node = try open(reserveMax: 0)
        let count = try fill(node)
        #expect(try compact(node)?.isOfFullDisk == true)
        for number in 0..<count where number % 50 != 0 { try node.write(mutation(number, deletes: true)) }
        #expect(try compact(node) == nil)
        #expect(fileSystem.usedBytes < 500_000)
        try node.write(mutation(count))
    }

    @Test func anUpgradedNodeGetsTheReserveOnlyOnceItHasRoom() throws {
        let old = try open(reserveMax: 0)
        let count = try fill(old, rowCountMax: 120)
        try old.close()
        fileSystem.capacity = fileSystem.usedBytes + 600_000
        let upgraded = try open(reserveMax: 3_000_000)
        #expect(upgraded.node.files.compactionReserve.isPending && upgraded.node.diskReserve == 200_000)
        try upgraded.write(mutation(count))
        fileSystem.capacity = 100_000_000
        upgraded.node.shards[0].store.lookAtDisk()
        upgraded.drain()
        #expect(upgraded.node.diskReserve > 1_200_000)
        try upgraded.close()
        // A restart on a full disk must not give the reserve away.
        fileSystem.capacity = fileSystem.usedBytes + 600_000
        #expect(try open(reserveMax: 3_000_000).node.shards[0].store.isDiskFull)
    }
}
