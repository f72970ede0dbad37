// SPDX-License-Identifier: Apache-2.0

import Bytes
import Cluster
import Environment
import Model
import Storage
import Testing

import struct Foundation.Data
import struct Foundation.URL

@testable import ControlPlane
@testable import ModelHarness
@testable import Node

/// Rows of ranges that a node has given up never count again, and their last copy goes only by an operator's choice.
@Suite struct LeftoverTests {
    private static let table: TableSchema = TestTables.table("rows", number: 1)
    private static let rowCount: Int = 100

    private func fill(_ member: TestCluster.Member, at timestamp: Int64 = 10) throws {
        for number in 0..<Self.rowCount {
            let partition = TestTables.partition("partition \(number)")
            var mutation = TestMutation(partition)
            mutation.begin(Self.table)
            mutation.add(TestTables.row(partition, number), TestValue.insert([7], at: timestamp))
            try member.node.write(mutation)
        }
        try member.node.flush()
    }

    /// The second node has just taken over some rows of the first.
    private func grownCluster() throws -> TestCluster {
        let cluster = try TestCluster(count: 1, options: { $0.store.compactsAutomatically = true })
        try cluster.change(.putTable(Self.table))
        try fill(cluster.members[0])
        try cluster.join()
        cluster.run(seconds: 2)
        return cluster
    }

    private func keyspace(_ dataCenter: String, _ factor: Int) -> SchemaEdit {
        let replication = ["class": "org.apache.cassandra.locator.NetworkTopologyStrategy", dataCenter: "\(factor)"]
        return .putKeyspace(name: "k", replication: replication, durableWrites: true)
    }

    private func rowCounts(_ cluster: TestCluster) throws -> [Int] {
        try cluster.members.map { try $0.node.scan(Self.table).count }
    }

    private func ask<Value: Sendable>(
        _ cluster: TestCluster,
        _ body: @escaping @Sendable (ClusterMember) async -> Value
    ) throws -> Value {
        let answers = Box<[Value]>([])
        let member = cluster.members[0].member
        Task(executorPreference: member.control) { answers.value = [await body(member)] }
        try cluster.run("an answer") { !answers.value.isEmpty }
        return answers.value[0]
    }

    private func findings(_ cluster: TestCluster) throws -> [LeftoverFinding.Kind] {
        try ask(cluster) { await $0.leftoverFindings() }.map(\.kind)
    }

    @Test func aNodeFreesTheirSpaceByItself() throws {
        let cluster = try grownCluster()
        #expect(try findings(cluster) == [.leftover])
        cluster.run(seconds: 25)
        let counts = try rowCounts(cluster)
        #expect(counts[1] > 0 && counts[0] + counts[1] == Self.rowCount)
        #expect(try ask(cluster) { await $0.node.sstableStatistics(of: [Self.table]) }.map(\.rowCount).reduce(0, +) == counts[0])
        #expect(try findings(cluster) == [])
    }

    @Test(arguments: [true, false], [true, false]) func onlyAnUnprovenHandoverLeavesASnapshot(
        restarts: Bool,
        lacksWrites: Bool
    ) throws {
        let cluster = try grownCluster()
        try fill(cluster.members[lacksWrites ? 0 : 1], at: 20)
        if restarts { try cluster.restart(0) }
        cluster.run(seconds: 40)
        #expect(try rowCounts(cluster)[0] < Self.rowCount)
        #expect(try findings(cluster) == [])
        #expect(try cluster.members[0].node.node.snapshots.list().count == (restarts && lacksWrites ? 1 : 0))
    }

    @Test func aNodeThatHasJustStartedMayHaveTheLastCopy() throws {
        let cluster = try grownCluster()
        cluster.network.lost = [cluster.members[1].address]
        try cluster.restart(0)
        cluster.settle()
        let member = cluster.members[0].member
        try #require(!member.leftovers.areKnown)
        #expect(member.lastCopyObstacle(toRemoving: cluster.members[1].member.id)?.contains("--keep-last-copies") == true)
    }

    @Test func thePredecessorsOfVersion1AreRead() throws {
        let disk = MemoryFileSystem()
        let test = try TestNode(disk)
        let path = "\(test.node.options.dataDirectory)/predecessors"
        let folder = URL(fileURLWithPath: #filePath).deletingLastPathComponent().deletingLastPathComponent()
        try disk.setContents(path, [UInt8](try Data(contentsOf: folder.appendingPathComponent("fixtures/predecessors-1"))))
        let predecessors = Predecessors()
        let failure = CheckedFile(path, disk).read(predecessors.read)
        let first = predecessors.last { $0.column("price") != nil }?.table
        let second = predecessors.last { $0.name == "prices" }?.table
        #expect(failure == nil)
        #expect(first?.column("price")?.type == .int)
        #expect(second?.columns.map(\.name) == ["id"])
    }

    @Test func theJournalOfVersion1IsRead() throws {
        let disk = MemoryFileSystem()
        let test = try TestNode(disk)
        let path = "\(test.node.options.dataDirectory)/writes-1"
        let folder = URL(fileURLWithPath: #filePath).deletingLastPathComponent().deletingLastPathComponent()
        try disk.setContents(path, [UInt8](try Data(contentsOf: folder.appendingPathComponent("fixtures/writes-1"))))
        let (records, damage) = KeptHint.read(disk, path, 1)
        try #require(damage == nil && records.count > 1)
        let table = try records[0].mutation.withView { view in
            var reader = ByteReader(view)
            return try TableSchema.decode(from: &reader)
        }
        #expect(records[0].since == WriteJournal.definitionTime)
        #expect(table.name == "timed")
        #expect(Coordinator.place(of: records[1].mutation)?.table == table.storageID)
    }

    @Test func theFilesOfVersion1AreRead() throws {
        let disk = MemoryFileSystem()
        let test = try TestNode(disk)
        let folder = URL(fileURLWithPath: #filePath).deletingLastPathComponent().deletingLastPathComponent()
        for name in ["absences", "leftovers"] {
            let bytes = [UInt8](try Data(contentsOf: folder.appendingPathComponent("fixtures/\(name)-1")))
            try disk.setContents("\(test.node.options.dataDirectory)/cluster/\(name)", bytes)
        }
        let first = UUID(high: 0, low: 1)
        let second = UUID(high: 0, low: 2)
        let range = TokenRange(Token(Int64(-5)), Token(Int64(5)))
        let leftovers = Leftovers(test.node, wasMember: true) { Issue.record("\($0)") }
        #expect(leftovers.lastCopies(of: first) == [.all] && leftovers.lastCopies(of: second) == [range])
        let tracker = AbsenceTracker(test.node) { Issue.record("\($0)") }
        #expect(tracker.absences.lastHeard == [NodeID(first): 300])
        #expect(tracker.absences.byPeer.values.map { [$0.start, $0.end, $0.missedSince] } == [[100, .max, 200]])
        #expect(tracker.absences.repairs.provenTime(second, range) == 50)
        #expect(tracker.purges.byPeer == [NodeID(first): 250])
        #expect([tracker.purges.own, tracker.purges.accepted] == [20, 10])
    }

    @Test func aSnapshotOmitsThem() throws {
        let cluster = try grownCluster()
        let first = cluster.members[0]
        first.node.node.takeSnapshot("s", of: [Snapshots.Table(schema: Self.table, statements: "")]) { #expect($0 == nil) }
        cluster.run(seconds: 1)
        let folder = try #require(try first.node.node.snapshots.list().first).folder
        let taken = Array(try #require(SnapshotRanges.read(in: folder, first.disk)).values.joined())
        #expect(!taken.isEmpty && taken.common(with: first.member.coordinator.view.foreignRanges(of: "k")).isEmpty)
    }

    @Test(arguments: [true, false]) func theOperatorChoosesAboutTheLastCopy(keeps: Bool) throws {
        let cluster = try grownCluster()
        let lost = cluster.members[1].member.id
        let lostRows = try rowCounts(cluster)[1]
        cluster.network.lost = [cluster.members[1].address]
        cluster.run(seconds: 40)
        let refusal = try ask(cluster) { member in await completion { member.removeNode(lost, done: $0) } }
        #expect(refusal?.contains("--keep-last-copies") == true)
        #expect(try ask(cluster) { await $0.settleLastCopies(of: [Self.table], by: nil) }?.contains("last copy") == true)
        if !keeps {
            #expect(try ask(cluster) { await $0.settleLastCopies(of: [Self.table], by: .discard) } == nil)
            cluster.members[0].node.node.cleanUp([Self.table.storageID]) { #expect($0 == nil) }
        }
        #expect(
            try ask(cluster) { member in await completion { member.removeNode(lost, keepsLastCopies: keeps, done: $0) } } == nil
        )
        #expect(try rowCounts(cluster)[0] == Self.rowCount - (keeps ? 0 : lostRows))
    }

    @Test func aLastCopyEndsWhenItsOwnersHaveTheRows() throws {
        let cluster = try grownCluster()
        let leftovers = cluster.members[0].member.leftovers
        try fill(cluster.members[0], at: 20)
        leftovers.protect([.all], of: Self.table)
        cluster.run(seconds: 25)
        #expect(try findings(cluster).contains(.lastCopy))
        try fill(cluster.members[1], at: 30)
        try ask(cluster) { $0.leftovers.comparedAt = [:] }
        cluster.run(seconds: 25)
        #expect(try findings(cluster) == [])
    }

    @Test func aKeyspaceWithoutReplicasIsNotTakenForEmpty() throws {
        let cluster = try TestCluster(count: 3)
        try cluster.change(keyspace("elsewhere", 1), .putTable(Self.table))
        try fill(cluster.members[1])
        try cluster.change(keyspace("dc1", 3))
        try cluster.run("the change ends") { cluster.members[0].member.coordinator.view.replicationChanges.isEmpty }
        #expect(try rowCounts(cluster) == [Self.rowCount, Self.rowCount, Self.rowCount])
    }

    @Test func rowsThatAnEarlierReleaseDidNotCopyAreFoundAndKept() throws {
        let cluster = try TestCluster(count: 3, configure: { $0.repairsBySchedule = false })
        try cluster.change(keyspace("dc1", 2), .putTable(Self.table))
        let first = cluster.members[0]
        try fill(first)
        try CheckedFile("\(first.node.node.options.dataDirectory)/cluster/leftovers", first.disk).remove()
        try cluster.restart(0)
        cluster.run(seconds: 30)
        #expect(try findings(cluster) == [.lastCopy, .underCopied, .leftover])
        #expect(try ask(cluster) { await $0.settleLastCopies(of: [Self.table], by: .restore) } == nil)
        #expect(try cluster.repair(isFull: true).failure == nil)
        cluster.run(seconds: 30)
        #expect(try findings(cluster) == [])
        #expect(try rowCounts(cluster).reduce(0, +) == 2 * Self.rowCount)
    }
}
