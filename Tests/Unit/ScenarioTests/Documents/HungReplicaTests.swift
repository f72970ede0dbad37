// SPDX-License-Identifier: Apache-2.0

import BSON
import Cluster
import Environment
import Testing

@testable import Simulator

/// Each kind of query that goes to the replicas of all tokens, while one of three nodes does not answer it.
@Suite struct HungReplicaTests {
    private static let stages: [Value] = [
        ["$match": ["k": 3]],
        ["$group": ["_id": "$k", "n": ["$sum": "$_id"]]],
        ["$search": ["text": ["query": "word3", "path": "t"]]],
        ["$vectorSearch": ["index": "v", "path": "v", "queryVector": [1, 0], "numCandidates": 50, "limit": 5]],
    ]
    private static let commands: [Document] =
        stages.map { ["aggregate": "c", "pipeline": [$0, ["$sort": ["_id": 1]]], "cursor": [:]] } + [["count": "c"]]
    private static let kinds: [MessageKind] = [.read, .orderedRead, .words, .nearest]

    private let cluster: SmallCluster
    private let session: CausalSession
    private var world: World { cluster.world }

    init() throws {
        cluster = try SmallCluster(seed: 1, shardCount: 1)
        session = CausalSession(cluster)
        world.run(for: 10 * SimulatedTime.second)
        try session.run(["createIndexes": "c", "indexes": [["key": ["k": 1], "name": "k"]]], on: 0)
        let vector: Value = ["type": "vector", "path": "v", "numDimensions": 2, "similarity": "euclidean"]
        let indexes: Value = [
            ["definition": ["mappings": ["dynamic": true]]],
            ["name": "v", "type": "vectorSearch", "definition": ["fields": [vector]]],
        ]
        try session.run(["createSearchIndexes": "c", "indexes": indexes], on: 0)
        let documents: [Value] = (0..<40).map {
            ["_id": .integer($0), "k": .integer($0 % 10), "t": .string("word\($0 % 7) other"), "v": [.integer($0), 1]]
        }
        try session.run(["insert": "c", "documents": .array(documents), "writeConcern": ["w": 3]], on: 0)
        world.run(for: 2 * SimulatedTime.second)
    }

    /// Runs a command, and calls `atFirstRequest` with the first replica that it asks.
    private func run(
        _ command: Document,
        atFirstRequest: @escaping (Machine) -> Void = { _ in }
    ) throws -> (result: String, milliseconds: UInt64, replica: Machine) {
        let (replica, start): (Box<Machine?>, UInt64) = (Box(nil), world.now)
        world.network.routeObserver = { [world] sender, receiver, bytes in
            world.network.weather.loss = 0
            guard replica.value == nil, sender == 0, Self.kinds.contains(where: { $0.rawValue == bytes[1] }) else { return }
            replica.value = world.machines[receiver]
            atFirstRequest(world.machines[receiver])
        }
        defer { world.network.routeObserver = nil }
        let reply: Document = try session.run(command, on: 0)
        let result: String = reply["n"] == nil ? reply.batch.map(\.json).joined() : "\(reply.integer("n") ?? 0)"
        return (result, (world.now - start) / SimulatedTime.millisecond, try #require(replica.value))
    }

    @Test func aQueryLeavesAReplicaThatHangsButWaitsForOneThatAnswersProbes() throws {
        defer { world.end() }
        for command in Self.commands {
            let expected: String = try run(command).result
            #expect(!expected.isEmpty)
            let hung = try run(command) { $0.hang() }
            #expect(hung.result == expected && hung.milliseconds < 100, "\(command.json): \(hung.milliseconds) ms")
            hung.replica.resume()
            world.run(for: SimulatedTime.second)
            // To the coordinator, a lost request is like one that takes long.
            let slow = try run(command) { [world] _ in world.network.weather.loss = 1 }
            #expect(
                slow.result == expected && (2000..<2100).contains(slow.milliseconds),
                "\(command.json): \(slow.milliseconds) ms"
            )
            world.run(for: SimulatedTime.second)
        }
    }
}
