// SPDX-License-Identifier: Apache-2.0

import Bytes
@testable import CQL
import CQLProtocol
@testable import ControlPlane
import Environment
import Model
@testable import Node
@testable import Simulator
import Storage
import Testing

/// Batches that were left by coordinators that are gone.
@Suite struct BatchReplayTests {
    /// The insertion of the row `key` into `table`, whose key is an int.
    private func insertion(_ key: Int32, into table: TableSchema, at timestamp: Int64) -> [UInt8] {
        var partitionKey = ByteWriter(capacity: 4)
        partitionKey.appendBigEndian(key)
        var row = ByteWriter(capacity: 32)
        Key.appendPartition(partitionKey.view, to: &row)
        row.append(Key.clustered)
        row.append(Key.endRow)
        var value = ByteWriter(capacity: 16)
        RowEncoder.begin(liveness: Liveness(timestamp: timestamp), to: &value)
        var mutation = MutationWriter()
        mutation.begin(table: table.storageID)
        mutation.add(key: row.view, value: value.view)
        return mutation.bytes.array
    }

    /// The row may have been deleted since, and the deletion purged.
    @Test func whatIsOlderThanTheGraceOfItsTableIsNotApplied() throws {
        let cluster = try SmallCluster(seed: 1)
        try cluster.ask("CREATE TABLE k.t (p int PRIMARY KEY, v int)")
        let process = try #require(cluster.world.machines[1].process as? DatabaseProcess)
        let table = try #require(process.node.schema.table("k", "t"))
        let now = process.node.environment.clock.microsecondsSinceEpoch()
        for (key, age) in [(1, 0), (2, 11)] as [(Int32, Int64)] {
            let timestamp = now - age * 86_400 * 1_000_000
            let id = UUID(random: UInt64(key), 7)
            let entry = BatchTable.entry(id, insertion(key, into: table, at: timestamp), timestamp)
            process.node.shard(of: entry.token).run { shard in
                entry.mutation.withView { view in shard.store.write(view) { #expect($0 == nil) } }
            }
        }
        cluster.world.run(for: SimulatedTime.minute)
        let rows = try cluster.ask("SELECT p FROM k.t")
        #expect(rows.rows.indices.map { rows.integer($0, "p") } == [1])
        #expect(try cluster.ask("SELECT id FROM system.batches", of: 1, .one).rows.isEmpty)
    }

    /// What was applied of it may have become hints: as long as their nodes may not have said so, no repair counts beyond it.
    @Test func aBatchIsTakenToBeLeftForALookAfterItIsGone() throws {
        let cluster = try SmallCluster(seed: 4)
        try cluster.ask("CREATE TABLE k.t (p int PRIMARY KEY, v int)")
        let process = try #require(cluster.world.machines[1].process as? DatabaseProcess)
        let member = try #require(process.node.member)
        let table = try #require(process.node.schema.table("k", "t"))
        let timestamp = process.node.environment.clock.microsecondsSinceEpoch()
        let entry = BatchTable.entry(UUID(random: 1, 7), insertion(1, into: table, at: timestamp), timestamp)
        process.node.shard(of: entry.token).run { shard in
            entry.mutation.withView { view in shard.store.write(view) { #expect($0 == nil) } }
        }
        // It is applied at the second look, ten seconds after the first.
        var seconds = 0
        repeat {
            cluster.world.run(for: SimulatedTime.second)
            seconds += 1
        } while try seconds < 60 && !cluster.ask("SELECT id FROM system.batches", of: 1, .one).rows.isEmpty
        #expect((10..<60).contains(seconds))
        #expect(member.proofs.batchesSettled <= timestamp)
        cluster.world.run(for: 11 * SimulatedTime.second)
        #expect(member.proofs.batchesSettled <= timestamp)
        cluster.world.run(for: 12 * SimulatedTime.second)
        #expect(member.proofs.batchesSettled > timestamp)
    }

    /// Who is told that nothing was done may do something else.
    @Test func whatWasRefusedIsNotWrittenLater() throws {
        let cluster = try SmallCluster(seed: 2)
        try cluster.ask("CREATE TABLE k.t (p int PRIMARY KEY, v int)")
        cluster.isolate(2)
        // Until it counts as down.
        cluster.world.run(for: SimulatedTime.minute)
        let inserts = (0..<8).map { "INSERT INTO k.t (p, v) VALUES (\($0), 1);" }.joined(separator: " ")
        #expect(throws: (any Error).self) { try cluster.ask("BEGIN BATCH \(inserts) APPLY BATCH", .all) }
        cluster.world.run(for: SimulatedTime.minute)
        #expect(try cluster.ask("SELECT p FROM k.t").rows.isEmpty)
    }

    /// A node on its own may get others while it logs a batch: they would never have the rows that it writes to itself then.
    @Test func whatWasMeantForALoneNodeIsRefusedOnceThereAreOthers() throws {
        let cluster = try SmallCluster(seed: 3)
        try cluster.ask("CREATE TABLE k.t (p int PRIMARY KEY, v int)")
        let node = try #require(cluster.world.machines[1].process as? DatabaseProcess).node
        let table = try #require(node.schema.table("k", "t"))
        let bytes = insertion(1, into: table, at: node.environment.clock.microsecondsSinceEpoch())
        let outcome = Box<StatementOutcome?>(nil)
        let execution = WriteExecution(
            processor: QueryProcessor(node: node, system: SystemContext(hostID: node.hostID)),
            consistency: .one,
            completion: { outcome.value = $0 }
        )
        execution.write([ShardMutation(target: WriteTarget(shard: 0), bytes: bytes)])
        _ = cluster.world.run(for: SimulatedTime.minute) { outcome.value != nil }
        guard case .failure(let error)? = outcome.value?.result, case .overloaded = error.kind else {
            Issue.record("\(String(describing: outcome.value?.result))")
            return
        }
        #expect(try cluster.ask("SELECT p FROM k.t", of: 1, .one).rows.isEmpty)
    }

    /// Another node may have left it. The engine takes what it is given for well-formed.
    @Test func whatCannotBeDecodedStaysAndHoldsUpNothing() throws {
        let cluster = try SmallCluster(seed: 2)
        try cluster.ask("CREATE TABLE k.t (p int PRIMARY KEY, v int)")
        let process = try #require(cluster.world.machines[1].process as? DatabaseProcess)
        let table = try #require(process.node.schema.table("k", "t"))
        let now = process.node.environment.clock.microsecondsSinceEpoch()
        let good = insertion(1, into: table, at: now)
        let malformed: [UInt8] = [0x20]
        var bad = MutationWriter()
        bad.begin(table: table.storageID)
        try good.withView { (view) throws(MalformedBytes) in
            var reader = MutationReader(view)
            _ = try reader.nextGroup()
            let key = try reader.nextEntry().key
            malformed.withView { bad.add(key: key, value: $0) }
        }
        for (number, mutation) in [bad.bytes.array, good].enumerated() {
            let entry = BatchTable.entry(UUID(random: UInt64(number), 9), mutation, now)
            process.node.shard(of: entry.token).run { shard in
                entry.mutation.withView { view in shard.store.write(view) { #expect($0 == nil) } }
            }
        }
        cluster.world.run(for: SimulatedTime.minute)
        let rows = try cluster.ask("SELECT p FROM k.t")
        #expect(rows.rows.indices.map { rows.integer($0, "p") } == [1])
        #expect(try cluster.ask("SELECT id FROM system.batches", of: 1, .one).rows.count == 1)
    }
}
