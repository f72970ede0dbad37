// SPDX-License-Identifier: Apache-2.0

import BSON
import Environment
import Model
import Testing

@testable import ControlPlane
@testable import Node
@testable import Simulator

/// Bad disks, broken links, restarts and skewed clocks, each as the only fault.
@Suite struct OutageTests {
    fileprivate static let plantedRuns: [(PlantedBug, WorkloadKind, nodes: Int, seconds: UInt64, Fault)] = [
        (.serveDespiteBadDisk, .badDisk, 3, 20, Fault(time: 0, kind: .slowDisk, duration: 1, amount: 5)),
        (.trustHeartbeats, .brokenLink, 4, 21, Fault(time: 0, kind: .oneWay, duration: 1, amount: 1)),
        (.timeOfFirstDatabase, .twoDatabases, 6, 3, Fault(time: 0, kind: .clockJump, duration: 0, amount: 200)),
        (.sendWithoutTombstones, .transfer, 3, 12, Fault(time: 4000, kind: .join, duration: 0, amount: 0)),
        (.markUnrepairedFile, .transfer, 3, 12, Fault(time: 0, kind: .slowDisk, duration: 1, amount: 1)),
    ]

    @Test(arguments: plantedRuns.indices) func aWorkloadFindsItsPlantedBugAndPassesWithoutIt(index: Int) throws {
        let (bug, workload, nodes, seconds, fault) = Self.plantedRuns[index]
        func violations(seed: UInt64, _ planted: PlantedBugs) -> [Violation] {
            var options = SimulationOptions(seed: seed, nodeCount: nodes)
            options.duration = seconds * SimulatedTime.second
            options.workloads = [workload]
            options.schedule = FaultSchedule([fault])
            options.planted = planted
            return Simulation.run(options).violations
        }
        // A wrong mark shows in the last repairs, which belong to no workload.
        let isOfBug = { (violation: Violation) in violation.workload == workload.rawValue || bug == .markUnrepairedFile }
        let seed = try #require((1...10).first { violations(seed: $0, [bug]).contains(where: isOfBug) })
        #expect(violations(seed: seed, []) == [])
    }

    /// A reader that has written has taken its fast time, and must pass it on. Otherwise it names the replicas' time.
    @Test(arguments: [false, true], [false, true]) func aStreamFromAReadsTimeHasTheNextWrite(
        hasWritten: Bool,
        isPlanted: Bool
    ) throws {
        let cluster = try SmallCluster(seed: 1, planted: isPlanted ? [.replyWithOwnClock] : [])
        let writer = CausalSession(cluster)
        try writer.insert(0, on: 0)
        try writer.events()
        cluster.world.machines[2].clock.jump(microseconds: 200_000)
        var missed = 0
        for id in 1...8 {
            cluster.world.run(for: SimulatedTime.second)
            let clock = try cluster.database(2).node.clock
            if hasWritten { clock.raise(to: clock.now()) }
            let reader = CausalSession(cluster, number: 2)
            try reader.run(id <= 4 ? ["find": "c"] : ["ping": 1], in: id <= 4 ? "k" : "admin", on: 2)
            try writer.insert(id, on: id % 2)
            if try reader.events(since: reader.time).map(\.eventKey) != [Int64(id)] { missed += 1 }
        }
        #expect((missed > 0) == isPlanted)
    }

    @Test func aStartingNodeMakesNoIncrementFail() throws {
        let cluster = try SmallCluster(seed: 1, nodeCount: 5, shardCount: 1)
        try cluster.ask("CREATE TABLE k.visits (page int PRIMARY KEY, n counter)")
        let machine = cluster.world.machines[4]
        machine.crash(.all)
        // It stays in the state of its first moments, in which it reaches only the coordinator.
        for other in 1...3 { cluster.world.network.cut(from: other, to: 4) }
        try cluster.start(machine)
        for page in 0..<60 {
            #expect(cluster.refusal(of: "UPDATE k.visits SET n = n + 1 WHERE page = \(page)", by: 0) == nil)
            cluster.world.run(for: 50 * SimulatedTime.millisecond)
        }
    }

    /// The last node misses a `TRUNCATE`, writes `count` rows, and is connected again.
    private func missTruncation(_ cluster: SmallCluster, count: Int, clockError: Int64 = 0) throws {
        try cluster.ask("CREATE TABLE k.seats (id int PRIMARY KEY)")
        cluster.isolate(2)
        cluster.world.run(for: 30 * SimulatedTime.second)
        try cluster.ask("TRUNCATE k.seats")
        cluster.world.run(for: SimulatedTime.second)
        cluster.world.machines[2].clock.jump(microseconds: clockError)
        for id in 1...count { try cluster.ask("INSERT INTO k.seats (id) VALUES (\(id))", of: 2, .one) }
        cluster.isolate(nil)
    }

    @Test(arguments: [false, true]) func aReturningNodeWaitsForItsReplay(isCondition: Bool) throws {
        let cluster = try SmallCluster(seed: 1)
        try missTruncation(cluster, count: 5)
        let node = try cluster.database(2).node
        let old = try #require(node.schema.table("k", "seats")).storageID
        cluster.world.machines[2].diskSlowness = 50 * SimulatedTime.millisecond
        try #require(
            cluster.world.run(for: SimulatedTime.minute) { node.shards.allSatisfy { $0.schema.table(storageID: old) == nil } }
        )
        if isCondition {
            // Only an answer that was not applied has the row.
            #expect(try cluster.ask("INSERT INTO k.seats (id) VALUES (5) IF NOT EXISTS", of: 2).integer(0, "id") == 5)
        } else {
            #expect(try cluster.ask(prepared: "SELECT id FROM k.seats WHERE id = \(5)", of: 2, .one).rows.count == 1)
        }
        #expect(!node.shards[0].isReplaying)
    }

    /// After the second `TRUNCATE`, no table names the slow node as absent, so it never announces its replay.
    @Test func aSecondTruncationEndsTheWaitForAPeersReplay() throws {
        let cluster = try SmallCluster(seed: 1, nodeCount: 5, shardCount: 1)
        let world = cluster.world
        try cluster.ask("CREATE TABLE k.seats (id int PRIMARY KEY)")
        world.run(for: 10 * SimulatedTime.second)
        let links = (0...2).flatMap { [($0, 3), (3, $0), ($0, 4), (4, $0)] }
        for (from, to) in links { world.network.cut(from: from, to: to) }
        world.run(for: 30 * SimulatedTime.second)
        try cluster.ask("TRUNCATE k.seats")
        world.run(for: SimulatedTime.second)
        for id in 1...5 { try cluster.ask("INSERT INTO k.seats (id) VALUES (\(id))", of: 4, .any) }
        world.machines[4].diskSlowness = 50 * SimulatedTime.millisecond
        for (from, to) in links { world.network.mend(from: from, to: to) }
        let shard = try #require(world.machines[3].process as? DatabaseProcess).node.shards[0]
        try #require(world.run(for: SimulatedTime.minute) { shard.isReplaying })
        try cluster.ask("TRUNCATE k.seats", of: 3)
        world.run(for: 30 * SimulatedTime.second)
        #expect(!shard.isReplaying)
    }

    @Test func aReplayLogsWhatItDiscards() throws {
        let cluster = try SmallCluster(seed: 1)
        let log = Collected<[String]>([])
        try cluster.database(2).node.tasks.onNotice { line in log.change { $0.append(line) } }
        try missTruncation(cluster, count: 7, clockError: -120_000_000)
        cluster.world.run(for: 20 * SimulatedTime.second)
        #expect(log.value.contains { $0.contains("Discarded 7 journaled writes to k.seats from before a missed TRUNCATE") })
    }
}
