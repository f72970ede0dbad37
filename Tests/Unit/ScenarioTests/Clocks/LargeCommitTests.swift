// SPDX-License-Identifier: Apache-2.0

import Bytes
import Cluster
import Environment
import Model
import Testing

@testable import Documents
@testable import Node
@testable import Simulator

/// The first of three nodes coordinates a commit that takes long, of which the others have the open writes.
@Suite struct LargeCommitTests {
    private let cluster: SmallCluster
    private let nodes: [Node]
    private let ballot: Ballot

    init() throws {
        let cluster = try SmallCluster(seed: 3)
        let session = CausalSession(cluster)
        try session.run(["create": "c"], on: 0)
        try session.events()
        self.cluster = cluster
        nodes = try (0..<3).map { try cluster.database($0).node }
        let start = nodes[0].environment.clock.microsecondsSinceEpoch()
        _ = nodes[0].transactions.begin(at: start)
        ballot = Ballot(micros: UInt64(start), tag: 1)
    }

    private var openCount: Int { nodes.flatMap(\.shards).reduce(0) { $0 + $1.openWrites.count } }

    private func onReplicas(of count: Int, _ body: @escaping @Sendable (TablePartition, Shard, Node) -> Void) throws {
        let table = try #require(nodes[0].schema.table("k", "c")).storageID
        for number in 0..<count {
            let key = DocumentRow.key(Array(String(number).utf8)).withView { Key.partition(of: $0).array }
            for node in nodes.dropFirst() {
                node.shard(of: key.withView { Key.token(of: $0) }).run { body(TablePartition(table, key), $0, node) }
            }
        }
        cluster.world.run(for: SimulatedTime.second)
    }

    private func open(_ count: Int) throws {
        try onReplicas(of: count) { [ballot, id = NodeID(nodes[0].hostID)] partition, shard, node in
            shard.openWrites.open(node.newOpenWrite(ballot, of: id), in: partition, of: "k", shard, node)
        }
    }

    @Test(arguments: [(10, false), (8000, true)])
    func onlyALargeCommitOutlastsASilenceOfItsCoordinator(count: Int, outlasts: Bool) throws {
        try open(count)
        cluster.world.machines[0].hang()
        cluster.world.run(for: 3 * SimulatedTime.second)
        cluster.world.machines[0].resume()
        cluster.world.run(for: 2 * SimulatedTime.second)
        #expect(openCount == (outlasts ? 2 * count : 0))
    }

    @Test(arguments: [(10, false), (500, true)])
    func aCloseWaitsLongerForALargeCommit(count: Int, succeeds: Bool) throws {
        try open(count)
        let isClosed = Collected<Bool?>(nil)
        Task(executorPreference: nodes[1].shards[0].executor) { [proxy = nodes[1].proxy] in
            let hasSucceeded = (try? await proxy.close(proxy.currentTime(in: "k"), in: "k")) != nil
            isClosed.change { $0 = hasSucceeded }
        }
        cluster.world.run(for: 15 * SimulatedTime.second)
        #expect(isClosed.value == (succeeds ? nil : false))
        try onReplicas(of: count) { [ballot] in $1.openWrites.release($0, ballot...ballot, $1, $2) }
        #expect(isClosed.value == succeeds)
    }
}
