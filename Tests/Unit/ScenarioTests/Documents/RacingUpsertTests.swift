// SPDX-License-Identifier: Apache-2.0

import BSON
import Bytes
import Cluster
import Environment
import Model
import Testing

@testable import Documents
@testable import Node
@testable import Simulator

@Suite struct RacingUpsertTests {
    private static func upserts(_ jobs: Range<Int>) -> Document {
        ["update": "c", "updates": .array(jobs.map { ["q": ["job": .integer($0)], "u": ["$inc": ["n": 1]], "upsert": true] })]
    }

    private static func isWriteStep(_ message: [UInt8]) -> Bool {
        let kind = try? message.withView { try InternodeMessage(decoding: $0).kind }
        return kind == .paxos || kind == .paxosBatch || kind == .record
    }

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
            world.network.routeObserver = { sender, _, bytes in if sender == 0, Self.isWriteStep(bytes) { count += 1 } }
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

    @Test func upsertsWithTheSameEqualitiesExcludeEachOther() throws {
        let cluster = try SmallCluster(seed: 6, shardCount: 1)
        defer { cluster.world.end() }
        let session = CausalSession(cluster)
        try session.run(["create": "c"], on: 0)
        func visit(at now: Int) -> Value {
            ["q": ["user": 1, "until": ["$gt": .integer(now)]], "u": ["$set": ["until": .integer(now + 10)]], "upsert": true]
        }
        let replies = try (0..<4).map { try session.start(["update": "c", "updates": [visit(at: $0)]], in: "k", on: $0 % 3) }
        try #require(cluster.world.run(for: SimulatedTime.minute) { replies.allSatisfy { $0.value?.isSuccess == true } })
        #expect(try session.run(["find": "c"], on: 0).batch.count == 1)
        // The rest of the filter still decides whether a document matches.
        try session.run(["update": "c", "updates": .array([20, 21, 40].map(visit))], on: 0)
        #expect(try session.run(["find": "c"], on: 0).batch.count == 3)
    }

    /// Ranges of two sensors, so every other filter has the same equality.
    private static func rangeUpserts(_ starts: some Sequence<Int>) -> Document {
        let updates = starts.map { start -> Value in
            let filter: Value = ["sensor": .integer(start % 2), "at": ["$gte": .integer(start), "$lt": .integer(start + 1)]]
            return ["q": filter, "u": ["$set": ["at": .integer(start)], "$inc": ["n": 1]], "upsert": true]
        }
        return ["update": "c", "updates": .array(updates)]
    }

    @Test(arguments: [1, 2] as [UInt64]) func racingBatchesInsertEachRangeOnce(seed: UInt64) throws {
        let cluster = try SmallCluster(seed: seed, shardCount: 1)
        defer { cluster.world.end() }
        let session = CausalSession(cluster)
        try session.run(["create": "c"], on: 0)
        let replies = try (0..<4).map { client in
            try session.start(Self.rangeUpserts((0..<8).map { ($0 + 3 * client) % 8 }), in: "k", on: client % 3)
        }
        try #require(cluster.world.run(for: SimulatedTime.minute) { replies.allSatisfy { $0.value?.isSuccess == true } })
        #expect(try session.run(["find": "c"], on: 0).batch.map { $0["n"]?.asExactInt64 } == Array(repeating: 4, count: 8))
    }

    @Test func upsertsWithTheSameEqualitiesShareARound() throws {
        let cluster = try SmallCluster(seed: 1, shardCount: 1)
        defer { cluster.world.end() }
        let session = CausalSession(cluster)
        try session.run(["create": "c"], on: 0)
        let durations = try [0..<2, 2..<4, 4..<36].map { starts in
            let start = cluster.world.now
            try session.run(Self.rangeUpserts(starts), on: 0)
            return cluster.world.now - start
        }
        #expect(durations[2] < 6 * durations[1])
    }

    @Test func anUpsertGetsNoTwinInARecreatedCollection() throws {
        let cluster = try SmallCluster(seed: 3, shardCount: 1)
        let world = cluster.world
        defer { world.end() }
        let rival = CausalSession(cluster, number: 2)
        try rival.run(["create": "c"], on: 0)
        var isClaiming = false
        world.network.routeObserver = { sender, _, bytes in if sender == 0, Self.isWriteStep(bytes) { isClaiming = true } }
        let answer = try CausalSession(cluster).start(Self.upserts(0..<1), in: "k", on: 0)
        try #require(world.run(for: SimulatedTime.second) { isClaiming })
        world.machines[0].hang()
        world.run(for: 12 * SimulatedTime.second)
        try rival.run(["drop": "c"], on: 1)
        try rival.run(Self.upserts(0..<1), on: 1)
        world.machines[0].resume()
        try #require(world.run(for: SimulatedTime.minute) { answer.value != nil })
        let counts = try rival.run(["find": "c"], on: 1).batch.map { $0.integer("n") }
        #expect(counts == [2], "\(answer.value?.json ?? "")")
    }

    @Test func claimsOfDeletedDocumentsDoNotSplitABatch() throws {
        let cluster = try SmallCluster(seed: 4, shardCount: 1)
        defer { cluster.world.end() }
        let session = CausalSession(cluster)
        try session.run(["create": "c"], on: 0)
        let counts = try [0..<16, 0..<16, 15..<31].map { jobs in
            var count = 0
            cluster.world.network.routeObserver = { _, _, bytes in if Self.isWriteStep(bytes) { count += 1 } }
            try session.run(Self.upserts(jobs), on: 0)
            cluster.world.network.routeObserver = nil
            #expect(try session.run(["delete": "c", "deletes": [["q": [:], "limit": 0]]], on: 0).integer("n") == 16)
            return count
        }
        #expect(max(counts[1], counts[2]) < 5 * counts[0] / 2, "\(counts)")
    }

    /// The bytes of the claim that upserts with the equalities `{a: false, b: true}` leave.
    private static func storedClaim(after updates: [Value]) throws -> String {
        let cluster = try SmallCluster(seed: 5, shardCount: 1)
        defer { cluster.world.end() }
        try CausalSession(cluster).run(
            ["update": "c", "updates": .array(updates), "ordered": false, "txnNumber": .int64(7)],
            on: 0
        )
        let node = try cluster.database(0).node
        let table = try #require(node.schema.table("k", "c")).id
        let receipts = try #require(node.schema.table("k", "$receipts"))
        let filter: [UInt8] = [0x61, 90, 0, 0x62, 90, 1]
        let hash = filter.withView { Checksum.xxh3($0, seed: table.low) }
        let partition = DocumentRow.key([0xFF] + withUnsafeBytes(of: hash.bigEndian) { Array($0) })
        let key = Attempt(RetryID(session: table, number: 0), statement: 0).receiptKey(besides: partition)
        let row = Collected<[UInt8]?>(nil)
        Task(executorPreference: node.shards[0].executor) {
            let rows = try? await node.proxy.read([key], of: receipts, at: .quorum, durable: false)
            row.change { $0 = rows?[0] }
        }
        _ = cluster.world.run(for: SimulatedTime.second) { row.value != nil }
        let stored = try #require(try DocumentRow(row.value).document)
        return stored.array.withView { CQLType.hex($0) }
    }

    /// Nodes of different releases must find and understand each other's claims.
    @Test func aClaimKeepsItsFormat() throws {
        let update: Value = ["q": ["b": true, "a": false], "u": ["$set": ["_id": true]], "upsert": true]
        let expected = """
            0x4a000000\
            05617474656d7074001c0000000001010101010101010101010101010101000000000000000000000007\
            1067656e65726174696f6e0001000000\
            0569640002000000005a0100
            """
        #expect(try Self.storedClaim(after: [update]) == expected)
    }

    @Test func aSharedClaimKeepsItsFormat() throws {
        let updates = [true, false].map { id -> Value in
            let filter: Value = ["b": true, "a": false, "c": ["$ne": .bool(!id)]]
            return ["q": filter, "u": ["$set": ["_id": .bool(id), "c": .bool(id)]], "upsert": true]
        }
        let expected = """
            0xa2000000\
            05617474656d7074001c0000000001010101010101010101010101010101000000000000000000000007\
            1067656e65726174696f6e0001000000\
            0569640002000000005a01\
            046d6f726500520000000330004a000000\
            05617474656d7074001c0000000001010101010101010101010101010101000000010000000000000007\
            1067656e65726174696f6e0001000000\
            0569640002000000005a00000000
            """
        #expect(try Self.storedClaim(after: updates) == expected)
    }

    /// The first upsert is cut off after each of its messages in turn. A unique index then finishes what is left of them.
    @Test(arguments: [false, true]) func anInsertInDoubtGetsNoTwin(losesNode: Bool) throws {
        let cluster = try SmallCluster(seed: 2, shardCount: 1)
        let world = cluster.world
        defer { world.end() }
        let session = CausalSession(cluster)
        try session.run(["create": "c"], on: 0)
        for step in 1...6 {
            let update: Value = ["q": ["job": .integer(step)], "u": ["$inc": ["n": 1]], "upsert": true]
            let upsert: Document = ["update": "c", "updates": [update]]
            var count = 0
            world.network.routeObserver = { sender, _, bytes in
                guard sender == 0, Self.isWriteStep(bytes) else { return }
                count += 1
                if count == step { cluster.isolate(0) }
            }
            _ = try cluster.run(upsert.appending(["maxTimeMS": 200]), in: "k")
            world.network.routeObserver = nil
            if losesNode { world.machines[0].crash(.none) }
            cluster.isolate(nil)
            try session.run(upsert, on: 1)
            if losesNode { try cluster.start(world.machines[0]) }
            world.run(for: 5 * SimulatedTime.second)
        }
        try session.run(["createIndexes": "c", "indexes": [["key": ["job": 1], "name": "job", "unique": true]]], on: 0)
        #expect(try session.run(["find": "c"], on: 0).batch.count == 6)
    }
}
