// SPDX-License-Identifier: Apache-2.0

import Cluster
@testable import ControlPlane
import Environment
import Model
@testable import ModelHarness
@testable import Node
import Testing

/// Which ranges a node repairs by itself, and what it still knows of that later.
@Suite struct RepairSchedulerTests {
    /// A table whose ranges are due 25 minutes after they were proven.
    private func cluster(heedsAbsences: Bool = false) throws -> TestCluster {
        let cluster = try TestCluster(count: 2) { $0.repairGraceMin = 3000 }
        let table = TestTables.table("rows", number: 5, graceSeconds: 60)
        var options = table.options
        if !heedsAbsences { options.tombstoneGC = ["mode": "disabled"] }
        try cluster.change(.putTable(table.changing(options: options)))
        // It is noticed.
        cluster.run(seconds: 15)
        return cluster
    }

    /// How many ranges the first node has repaired since its start.
    private func doneCount(_ cluster: TestCluster) -> Int {
        let counts = Box(RepairCounts())
        cluster.members[0].member.repairCounts { counts.value = $0 }
        cluster.settle()
        return counts.value.done
    }

    @Test(arguments: [true, false]) func anAbsenceOrALossOfRowsIsRepairedAtOnce(isAbsence: Bool) throws {
        let cluster = try cluster(heedsAbsences: isAbsence)
        #expect(doneCount(cluster) == 0)
        if isAbsence { try cluster.restart(1) } else { cluster.members[1].member.noteLostRows() }
        cluster.run(seconds: 30)
        #expect(doneCount(cluster) > 0)
        #expect(cluster.members.allSatisfy { $0.member.absences.absences.byPeer.isEmpty })
    }

    @Test func aTableIsRepairedWhenItsTimeHasComeAndNotBefore() throws {
        let cluster = try cluster()
        cluster.clock.advance(nanoseconds: 1200 * 1_000_000_000)
        cluster.run(seconds: 60)
        #expect(doneCount(cluster) == 0)
        cluster.clock.advance(nanoseconds: 300 * 1_000_000_000)
        cluster.run(seconds: 60)
        let count = doneCount(cluster)
        #expect(count > 0)
        cluster.run(seconds: 60)
        #expect(doneCount(cluster) == count)
    }

    /// All was repaired while it was, and would not have been again for a year.
    @Test func aClockThatWasAheadPutsOffNoRepair() throws {
        let cluster = try cluster()
        let now = cluster.clock.microsecondsSinceEpoch()
        cluster.clock.set(microsecondsSinceEpoch: now + 365 * 86_400_000_000)
        cluster.run(seconds: 60)
        let count = doneCount(cluster)
        #expect(count > 0)
        cluster.clock.set(microsecondsSinceEpoch: now + 60_000_000)
        cluster.run(seconds: 60)
        #expect(doneCount(cluster) > count)
    }

    /// Else one node that is lost would keep a cluster of hundreds from all repairs.
    @Test func rangesWhoseOwnersAreUpAreRepairedWhileAnotherNodeIsDown() throws {
        let cluster = try TestCluster(count: 3, replicas: 2) { $0.repairGraceMin = 3000 }
        try cluster.change(.putTable(TestTables.table("rows", number: 5, graceSeconds: 60)))
        cluster.network.lost = [cluster.members[2].address]
        cluster.run(seconds: 60)
        cluster.clock.advance(nanoseconds: 1600 * 1_000_000_000)
        cluster.run(seconds: 60)
        // What the first node owns first the second owns, too.
        #expect(doneCount(cluster) > 0)
        let counts = Box(RepairCounts())
        cluster.members[1].member.repairCounts { counts.value = $0 }
        cluster.settle()
        #expect(counts.value.done + counts.value.failed == 0)
    }

    /// A node that is lost while it leaves may stay so for weeks, until somebody gives it up.
    @Test func rangesThatStayAreRepairedWhileOthersMove() throws {
        let cluster = try TestCluster(count: 4, replicas: 2) { $0.repairGraceMin = 3000 }
        try cluster.change(.putTable(TestTables.table("rows", number: 5, graceSeconds: 60)))
        let (first, leaver) = (cluster.members[0].member, cluster.members[3])
        let isLeaving = { first.coordinator.view.node(leaver.member.id)?.state == .leaving }
        // Nobody hears that the others are to fetch the rows.
        cluster.network.isLost = { kind, _ in kind == .transfer }
        leaver.member.decommission(force: false) { _ in }
        try cluster.run("the node begins to leave") { isLeaving() }
        cluster.network.lost = [leaver.address]
        cluster.run(seconds: 60)
        cluster.clock.advance(nanoseconds: 1600 * 1_000_000_000)
        cluster.run(seconds: 60)
        #expect(isLeaving())
        // Only of the ranges that it owns first and that stay where they are.
        #expect(doneCount(cluster) > 0)
        let counts = Box(RepairCounts())
        cluster.members[2].member.repairCounts { counts.value = $0 }
        cluster.settle()
        #expect(counts.value.done + counts.value.failed == 0)
    }

    /// Over a long way each stretch was followed by a rest of most of a second, and large tables were never done in time.
    @Test func aScheduledRepairRestsForWorkAndNotForTheWay() throws {
        let cluster = try TestCluster(count: 1, coordinator: { $0.bulkPieceSize = 40 })
        try cluster.join { $0.location = NodeLocation(dataCenter: "dc2", rack: "r1") }
        try cluster.change(replicas: 2)
        let table = TestTables.table("rows", number: 5)
        try cluster.change(.putTable(table))
        for number in 0..<40 {
            let partition = TestTables.partition("partition \(number)")
            var mutation = TestMutation(partition)
            mutation.begin(table)
            mutation.add(TestTables.row(partition, number), TestValue.insert([UInt8](repeating: 7, count: 1500), at: 10))
            try cluster.write(mutation)
        }
        cluster.network.delay = 100_000_000
        let (member, result) = (cluster.members[0].member, Box<(progress: TransferProgress, failure: String?)?>(nil))
        let own = { @Sendable [id = member.id] (map: ReplicaMap) in map.ranges(of: id) }
        member.repair("repair", keyspace: "k", tables: [], RepairRun.Options(isGentle: true), own) { result.value = ($0, $1) }
        try cluster.run("the repair ends") { result.value != nil }
        let (progress, failure) = try #require(result.value)
        #expect(failure == nil)
        // A fifth of a second each.
        #expect(progress.stretches >= 40)
        #expect(progress.duration < 25_000_000_000)
    }

    /// Without it, everything has to be proven once more.
    @Test(arguments: [false, true]) func whatIsProvenIsKnownAfterARestart(isDamaged: Bool) throws {
        let cluster = try cluster()
        cluster.clock.advance(nanoseconds: 1600 * 1_000_000_000)
        cluster.run(seconds: 60)
        #expect(doneCount(cluster) > 0)
        if isDamaged { try cluster.members[0].disk.flipBit("\(TestNode.root)/repairs", offset: 9, bit: 0) }
        try cluster.restart(0)
        cluster.run(seconds: 60)
        #expect((doneCount(cluster) > 0) == isDamaged)
    }
}
