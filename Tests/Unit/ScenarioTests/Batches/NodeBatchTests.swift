// SPDX-License-Identifier: Apache-2.0

import BSON
import Environment
import Testing

@testable import Documents
@testable import Node
@testable import Simulator

/// Batches with any number of replicas, under load, and in large transactions.
@Suite struct NodeBatchTests {
    private func insert(_ ids: Range<Int>) -> Document {
        ["insert": "c", "documents": .array(ids.map { ["_id": .integer($0), "n": 1] }), "ordered": false]
    }

    private func messages(ofInsertsIn cluster: SmallCluster, count: Int) throws -> [Int] {
        let session = CausalSession(cluster)
        return try OperationCost.measure(in: cluster.world, count: count) { number in
            let reply = try session.run(insert(100 * number..<100 * number + 40), on: 0)
            #expect(reply.integer("n") == 40)
        }.messages
    }

    /// With rounds of their own, 40 documents take several hundred messages.
    @Test(arguments: [1, 2, 4, 5]) func anyNumberOfReplicasSharesRounds(factor: Int) throws {
        let cluster = try SmallCluster(seed: 1, nodeCount: 5)
        defer { cluster.world.end() }
        try cluster.ask("DROP KEYSPACE k")
        try cluster.ask("CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': \(factor)}")
        let session = CausalSession(cluster)
        try session.run(["create": "c"], on: 0)
        try session.events()
        let counts = try messages(ofInsertsIn: cluster, count: 3)
        #expect(counts.allSatisfy { $0 < 80 }, "\(counts)")
        let transaction: Document = ["txnNumber": .int64(1), "autocommit": false]
        let increment: Value = ["q": ["n": 1], "u": ["$inc": ["n": 1]], "multi": true]
        let update: Document = ["update": "c", "updates": [increment], "startTransaction": true]
        let commit: Document = ["commitTransaction": 1]
        try session.run(update.appending(transaction), on: 1)
        try session.run(commit.appending(transaction), in: "admin", on: 1)
        for node in 0..<5 { cluster.world.machines[node].crash(.none) }
        for node in 0..<5 { try cluster.start(cluster.world.machines[node]) }
        cluster.world.run(for: 10 * SimulatedTime.second)
        #expect(try session.run(["count": "c", "query": ["n": 2]], on: 3).integer("n") == 120)
    }

    @Test(arguments: [[0], [1], [0, 1, 2]]) func slowReplicasDoNotBreakUpBatches(slow: [Int]) throws {
        let cluster = try SmallCluster(seed: 1)
        defer { cluster.world.end() }
        try CausalSession(cluster).insert(1, on: 0)
        for node in slow { cluster.world.machines[node].diskSlowness = 300 * SimulatedTime.millisecond }
        let counts = try messages(ofInsertsIn: cluster, count: 10)
        // During the first two, the coordinator learns how long its voters take.
        #expect(counts.enumerated().allSatisfy { $1 < ($0 < 2 ? 100 : 60) }, "\(counts)")
    }

    @Test(arguments: [nil, PlantedBug.closeDespiteLargeGroup]) func snapshotsPassTheLocksOfALargeGroup(bug: PlantedBug?) throws {
        let cluster = try SmallCluster(seed: 2, planted: bug.map { [$0] } ?? [], isHeld: true)
        defer { cluster.world.end() }
        let writer = CausalSession(cluster)
        try writer.run(insert(0..<520), on: 0)
        let transaction: Document = ["txnNumber": .int64(1), "autocommit": false]
        let increment: Value = ["q": ["n": 1], "u": ["$inc": ["n": 1]], "multi": true]
        let update: Document = ["update": "c", "updates": [increment], "startTransaction": true]
        try writer.run(update.appending(transaction), on: 0)
        for machine in cluster.world.machines { machine.diskSlowness = 40 * SimulatedTime.millisecond }
        let commit: Document = ["commitTransaction": 1]
        let reply = try writer.start(commit.appending(transaction), in: "admin", on: 0)
        let shard = try cluster.database(0).node.shards[0]
        _ = cluster.world.run(for: SimulatedTime.second) { shard.openWrites.count > 0 }

        let reader = CausalSession(cluster, number: 2)
        let ids = Value.array((0..<8).map { Value.integer(64 * $0) })
        func unchanged(_ concern: Value) throws -> Document {
            try reader.run(["find": "c", "filter": ["_id": ["$in": ids], "n": 1], "readConcern": concern], on: 1)
        }
        var seen: [(time: Value, count: Int)] = []
        while reply.value == nil {
            let found = try unchanged(["level": "snapshot"])
            seen.append((try #require(found["cursor"]?.asDocument?["atClusterTime"]), found.batch.count))
            cluster.world.run(for: 10 * SimulatedTime.millisecond)
        }
        #expect(reply.value?.isSuccess == true)
        #expect(seen.count { $0.count == 8 } > 8, "\(seen.map(\.count))")
        let again = try seen.map { try unchanged(["level": "snapshot", "atClusterTime": $0.time]).batch.count }
        let isAtomic = again == seen.map(\.count) && again.allSatisfy { $0 == 0 || $0 == 8 }
        #expect(isAtomic == (bug == nil), "\(seen.map(\.count)) and then \(again)")
    }
}
