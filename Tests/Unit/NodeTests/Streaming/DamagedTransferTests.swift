// SPDX-License-Identifier: Apache-2.0

import Bytes
import Cluster
@testable import ControlPlane
import Environment
import Model
@testable import ModelHarness
@testable import Node
import Storage
import Testing

/// Rows that can't be read on a node keep no others from being transferred or repaired.
@Suite struct DamagedTransferTests {
    private static let tables = (1...6).map { TestTables.table("rows\($0)", number: UInt64($0)) }
    /// The first of them, in blocks of a few rows.
    private static let tableOfBlocks: TableSchema = {
        var options = tables[0].options
        options.compression = ["enabled": "false", "chunk_length_in_kb": "1"]
        return tables[0].changing(options: options)
    }()

    private func partition(_ number: Int) -> [UInt8] { TestTables.partition("partition \(number)") }

    private func insert(_ number: Int, into table: TableSchema) -> TestMutation {
        var mutation = TestMutation(partition(number))
        mutation.begin(table)
        mutation.add(TestTables.row(partition(number), number), TestValue.insert([UInt8](repeating: 7, count: 100), at: 10))
        return mutation
    }

    private func cluster(replicas: Int) throws -> TestCluster {
        let cluster = try TestCluster(count: 3, replicas: replicas, options: { $0.store.blockCacheSize = 0 })
        for table in Self.tables { try cluster.change(.putTable(table)) }
        return cluster
    }

    /// Damages the rows that the third node has of a table; returns one of the files.
    private func damage(_ table: TableSchema, in cluster: TestCluster) throws -> String {
        let last = cluster.members[2]
        try last.node.flush()
        let paths = last.node.sstablePaths(table)
        // The first block stands behind 32 bytes.
        for path in paths { try last.disk.flipBit(path, offset: 40, bit: 1) }
        return try #require(paths.first)
    }

    @Test func theOtherTablesAreRepaired() throws {
        let cluster = try cluster(replicas: 3)
        let damaged = Self.tables[1]
        try cluster.write(insert(1, into: damaged))
        let path = try damage(damaged, in: cluster)
        let others = Self.tables.filter { $0.id != damaged.id }
        for table in others { try cluster.members[0].node.write(insert(1, into: table)) }
        let (progress, failure) = try cluster.repair()
        let reason = try #require(failure)
        #expect(reason.contains(path))
        #expect(reason.contains("'tholos admin scrub'"))
        #expect(progress.rangesDone < progress.rangesTotal)
        #expect(progress.tablesDone == progress.tablesTotal - 1)
        let row = TestTables.row(partition(1), 1)
        for table in others { #expect(try cluster.members[2].node.get(table, row) != nil) }
    }

    /// Else one block would keep all that is read with it, or behind it, from being repaired before a scrub.
    @Test func theRowsBesideADamagedBlockAreRepaired() throws {
        let cluster = try TestCluster(count: 3, options: { $0.store.blockCacheSize = 0 })
        let table = Self.tableOfBlocks
        try cluster.change(.putTable(table))
        for number in 0..<400 {
            for index in [0, 2] { try cluster.members[index].node.write(insert(number, into: table)) }
        }
        _ = try damage(table, in: cluster)
        #expect(try cluster.repair().failure != nil)
        let count = try cluster.members[1].node.scan(table).count
        #expect(count > 360 && count < 400)
    }

    /// As many as are gone through at a time would keep the rest from ever having its turn.
    @Test func theOtherTablesOfANodeThatLeavesAreTransferred() throws {
        let cluster = try cluster(replicas: 2)
        let (first, leaver) = (cluster.members[0], cluster.members[2])
        let map = try #require(first.member.coordinator.view.placement(of: "k")).map
        // Of a token that the first node gains.
        let number = try #require((0..<200).first { number in
            let token = partition(number).withView { Key.token(of: $0) }
            return !map.replicas(of: token).natural.contains(first.member.id)
        })
        for table in Self.tables { try cluster.write(insert(number, into: table)) }
        for table in Self.tables.dropLast() { _ = try damage(table, in: cluster) }
        leaver.member.decommission(force: false) { _ in }
        let record = { first.member.group.metadata.node(leaver.member.id) }
        try cluster.run("the node begins to leave") { record()?.state == .leaving }
        let mover = try #require(record())
        cluster.run(seconds: 25)
        // What only the leaving node may have isn't given up.
        #expect(record()?.state == .leaving)
        #expect(first.notices.value.contains { $0.contains("'tholos admin scrub'") })
        let sound = Self.tables[5].storageID
        let parts = TransferPlan(.gain(by: mover), first.member, nil).parts.filter { $0.subject.table == sound }
        #expect(!parts.isEmpty)
        let done = first.member.transferNotes.record
        for part in parts { #expect(done.rest(of: part.range, part.subject, for: .movement(mover.movement)).isEmpty) }
    }

    /// A damaged file may have kept them from coming with others, and each try would bring it once more.
    @Test func filesAreNotWantedForRowsThatAreHere() throws {
        let cluster = try cluster(replicas: 3)
        let (member, table) = (cluster.members[1].member, Self.tables[0])
        let notes = member.transferNotes.begin(.rebuild(keyspace: "k"))
        let subject = TransferRecord.Subject(table: table.storageID, keyspace: "k")
        notes.noteDone(TokenRange(.min, Token(5)), of: subject)
        let copies = TransferPlan(.rebuild(keyspace: "k"), member, notes).copies.filter { $0.table.id == table.id }
        #expect(copies.flatMap(\.wanted).map(\.range).reduce([], TokenRange.union) == [TokenRange(Token(6), .max)])
    }

    /// Otherwise a movement would wait almost a minute for each table.
    @Test func noFilesAreAwaitedFromASourceThatHasGoneDown() throws {
        let cluster = try cluster(replicas: 3)
        let member = cluster.members[0].member
        let notes = member.transferNotes.begin(.rebuild(keyspace: "k"))
        let job = try #require(TransferPlan(.rebuild(keyspace: "k"), member, notes).copies.first)
        let source = job.wanted[0].sources[0]
        cluster.network.lost = Set(cluster.members.filter { $0.member.id == source }.map(\.address))
        try cluster.run("the loss is noticed") { !member.coordinator.peers.isAlive(source) }
        let failures = Box<[String?]>([])
        let link = SourceLink(to: source, member.coordinator, isCancelled: { false })
        let fetch = SSTableFetch(TransferUnit(ranges: [.all], size: 0), of: job.table, over: link, progress: { _, _ in }) {
            failures.value.append($0.failure)
        }
        link.executor.execute { link.add(fetch) }
        cluster.run(seconds: 1)
        #expect(failures.value == ["it is down"])
    }

    /// With each try they would come anew, and gather.
    @Test func filesThatHaveComeAreNotFetchedAgainForADamagedOne() throws {
        let cluster = try TestCluster(count: 2, options: { $0.store.blockCacheSize = 0 })
        let table = Self.tableOfBlocks
        try cluster.change(.putTable(table))
        let (source, rebuilt) = (cluster.members[0], cluster.members[1])
        for number in 0..<100 { try source.node.write(insert(number, into: table)) }
        try source.node.flush()
        let path = try #require(source.node.sstablePaths(table).first)
        try source.disk.flipBit(path, offset: 3_000, bit: 1)
        func rebuild() throws -> String? {
            let failures = Box<[String?]>([])
            rebuilt.member.rebuild(keyspace: "k") { failures.value.append($1) }
            try cluster.run("a rebuild ends") { !failures.value.isEmpty }
            return failures.value[0]
        }
        #expect(try rebuild()?.contains(path) == true)
        #expect(rebuilt.notices.value.contains { $0.contains(FilePath.name(of: path)) && $0.contains("rows are streamed") })
        let count = try rebuilt.node.scan(table).count
        #expect(count > 70 && count < 100)
        try rebuilt.node.flush()
        let paths = rebuilt.node.sstablePaths(table)
        #expect(try rebuild() != nil)
        #expect(rebuilt.node.sstablePaths(table) == paths)
        try source.disk.flipBit(path, offset: 3_000, bit: 1)
        #expect(try rebuild() == nil)
        #expect(try rebuilt.node.scan(table).count == 100)
    }
}
