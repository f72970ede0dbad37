// SPDX-License-Identifier: Apache-2.0

import BSON
import Bytes
import Cluster
import Environment
import Model
import Testing

@testable import ControlPlane
@testable import Node
@testable import Simulator

@Suite struct ColocatedDatabaseTests {
    /// The messages of an index read through a node, and the releases of its snapshot, which all scans of 100 ms share.
    private func cost(ofReadOn node: Int, _ cluster: SmallCluster) throws -> (messages: Int, releases: Int) {
        var messages = 0
        var releases = 0
        cluster.world.network.observer = { bytes in
            guard let message = try? bytes.withView({ try InternodeMessage(decoding: $0) }) else { return }
            switch message.kind {
            case .read, .readAnswer, .orderedRead, .orderedReadAnswer, .failure: messages += 1
            case .clock where message.body.first == ClockMessage.releaseScans([]).bytes.first: releases += 1
            case .clock where message.body != ClockMessage.readWallClock.bytes: messages += 2
            default: break
            }
        }
        #expect(try CausalSession(cluster).run(["find": "c", "filter": ["topic": ["$gt": 2]]], on: node).batch.count == 10)
        cluster.world.run(for: 150 * SimulatedTime.millisecond)
        return (messages, releases)
    }

    @Test func hintsAndRemovalsReachTheReplicasOfEachDataCenter() throws {
        let world = World(seed: 1)
        defer { world.end() }
        let cluster = OperatedCluster(world, planted: [])
        cluster.isLone = false
        cluster.repairsBySchedule = false
        for name in ["east", "east", "west", "west"] { try cluster.add(in: name) }
        let replication = "{'class': 'NetworkTopologyStrategy', 'east': 1, 'west': 1}"
        try cluster.execute("CREATE KEYSPACE k WITH replication = \(replication) AND colocated = true")
        try cluster.execute("CREATE TABLE k.t (k int PRIMARY KEY)")
        let member = try cluster.member(cluster.machines[0])
        let groups = try #require(member.coordinator.view.placement(of: "k")).groups
        try #require(groups.count == 1)
        let western = try #require(try cluster.machines[2...].first { try groups[0].contains(cluster.member($0).id) })
        let id = try cluster.member(western).id
        func countInWest() throws -> Int {
            try cluster.execute("SELECT k FROM k.t", at: .localOne, on: cluster.running.last).rows.count
        }

        world.run(for: 5 * SimulatedTime.second)
        try cluster.stop(western)
        for key in 0..<20 { try cluster.execute("INSERT INTO k.t (k) VALUES (\(key))", at: .localOne) }
        try cluster.start(western)
        try cluster.settle()
        try cluster.wait(for: "the hints") { try countInWest() == 20 }

        try cluster.stop(western)
        try cluster.wait(for: "the node to be marked down") { !member.coordinator.peers.isAlive(id) }
        try cluster.perform("removenode") { member.removeNode(id, done: $0) }
        try cluster.settle()
        #expect(try countInWest() == 20)
    }

    @Test func anIndexReadAsksTwoNodesOfALargeCluster() throws {
        let nodeCount = 8
        let cluster = try SmallCluster(seed: 1, nodeCount: nodeCount, shardCount: 1)
        defer { cluster.world.end() }
        let session = CausalSession(cluster)
        try session.run(["createIndexes": "c", "indexes": [["key": ["topic": 1], "name": "topic"]]], on: 0)
        let documents: [Value] = (0..<40).map { ["_id": .integer($0), "topic": .integer($0 % 4)] }
        try session.run(["insert": "c", "documents": .array(documents)], on: 0)
        cluster.world.run(for: SimulatedTime.second)
        #expect(try cost(ofReadOn: 0, cluster).messages > nodeCount)

        try cluster.ask("ALTER KEYSPACE k WITH colocated = true")
        let nodes = try (0..<nodeCount).map { try cluster.database($0).node }
        let hasMoved = cluster.world.run(for: SimulatedTime.minute) {
            nodes.allSatisfy { $0.coordinator?.view.replicationChanges.isEmpty == true }
        }
        try #require(hasMoved)
        cluster.world.run(for: 10 * SimulatedTime.second)
        let costs = try nodes.indices.map { try cost(ofReadOn: $0, cluster) }
        #expect(costs.map(\.messages).sorted() == nodes.indices.map { $0 < 3 ? 2 : 4 })
        #expect(costs.allSatisfy { $0.releases == $0.messages / 2 })
    }
}
