// SPDX-License-Identifier: Apache-2.0

import Assembly
import Environment
import Model
import Testing

@testable import Node
@testable import Simulator

@Suite struct UpsertLeaseTests {
    /// Takes a lock through a node and keeps it; false if a rival has it.
    private func lock(_ key: UInt64, through index: Int, in cluster: SmallCluster) throws -> Bool {
        let node = try cluster.database(index).node
        let table = try #require(node.schema.table("k", "t"))
        let isGranted = Box<Bool?>(nil)
        Task(executorPreference: node.shards[0].executor) {
            let lease = await UpsertLease([key], in: table, lookedUpAt: node.environment.clock.monotonicNanoseconds(), node.proxy)
            isGranted.value = !lease.isStale.isEmpty
        }
        try #require(cluster.world.run(for: SimulatedTime.minute) { isGranted.value != nil })
        return isGranted.value == true
    }

    @Test(arguments: [false, true]) func aLockOutlastsTheLossOfAnyOtherNode(restarts: Bool) throws {
        let cluster = try SmallCluster(seed: 1)
        defer { cluster.world.end() }
        try cluster.ask("CREATE TABLE k.t (p int PRIMARY KEY)")
        for lost in 0..<3 {
            cluster.isolate(nil)
            cluster.world.run(for: 10 * SimulatedTime.second)
            #expect(try lock(UInt64(lost), through: (lost + 1) % 3, in: cluster))
            if restarts { try cluster.cutPower(of: lost) } else { cluster.isolate(lost) }
            #expect(try !lock(UInt64(lost), through: (lost + 2) % 3, in: cluster))
        }
    }
}
