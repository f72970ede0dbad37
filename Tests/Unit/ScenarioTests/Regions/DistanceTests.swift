// SPDX-License-Identifier: Apache-2.0

import BSON
import Cluster
import Environment
import Model
import Testing

@testable import Simulator

/// The layout of docs/cluster.md, with 80 ms between east and west.
@Suite final class DistanceTests {
    private static let (east, west) = (0, 3)
    private let cluster: SmallCluster
    private let session: CausalSession
    private var number = 0

    init() throws {
        cluster = try .spread(over: ["east/a", "east/b", "east/c", "west/a", "west/b"], replicas: ["east": 3, "west": 2])
        session = CausalSession(cluster)
    }

    deinit { cluster.world.end() }

    /// The median number of distant round trips of a request, from east and from west. It gets its node, and a new number each time.
    private func trips(_ request: (_ node: Int, _ number: Int) throws -> Void) rethrows -> [UInt64] {
        try [Self.east, Self.west].map { node in
            try (0..<3).map { _ in
                number += 1
                cluster.world.run(for: 2 * SimulatedTime.second)
                return try cluster.duration { try request(node, number) } / SmallCluster.roundTrip
            }.sorted()[1]
        }
    }

    @Test func tablesTakeTheRoundTripsOfTheManual() throws {
        try cluster.ask("CREATE TABLE shop.t (k int PRIMARY KEY, v int)")
        try cluster.ask("CREATE TABLE shop.followed (k int PRIMARY KEY) WITH cdc = true")
        func trips(_ level: Consistency, _ statement: (Int) -> String) throws -> [UInt64] {
            try self.trips { try cluster.ask(statement($1), of: $0, level) }
        }
        #expect(try trips(.localQuorum) { "INSERT INTO shop.t (k) VALUES (\($0))" } == [0, 0])
        #expect(try trips(.localQuorum) { "SELECT * FROM shop.t WHERE k = \($0)" } == [0, 0])
        #expect(try trips(.quorum) { "INSERT INTO shop.t (k) VALUES (\($0))" } == [0, 1])
        #expect(try trips(.quorum) { "SELECT * FROM shop.t WHERE k = \($0)" } == [0, 1])
        #expect(try trips(.serial) { "SELECT * FROM shop.t WHERE k = \($0)" } == [0, 1])
        #expect(try trips(.localQuorum) { "INSERT INTO shop.t (k) VALUES (\($0)) IF NOT EXISTS" } == [0, 2])
        #expect(try trips(.localQuorum) { "INSERT INTO shop.followed (k) VALUES (\($0))" } == [0, 3])
    }

    @Test func documentsTakeTheRoundTripsOfTheManual() throws {
        for (collection, isUnique) in [("users", true), ("visits", false)] {
            let index: Value = ["key": ["name": 1], "name": "name", "unique": .bool(isUnique)]
            try session.run(["createIndexes": .string(collection), "indexes": [index]], in: "shop", on: 0)
        }
        try session.insert(["_id": 0, "name": 0], into: "visits", on: 0)
        func retryable(_ number: Int) -> Document { ["txnNumber": .int64(Int64(number))] }
        let counts = [
            try trips { node, _ in try session.run(["find": "visits", "filter": ["_id": 0]], in: "shop", on: node) },
            try trips { try session.insert(["_id": .integer($1)], into: "visits", on: $0, with: retryable($1)) },
            try trips {
                try session.insert(["_id": .integer($1), "name": .integer($1)], into: "users", on: $0, with: retryable($1))
            },
            try trips { try session.update("visits", ["name": 0], on: $0, with: retryable($1)) },
            try trips { try session.update("visits", ["name": .integer($1)], isUpsert: true, on: $0, with: retryable($1)) },
        ]
        #expect(counts == [[0, 1], [0, 3], [0, 3], [0, 4], [0, 10]])
        let transaction = try trips { node, number in
            let fields = retryable(number).appending(["autocommit": false])
            try session.update("visits", ["_id": 0], on: node, with: fields.appending(["startTransaction": true]))
            for _ in 0..<2 { try session.insert(["name": .integer(number)], into: "visits", on: node, with: fields) }
            let commit: Document = ["commitTransaction": 1]
            try session.run(commit.appending(fields), in: "admin", on: node)
        }
        #expect(transaction == [0, 8])
    }

    /// The near client never pauses for as long as one distant round takes.
    @Test(arguments: [1, 50] as [UInt64]) func aDistantWriterOfAHotDocumentGetsItsTurn(pauseMilliseconds: UInt64) throws {
        try session.insert(["_id": "tea", "n": 0], into: "stock", on: 0)
        let update: Document = ["update": "stock", "updates": [["q": ["_id": "tea"], "u": ["$inc": ["n": 1]]]]]
        let near = CausalSession(cluster, number: 2)
        var nearCount: Int64 = 0
        func sellNearby() throws {
            nearCount += try #require(try near.run(update, in: "shop", on: Self.east).integer("nModified"))
            cluster.world.run(for: pauseMilliseconds * SimulatedTime.millisecond)
        }
        try sellNearby()
        for _ in 0..<3 {
            let (start, reply) = (cluster.world.now, try session.start(update, in: "shop", on: Self.west))
            while reply.value == nil, cluster.world.now < start + 2 * SimulatedTime.second { try sellNearby() }
            #expect(reply.value?.integer("nModified") == 1)
        }
        // It is no slower than before once the distant client has gone.
        cluster.world.run(for: SimulatedTime.second)
        #expect(try cluster.duration(of: sellNearby) < SmallCluster.roundTrip)
        #expect(try session.run(["find": "stock"], in: "shop", on: Self.west).batch.first?.integer("n") == nearCount + 3)
    }
}
