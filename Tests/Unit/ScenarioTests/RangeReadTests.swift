// SPDX-License-Identifier: Apache-2.0

import Environment
import Model
@testable import Simulator
import Testing

/// Reads over the whole ring, of which each node has a part alone.
@Suite struct RangeReadTests {
    private static let rowCount = 100
    private static let queries = ["SELECT p FROM one.t", "SELECT p FROM one.t WHERE w = 1"]

    private func cluster(seed: UInt64 = 7, rowCount: Int = rowCount) throws -> SmallCluster {
        let cluster = try SmallCluster(seed: seed)
        try cluster.ask("CREATE KEYSPACE one WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}")
        try cluster.ask("CREATE TABLE one.t (p int PRIMARY KEY, v int, w int)")
        for column in ["v", "w"] { try cluster.ask("CREATE INDEX ON one.t (\(column)) USING 'sai'") }
        for p in 0..<rowCount { try cluster.ask("INSERT INTO one.t (p, v, w) VALUES (\(p), \(p), 1)") }
        return cluster
    }

    private func keys(_ answer: Answer) -> [Int64] { answer.rows.indices.compactMap { answer.integer($0, "p") } }

    @Test func pagesHaveAllRowsInOrder() throws {
        let cluster = try cluster()
        for query in Self.queries {
            let all = keys(try cluster.ask(query, of: 1))
            #expect(all.sorted() == (0..<Int64(Self.rowCount)).map { $0 })
            for pageSize in [1, 7, 40] as [Int32] {
                var paged: [Int64] = []
                var state: [UInt8]?
                repeat {
                    let page = try cluster.ask(query, of: 1, pageSize: pageSize, after: state)
                    #expect(page.rows.count <= Int(pageSize))
                    paged += keys(page)
                    state = page.pagingState
                } while state != nil && paged.count <= Self.rowCount
                #expect(paged == all, "\(query) in pages of \(pageSize)")
            }
            #expect(keys(try cluster.ask("\(query) LIMIT 33", of: 1)) == Array(all.prefix(33)))
        }
    }

    /// A message takes a tenth of a second at most, so that a read of another node takes two.
    @Test func rangesAreAskedTogetherIfTheyAreNeeded() throws {
        let cluster = try cluster()
        let world = cluster.world
        world.network.weather.delay = 100 * SimulatedTime.millisecond
        func time(_ query: String, pageSize: Int32? = nil, finding count: Int) throws -> UInt64 {
            let begun = world.now
            #expect(try cluster.ask(query, pageSize: pageSize).rows.count == count)
            return (world.now - begun) / SimulatedTime.millisecond
        }
        for query in Self.queries { #expect(try time(query, finding: Self.rowCount) < 250) }
        #expect(try time("SELECT count(*) FROM one.t", finding: 1) < 250)
        #expect(try time("SELECT p FROM one.t WHERE v = 77", finding: 1) < 250)
        // It begins with one, and then sees that there is little in each.
        #expect(try time("SELECT p FROM one.t WHERE v = 77", pageSize: 5000, finding: 1) < 650)
    }

    /// Each node has all rows, and looks at one of them for a stretch.
    @Test func aReadOfManyStretchesOfItsOwnNodeEnds() throws {
        let cluster = try SmallCluster(seed: 7, pageWorkMax: 1)
        try cluster.ask("CREATE TABLE k.t (p int, c int, PRIMARY KEY (p, c))")
        for start in stride(from: 0, to: 5000, by: 500) {
            let rows = (start..<start + 500).map { "INSERT INTO k.t (p, c) VALUES (1, \($0))" }
            try cluster.ask("BEGIN UNLOGGED BATCH \(rows.joined(separator: "; ")); APPLY BATCH", .all)
        }
        let answer = try cluster.ask("SELECT count(*) FROM k.t", .one)
        #expect(answer.integer(0, "count") == 5000)
    }

    /// A write reads the rows whose lists it changes, one after the other: each is there at once.
    @Test func aWriteThatReadsManyRowsOfItsOwnNodeEnds() throws {
        let cluster = try SmallCluster(seed: 7)
        try cluster.ask("CREATE TABLE k.t (p int, c int, l list<int>, PRIMARY KEY (p, c))")
        try cluster.ask("INSERT INTO k.t (p, c, l) VALUES (1, 7999, [1, 2])", .all)
        let names = (0..<8000).map { "\($0)" }.joined(separator: ", ")
        try cluster.ask("UPDATE k.t SET l = l - [1] WHERE p = 1 AND c IN (\(names))", .one)
        #expect(try cluster.ask("SELECT l FROM k.t WHERE p = 1 AND c = 7999").integers(0, "l") == [2])
    }

    /// Of long partitions most rows would come in vain, so that a read begins with few.
    @Test func oneRowOfEachOfManyShortPartitionsTakesFewQuestions() throws {
        let cluster = try SmallCluster(seed: 7)
        try cluster.ask("CREATE TABLE k.t (p int, c int, PRIMARY KEY (p, c))")
        for start in stride(from: 0, to: 2000, by: 100) {
            let rows = (start..<start + 100).map { "INSERT INTO k.t (p, c) VALUES (\($0), 1)" }
            try cluster.ask("BEGIN UNLOGGED BATCH \(rows.joined(separator: "; ")); APPLY BATCH", .all)
        }
        let network = cluster.world.network
        for query in ["SELECT DISTINCT p FROM k.t", "SELECT p FROM k.t PER PARTITION LIMIT 1"] {
            let before = network.sentCount
            #expect(Set(keys(try cluster.ask(query, pageSize: 5000))) == Set(0..<2000))
            // With 17 rows at a time it would be 118 questions, and as many answers.
            #expect(network.sentCount - before < 120)
        }
    }

    /// All rows that might be among the first are read before it is known which are, and so more than a page has.
    @Test func partitionsInOneOrderMayHaveMoreRowsThanThePage() throws {
        let cluster = try SmallCluster(seed: 7)
        try cluster.ask("CREATE TABLE k.t (p int, c int, PRIMARY KEY (p, c))")
        let partitions = 0..<20
        for p in partitions {
            let rows = (0..<10).map { "INSERT INTO k.t (p, c) VALUES (\(p), \($0 * 20 + p))" }
            try cluster.ask("BEGIN UNLOGGED BATCH \(rows.joined(separator: "; ")); APPLY BATCH", .all)
        }
        let names = partitions.map { "\($0)" }.joined(separator: ", ")
        let answer = try cluster.ask("SELECT c FROM k.t WHERE p IN (\(names)) ORDER BY c LIMIT 10", pageSize: 10)
        #expect(answer.rows.indices.compactMap { answer.integer($0, "c") } == Array(0..<10))
    }

    @Test func rowsOfOnePartitionThatAreNamedAreAskedForTogether() throws {
        let cluster = try SmallCluster(seed: 7)
        try cluster.ask("CREATE TABLE k.t (p int, c int, s int STATIC, v text, PRIMARY KEY (p, c))")
        // Four of them are more than an answer takes at once.
        let text = String(repeating: "x", count: 300_000)
        for c in 0..<40 {
            try cluster.ask("INSERT INTO k.t (p, c, s, v) VALUES (1, \(c), 5, '\(c % 5 == 0 ? text : "y")')", .all)
        }
        cluster.isolate(2)
        try cluster.ask("DELETE FROM k.t WHERE p = 1 AND c = 7")
        cluster.isolate(nil)
        func find(_ query: String, pageSize: Int32? = nil) throws -> [Int64] {
            var found: [Int64] = []
            var state: [UInt8]?
            repeat {
                let page = try cluster.ask(query, of: 2, pageSize: pageSize, after: state)
                for row in page.rows.indices {
                    #expect(page.integer(row, "s") == 5)
                    found += [page.integer(row, "c") ?? -1]
                }
                state = page.pagingState
            } while state != nil && found.count < 100
            return found
        }
        let named = (0..<50).filter { $0 % 3 != 0 }
        let query = "SELECT c, s FROM k.t WHERE p = 1 AND c IN (\(named.map { "\($0)" }.joined(separator: ", ")))"
        let expected = named.filter { $0 < 40 && $0 != 7 }.map { Int64($0) }
        #expect(try find(query) == expected)
        #expect(try find(query, pageSize: 4) == expected)
        #expect(try find("\(query) LIMIT 9") == Array(expected.prefix(9)))
        #expect(try find("\(query) ORDER BY c DESC") == expected.reversed())
        var least = Int.max
        for _ in 0..<10 {
            let before = cluster.world.network.sentCount
            #expect(try find("SELECT c, s FROM k.t WHERE p = 1 AND c IN (1, 2, 3, 4, 6, 8, 9, 11, 12, 13)").count == 10)
            // Now and then gossip comes in between.
            least = min(least, cluster.world.network.sentCount - before)
        }
        #expect(least <= 2)
    }

    /// The first may be short, and the others as long as keys may be.
    @Test func longKeysAreNamedInSeveralMessages() throws {
        let cluster = try SmallCluster(seed: 7)
        try cluster.ask("CREATE TABLE k.t (p int, c text, PRIMARY KEY (p, c))")
        let long = String(repeating: "x", count: 30_000)
        let names = (10..<30).map { "'\(long)\($0)'" }.joined(separator: ", ")
        let before = cluster.world.network.sentCount
        #expect(try cluster.ask("SELECT c FROM k.t WHERE p = 1 AND c IN ('a', \(names))").rows.isEmpty)
        // Five questions, and as many answers.
        #expect(cluster.world.network.sentCount - before > 8)
    }

    /// As of a queue from which much was taken while a node was away: all that this one gives is deleted.
    @Test func fewRowsAreSoonFoundBehindThoseThatOneReplicaStillHas() throws {
        let cluster = try SmallCluster(seed: 7)
        try cluster.ask("CREATE TABLE k.t (p int, c int, PRIMARY KEY (p, c))")
        // Of the second and the third partition two rows are left before those that were taken.
        let partitions = [(p: 1, kept: 0), (p: 2, kept: 2), (p: 3, kept: 2)]
        for (p, _) in partitions {
            let rows = (0..<400).map { "INSERT INTO k.t (p, c) VALUES (\(p), \($0))" }
            try cluster.ask("BEGIN UNLOGGED BATCH \(rows.joined(separator: "; ")); APPLY BATCH", .all)
        }
        cluster.isolate(2)
        for (p, kept) in partitions {
            let taken = (kept..<390).map { "DELETE FROM k.t WHERE p = \(p) AND c = \($0)" }
            try cluster.ask("BEGIN UNLOGGED BATCH \(taken.joined(separator: "; ")); APPLY BATCH")
        }
        cluster.isolate(1)
        let network = cluster.world.network
        func find(_ rows: String, pageSize: Int32? = nil) throws -> [Int64] {
            let before = network.sentCount
            let answer = try cluster.ask("SELECT c FROM k.t WHERE \(rows)", pageSize: pageSize)
            // With two rows at a time it would be 200 questions, as many answers, and the repairs.
            #expect(network.sentCount - before < 200, "\(rows)")
            #expect((answer.pagingState != nil) == (pageSize != nil))
            return answer.rows.indices.compactMap { answer.integer($0, "c") }
        }
        #expect(try find("p = 1 LIMIT 1") == [390])
        #expect(try find("p = 2 LIMIT 3") == [0, 1, 390])
        #expect(try find("p = 3", pageSize: 2) == [0, 1])
    }

    @Test(arguments: 8...9 as ClosedRange<UInt64>) func aSmallLimitAsksNoFurther(seed: UInt64) throws {
        // So many that the first range has some.
        let cluster = try cluster(seed: seed, rowCount: 1000)
        let network = cluster.world.network
        for query in Self.queries {
            var least = Int.max
            for _ in 0..<10 {
                let before = network.sentCount
                #expect(try cluster.ask("\(query) LIMIT 1", of: 1).rows.count == 1)
                // Now and then gossip comes in between.
                least = min(least, network.sentCount - before)
            }
            #expect(least <= 2)
        }
    }
}
