// SPDX-License-Identifier: Apache-2.0

import BSON
import Testing

@testable import Simulator

/// What the writes of one command share: the sync of their claims, and the messages of Paxos.
@Suite struct WriteBatchTests {
    /// Among so many values, some have their claim on another shard than their document.
    @Test func aClaimOutlastsAPowerCutWithItsDocument() throws {
        let cluster = try SmallCluster(seed: 1, nodeCount: 1)
        defer { cluster.world.end() }
        let index: Value = ["key": ["u": 1], "name": "u", "unique": true]
        try #require(cluster.run(["createIndexes": "c", "indexes": [index]], in: "k").isSuccess)
        for round in 0..<15 {
            let value = Value.integer(round)
            let set: Value = ["q": ["_id": .integer(round / 3)], "u": ["$set": ["u": value]]]
            let increment: Value = ["q": ["_id": .integer(round / 3)], "u": ["$inc": ["n": 1]]]
            let commands: [Document] = [
                ["insert": "c", "documents": [["_id": .integer(round / 3), "u": value]]],
                ["update": "c", "updates": [set]],
                ["update": "c", "updates": [set, increment]],
            ]
            try #require(cluster.run(commands[round % 3], in: "k").errorCode == nil)
            try cluster.cutPower(of: 0)
            #expect(try cluster.run(["insert": "c", "documents": [["u": value]]], in: "k").errorCode == 11000, "round \(round)")
        }
    }

    @Test func unorderedInsertsOfOneIDShareTheirSyncs() throws {
        let cluster = try SmallCluster(seed: 1, nodeCount: 1)
        defer { cluster.world.end() }
        let session: Value = ["id": .binary(subtype: 4, [UInt8](repeating: 1, count: 16))]
        let documents = Value.array([Value](repeating: ["_id": 1], count: 300))
        let command: Document = ["insert": "c", "documents": documents, "ordered": false, "lsid": session, "txnNumber": .int64(1)]
        let before = cluster.world.machines[0].disk.logSyncCount
        #expect(try cluster.run(command, in: "k")["writeErrors"]?.asArray?.count == 299)
        #expect(cluster.world.machines[0].disk.logSyncCount - before < 30)
    }

    /// The coordinator is no replica of about two documents in five. With rounds of its own, each of those takes over ten messages.
    @Test(arguments: [false, true])
    func documentsOfOtherNodesShareTheirRounds(hasHistory: Bool) throws {
        let cluster = try SmallCluster(seed: 2, nodeCount: 5)
        defer { cluster.world.end() }
        let session = CausalSession(cluster)
        try session.run(["create": "c"], on: 0)
        if hasHistory { try session.events() }
        // Single writes show each shard which replicas are the fastest.
        for id in 1...8 { try session.insert(-id, on: 0) }
        let start = session.time + 1
        let ids = (0..<400).map { Value.integer($0) }
        let updates: [Value] = ids.map { ["q": ["_id": $0], "u": ["$inc": ["n": 1]]] }
        let commands: [Document] = [
            ["insert": "c", "documents": .array(ids.map { ["_id": $0, "n": 1] })], ["update": "c", "updates": .array(updates)],
        ]
        for command in commands {
            let before = cluster.world.network.sentCount
            #expect(try session.run(command, on: 0).integer("n") == 400)
            #expect(cluster.world.network.sentCount - before < 2 * ids.count)
        }
        #expect(try session.run(["count": "c", "query": ["n": 2]], on: 3).integer("n") == 400)
        guard hasHistory else { return }
        let keys = try session.events(since: start, on: 3).map { $0["documentKey"]?.asDocument?.integer("_id") }
        #expect(keys.prefix(100).elementsEqual((0..<100).map { Int64($0) }))
    }
}
