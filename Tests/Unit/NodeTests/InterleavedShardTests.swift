// SPDX-License-Identifier: Apache-2.0

import Bytes
import Environment
import Model
import TestEffort
import Testing

@testable import ModelHarness
@testable import Node
@testable import Storage

/// Interleaved shards give what one shard gives, at a cost that does not depend on the number of their ranges.
@Suite struct InterleavedShardTests {
    private let table = TestTables.table("one", number: 1)

    private func open(_ fileSystem: MemoryFileSystem, shards: Int, bits: Int) throws -> TestNode {
        let node = try TestNode(fileSystem, shardCount: shards) { options in
            options.ignoredTokenBits = bits
            options.commitLog.segmentSize = 1 << 20
        }
        if node.node.schema.tables.isEmpty { try node.change(TestTables.keyspace, .putTable(table)) }
        return node
    }

    /// Mostly partitions of one row, some wide ones, and deletions of each kind.
    private func mutations(count: Int, seed: UInt64, deletes: Bool) -> [TestMutation] {
        var random = SplitMix64(seed: seed)
        return (0..<count).map { _ in
            let partition = TestTables.partition("p\(random.next() % UInt64(count))")
            let timestamp = Int64(random.next() % 1000)
            let deletion = Deletion(timestamp: timestamp, localTime: ManualClock().secondsSinceEpoch())
            var mutation = TestMutation(partition)
            mutation.begin(table)
            switch max(random.next() % 40, deletes ? 0 : 3) {
            case 0: mutation.add(partition + [Key.partitionDeletion], TestValue.partitionDeletion(deletion))
            case 1: mutation.add(TestTables.row(partition, 0), TestValue.row(deletion: deletion))
            case 2:
                let (start, end) = (RangeEdge.before(TestTables.row(partition, 0)), RangeEdge.after(TestTables.row(partition, 20)))
                mutation.add(start, TestValue.rangeDeletion(to: end, deletion))
            case let kind:
                for row in 0..<(kind == 3 ? 60 : 1) {
                    mutation.add(TestTables.row(partition, row), TestValue.insert(random.bytes(20), at: timestamp))
                }
            }
            return mutation
        }
    }

    private func fill(_ nodes: TestNode..., count: Int, seed: UInt64 = 1, deletes: Bool = true) throws {
        for node in nodes {
            for (number, mutation) in mutations(count: count, seed: seed, deletes: deletes).enumerated() {
                try node.write(mutation)
                if number == count / 2 { try node.flush() }
            }
        }
    }

    private func read<R: Sendable>(
        on shard: Int,
        of node: TestNode,
        _ body: @escaping @Sendable (TableStore, ShardStore) throws -> R
    ) throws -> R {
        let store = node.node.shards[shard].store
        let own = try #require(store.table(storageID: table.storageID))
        let result = Box<Result<R, any Error>?>(nil)
        store.read({ try body(own, store) }, done: { result.value = $0 })
        node.drain()
        return try #require(result.value).get()
    }

    private func merge(
        _ run: ReplicaRead.Run,
        on node: TestNode,
        _ occupancy: ShardOccupancy? = nil
    ) throws -> (result: ReplicaRead.Result, visitCount: Int) {
        let merge = ShardMerge(run, of: table.storageID, node.node.shardMap, hasConditions: false, occupancy)
        var count = 0
        while case let visits = merge.nextVisits(), !visits.isEmpty {
            count += visits.count
            for visit in visits {
                merge.take(try read(on: visit.shard, of: node) { own, _ in try ReplicaRead.read(visit.run, of: own) }, of: visit)
            }
        }
        return (merge.finish(), count)
    }

    @Test(arguments: [ShardMap(count: 2, ignoredBits: 2), ShardMap(count: 3, ignoredBits: 5), ShardMap(count: 8, ignoredBits: 10)])
    func mergedPagesAreThoseOfOneShard(map: ShardMap) throws {
        for seed in 0..<UInt64(Effort.seeds(1)) {
            let (plain, node) = (
                try open(MemoryFileSystem(), shards: 1, bits: 0),
                try open(MemoryFileSystem(), shards: map.count, bits: map.ignoredBits)
            )
            try fill(plain, node, count: 400, seed: seed)
            var random = SplitMix64(seed: seed)
            for _ in 0..<8 {
                let ends = [Token(biased: random.next() / 2), Token(biased: random.next() | 1 << 63)]
                var run = ReplicaRead.Run(bounds: KeyBounds(random.next() % 2 == 0 ? .all : TokenRange(ends[0], ends[1])), now: 0)
                repeat {
                    run.rowsMax = [1, 7, 50, 300, .max][Int(random.next() % 5)]
                    run.bytesMax = [200, 5000, .max][Int(random.next() % 3)]
                    run.hashesMutation = random.next() % 2 == 0
                    let expected = try read(on: 0, of: plain) { [run] own, _ in try ReplicaRead.read(run, of: own) }
                    let found = try merge(run, on: node).result
                    try #require(found.mutation == expected.mutation && found.horizon == expected.horizon, "seed \(seed): \(run)")
                    #expect(found.digest == expected.digest && found.rowCount == expected.rowCount)
                    guard let horizon = found.horizon else { break }
                    run.bounds = KeyBounds(lower: horizon + [0], upper: run.bounds.upper)
                } while true
            }
        }
    }

    @Test func pagesThatEndByTheirWorkLoseNoRow() throws {
        let (plain, node) = (try open(MemoryFileSystem(), shards: 1, bits: 0), try open(MemoryFileSystem(), shards: 4, bits: 10))
        try fill(plain, node, count: 300)
        let whole = ReplicaRead.Run(bounds: KeyBounds(.all), now: 0)
        let expected = try read(on: 0, of: plain) { own, _ in try ReplicaRead.read(whole, of: own) }.rowCount
        for work in [1, 9, 100] {
            var (run, count) = (whole, 0)
            run.workMax = work
            while true {
                let page = try merge(run, on: node).result
                count += page.rowCount
                guard let horizon = page.horizon else { break }
                run.bounds = KeyBounds(lower: horizon + [0], upper: [])
            }
            #expect(count == expected)
        }
    }

    @Test(arguments: [4, 10, 12]) func aScanVisitsEachShardAboutOnce(bits: Int) throws {
        let node = try open(MemoryFileSystem(), shards: 8, bits: bits)
        try fill(node, count: 300)
        #expect(try merge(ReplicaRead.Run(bounds: KeyBounds(.all), rowsMax: 5000, now: 0), on: node).visitCount == 9)
        #expect(try digest(KeyBounds(.all), .leaf(1 << 20), on: node).turnCount == 9)
        #expect(node.node.files.manifest.allLiveFiles.map(\.ranges.count) == Array(repeating: 1, count: 8))
    }

    @Test(arguments: [10, 250], [false, true]) func aProbeSparesVisitsAndChangesNoAnswer(count: Int, deletes: Bool) throws {
        let node = try open(MemoryFileSystem(), shards: 4, bits: 10)
        try fill(node, count: count, deletes: deletes)
        var occupancy = ShardOccupancy(of: .all, shardCount: 4, now: 0, hashesMutation: true)
        for shard in 0..<4 {
            let found = try read(on: shard, of: node) { [probe = occupancy.probe] own, _ in try ReplicaRead.read(probe, of: own) }
            occupancy.note(found, of: shard)
        }
        var visitCount = 0
        for part in 0..<30 {
            var run = ReplicaRead.Run(bounds: KeyBounds(ShardMap(count: 30).ranges(of: part)[0]), now: 0)
            (run.rowsMax, run.hashesMutation) = (count > 10 && part % 3 == 0 ? 5 : 5000, true)
            let (found, expected) = (try merge(run, on: node, occupancy), try merge(run, on: node).result)
            #expect(found.result.mutation == expected.mutation && found.result.horizon == expected.horizon)
            visitCount += found.visitCount
        }
        if count == 10 { #expect(visitCount <= (deletes ? 20 : 0)) }
    }

    private func digest(
        _ bounds: KeyBounds,
        _ limit: DigestScan.Limit,
        on node: TestNode
    ) throws -> (scan: DigestScan, turnCount: Int) {
        let scan = DigestScan(bounds, of: table.storageID, node.node.shardMap, now: 0, proof: nil, limit: limit)
        var count = 0
        while !scan.isDone {
            try read(on: scan.shard, of: node) { try scan.step($0, in: $1) }
            count += 1
        }
        return (scan, count)
    }

    @Test(arguments: [600, 4000, 20_000]) func leavesHaveTheDigestsOfOneShard(size: Int) throws {
        let plain = try open(MemoryFileSystem(), shards: 1, bits: 0)
        let (node, other) = (try open(MemoryFileSystem(), shards: 5, bits: 10), try open(MemoryFileSystem(), shards: 3, bits: 4))
        try fill(plain, node, other, count: 400)
        var lower = KeyBounds(TokenRange.all).lower
        repeat {
            let leaf = try digest(KeyBounds(lower: lower, upper: []), .leaf(size), on: node).scan
            let covered = try #require(leaf.covered)
            #expect(leaf.size < 3 * size)
            for peer in [plain, other] {
                let same = try digest(covered, .atMost(1 << 20), on: peer).scan
                #expect(same.digest == leaf.digest && same.tokens == leaf.tokens)
            }
            lower = covered.upper
        } while !lower.isEmpty
    }

    /// The rule of one bit is that of earlier releases, which know nothing of stripes.
    @Test func rowsSurviveEveryChangeOfTheRuleAndOldFilesGo() throws {
        let (fileSystem, plain) = (MemoryFileSystem(), try open(MemoryFileSystem(), shards: 1, bits: 0))
        let all = ReplicaRead.Run(bounds: KeyBounds(.all), now: 0)
        let rules = [(4, 1), (4, 6), (4, 6), (3, 6), (7, 6), (7, 3), (2, 1), (5, 6), (1, 6), (3, 6)]
        for (round, (shards, bits)) in rules.enumerated() {
            let node = try open(fileSystem, shards: shards, bits: bits)
            try fill(plain, node, count: 60, seed: UInt64(round))
            try node.flush()
            // One shard alone takes its tokens from the files that it shares.
            let first = node.node.shards[0].store
            first.compactAll(try #require(first.table(storageID: table.storageID))) { _ in }
            node.drain()
            if round % 3 == 0 {
                let before = node.sstablePaths(table)
                try node.compact(table)
                #expect(try before.allSatisfy { try fileSystem.kind($0) == nil })
                #expect(node.node.files.manifest.allLiveFiles.count == node.sstablePaths(table).count)
            }
            if node.node.shardMap.isInterleaved {
                #expect(
                    try merge(all, on: node).result.digest
                        == read(on: 0, of: plain) { own, _ in try ReplicaRead.read(all, of: own) }.digest
                )
            }
            #expect(try node.scan(table) == plain.scan(table), "round \(round)")
            try node.close()
        }
    }

    @Test func aMemberKeepsItsRuleUntilItIsToldAnother() throws {
        func bits(
            _ fileSystem: MemoryFileSystem,
            set: Int? = nil,
            shards: Int = 8,
            isMember: Bool = true,
            hasSeeds: Bool = true
        ) throws -> Int {
            try fileSystem.createDirectory("/data")
            var options = NodeOptions(dataDirectory: "/data", shardCount: shards)
            (options.hasSeeds, options.choosesTokenBits, options.ignoredTokenBits) = (hasSeeds, set == nil, set ?? 1)
            return ShardRule.map(for: options, isMember: isMember, fileSystem).ignoredBits
        }
        let (old, new) = (MemoryFileSystem(), MemoryFileSystem())
        #expect(try [bits(old), bits(old, set: 10), bits(old), bits(old, set: 1), bits(old)] == [1, 10, 10, 1, 1])
        #expect(try [bits(new, isMember: false, hasSeeds: false), bits(new, shards: 2, isMember: false), bits(new)] == [1, 1, 10])
    }
}
