// SPDX-License-Identifier: Apache-2.0

import Bytes
import CQL
import CQLProtocol
@testable import Cluster
import Environment
import Model
@testable import Node
@testable import Simulator
import Testing

/// A node on its own that gets others.
@Suite struct LoneNodeTests {
    @Test func aJoinWaitsForTheCommitsThatHaveLatches() throws {
        let cluster = try SmallCluster(seed: 5, nodeCount: 1)
        let commits = try cluster.database(0).node.commits
        let number = try #require(commits.begin(in: ["k"]))
        let newcomer = cluster.world.addMachine(Machine.Settings())
        try cluster.start(newcomer)
        let hasJoined = { (newcomer.process as? any ClientService)?.isReady == true }
        #expect(!cluster.world.run(for: SimulatedTime.minute) { hasJoined() })
        commits.end(number)
        #expect(cluster.world.run(for: SimulatedTime.minute) { hasJoined() })
    }

    /// The others would never have a row that was meant for this node's store when it set out.
    @Test func aWriteOnItsWayToAnotherShardGoesToThoseThatHaveComeMeanwhile() throws {
        let cluster = try SmallCluster(seed: 5)
        try cluster.ask("CREATE TABLE k.t (p int PRIMARY KEY, v int)")
        let node = try #require(cluster.world.machines[1].process as? DatabaseProcess).node
        let coordinator = try #require(node.coordinator)
        var partitionKey = ByteWriter(capacity: 4)
        partitionKey.appendBigEndian(Int32(1))
        var partition = ByteWriter(capacity: 16)
        Key.appendPartition(partitionKey.view, to: &partition)
        let home = node.shards[1 - node.shard(of: Key.token(of: partition.view)).index]
        let view = coordinator.view
        var metadata = ClusterMetadata()
        metadata.epoch = view.epoch
        metadata.schema = node.schema
        metadata.nodes = view.nodes.filter { $0.id == view.local }
        let alone = ClusterView(local: view.local, metadata: metadata)
        #expect(alone.isAlone)
        let processor = QueryProcessor(node: node, system: SystemContext(hostID: node.hostID))
        let outcome = Box<StatementOutcome?>(nil)
        home.executor.execute {
            coordinator.messenger.adopt(alone)
            let parameters = QueryParameters(consistency: .all)
            processor.query("INSERT INTO k.t (p, v) VALUES (1, 1)", parameters, StatementOrigin(shard: home)) {
                outcome.value = $0
            }
            coordinator.messenger.adopt(view)
        }
        _ = cluster.world.run(for: SimulatedTime.minute) { outcome.value != nil }
        guard case .success? = outcome.value?.result else {
            Issue.record("\(String(describing: outcome.value?.result))")
            return
        }
        for other in [0, 2] {
            cluster.isolate(other)
            #expect(try cluster.ask("SELECT p FROM k.t", of: other, .one).rows.indices.count == 1)
        }
    }
}
