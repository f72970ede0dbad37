// SPDX-License-Identifier: Apache-2.0

import BSON
import Bytes
import Cluster
import Environment
import Testing

@testable import Node
@testable import Simulator

@Suite struct RacingUpsertTests {
    /// The first upsert's node freezes at each of its messages in turn, until a rival has finished.
    @Test(arguments: [false, true]) func aFrozenUpsertGetsNoTwin(isRetryable: Bool) throws {
        let cluster = try SmallCluster(seed: 1, shardCount: 1)
        let world = cluster.world
        defer { world.end() }
        let first = CausalSession(cluster)
        let rival = CausalSession(cluster, number: 2)
        try first.run(["create": "c"], on: 0)
        for step in 1...(isRetryable ? 9 : 6) {
            let filter: Value = ["job": .integer(step)]
            let update: Value = ["q": filter, "u": ["$inc": ["n": 1]], "upsert": true]
            var upsert: Document = ["update": "c", "updates": [update]]
            if isRetryable { upsert = upsert.appending(["txnNumber": .int64(Int64(step))]) }
            var count = 0
            world.network.routeObserver = { sender, _, bytes in
                let kind = try? bytes.withView { try InternodeMessage(decoding: $0).kind }
                if sender == 0, kind == .paxos || kind == .paxosBatch { count += 1 }
            }
            let answer = try first.start(upsert, in: "k", on: 0)
            _ = world.run(for: SimulatedTime.second) { count >= step }
            world.network.routeObserver = nil
            world.machines[0].hang()
            world.run(for: 12 * SimulatedTime.second)
            try rival.run(upsert, on: 1)
            world.machines[0].resume()
            try #require(world.run(for: SimulatedTime.minute) { answer.value != nil })
            world.run(for: 3 * SimulatedTime.second)
            let found = try rival.run(["find": "c", "filter": filter], on: 1).batch
            #expect(found.count == 1, "step \(step)")
            if answer.value?.isSuccess == true { #expect(found.first?.integer("n") == 2, "step \(step)") }
        }
    }

    /// The first upsert is cut off after each of its Paxos messages in turn. A unique index then finishes what is left of them.
    @Test(arguments: [(false, 6), (true, 6), (false, 5)]) func anInsertInDoubtGetsNoTwin(losesNode: Bool, level: Int) throws {
        let cluster = try SmallCluster(seed: 2, shardCount: 1, featureLevel: level)
        let world = cluster.world
        defer { world.end() }
        let session = CausalSession(cluster)
        try session.run(["create": "c"], on: 0)
        for step in 1...6 {
            let update: Value = ["q": ["job": .integer(step)], "u": ["$inc": ["n": 1]], "upsert": true]
            let upsert: Document = ["update": "c", "updates": [update]]
            var count = 0
            world.network.routeObserver = { sender, _, bytes in
                let kind = try? bytes.withView { try InternodeMessage(decoding: $0).kind }
                guard sender == 0, kind == .paxos || kind == .paxosBatch else { return }
                count += 1
                if count == step { cluster.isolate(0) }
            }
            _ = try cluster.run(upsert.appending(["maxTimeMS": 200]), in: "k")
            world.network.routeObserver = nil
            if losesNode { world.machines[0].crash(.none) }
            cluster.isolate(nil)
            if level == 5 { world.run(for: 5 * SimulatedTime.second) }
            try session.run(upsert, on: level == 5 ? 0 : 1)
            if losesNode { try cluster.start(world.machines[0]) }
            world.run(for: 5 * SimulatedTime.second)
        }
        try session.run(["createIndexes": "c", "indexes": [["key": ["job": 1], "name": "job", "unique": true]]], on: 0)
        #expect(try session.run(["find": "c"], on: 0).batch.count == 6)
    }
}
