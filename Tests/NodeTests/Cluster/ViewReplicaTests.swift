// SPDX-License-Identifier: Apache-2.0

import Cluster
@testable import ControlPlane
import Model
@testable import ModelTest
@testable import Node
import Storage
import Testing

/// Which replicas of a materialized view hear of a row, and from whom.
@Suite struct ViewReplicaTests {
    /// One that none writes to would lack the row until a repair.
    @Test func eachReplicaOfAViewHearsOfARowFromOneReplicaOfItsTable() throws {
        let cluster = try TestCluster(count: 5, replicas: 3)
        cluster.run(seconds: 1)
        let tokens = (0..<5).map { Token(Int64.min / 2 &+ Int64($0) << 61) }
        for base in tokens {
            for token in tokens {
                var told: [NodeID] = []
                var owners: [NodeID] = []
                for member in cluster.members {
                    let coordinator = member.member.coordinator
                    let view = coordinator.view
                    let placement = try #require(view.placement(of: "k"))
                    guard placement.map.replicas(of: base).natural.contains(member.member.id) else { continue }
                    owners = placement.map.replicas(of: token).natural
                    let replicas = owners.map { Replica($0, dataCenter: "dc1", isAlive: true) }
                    told += coordinator.counterparts(of: base, among: replicas, token, placement, in: view).map(\.id)
                }
                #expect(owners.count == 3)
                #expect(told.sorted() == owners.sorted())
            }
        }
    }

    /// With one replica of each row, nobody else has what a node doesn't write to the views.
    @Test func repairsMendViewsOnlyWhereOthersHaveThem() throws {
        let cluster = try TestCluster(count: 2, replicas: 1)
        let store = cluster.members[0].node.node.shards[0].store
        #expect(!store.views.haveReplicas("k"))
        try cluster.change(replicas: 2)
        #expect(store.views.haveReplicas("k"))
        #expect(!store.views.haveReplicas("system"))
    }
}
