// SPDX-License-Identifier: Apache-2.0

import BSON
import Bytes
import Environment
import Model
import Testing

@testable import Node
@testable import Simulator

/// The cells of tracked tables follow wall clocks, wherever the hybrid clock is.
@Suite struct CellTimestampTests {
    private func cluster(nodeCount: Int, planted: PlantedBugs = []) throws -> SmallCluster {
        let cluster = try SmallCluster(seed: 1, nodeCount: nodeCount, planted: planted)
        try cluster.ask("CREATE TABLE k.captured (p int PRIMARY KEY, v int, l list<int>) WITH cdc = true")
        try cluster.ask("CREATE TABLE k.strict (p int PRIMARY KEY, v int, l list<int>) WITH transactional_mode = 'full'")
        return cluster
    }

    private func putHybridClocksAhead(in cluster: SmallCluster) throws {
        for node in cluster.world.machines.indices {
            try cluster.database(node).node.clock.raise(to: cluster.present + SmallCluster.hour)
        }
    }

    private func count(_ rows: String, in cluster: SmallCluster) throws -> Int {
        try cluster.ask("SELECT p FROM k.\(rows) ALLOW FILTERING").rows.count
    }

    /// Overwrites conditional writes in each plain way, and returns how many are left.
    private func lostWrites(to table: String, in cluster: SmallCluster) throws -> Int {
        for key in 0..<6 { try cluster.stamped("INSERT INTO k.\(table) (p, v) VALUES (\(key), 1) IF NOT EXISTS") }
        try cluster.stamped("UPDATE k.\(table) SET v = 2 WHERE p = 0")
        try cluster.stamped("DELETE FROM k.\(table) WHERE p = 1")
        try cluster.stamped("UPDATE k.\(table) SET v = 2 WHERE p IN (2, 3)")
        try cluster.stamped("BEGIN BATCH DELETE v FROM k.\(table) WHERE p = 4 APPLY BATCH")
        try cluster.stamped("UPDATE k.\(table) USING TIMESTAMP \(cluster.present) SET v = 2 WHERE p = 5")
        return try count("\(table) WHERE v = 1", in: cluster)
    }

    @Test(arguments: [1, 3])
    func plainWritesOverwriteConditionalOnes(nodeCount: Int) throws {
        let cluster = try cluster(nodeCount: nodeCount)
        try putHybridClocksAhead(in: cluster)
        let session = CausalSession(cluster)
        try session.events()
        let start = session.time
        #expect(try lostWrites(to: "captured", in: cluster) == 0)
        try cluster.stamped("UPDATE k.captured USING TIMESTAMP 5 SET v = 1 WHERE p = 0")
        #expect(try count("captured WHERE v = 1", in: cluster) == 0)
        let events = try session.events(since: start)
        #expect(events.count == 12)
        for event in events {
            guard case .date(let time)? = event["wallTime"] else { throw MalformedBytes(offset: 0, expected: "a wallTime") }
            #expect((cluster.present / 1000 - 10_000...cluster.present / 1000).contains(time))
        }
    }

    @Test func thePlantedBugLosesThem() throws {
        let cluster = try cluster(nodeCount: 1, planted: [.stampByWallClock])
        try putHybridClocksAhead(in: cluster)
        #expect(try lostWrites(to: "captured", in: cluster) == 6)
    }

    @Test func aQuickRestartLosesNoWrite() throws {
        let cluster = try cluster(nodeCount: 1)
        try cluster.ask("CREATE TABLE k.plain (p int PRIMARY KEY, v int)")
        try putHybridClocksAhead(in: cluster)
        try cluster.stamped("INSERT INTO k.captured (p, v) VALUES (9, 9)")
        try cluster.restart(0) { _ in }
        #expect(try lostWrites(to: "captured", in: cluster) == 0)
        #expect(try lostWrites(to: "plain", in: cluster) == 0)
    }

    @Test(arguments: [1, 3])
    func schemaChangesMeetNoCellFromTheFuture(nodeCount: Int) throws {
        let cluster = try cluster(nodeCount: nodeCount)
        try putHybridClocksAhead(in: cluster)
        func fill(_ value: Int) throws {
            try cluster.stamped("INSERT INTO k.strict (p, v) VALUES (1, \(value))")
            try cluster.stamped("BEGIN TRANSACTION UPDATE k.strict SET v = \(value) WHERE p IN (2, 3); COMMIT TRANSACTION")
        }
        try fill(1)
        try cluster.stamped("ALTER TABLE k.strict DROP v")
        try cluster.stamped("ALTER TABLE k.strict ADD v int")
        #expect(try count("strict WHERE v = 1", in: cluster) == 0)
        try fill(2)
        #expect(try count("strict WHERE v = 2", in: cluster) == 3)
        try cluster.stamped("ALTER TABLE k.strict WITH transactional_mode = 'off'")
        try cluster.stamped("UPDATE k.strict SET v = 3 WHERE p IN (1, 2, 3)")
        #expect(try count("strict WHERE v = 3", in: cluster) == 3)
    }

    @Test func transactionsStayInOrderWhenWallClocksDiffer() throws {
        let cluster = try cluster(nodeCount: 3)
        cluster.world.machines[1].clock.jump(microseconds: 400_000)
        cluster.world.machines[2].clock.jump(microseconds: -SmallCluster.hour)
        for step in 0..<12 {
            let update = "UPDATE k.strict SET v = \(step), l = l + [\(step)] WHERE p IN (0, \(step % 2))"
            try cluster.ask(update, of: step % 3)
            #expect(try count("strict WHERE v = \(step)", in: cluster) == 1 + step % 2)
        }
        let inOrder = "UPDATE k.strict SET v = 99 WHERE p = 0 IF l = \(Array(0..<12))"
        try cluster.ask(inOrder, of: 2)
        #expect(try count("strict WHERE v = 99", in: cluster) == 1)
    }

    @Test func aWriteOfTheEarlierReleaseOverridesTheCellTime() {
        var row = ByteWriter(capacity: 64)
        PartitionVersion(time: 900, cellTime: 100).append(to: &row)
        #expect(PartitionVersion(row.view).next(time: 0, wallTime: 50).cellTime == 101)
        row.removeAll()
        RowEncoder.begin(liveness: nil, deletion: Deletion(timestamp: 901, localTime: 0), to: &row)
        #expect(PartitionVersion(row.view).next(time: 0, wallTime: 50).cellTime == 902)
    }
}
