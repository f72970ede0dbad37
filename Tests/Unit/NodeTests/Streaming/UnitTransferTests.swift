// SPDX-License-Identifier: Apache-2.0

import Bytes
import Environment
import Model
import Testing

@testable import Cluster
@testable import ControlPlane
@testable import ModelHarness
@testable import Node
@testable import Storage

/// A node that gains ranges gets them as units of files, and compares them by digests.
@Suite struct UnitTransferTests {
    private static let table = TestTables.table("rows", number: 5)
    private static let rowCount = 400
    private static let rowSize = 1000

    private func insert(
        _ number: Int,
        into table: TableSchema = table,
        size: Int = rowSize,
        at timestamp: Int64 = 10
    ) -> TestMutation {
        let partition = TestTables.partition("partition \(number)")
        var mutation = TestMutation(partition)
        var random = SplitMix64(seed: UInt64(number))
        mutation.begin(table)
        mutation.add(
            TestTables.row(partition, number),
            TestValue.insert((0..<size).map { _ in UInt8(random.next() & 255) }, at: timestamp)
        )
        return mutation
    }

    /// Nodes with all rows in files, and units of a few rows.
    private func cluster(count: Int = 1, replicas: Int = 2, table: TableSchema = table) throws -> TestCluster {
        let cluster = try TestCluster(count: count, replicas: replicas, options: { $0.unitSizeMin = 16_000 })
        var options = table.options
        options.compression = ["enabled": "false", "chunk_length_in_kb": "1"]
        try cluster.change(.putTable(table.changing(options: options)))
        for member in cluster.members {
            for number in 0..<Self.rowCount { try member.node.write(insert(number, into: table)) }
            try member.node.flush()
        }
        return cluster
    }

    private func progress(_ member: TestCluster.Member) -> TransferProgress {
        member.member.membership.fetches.values.first?.transfer?.progress ?? TransferProgress()
    }

    /// Lets a node join, and returns its last progress.
    private func join(_ cluster: TestCluster, _ isReady: Box<Bool>? = nil) throws -> TransferProgress {
        let isReady = try isReady ?? cluster.begin()
        var transfer: RangeTransfer?
        cluster.network.isHeld = { kind, _ in kind == .stream && transfer == nil }
        try cluster.run("the join") {
            transfer = transfer ?? cluster.members.last?.member.membership.fetches.values.first?.transfer
            return isReady.value
        }
        return try #require(transfer).progress
    }

    @Test func aSmallShareComesAsFilesOfAboutItsSize() throws {
        let cluster = try cluster(replicas: 1)
        let progress = try join(cluster)
        let count = try cluster.members[1].node.scan(Self.table).count
        #expect(count > 20 && count < Self.rowCount / 5)
        #expect(progress.rows == 0 && progress.repairedBytes == 0)
        #expect(progress.fileBytes == progress.fileBytesTotal && progress.fileBytes < Self.rowCount * Self.rowSize / 4)
    }

    @Test func allSourcesGiveUnitsAndWhatOneLacksIsRepaired() throws {
        let cluster = try cluster(count: 2, replicas: 3)
        for index in 0..<2 { try cluster.members[index].node.write(insert(1000 + index)) }
        let progress = try join(cluster)
        #expect(try cluster.members[2].node.scan(Self.table).count == Self.rowCount + 2)
        #expect(progress.rows == 0 && progress.comparedBytes < 20_000)
    }

    @Test func aRestartedReceiverFetchesOnlyTheRest() throws {
        let cluster = try cluster()
        _ = try cluster.begin()
        cluster.members[1].member.coordinator.options.streamThroughput = 50_000
        try cluster.run("three quarters have come") {
            let progress = self.progress(cluster.members[1])
            return progress.fileBytes > 0 && progress.fileBytes * 4 > progress.fileBytesTotal * 3
        }
        let total = progress(cluster.members[1]).fileBytesTotal
        try cluster.restart(1)
        let isReady = Box(false)
        cluster.members[1].member.whenReady { isReady.value = true }
        #expect(try join(cluster, isReady).fileBytes < total * 2 / 5)
        #expect(try cluster.members[1].node.scan(Self.table).count == Self.rowCount)
    }

    @Test func aRestartedSourceGoesOnWithFiles() throws {
        let cluster = try cluster()
        let isReady = try cluster.begin()
        cluster.members[1].member.coordinator.options.streamThroughput = 30_000
        try cluster.run("some files have come") { progress(cluster.members[1]).fileBytes > 20_000 }
        try cluster.restart(0)
        #expect(try join(cluster, isReady).rows == 0)
        #expect(try cluster.members[1].node.scan(Self.table).count == Self.rowCount)
    }

    @Test func aFullReceiverPausesAndGoesOn() throws {
        let cluster = try cluster()
        let isReady = try cluster.begin()
        let new = cluster.members[1]
        new.member.coordinator.options.streamThroughput = 30_000
        try cluster.run("some files have come") { progress(new).fileBytes > 20_000 }
        new.disk.capacity = new.disk.usedBytes + 100
        cluster.run(seconds: 40)
        #expect(progress(new).pause != nil && !isReady.value)
        #expect(new.notices.value.contains { $0.contains("Streaming is paused") })
        new.disk.capacity = .max
        let last = try join(cluster, isReady)
        #expect(last.rows == 0 && last.pause == nil)
        #expect(try new.node.scan(Self.table).count == Self.rowCount)
    }

    @Test func whatIsDamagedOnOneSourceComesAsFilesFromAnother() throws {
        let cluster = try cluster(count: 2, replicas: 3)
        let first = cluster.members[0]
        for path in first.node.sstablePaths(Self.table) {
            for offset in stride(from: 100, to: 30_000, by: 3000) { try first.disk.flipBit(path, offset: offset, bit: 1) }
        }
        _ = try cluster.begin()
        let new = cluster.members[2]
        try cluster.run("the damage is told") { new.notices.value.contains { $0.contains("they were fetched again") } }
        #expect(try new.node.scan(Self.table).count == Self.rowCount)
        #expect(new.node.node.quarantine.damages.isEmpty)
    }

    @Test func timeWindowsStayApart() throws {
        var options = Self.table.options
        options.compaction = [
            "class": "TimeWindowCompactionStrategy", "compaction_window_unit": "DAYS", "compaction_window_size": "1",
        ]
        let table = Self.table.changing(options: options)
        let cluster = try TestCluster(count: 1, replicas: 1)
        try cluster.change(.putTable(table))
        let day: Int64 = 86_400_000_000
        for window in 1...3 as ClosedRange<Int64> {
            for number in 0..<100 {
                try cluster.members[0].node.write(insert(Int(window) * 100 + number, into: table, at: window * day))
            }
            try cluster.members[0].node.flush()
        }
        _ = try join(cluster)
        let files = cluster.members[1].node.node.shards.flatMap { $0.store.table(storageID: table.storageID)?.sstables ?? [] }
        #expect(Set(files.map(\.reader.statistics.minTimestamp)) == [day, 2 * day, 3 * day])
        #expect(files.allSatisfy { $0.reader.statistics.minTimestamp == $0.reader.statistics.maxTimestamp })
    }

    @Test func smallTablesShareTheirRoundTrips() throws {
        let cluster = try TestCluster(count: 1, replicas: 2)
        for number in 1...40 {
            let table = TestTables.table("rows\(number)", number: UInt64(number))
            try cluster.change(.putTable(table))
            try cluster.members[0].node.write(insert(1, into: table))
        }
        cluster.network.delay = 100_000_000
        #expect(try join(cluster).duration < 20 * 200_000_000)
        let (progress, failure) = try cluster.repair()
        #expect(failure == nil && progress.duration < 20 * 200_000_000)
    }

    /// Its fragments need several round trips, which together take longer than its timeout.
    @Test func aLargeBulkWriteDoesNotTimeOutWhileItMoves() throws {
        let cluster = try TestCluster(count: 2, options: { $0.commitLog.segmentSize = 16 << 20 })
        try cluster.change(.putTable(Self.table))
        let (first, second) = (cluster.members[0], cluster.members[1])
        let (coordinator, begun) = (first.member.coordinator, cluster.clock.monotonicNanoseconds())
        cluster.network.delay = 400_000_000
        let outcome = Box<(count: Int, failure: RequestFailure?)?>(nil)
        let flow = BulkFlow(in: coordinator.messenger.bulk, windowMin: 1)
        let mutation = (0..<400).flatMap { insert($0, size: 10_000).bytes }
        coordinator.deliver(mutation, to: [second.member.id], owner: first.node.node.shards[0], flow: flow) {
            outcome.value = ($0, $1)
        }
        try cluster.run("the write") { outcome.value != nil }
        #expect(outcome.value?.failure?.text == nil)
        #expect(outcome.value?.count == 1)
        #expect(cluster.clock.monotonicNanoseconds() - begun > coordinator.options.writeTimeout)
        #expect(try second.node.scan(Self.table).count == 400)
    }
}
