// SPDX-License-Identifier: Apache-2.0

import BSON
import Environment
import Model
import Testing

@testable import ControlPlane
@testable import Node
@testable import Simulator

/// One wrong clock, of a node or of a client, does not move the cluster's time.
@Suite struct ClockLimitTests {
    /// The limit, and the margin by which a restart raises a clock.
    private let leadMax = HybridClock.offsetMax + 1_000_000

    private func cluster(nodeCount: Int = 3) throws -> SmallCluster {
        let cluster = try SmallCluster(seed: 2, nodeCount: nodeCount)
        try cluster.ask("CREATE TABLE k.t (p int PRIMARY KEY, v int) WITH transactional_mode = 'full'")
        cluster.world.run(for: 5 * SimulatedTime.second)
        return cluster
    }

    /// Uses every node as a coordinator, in each way that passes times on.
    private func work(in cluster: SmallCluster, from first: Int) throws {
        let session = CausalSession(cluster)
        for node in cluster.world.machines.indices.reversed() {
            try session.insert(first + node, on: node)
            try session.events(on: node)
            try cluster.ask("UPDATE k.t SET v = 1 WHERE p IN (1, 2)", of: node)
            try session.insert(first, first + 1, first + 2, first + 3, in: "late\(first + node)", on: node)
            try session.run(["find": "c", "readConcern": ["level": "snapshot"]], in: "late\(first + node)", on: 0)
        }
    }

    @Test func aFastNodeMovesNoClockAndIsNamed() throws {
        let cluster = try cluster()
        cluster.world.machines[2].clock.jump(microseconds: SmallCluster.hour)
        try work(in: cluster, from: 0)
        #expect(try cluster.lead() <= HybridClock.offsetMax)
        try cluster.restart(2) { _ in }
        try work(in: cluster, from: 10)
        #expect(try cluster.lead() <= leadMax)
        cluster.world.run(for: 2 * SimulatedTime.second)
        let fast = NodeID(try cluster.database(2).node.hostID)
        for node in 0..<3 {
            let offsets = try #require(cluster.database(node).node.member).clockOffsets
            #expect(offsets.filter { abs($0.value) > HybridClock.offsetMax }.map(\.key) == [fast])
        }
    }

    @Test func aSlowNodeHoldsNoClockBack() throws {
        let cluster = try cluster()
        cluster.world.machines[2].clock.jump(microseconds: -SmallCluster.hour)
        cluster.world.run(for: 5 * SimulatedTime.second)
        #expect(try cluster.database(0).node.clock.now() == cluster.present)
    }

    @Test func theClocksFollowAMajorityThatIsSetForward() throws {
        let cluster = try cluster()
        for node in 0..<2 { cluster.world.machines[node].clock.jump(microseconds: SmallCluster.hour) }
        cluster.world.run(for: 3 * SimulatedTime.second)
        #expect(try cluster.lead() == SmallCluster.hour)
    }

    @Test(arguments: [1, 3])
    func aClientMovesNoClockBeyondTheLimit(nodeCount: Int) throws {
        let cluster = try cluster(nodeCount: nodeCount)
        let session = CausalSession(cluster)
        for step in 1...10 {
            session.time = cluster.present + (step == 10 ? SmallCluster.hour : Int64(step) * 400_000)
            try session.insert(step, on: step % nodeCount)
        }
        #expect(try cluster.lead() <= HybridClock.offsetMax)
    }

    @Test func limitsNeedAMajorityOfQuickAnswers() {
        var samples = ClockSamples()
        let ids = (0..<3).map { NodeID(UUID(high: 0, low: $0)) }
        samples.note(1000, of: ids[0], sent: 0, received: 0)
        samples.note(5000, of: ids[1], sent: 0, received: 2_000_000)
        #expect(samples.limits(memberCount: 3) == nil)
        samples.note(5010, of: ids[1], sent: 0, received: 20)
        #expect(samples.limits(memberCount: 3) == ClockSamples.Limits(reached: 1000, unpassed: 5000))
        samples.note(1200, of: ids[2], sent: 0, received: 0)
        #expect(samples.limits(memberCount: 3) == ClockSamples.Limits(reached: 1200, unpassed: 1200))
    }
}
