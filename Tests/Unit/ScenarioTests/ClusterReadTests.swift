// SPDX-License-Identifier: Apache-2.0

import BSON
import Cluster
import Environment
import Model
import Testing

@testable import Simulator

extension SmallCluster {
    /// Runs a command, and counts the index pages that it asks other nodes for.
    @discardableResult
    fileprivate func trace(_ command: Document, in database: Value, on node: Int = 0) throws -> (ids: [Int64], pageCount: Int) {
        var (outcome, pageCount): (RequestOutcome?, Int) = (nil, 0)
        world.network.observer = { if $0[1] == MessageKind.orderedRead.rawValue { pageCount += 1 } }
        let client = SimulatedClient(world)
        client.timeout = SimulatedTime.minute
        client.send(ClientRequest(command: command.appending(["$db": database])), to: world.machines[node]) { outcome = $0 }
        _ = world.run(for: SimulatedTime.minute) { outcome != nil }
        let reply: Document = try #require(outcome?.answer?.reply, "\(String(describing: outcome))")
        return (reply.found.compactMap { $0.integer("_id") }, pageCount)
    }
}

@Suite struct ClusterReadTests {
    @Test func onlyAnEqualityOnAWholeUniqueKeySparesTheIndexScan() throws {
        let cluster = try SmallCluster(seed: 3)
        try cluster.ask("CREATE KEYSPACE two WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 2}")
        let caseless: Value = ["locale": "en", "strength": 2]
        let indexes: Value = [
            ["key": ["a": 1, "b": -1], "name": "ab", "unique": true], ["key": ["tags": 1], "name": "tags", "unique": true],
            ["key": ["mail": 1], "name": "mail", "unique": true, "collation": caseless],
            ["key": ["p": 1], "name": "p", "unique": true, "partialFilterExpression": ["b": 1]],
        ]
        try cluster.trace(["createIndexes": "c", "indexes": indexes], in: "two")
        let documents: Value = [
            ["_id": 1, "a": 1, "b": 1, "tags": [5], "mail": "A@x", "p": 7], ["_id": 2, "a": 1, "b": 2, "tags": [4, 6], "p": 7],
        ]
        try cluster.trace(["insert": "c", "documents": documents], in: "two")
        func expect(_ filter: Document, _ options: Document = Document(), finds ids: [Int64], scans: Bool) throws {
            let found = try cluster.trace((["find": "c", "filter": .document(filter)] as Document).appending(options), in: "two")
            #expect(found.ids.sorted() == ids && (found.pageCount > 0) == scans, "\(filter.json): \(found)")
        }
        try expect(["tags": ["$gte": 5, "$lte": 5]], finds: [1, 2], scans: true)
        try expect(["tags": 6.0], finds: [2], scans: false)
        try expect(["tags": 6], ["skip": 1], finds: [], scans: false)
        try expect(["tags": 6, "b": 1], finds: [], scans: false)
        try expect(["a": 1, "b": 2], finds: [2], scans: false)
        try expect(["a": 1], finds: [1, 2], scans: true)
        try expect(["mail": "a@X"], ["collation": caseless], finds: [1], scans: false)
        try expect(["p": 7, "b": 1], finds: [1], scans: false)
        try expect(["p": 7], finds: [1, 2], scans: true)
        // The refused insert leaves claims without a document.
        try cluster.trace(["insert": "c", "documents": [["_id": 3, "a": 9, "b": 9, "tags": 5, "mail": "c"]]], in: "two")
        try expect(["a": 9, "b": 9], finds: [], scans: true)
    }

    @Test func digestsShowThatAReplicaHasMissedAWrite() throws {
        let cluster = try SmallCluster(seed: 4)
        let network = cluster.world.network
        try cluster.trace(["createIndexes": "c", "indexes": [["key": ["n": 1], "name": "n"]]], in: "k")
        try cluster.trace(["insert": "c", "documents": [["_id": 1, "n": 1, "v": 0]], "writeConcern": ["w": 3]], in: "k")
        cluster.world.run(for: 5 * SimulatedTime.second)
        for (value, hint) in [(1, "n"), (2, ["$natural": 1])] as [(Value, Value)] {
            network.cut(from: 0, to: 2)
            try cluster.trace(["update": "c", "updates": [["q": ["_id": 1], "u": ["$set": ["v": value]]]]], in: "k")
            let find: Document = ["find": "c", "filter": ["n": 1, "v": value], "sort": ["v": 1], "hint": hint]
            network.mend(from: 0, to: 2)
            let alone: Document = find.appending(["$readPreference": ["mode": "nearest"]])
            #expect(try cluster.trace(alone, in: "k", on: 2).ids == [])
            #expect(try cluster.trace(find, in: "k", on: 2).ids == [1])
        }
    }

    @Test func preparedSlicesAtQuorumEqualUnpreparedOnes() throws {
        let cluster = try SmallCluster(seed: 5)
        try cluster.ask("CREATE TABLE k.t (p int, c int, v text, s int static, PRIMARY KEY (p, c))")
        for p in 0..<5 {
            // The last partition is longer than an answer of the short path.
            let text = String(repeating: "x", count: p == 4 ? 20_000 : 1)
            for c in 0..<6 { try cluster.ask("INSERT INTO k.t (p, c, v, s) VALUES (\(p), \(c), '\(text)', \(c))", .all) }
        }
        for rows in ["p = 1 AND c IN (0, 3)", "p = 2 AND c > 1 AND c < 4", "p = 3"] {
            try cluster.ask("DELETE FROM k.t WHERE \(rows)")
        }
        try cluster.ask("UPDATE k.t SET s = 1 WHERE p = 5")
        func pages(_ statement: ClientStatement, _ size: Int32) throws -> [[[[UInt8]?]]] {
            var (pages, state): ([[[[UInt8]?]]], [UInt8]?) = ([], nil)
            repeat {
                let page = try cluster.ask(prepared: statement, pageSize: size, after: state)
                (pages, state) = (pages + [page.rows], page.pagingState)
            } while state != nil && pages.count < 10
            return pages
        }
        for p in 0...6 {
            for rest in ["", "AND c >= 1 LIMIT 4", "ORDER BY c DESC"] {
                // Each text is new, since a statement skips the short path after that has failed.
                let statement: ClientStatement = "SELECT c AS \("c\(p)" as String), s FROM k.t WHERE p = \(p) \(rest)"
                for size in [100, 3] as [Int32] {
                    #expect(try pages(statement, size) == pages(ClientStatement(statement.description), size), "\(statement)")
                }
            }
        }
    }

    @Test func queriesSeeAcknowledgedWritesUnderFaults() {
        var options = SimulationOptions(seed: 1, nodeCount: 4)
        (options.duration, options.faults, options.workloads) = (8 * SimulatedTime.second, [.crash, .partition], [.query])
        let result = Simulation.run(options)
        #expect(result.violations == [] && result.answered > 20)
    }

    @Test func aReadOnThreeNodesTakesTwoMessagesWithoutTheDocument() throws {
        let lines = try TrafficReport(nodeCount: 3, seed: 1, requestCount: 3).lines
        for name in ["CQL slice", "find by _id", "find by an index", "find by a unique index"] {
            let line = try #require(lines.first { $0.name == name })
            // A replica that is slow once gets a probe.
            #expect((2..<3).contains(line.messages) && line.bytes < 500, "\(line)")
        }
    }
}
