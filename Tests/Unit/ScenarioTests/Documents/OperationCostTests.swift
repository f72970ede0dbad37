// SPDX-License-Identifier: Apache-2.0

import BSON
import Testing

@testable import Simulator

/// The commit-log syncs, messages and log bytes of one operation of each workload in tools/bench/applications.py, on all nodes together.
@Suite struct OperationCostTests {
    typealias Pinned = (nodes: Int, shards: Int, syncs: Int, messages: Int, logBytes: Int)

    private func expect(
        _ pinned: Pinned,
        load: (CausalSession) throws -> Void,
        operate: (CausalSession, _ number: Int) throws -> Void
    ) throws {
        let cost = try OperationCost.measure(nodes: pinned.nodes, shards: pinned.shards, count: pinned.nodes > 6 ? 5 : 11) {
            cluster in
            let session = CausalSession(cluster)
            // A log's first write also syncs the header of its segment.
            try cluster.ask("CREATE TABLE k.first (id int PRIMARY KEY)")
            let inserts = (0..<2 * pinned.nodes * pinned.shards).map { "INSERT INTO k.first (id) VALUES (\($0));" }
            try cluster.ask("BEGIN UNLOGGED BATCH \(inserts.joined()) APPLY BATCH")
            try load(session)
            return session
        } operate: {
            try operate($0, $1)
        }
        // With more nodes than replicas, the cost depends on the tokens that the nodes have drawn.
        cost.expect(syncs: pinned.syncs, messages: pinned.messages, logBytes: pinned.logBytes, percent: pinned.nodes > 3 ? 20 : 0)
    }

    @Test(
        arguments: [
            (1, 1, 1, 0, 3300), (3, 1, 7, 39, 18_750), (3, 8, 11, 39, 19_000), (3, 32, 13, 39, 18_850), (6, 2, 17, 107, 22_250),
            (24, 1, 44, 377, 26_500),
        ] as [Pinned]
    )
    func order(_ pinned: Pinned) throws {
        try expect(pinned) { session in
            for name in ["stock", "customers"] {
                try session.index(name, by: ["warehouse": 1, "number": 1], isUnique: true)
                try session.insert(5, into: name) { ["warehouse": 1, "number": .integer($0), "amount": 100] }
            }
            try session.index("orders", by: ["warehouse": 1, "customer": 1])
            try session.run(["create": "payments"], on: 0)
            try session.events()
        } operate: { session, number in
            let transaction: Document = ["txnNumber": .int64(Int64(number)), "autocommit": false]
            for line in 0..<6 {
                let update: Value = ["q": ["warehouse": 1, "number": .integer(line % 5)], "u": ["$inc": ["amount": -1]]]
                var command: Document = ["update": .string(line < 5 ? "stock" : "customers"), "updates": [update]]
                if line == 0 { command = command.appending(["startTransaction": true]) }
                #expect(try session.run(command.appending(transaction), on: 0).integer("nModified") == 1)
            }
            for name in ["orders", "payments"] {
                try session.insert(1, into: name, with: transaction) { _ in ["_id": .integer(number), "warehouse": 1] }
            }
            let commit: Document = ["commitTransaction": 1]
            try session.run(commit.appending(transaction), in: "admin", on: 0)
        }
    }

    @Test(arguments: [(1, 1, 1, 0, 295), (3, 1, 7, 7, 3000), (3, 8, 7, 7, 3000)] as [Pinned])
    func flashSale(_ pinned: Pinned) throws {
        try expect(pinned) { session in
            try session.insert(1, into: "products") { _ in ["_id": 1, "stock": 100] }
            // The first writes of a shard find out how fast the replicas are.
            let visit: Value = ["q": ["_id": 1], "u": ["$inc": ["visits": 1]]]
            for _ in 0..<10 { try session.run(["update": "products", "updates": [visit]], on: 0) }
        } operate: { session, number in
            let query: Value = ["_id": 1, "stock": ["$gt": 0]]
            let update: Value = ["$inc": ["stock": -1]]
            let command: Document = [
                "findAndModify": "products", "query": query, "update": update, "new": true, "txnNumber": .int64(Int64(number)),
            ]
            let reply = try session.run(command, on: 0)
            #expect(reply["value"]?.asDocument?.integer("stock") == Int64(100 - number))
        }
    }

    @Test(
        arguments: [
            (1, 1, 1, 0, 35_000), (3, 1, 7, 7, 182_000), (3, 8, 14, 7, 184_000), (3, 32, 36, 7, 191_000),
            (6, 2, 17, 22, 207_000),
        ] as [Pinned]
    )
    func ingest(_ pinned: Pinned) throws {
        try expect(pinned) { session in
            try session.index("readings", by: ["device": 1, "time": -1])
            try session.index("readings", by: ["level": 1])
            try session.events()
        } operate: { session, number in
            try session.insert(100, into: "readings", with: ["txnNumber": .int64(Int64(number))]) {
                ["_id": .integer(100 * number + $0), "device": .integer($0), "time": .integer(number), "level": 1]
            }
        }
    }

    @Test(arguments: [(1, 1, 0, 0, 0), (3, 1, 0, 10, 0), (3, 32, 0, 10, 0)] as [Pinned])
    func pageView(_ pinned: Pinned) throws {
        try expect(pinned) { session in
            try session.index("sessions", by: ["token": 1], isUnique: true)
            try session.index("posts", by: ["topic": 1, "created": -1])
            try session.insert(20, into: "users") { ["_id": .integer($0)] }
            try session.insert(20, into: "sessions") { ["token": .integer($0)] }
            try session.insert(100, into: "posts") { ["topic": 1, "created": .integer($0), "tag": .integer($0 % 7)] }
        } operate: { session, number in
            let topic: Value = ["topic": 1]
            let authors: Value = ["$in": .array((0..<20).map { Value.integer($0) })]
            let count: Value = ["$group": ["_id": 1, "n": ["$sum": 1]]]
            let queries: [Document] = [
                ["find": "sessions", "filter": ["token": .integer(number)], "limit": 1],
                ["find": "posts", "filter": topic, "sort": ["created": -1], "skip": 40, "limit": 20],
                ["find": "users", "filter": ["_id": authors]],
                ["aggregate": "posts", "pipeline": [["$match": topic], count], "cursor": .document(Document())],
            ]
            #expect(try queries.map { try session.run($0, on: 0).batch.count } == [1, 20, 20, 1])
            try session.run(["distinct": "posts", "key": "tag", "query": topic], on: 0)
        }
    }
}

extension CausalSession {
    fileprivate func index(_ collection: String, by key: Document, isUnique: Bool = false) throws {
        let index: Value = ["key": .document(key), "name": .string(key.map(\.name).joined()), "unique": isUnique ? true : false]
        try run(["createIndexes": .string(collection), "indexes": [index]], on: 0)
    }

    fileprivate func insert(
        _ count: Int,
        into collection: String,
        with fields: Document = Document(),
        _ document: (Int) -> Value
    ) throws {
        let command: Document = ["insert": .string(collection), "documents": .array((0..<count).map(document))]
        #expect(try run(command.appending(fields), on: 0).integer("n") == Int64(count))
    }
}
