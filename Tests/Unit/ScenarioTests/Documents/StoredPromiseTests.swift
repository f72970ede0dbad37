// SPDX-License-Identifier: Apache-2.0

import BSON
import Bytes
import Cluster
import Environment
import Model
import Testing

@testable import ControlPlane
@testable import Documents
@testable import Node
@testable import Simulator
@testable import Storage

/// What a replica still knows of its promises after a restart.
@Suite struct StoredPromiseTests {
    private let cluster: SmallCluster
    private let session: CausalSession

    init() throws {
        cluster = try SmallCluster(seed: 5, isHeld: true)
        session = CausalSession(cluster)
        try session.insert(-1, on: 0)
    }

    private func items(_ count: Int) throws -> [PaxosBatch.Item] {
        let table = try #require(try cluster.database(1).node.schema.table("k", "c")).storageID
        return (0..<count).map { number in
            let key = DocumentRow.key(Array("key \(number)".utf8)).withView { Key.partition(of: $0).array }
            return PaxosBatch.Item(TablePartition(table, key), ballot: Ballot(micros: UInt64(cluster.present), tag: 1))
        }
    }

    /// Gives the second node a round of a coordinator that fails afterwards.
    private func deliver(_ round: PaxosBatch.Round, _ items: [PaxosBatch.Item], isTracked: Bool) throws {
        var batch = PaxosBatch(round, items, timeout: 1_000_000)
        if isTracked { batch.coordinator = NodeID(try cluster.database(0).node.hostID) }
        let replica = try #require(try cluster.database(1).node.coordinator).replica
        let votes = Collected<[ItemVote]?>(nil)
        PaxosBatchStep(batch, .own, replica).start { result in votes.change { $0 = try? result.get().votes } }
        _ = cluster.world.run(for: SimulatedTime.second) { votes.value != nil }
        try #require(votes.value?.contains(.refused) == false)
    }

    private func shard(of item: PaxosBatch.Item, on index: Int) throws -> Shard {
        try cluster.database(index).node.shard(of: item.partition.key.withView { Key.token(of: $0) })
    }

    @Test func theOpenWritesOfABatchOutlastPowerCutsAndOtherShardCounts() throws {
        try session.events()
        let items = try items(20)
        cluster.isolate(1)
        try deliver(.prepare, items, isTracked: true)
        for count in [3, 1] {
            cluster.shardCount = count
            try cluster.cutPower(of: 1)
            cluster.world.run(for: 2 * SimulatedTime.second)
            for item in items {
                #expect(try shard(of: item, on: 1).openWrites.latestBallot(in: item.partition, of: "k") == item.ballot)
            }
        }
    }

    @Test func aNewOwnerReadsARowForEachOpenWriteOfABatch() throws {
        try session.events()
        let items = try items(20)
        try deliver(.prepare, items, isTracked: true)
        let node = try cluster.database(1).node
        let tables = [try #require(node.schema.table("k", "c"))]
        let answers = Collected<[[UInt8]]>([])
        let ranges = node.proxy.scanRanges(of: OpenWriteStore.table).map { KeyBounds($0) }
        for bounds in ranges {
            let request = ReadRequest(
                storageID: OpenWriteStore.table.storageID,
                bounds: bounds,
                wantsStatic: false,
                rowsMax: 100,
                bytesMax: 1 << 20,
                now: 0,
                timeout: 1_000_000
            )
            node.coordinator?.replica.read(request, .own) { result in
                answers.change { $0.append((try? result.get())?.data?.mutation ?? []) }
            }
        }
        _ = cluster.world.run(for: SimulatedTime.second) { answers.value.count == ranges.count }
        var keys: Set<[UInt8]> = []
        for answer in answers.value {
            try MutationReader.forEachEntry(of: OpenWriteStore.moving(answer, of: tables)) { _, key, _ in
                keys.insert(Key.partition(of: key).array)
            }
        }
        #expect(keys == Set(items.map(\.partition.key)))
    }

    @Test(arguments: [false, true]) func aSurveyWithoutAReplicaNamesOnlyTheUnconfirmedWrite(restarts: Bool) throws {
        try session.run(["insert": "c", "documents": .array((0..<600).map { ["_id": .integer($0)] }), "ordered": false], on: 0)
        cluster.world.run(for: 3 * SimulatedTime.second)
        var item = try items(1)[0]
        try deliver(.prepare, [item], isTracked: false)
        var mutation = RowMutation(timestamp: cluster.present)
        let table = try #require(try cluster.database(1).node.schema.table("k", "c"))
        mutation.put(["_id": "key 0"], at: DocumentRow.key(Array("key 0".utf8)), in: table)
        item.payload = mutation.bytes
        try deliver(.conclude, [item], isTracked: false)
        for node in [1, 2] where restarts { try cluster.cutPower(of: node) }
        cluster.isolate(0)
        cluster.world.run(for: 30 * SimulatedTime.second)
        var named: [TablePartition] = []
        cluster.world.network.observer = { bytes in
            guard let message = try? bytes.withView({ try InternodeMessage(decoding: $0) }), message.kind == .surveyAnswer else {
                return
            }
            named += (try? PaxosSurveyAnswer(decoding: message.body))?.findings.map(\.partition) ?? []
        }
        try session.events(on: 2)
        #expect(named == [item.partition])
    }
}
