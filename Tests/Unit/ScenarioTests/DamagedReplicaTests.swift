// SPDX-License-Identifier: Apache-2.0

import Environment
import Model
import Node
@testable import Simulator
import Storage
import Testing

/// A node whose own rows can't be read, while other replicas have them.
@Suite struct DamagedReplicaTests {
    enum Damage: CaseIterable {
        /// The file can be opened, and its rows can't be read.
        case inTheRows
        /// It can't be opened.
        case ofTheWholeFile

        /// Damages all files with rows of the tests' keyspace.
        func strike(_ files: MemoryFileSystem) throws {
            for folder in try files.list("/data/data/k") {
                for name in try files.list("/data/data/k/\(folder)") where name.hasSuffix(".sst") {
                    let path = "/data/data/k/\(folder)/\(name)"
                    switch self {
                    // The first block stands behind 32 bytes.
                    case .inTheRows: try files.flipBit(path, offset: 40, bit: 1)
                    case .ofTheWholeFile: try files.remove(path)
                    }
                }
            }
        }
    }

    /// A cluster whose nodes all have 20 rows, whose `v` is their key.
    private func filled(seed: UInt64) throws -> SmallCluster {
        let cluster = try SmallCluster(seed: seed)
        try cluster.ask("CREATE TABLE k.t (p int PRIMARY KEY, v int)")
        for p in 0..<20 { try cluster.ask("INSERT INTO k.t (p, v) VALUES (\(p), \(p))", .all) }
        return cluster
    }

    /// What the first node knows to be damaged.
    private func damages(_ cluster: SmallCluster) throws -> [Quarantine.Damage] {
        let process = try #require(cluster.world.machines[0].process as? DatabaseProcess)
        return process.node.quarantine.damages
    }

    @Test(arguments: Damage.allCases)
    func whoAsksItForARowGetsThatOfAnother(_ damage: Damage) throws {
        let cluster = try filled(seed: 5)
        try cluster.restart(0) { try damage.strike($0) }
        // Requests come to either shard, and so do rows.
        for level in [Consistency.one, .localOne] {
            for p in 0..<20 {
                let answer = try cluster.ask("SELECT v FROM k.t WHERE p = \(p)", of: 0, level)
                #expect(answer.integer(0, "v") == Int64(p))
            }
        }
        #expect(try !damages(cluster).isEmpty)
        // Where no other can be asked, the file's damage is what is said.
        cluster.isolate(0)
        #expect(throws: (any Error).self) { try cluster.ask("SELECT v FROM k.t WHERE p = 1", of: 0, .one) }
    }

    /// Of 12 partitions with two rows each, whose `v` is their key: what is asked, and how many rows are the answer.
    private static let reads: [(statement: String, rowCount: Int)] = [
        ("SELECT * FROM k.t", 24), ("SELECT * FROM k.t WHERE c = 1 ALLOW FILTERING", 12),
        ("SELECT * FROM k.t WHERE p IN (1, 2, 3)", 6), ("SELECT * FROM k.t WHERE p IN (1, 2) AND c = 1", 2),
        ("SELECT * FROM k.t WHERE p = 3", 2), ("SELECT * FROM k.t WHERE p = 3 ORDER BY c DESC", 2),
        ("SELECT * FROM k.t WHERE v = 5", 2), ("SELECT * FROM k.t WHERE v > 5", 12),
    ]

    /// - Parameter retry: with `ALWAYS`, one replica more is asked from the beginning.
    @Test(arguments: Damage.allCases, ["99p", "ALWAYS"])
    func readsOfEveryKindAndLevelFindWhatOthersHave(_ damage: Damage, retry: String) throws {
        let cluster = try SmallCluster(seed: 6)
        try cluster.ask(
            "CREATE TABLE k.t (p int, c int, v int, PRIMARY KEY (p, c)) WITH speculative_retry = '\(retry)'"
        )
        try cluster.ask("CREATE INDEX ON k.t (v) USING 'sai'")
        for p in 0..<12 {
            for c in 0..<2 { try cluster.ask("INSERT INTO k.t (p, c, v) VALUES (\(p), \(c), \(p))", .all) }
        }
        try cluster.restart(0) { try damage.strike($0) }
        for level in [Consistency.one, .localOne, .quorum, .localQuorum] {
            for (statement, rowCount) in Self.reads {
                #expect(try cluster.ask(statement, of: 0, level).rows.count == rowCount, "\(statement) at \(level)")
            }
        }
        #expect(try !damages(cluster).isEmpty)
        #expect(try cluster.ask("SELECT * FROM k.t WHERE p = 3", of: 0, .serial).rows.count == 2)
        #expect(try cluster.ask("INSERT INTO k.t (p, c) VALUES (3, 1) IF NOT EXISTS", of: 0).isApplied == false)
        // It doesn't count as one that has no rows.
        for (statement, _) in [Self.reads[0], Self.reads[2], Self.reads[6]] {
            #expect(throws: (any Error).self) { try cluster.ask(statement, of: 1, .all) }
        }
    }

    /// A replica goes on taking writes: what it has of a row since then isn't all of it.
    @Test(arguments: Damage.allCases)
    func aNewerPartIsNotTakenForTheRow(_ damage: Damage) throws {
        let cluster = try SmallCluster(seed: 7)
        try cluster.ask("CREATE TABLE k.t (p int PRIMARY KEY, v int, w int)")
        for p in 0..<8 { try cluster.ask("INSERT INTO k.t (p, v, w) VALUES (\(p), 1, \(p))", .all) }
        try cluster.restart(0) { try damage.strike($0) }
        for p in 0..<8 { try cluster.ask("UPDATE k.t SET v = 2 WHERE p = \(p)", .all) }
        for level in [Consistency.one, .quorum] {
            for p in 0..<8 {
                let answer = try cluster.ask("SELECT v, w FROM k.t WHERE p = \(p)", of: 0, level)
                #expect(answer.integer(0, "v") == 2)
                #expect(answer.integer(0, "w") == Int64(p))
            }
        }
    }

    /// Prepared reads have a shorter way to the shard.
    @Test func othersAnswerAsLongAsTheDiskFails() throws {
        let cluster = try filled(seed: 8)
        func expectAll() throws {
            for p in 0..<20 {
                let answer = try cluster.ask(prepared: "SELECT v FROM k.t WHERE p = \(p)", of: 0, .one)
                #expect(answer.integer(0, "v") == Int64(p))
            }
        }
        try cluster.restart(0) { _ in }
        let disk = cluster.world.machines[0].disk
        disk.readErrorShare = 1
        try expectAll()
        #expect(try !damages(cluster).isEmpty)
        // Its own rows are read again as soon as the disk gives them.
        disk.readErrorShare = 0
        cluster.isolate(0)
        try expectAll()
    }

    /// It gives no error by which to know it.
    @Test func othersAnswerWhileTheDiskHangs() throws {
        let cluster = try filled(seed: 9)
        try cluster.restart(0) { _ in }
        let machine = cluster.world.machines[0]
        machine.disk.files.cached = .nothing
        machine.diskSlowness = 10_000 * SimulatedTime.minute
        for p in 0..<20 {
            let start = cluster.world.now
            let answer = try cluster.ask(prepared: "SELECT v FROM k.t WHERE p = \(p)", of: 0, .one)
            #expect(answer.integer(0, "v") == Int64(p))
            #expect(cluster.world.now - start < SimulatedTime.second)
        }
    }
}
