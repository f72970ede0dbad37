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
@testable import ModelTest
@testable import Node

/// A data center without the voters keeps serving when its journals are full, and loses no write.
@Suite struct JournalGapTests {
    /// When the missed truncation happens, relative to the span that a journal discards.
    enum Truncation: CaseIterable { case never, before, inside, after }

    private static let plain: TableSchema = TestTables.table("queue", number: 2)
    private static let counters: TableSchema = plain.changing(
        columns: plain.columns.filter(\.isInKey) + [ColumnSchema(id: 3, name: "n", type: .counter, kind: .regular)]
    )

    @Test(arguments: Truncation.allCases) func incrementsCountOnce(truncation: Truncation) throws {
        let outage = try Outage(Self.counters)
        let increment = TestValue.row(base: 1, cells: [.init(column: 3, flags: .path, timestamp: 1, value: ValueCoding.int64(1))])
        try outage.write([(1, increment), (2, increment)], through: outage.stranger)
        outage.cluster.run(seconds: truncation == .never ? 0 : 70)
        let late = try outage.run(truncation) { _ in
            try outage.write(Array(repeating: (1, increment), count: 15), through: outage.stranger)
            // This journal stays whole, and must not be added to the totals.
            try outage.write([(1, increment)], through: outage.replicas[0])
        }
        // The replicas return first, and count in the new table before they hear of the gap.
        outage.cluster.network.cutOff = [outage.cluster.members[outage.stranger].address]
        outage.cluster.run(seconds: 10)
        for index in outage.replicas { try outage.write([(1, increment)], through: index) }
        try outage.end(truncation)
        let rounds = truncation == .inside ? late.upperBound : late.count
        for rows in try outage.rows() {
            let totals = rows[outage.key(1)]?.cells.values.compactMap { $0.bytes.withView { Int64(cql: $0) } }
            #expect(totals?.reduce(0, +) == Int64(rounds * 16 + (truncation == .never ? 3 : 2)))
            #expect((rows[outage.key(2)] != nil) == (truncation == .never))
        }
    }

    @Test(arguments: Truncation.allCases) func aQueueKeepsItsLateRows(truncation: Truncation) throws {
        let outage = try Outage(Self.plain)
        let payload = [UInt8](repeating: 7, count: 900_000)
        let late = try outage.run(truncation) { round in
            // The client's clock is an hour behind.
            let time = outage.now - 3_600_000_000
            let inserts = [(round, TestValue.insert([1], at: time)), (1000 + round, TestValue.insert(payload, at: time))]
            try outage.write(inserts, through: outage.stranger)
            let deletion = Deletion(timestamp: time + 1, localTime: outage.now / 1_000_000)
            try outage.write([(1000 + round, TestValue.row(deletion: deletion))], through: outage.replicas[0])
        }
        try outage.end(truncation)
        for rows in try outage.rows() { #expect(Set(rows.keys) == Set(late.map(outage.key))) }
    }

    @Test func writesThatReachedNoReplicaAreKept() throws {
        let outage = try Outage(Self.plain)
        try outage.truncate()
        try outage.stop([outage.stranger])
        let node = outage.cluster.members[outage.stranger]
        node.member.hints.change({ $0.isPaused = true }, done: { _ in })
        try outage.write([(1, TestValue.insert([1], at: outage.now))], through: outage.stranger, at: .any)
        try outage.stop([])
        try outage.overflow()
        // Once such writes fill their own journal, they need a replica.
        try outage.overflow(at: .any)
        #expect(try #require(node.member.journalStatus).size < 16 << 20)
        try outage.end(.before)
        for rows in try outage.rows() { #expect(rows[outage.key(1)] != nil) }
    }

    @Test func aPurgedRowStaysDeletedWhileItsDeleterIsDown() throws {
        var options = Self.plain.options
        options.tombstoneGC = ["mode": "immediate"]
        let table = Self.plain.changing(options: options)
        let outage = try Outage(table)
        try outage.truncate()
        try outage.write([1, 2].map { ($0, TestValue.insert([1], at: outage.now)) }, through: outage.replicas[0])
        // No neighbor gets a copy of the deletion.
        outage.cluster.network.isLost = { kind, _ in kind == .lease }
        let deletion = Deletion(timestamp: outage.now + 1, localTime: outage.now / 1_000_000)
        try outage.write([(1, TestValue.row(deletion: deletion))], through: outage.stranger)
        outage.cluster.network.isLost = { _, _ in false }
        try outage.overflow()
        for index in outage.replicas {
            try outage.cluster.members[index].node.flush()
            // The commit log would keep the tombstone.
            try outage.cluster.restart(index)
            outage.cluster.run(seconds: 3)
            try outage.cluster.members[index].node.flush()
            try outage.cluster.members[index].node.compact(table)
        }
        outage.cluster.network.cutOff = []
        try outage.stop([outage.stranger])
        for rows in try outage.rows() { #expect(rows[outage.key(1)] == nil && rows[outage.key(2)] != nil) }
        try outage.stop([])
        try outage.cluster.run("the replay") { outage.cluster.members.allSatisfy(\.member.journal.isEmpty) }
        for rows in try outage.rows() { #expect(rows[outage.key(1)] == nil && rows[outage.key(2)] != nil) }
    }

    @Test(arguments: [false, true]) func aFailingSnapshotHoldsANodeOnlyAfterAnOverflow(overflows: Bool) throws {
        let outage = try Outage(Self.plain)
        try outage.truncate()
        try outage.write([(1, TestValue.insert([1], at: outage.now))], through: outage.stranger)
        if overflows { try outage.overflow() }
        let replica = outage.cluster.members[outage.replicas[0]]
        try replica.node.flush()
        let obstacle = replica.node.node.files.folder(Self.plain) + "/snapshots"
        try replica.disk.setContents(obstacle, [])
        outage.cluster.network.cutOff = []
        outage.cluster.run(seconds: 10)
        try #require((replica.node.node.schema.table(storageID: Self.plain.storageID) != nil) == overflows)
        if overflows { try replica.disk.remove(obstacle) }
        try outage.cluster.run("the replay") { outage.cluster.members.allSatisfy(\.member.journal.isEmpty) }
        outage.cluster.run(seconds: 11)
        for rows in try outage.rows() { #expect(rows[outage.key(1)] != nil) }
    }

    @Test(arguments: [false, true]) func aSnapshotGivesWayUnlessAJournalOverflowed(overflows: Bool) throws {
        let outage = try Outage(Self.plain, copies: 3)
        try outage.truncate()
        let node = outage.cluster.members[outage.stranger].member
        let id = Self.plain.storageID
        let gap = JournalGap(host: node.id.uuid, storageID: id, keyspace: "k", table: "queue", start: 1, end: outage.now, lag: 0)
        if overflows { node.control.execute { _ = node.journal.gaps.add([gap], node) } }
        outage.cluster.run(seconds: 2)
        outage.cluster.network.cutOff = []
        try outage.stop([outage.stranger])
        let full = outage.cluster.members[outage.replicas[0]]
        try #require(full.node.node.snapshots.list().count == 1)
        full.disk.capacity = full.disk.usedBytes + 1 << 20
        outage.cluster.run(seconds: 3)
        #expect(try full.node.node.snapshots.list().isEmpty != overflows)
        full.disk.capacity = .max

        let leaver = outage.cluster.members[outage.replicas[1]].member
        leaver.decommission(force: true) { #expect($0 == nil) }
        outage.cluster.run(seconds: 80)
        #expect(leaver.membership.hasLeft != overflows)
        outage.cluster.network.lost = []
        try outage.cluster.run("the decommission") { leaver.membership.hasLeft }
    }

    @Test func aFullDiskAdoptsAMissedTruncation() throws {
        let outage = try Outage(Self.plain)
        let noise = (0..<50_000).flatMap { ValueCoding.int64(Int64($0) &* 0x5851_F42D_4C95_7F2D) }
        try outage.write([(1, TestValue.insert(noise, at: outage.now))], through: outage.stranger)
        try outage.truncate()
        let full = outage.cluster.members[outage.replicas[0]]
        full.disk.capacity = full.disk.usedBytes + 100_000
        outage.cluster.network.cutOff = []
        try outage.cluster.run("the adoption") { full.node.node.schema.table(storageID: Self.plain.storageID) == nil }
    }

    @Test(arguments: [4, 5]) func aNodeLeavesPromptlyAtAnOlderLevel(level: Int) throws {
        let cluster = try TestCluster(count: 0)
        cluster.featureLevelLimit = level
        for _ in 0..<2 { try cluster.join() }
        let leaver = cluster.members[1].member
        leaver.decommission(force: true) { #expect($0 == nil) }
        try cluster.run("the decommission") { leaver.membership.hasLeft }
    }

    @Test func hintsLeaveTheDiskToRows() throws {
        let cluster = try TestCluster(count: 2)
        let node = cluster.members[0]
        let peer = cluster.members[1].member.id
        node.member.hints.change({ $0.isPaused = true }, done: { _ in })
        let kept = Box(0)
        for (space, count) in [(10_000_000, 4), (20_000_000, 8)] {
            node.disk.capacity = node.disk.usedBytes + space
            for _ in 0..<12 {
                node.member.hints.keep([UInt8](repeating: 0, count: 600_000), for: peer, since: nil) {
                    if $0 == .kept { kept.value += 1 }
                }
                cluster.settle()
            }
            #expect(kept.value == count)
        }
        #expect(node.member.hints.takeIncomplete() == [peer])
    }

    @Test func aTombstoneComesEitherFromTheRowsOrFromAJournal() throws {
        let cluster = try TestCluster(count: 1)
        let survey = JournalGaps.Survey(epoch: 0, gaps: [], unanswered: [], expected: [])
        let late = LateWrites(coordinator: cluster.members[0].member.coordinator, schema: Schema(), survey: survey)
        let translation = try RowTranslation(from: Self.plain, to: Self.plain)
        let change = LateWrites.MissedChange(translation: translation, time: 10, gap: (oldest: 10, end: 20))
        let partition = TestTables.partition("p")
        for time: Int64 in [9, 10] {
            let deletion = Deletion(timestamp: time, localTime: 1)
            let end = TestTables.row(partition, 3, end: Key.endAfter)
            var page = TestMutation(partition)
            page.begin(Self.plain)
            page.add(partition + [Key.partitionDeletion], TestValue.partitionDeletion(deletion))
            page.add(TestTables.row(partition, 1), TestValue.row(deletion: deletion))
            page.add(TestTables.row(partition, 2, end: Key.endBefore), TestValue.rangeDeletion(to: end, deletion))
            let sent = try late.writes(ofRows: page.bytes, since: 10, translation).map(\.mutation)
            #expect(sent == (time == 10 ? [page.bytes] : []))
            #expect(try change.isCovered(page.bytes, arrival: 20) == (time == 10))
            #expect(try !change.isCovered(page.bytes, arrival: 21))
        }
    }

    @Test func theGapsOfVersion1AreRead() throws {
        let disk = MemoryFileSystem()
        let node = try TestNode(disk).node
        let folder = URL(fileURLWithPath: #filePath).deletingLastPathComponent().deletingLastPathComponent()
        let bytes = try Data(contentsOf: folder.appendingPathComponent("fixtures/journal-gaps-1"))
        try disk.setContents("\(TestNode.root)/journal-gaps", [UInt8](bytes))
        let gap = JournalGap(
            host: UUID(high: 1, low: 2),
            storageID: UUID(high: 3, low: 4),
            keyspace: "k",
            table: "queue",
            start: 5,
            end: 6,
            lag: 7
        )
        #expect(JournalGaps(node, folder: TestNode.root).all == [gap])
    }
}

/// Two data centers of three nodes. The west has small disks and a minority of the voters, and is cut off.
private final class Outage {
    private static let west: [Int] = [1, 3, 5]
    private static let space: Int = 20 << 20

    let cluster: TestCluster
    /// Two western replicas of the partition, and the third node, which by default is none.
    let replicas: [Int]
    let stranger: Int
    private let table: TableSchema
    private let partition: [UInt8]
    private let token: Token

    init(_ table: TableSchema, copies: Int = 2) throws {
        let cluster = try TestCluster(
            count: 0,
            options: {
                $0.commitLog.segmentSize = 2 << 20
                $0.store.diskReserve = 4 << 20
            }
        )
        for index in 0..<6 {
            try cluster.join {
                $0.location = NodeLocation(dataCenter: Self.west.contains(index) ? "west" : "east", rack: "r1")
                $0.repairsBySchedule = false
            }
        }
        let replication = ["class": "org.apache.cassandra.locator.NetworkTopologyStrategy", "east": "1", "west": "\(copies)"]
        try cluster.change(.putKeyspace(name: "k", replication: replication, durableWrites: true), .putTable(table))
        // A long key makes increments large.
        partition = TestTables.partition(String(repeating: "k", count: table.isCounter ? 60_000 : 1))
        token = partition.withView { Key.token(of: $0) }
        let owners = try #require(cluster.members[0].member.coordinator.view.placement(of: "k")).map.replicas(of: token).natural
        let pair = Self.west.filter { owners.contains(cluster.members[$0].member.id) }.prefix(2)
        replicas = Array(pair)
        stranger = try #require(Self.west.first { !pair.contains($0) })
        self.cluster = cluster
        self.table = table
        cluster.run(seconds: 2)
        cluster.network.cutOff = Set(Self.west.map { cluster.members[$0].address })
        try cluster.run("the leases end") { Self.west.allSatisfy { cluster.members[$0].member.coordinator.lacksLease } }
    }

    var now: Int64 { cluster.clock.microsecondsSinceEpoch() }

    func key(_ row: Int) -> [UInt8] { TestTables.row(partition, row) }

    private func table(on index: Int) throws -> TableSchema {
        try #require(cluster.members[index].node.node.schema.table(id: table.id))
    }

    func rows() throws -> [[[UInt8]: VisibleRow]] { try replicas.map { try cluster.members[$0].node.scan(table(on: $0)) } }

    func write(_ rows: [(Int, [UInt8])], through index: Int, at level: Consistency = .localQuorum) throws {
        var mutation = TestMutation(partition)
        mutation.begin(try table(on: index))
        for (row, value) in rows { mutation.add(key(row), value) }
        let proxy = cluster.members[index].node.node.proxy
        let results = Box<[ProxyError?]>([])
        let target = WriteTarget(shard: 0, keyspace: "k", token: token)
        if table.isCounter {
            proxy.increment(mutation.bytes, to: target, at: level) { results.value.append($0) }
        } else {
            proxy.write(mutation.bytes, to: target, at: level) { results.value.append($0) }
        }
        try cluster.run("a write") { !results.value.isEmpty }
        if let error = results.value[0] { throw error }
    }

    /// Makes just these nodes unreachable, and waits until that is noticed.
    func stop(_ indices: [Int]) throws {
        cluster.network.lost = Set(indices.map { cluster.members[$0].address })
        let peers = replicas.map { cluster.members[$0].member.coordinator.peers }
        let ids = indices.map { cluster.members[$0].member.id }
        try cluster.run("the silence") { peers.allSatisfy { !ids.contains(where: $0.isReachable) } }
        cluster.run(seconds: 8)
    }

    /// Writes more rows through `stranger` than its journal has room for.
    func overflow(at level: Consistency = .localQuorum) throws {
        let node = cluster.members[stranger]
        node.member.hints.change({ $0.sizeMax = 1 }, done: { _ in })
        node.disk.capacity = node.disk.usedBytes + 14 << 20
        let payload = [UInt8](repeating: 7, count: 900_000)
        for row in 100..<116 { try write([(row, TestValue.insert(payload, at: now))], through: stranger, at: level) }
        cluster.run(seconds: 2)
        node.disk.capacity = .max
        try #require(node.member.journal.gaps.all.count == 1)
    }

    /// Runs rounds of 0.9 MB with a power cut among them, and returns those after the truncation.
    func run(_ truncation: JournalGapTests.Truncation, _ body: (Int) throws -> Void) throws -> Range<Int> {
        let count = truncation == .never ? 100 : 20
        let first = truncation == .inside ? 3 : truncation == .after ? count - 1 : 0
        let capacities = cluster.members.map { $0.disk.usedBytes + Self.space }
        for round in 0..<count {
            if round == first, truncation != .never { try truncate() }
            if round == 16 { try restart(Self.west) }
            for index in Self.west { cluster.members[index].disk.capacity = capacities[index] }
            try body(round)
            cluster.clock.advance(nanoseconds: 200_000_000)
            for index in replicas {
                try cluster.members[index].node.flush()
                try cluster.members[index].node.compact(table)
            }
        }
        try #require(
            cluster.members[stranger].member.journal.gaps.all.contains { $0.host == cluster.members[stranger].member.id.uuid }
        )
        return first..<count
    }

    /// Proposed directly, since a statement truncates counters only if their replicas drop out after its check.
    func truncate() throws {
        let east = cluster.members[0].member
        let schema = east.group.metadata.schema
        let edit = SchemaEdit.putTable(table.changing(storageID: UUID(random: 7, 7)))
        let edits = east.naming(Self.west.map { cluster.members[$0].member.id }, in: [edit], of: schema)
        east.control.execute { east.propose(.schema(edits, base: schema.epoch, version: UUID(random: 8, 8))) { _ in } }
        try cluster.run("the truncation") { east.node.schema.table(storageID: table.storageID) == nil }
        cluster.run(seconds: 1)
    }

    private func restart(_ indices: [Int]) throws {
        for index in indices { try cluster.restart(index) }
        let nodes = indices.map { cluster.members[$0].member }
        try cluster.run("the start") { nodes.allSatisfy { node in nodes.allSatisfy { node.coordinator.peers.isAlive($0.id) } } }
    }

    /// Reconnects the west, cuts its power amid the replay, and checks what is left afterwards.
    func end(_ truncation: JournalGapTests.Truncation) throws {
        cluster.network.cutOff = []
        if truncation != .never {
            cluster.network.isLost = { kind, _ in kind == .writeAnswer }
            try cluster.run("the leases") { cluster.members.allSatisfy { !$0.member.coordinator.lacksLease } }
            cluster.run(seconds: 2)
            cluster.network.isLost = { _, _ in false }
            for member in cluster.members { #expect(try member.node.node.snapshots.clear(nil, keyspaces: nil).isEmpty) }
            try restart(Self.west)
        }
        try cluster.run("the replay") { cluster.members.allSatisfy(\.member.journal.isEmpty) }
        let isInexact = truncation == .before || truncation == .inside
        for node in Self.west.map({ cluster.members[$0] }) {
            #expect(try node.node.node.snapshots.list().isEmpty)
            #expect(try node.disk.list("\(TestNode.root)/cluster").contains("journal-gaps") == isInexact)
            #expect(node.member.inexactTruncations.isEmpty != isInexact)
            #expect(node.notices.value.contains { $0.contains("k.queue may still have data") } == isInexact)
        }
    }
}
