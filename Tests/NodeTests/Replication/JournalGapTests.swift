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
            #expect(totals?.reduce(0, +) == Int64(rounds * 16 + 2))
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
    /// The western replicas of the partition, and the node that is none.
    let replicas: [Int]
    let stranger: Int
    private let table: TableSchema
    private let partition: [UInt8]
    private let token: Token

    init(_ table: TableSchema) throws {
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
        let replication = ["class": "org.apache.cassandra.locator.NetworkTopologyStrategy", "east": "1", "west": "2"]
        try cluster.change(.putKeyspace(name: "k", replication: replication, durableWrites: true), .putTable(table))
        // A long key makes increments large.
        partition = TestTables.partition(String(repeating: "k", count: table.isCounter ? 60_000 : 1))
        token = partition.withView { Key.token(of: $0) }
        let owners = try #require(cluster.members[0].member.coordinator.view.placement(of: "k")).map.replicas(of: token).natural
        replicas = Self.west.filter { owners.contains(cluster.members[$0].member.id) }
        stranger = try #require(Self.west.first { !owners.contains(cluster.members[$0].member.id) })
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

    func write(_ rows: [(Int, [UInt8])], through index: Int) throws {
        var mutation = TestMutation(partition)
        mutation.begin(try table(on: index))
        for (row, value) in rows { mutation.add(key(row), value) }
        let proxy = cluster.members[index].node.node.proxy
        let results = Box<[ProxyError?]>([])
        let target = WriteTarget(shard: 0, keyspace: "k", token: token)
        if table.isCounter {
            proxy.increment(mutation.bytes, to: target, at: .localQuorum) { results.value.append($0) }
        } else {
            proxy.write(mutation.bytes, to: target, at: .localQuorum) { results.value.append($0) }
        }
        try cluster.run("a write") { !results.value.isEmpty }
        if let error = results.value[0] { throw error }
    }

    /// Runs rounds of 0.9 MB with a power cut among them, and returns those after the truncation.
    func run(_ truncation: JournalGapTests.Truncation, _ body: (Int) throws -> Void) throws -> Range<Int> {
        let count = truncation == .never ? 100 : 20
        let first = truncation == .inside ? 3 : truncation == .after ? count - 1 : 0
        let capacities = cluster.members.map { $0.disk.usedBytes + Self.space }
        for round in 0..<count {
            if round == first, truncation != .never { try truncate() }
            if round == 16 { try restart(Self.west) }
            for index in Self.west {
                cluster.members[index].disk.capacity = capacities[index]
                cluster.members[index].member.hints.change({ $0.sizeMax = 1 }, done: { _ in })
            }
            try body(round)
            cluster.clock.advance(nanoseconds: 200_000_000)
            for index in replicas {
                try cluster.members[index].node.flush()
                try cluster.members[index].node.compact(table)
            }
        }
        try #require(cluster.members[stranger].member.journal.gaps.all.count == 1)
        return first..<count
    }

    /// Proposed directly, since a statement truncates counters only if their replicas drop out after its check.
    private func truncate() throws {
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
