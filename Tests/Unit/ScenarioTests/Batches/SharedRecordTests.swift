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
@testable import Storage

/// A replica logs a batch as one record. The test of each rule also runs without that rule, and must then find a violation.
@Suite struct SharedRecordTests {
    /// A replica that no other node reaches, with one partition on each of its two shards. The first shard is the logger.
    private final class Rig {
        let cluster: SmallCluster
        let table: TableSchema
        let keys: [[UInt8]]
        private let time: Int64

        init(_ bug: PlantedBug?) throws {
            cluster = try SmallCluster(seed: 2, planted: bug.map { [$0] } ?? [], isHeld: true)
            try CausalSession(cluster).insert(1, 2, 3, 4, 5, 6, 7, 8, on: 0)
            cluster.world.run(for: 5 * SimulatedTime.second)
            cluster.isolate(1)
            let node = try cluster.database(1).node
            table = try #require(node.schema.table("k", "c"))
            let all = (0..<20).map { DocumentRow.key(Array("key \($0)".utf8)) }
            keys = node.shards.compactMap { shard in all.first { node.shard(ofKey: $0) === shard } }
            time = cluster.present
        }

        deinit { cluster.world.end() }

        var node: Node { get throws { try cluster.database(1).node } }
        var replica: ReplicaService { get throws { try #require(try node.coordinator).replica } }

        func mutation(on shard: Int) -> [UInt8] {
            var mutation = RowMutation(timestamp: time)
            mutation.put(["_id": "key"], at: keys[shard], in: table)
            return mutation.bytes
        }

        /// A prepare has a later ballot than the other rounds. The result becomes true when the replica has agreed.
        @discardableResult
        func deliver(_ round: PaxosBatch.Round, to shards: Int...) throws -> Collected<Bool> {
            let items = shards.map { shard in
                let partition = TablePartition(table.storageID, keys[shard].withView { Key.partition(of: $0).array })
                var item = PaxosBatch.Item(partition, ballot: Ballot(micros: UInt64(time) + (round == .prepare ? 9 : 0), tag: 1))
                if round != .prepare { item.payload = mutation(on: shard) }
                return item
            }
            let hasAgreed = Collected(false)
            PaxosBatchStep(PaxosBatch(round, items, timeout: 1_000_000), .own, try replica).start { result in
                hasAgreed.change { $0 = (try? result.get().votes)?.contains(.refused) == false }
            }
            return hasAgreed
        }

        func run(until condition: () -> Bool) throws {
            let holds = cluster.world.run(for: 10 * SimulatedTime.second) { condition() }
            try #require(holds)
        }

        /// Runs until the row of the second shard is in its memtable.
        func awaitRow() throws {
            let store = try #require(try node.shards[1].store.table(storageID: table.storageID))
            try run { keys[1].withView { (try? store.get($0, partitionLength: Key.partitionLength(of: $0))) != nil } }
        }

        func hasRowAfterPowerCut() throws -> Bool {
            cluster.isolate(nil)
            try cluster.cutPower(of: 1)
            let size = Collected<Int?>(nil)
            try node.shards[1].run { [proxy = try node.proxy, row = RowKey(table, keys[1])] shard in
                proxy.localSize(of: row, on: shard) { found in size.change { $0 = found } }
            }
            try run { size.value != nil }
            return size.value != 0
        }
    }

    enum Witness: CaseIterable { case promise, stream, survey, flush }

    @Test(arguments: Witness.allCases, [nil, PlantedBug.forgetPendingPart])
    func aCommitThatAnotherRequestReportsIsDurable(witness: Witness, bug: PlantedBug?) throws {
        let rig = try Rig(bug)
        try rig.deliver(.unawaitedCommit, to: 0, 1)
        try rig.awaitRow()
        let isAnswered = witness == .promise ? try rig.deliver(.prepare, to: 1) : Collected(false)
        let answer: @Sendable () -> Void = { isAnswered.change { $0 = true } }
        let bounds = rig.keys[1].withView { KeyBounds(partition: Key.partition(of: $0)) }
        switch witness {
        case .promise: break
        case .stream:
            let read = ReadRequest(storageID: PaxosStore.table.storageID, bounds: bounds, rowsMax: 9, now: 0, timeout: 1_000_000)
            try rig.replica.read(read, .own) { _ in answer() }
        case .survey:
            let survey = PaxosSurvey(timeout: 1_000_000, storageIDs: [rig.table.storageID], start: bounds.lower)
            try rig.replica.serve(survey, .own) { _ in answer() }
        case .flush:
            try rig.node.shards[1].run { shard in
                if let states = shard.store.table(storageID: PaxosStore.table.storageID) {
                    shard.store.flush(states) { _ in answer() }
                }
            }
        }
        try rig.run { isAnswered.value }
        #expect(try rig.hasRowAfterPowerCut() == (bug == nil))
    }

    @Test(arguments: [nil, PlantedBug.shareDependentStep]) func aPromiseDoesNotOutlastTheCommitThatItShows(bug: PlantedBug?) throws
    {
        let rig = try Rig(bug)
        try rig.deliver(.unawaitedCommit, to: 1)
        try rig.awaitRow()
        let hasPromised = try rig.deliver(.prepare, to: 0, 1)
        try rig.run { hasPromised.value }
        #expect(try rig.hasRowAfterPowerCut() == (bug == nil))
    }

    @Test(arguments: [nil, PlantedBug.showUnsyncedPart]) func aPartnerShowsOnlyDurableCommits(bug: PlantedBug?) throws {
        let rig = try Rig(bug)
        try rig.deliver(.conclude, to: 0, 1)
        try rig.awaitRow()
        #expect(try rig.hasRowAfterPowerCut() == (bug == nil))
    }

    @Test(arguments: [nil, PlantedBug.renewDespiteOpenRecord]) func noReplayRestoresAClearedRow(bug: PlantedBug?) throws {
        let rig = try Rig(bug)
        let node = try rig.node
        let record = try #require(node.shards[0].store.beginSharedRecord())
        try #require(node.shards[1].store.join(record, with: rig.mutation(on: 1)) != nil)
        let isCleared = Collected(false)
        node.remove([rig.table.storageID: [.all]], while: { true }, done: { error in isCleared.change { $0 = error == nil } })
        rig.cluster.world.run(for: SimulatedTime.second)
        node.shards[0].run { $0.store.append(record) { _ in } }
        try rig.run { isCleared.value }
        #expect(try rig.hasRowAfterPowerCut() == (bug != nil))
    }

    @Test func aHiddenPartIsShownIfItsRecordHangsAndTheShardGoesOn() throws {
        let rig = try Rig(nil)
        let node = try rig.node
        let record = try #require(node.shards[0].store.beginSharedRecord())
        let partition = TablePartition(rig.table.storageID, rig.keys[1].withView { Key.partition(of: $0).array })
        let interim = OpenWriteStore.opening(OpenWrites.Write(ballot: Ballot(micros: 1, tag: 1), clock: 1), in: [partition])
        try #require(node.shards[1].store.join(record, with: rig.mutation(on: 1), interim: interim) != nil)
        node.shards[1].run { $0.store.whenDurable { _ in } }
        try rig.awaitRow()
        #expect(try rig.hasRowAfterPowerCut())
    }

    @Test(arguments: [PaxosBatch.Round.conclude, .unawaitedCommit], [0, 100, 1000] as [UInt64])
    func aStopDuringABatchIsClean(round: PaxosBatch.Round, microseconds: UInt64) throws {
        let rig = try Rig(nil)
        try rig.deliver(round, to: 0, 1)
        rig.cluster.world.run(for: microseconds * 1000)
        let errors = Collected<[StorageError?]>([])
        for shard in try rig.node.shards { shard.run { $0.store.close { error in errors.change { $0.append(error) } } } }
        try rig.run { errors.value.count == 2 }
        #expect(errors.value.allSatisfy { $0 == nil })
    }
}
