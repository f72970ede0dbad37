// SPDX-License-Identifier: Apache-2.0

import BSON
import Environment
import Testing

@testable import Documents
@testable import Node
@testable import Simulator
@testable import Storage

/// Batches of Paxos with large values, a full log, hanging disks and rivals.
@Suite struct BatchLimitTests {
    @Test(arguments: [10, 20, 30]) func aLargeLastDocumentKeepsTheOrderOfEvents(first: Int) throws {
        let cluster = try SmallCluster(seed: 1, shardCount: 8)
        defer { cluster.world.end() }
        let session = CausalSession(cluster)
        try session.insert(-1, on: 0)
        try session.events()
        let start = session.time
        let documents: [Value] = (0..<8).map {
            ["_id": .integer(first + $0), "p": .binary(subtype: 0, [UInt8](repeating: 1, count: $0 == 7 ? 3_650_000 : 100_000))]
        }
        try session.run(["insert": "c", "documents": .array(documents)], on: 0)
        let ids = try session.events(since: start + 1).compactMap { $0["documentKey"]?.asDocument?.integer("_id") }
        #expect(ids == Array(Int64(first)..<Int64(first) + 8))
    }

    @Test func aCommandThatHasWrittenDoesNotDenyIt() throws {
        let cluster = try SmallCluster(seed: 1)
        defer { cluster.world.end() }
        let session = CausalSession(cluster)
        try session.insert(0, on: 0)
        let others = cluster.world.machines.dropFirst()
        let documents: [Value] = [["_id": 1], ["_id": 1], ["_id": 2]]
        let answer = try session.start(["insert": "c", "documents": .array(documents), "ordered": false], in: "k", on: 0)
        let node = try cluster.database(0).node
        let table = try #require(node.schema.table("k", "c"))
        func lastWrites() -> [UInt64?] { node.shards.map { $0.store.table(storageID: table.storageID)?.lastWriteTime } }
        let before = lastWrites()
        _ = cluster.world.run(for: SimulatedTime.minute) { lastWrites() != before }
        for machine in others { machine.diskSlowness = 10 * SimulatedTime.minute }
        _ = cluster.world.run(for: 2 * SimulatedTime.minute) { answer.value != nil }
        let message = try #require(answer.value?["errmsg"]?.asString)
        #expect(message.hasSuffix("some writes of the command may have been applied"))
    }

    @Test func aRetryDoesNotDenyTheWritesOfItsFirstAttempt() throws {
        let cluster = try SmallCluster(seed: 1)
        defer { cluster.world.end() }
        let session = CausalSession(cluster)
        try session.insert(0, on: 0)
        let insert: Document = ["insert": "c", "documents": [["_id": 1]], "txnNumber": .int64(100)]
        let first = try session.start(insert, in: "k", on: 1)
        _ = cluster.world.run(for: SimulatedTime.minute) { first.value != nil }
        #expect(first.value?["n"]?.asExactInt64 == 1)
        for machine in cluster.world.machines.dropFirst() { machine.crash(.none) }
        let retry = try session.start(insert, in: "k", on: 0)
        _ = cluster.world.run(for: 2 * SimulatedTime.minute) { retry.value != nil }
        let message = try #require(retry.value?["errmsg"]?.asString)
        #expect(message == "2 replicas are needed, but only 1 are up")
        #expect(retry.value?["errorLabels"] == ["RetryableWriteError"])
    }

    /// A restart would replay the row, so compactions must know it.
    @Test func aHiddenPartIsShownOnceItsLogHasRoomAgain() throws {
        let cluster = try SmallCluster(seed: 1, nodeCount: 1)
        defer { cluster.world.end() }
        try CausalSession(cluster).insert(1, on: 0)
        let node = try cluster.database(0).node
        let table = try #require(node.schema.table("k", "c"))
        let key = DocumentRow.key([1])
        let owner = node.shard(ofKey: key)
        let logger = node.shards[1 - owner.index]
        func mutation(_ text: String, at time: Int64) -> [UInt8] {
            var mutation = RowMutation(timestamp: time)
            mutation.put(["_id": .string(text)], at: key, in: table)
            return mutation.bytes
        }
        let record = try #require(logger.store.beginSharedRecord())
        let part = try #require(owner.store.join(record, with: mutation("commit", at: 2), interim: mutation("interim", at: 1)))
        let error = WriteError.commitLog(.noRoom(FileError(operation: .append, path: "/data", reason: .diskFull)))
        #expect(owner.store.reveal(part, of: record, after: error) != nil)
        logger.run { $0.store.append(record) { _ in } }
        #expect(cluster.world.run(for: 5 * SimulatedTime.second) { part.interim == nil })
    }

    /// A rival leaves the outcome of some locks open, but the group has surely aborted.
    @Test func aConflictIsReportedDespiteOutbidLocks() throws {
        let cluster = try SmallCluster(seed: 1, isHeld: true)
        defer { cluster.world.end() }
        let session = CausalSession(cluster)
        try session.insert(0, on: 0)
        try session.events()
        let node = try cluster.database(0).node
        let table = try #require(node.schema.table("k", "c"))
        let rows = (0..<4).map { RowKey(table, DocumentRow.key([UInt8($0)])) }
        let isProposed = Collected(false)
        let parts = rows.indices.map { index in
            var mutation = RowMutation(timestamp: 0)
            mutation.put(["_id": 1], at: rows[index].key, in: table)
            return GroupPart(rows: [rows[index]], mutation: mutation.bytes) { _ in
                isProposed.change { $0 = true }
                return index > 0
            }
        }
        cluster.world.machines[0].diskSlowness = 100 * SimulatedTime.millisecond
        let outcome = Collected<GroupOutcome?>(nil)
        Task(executorPreference: node.shards[0].executor) {
            let result = await node.proxy.commit(parts, id: [1], homeKeyspace: "k", age: 0, options: UpdateOptions())
            outcome.change { $0 = result }
        }
        _ = cluster.world.run(for: SimulatedTime.minute) { isProposed.value }
        for row in rows.dropFirst() {
            try cluster.database(1).node.proxy.compareAndSet([CompareAndSet<Int>([row]) { _, _ in .keep(0) }]) { _ in }
        }
        _ = cluster.world.run(for: SimulatedTime.minute) { outcome.value != nil }
        if case .aborted(nil) = outcome.value { return }
        Issue.record("\(String(describing: outcome.value))")
    }
}
