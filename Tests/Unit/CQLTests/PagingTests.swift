// SPDX-License-Identifier: Apache-2.0

import CQL
import CQLProtocol
import Storage
import Testing

@Suite("Reads that go on")
struct PagingTests {
    @Test("give the rows that are left when the bounds have moved over the last one since")
    func movingBounds() throws {
        let processor = try TestProcessor.make([
            "CREATE TABLE t (p int, at timestamp, v int, PRIMARY KEY (p, at))",
            "INSERT INTO t (p, at, v) VALUES (1, '2100-01-01', 2)",
            "INSERT INTO t (p, at, v) VALUES (1, '2100-01-02', 3)",
            "INSERT INTO t (p, at, v) VALUES (2, '2100-01-01', 4)",
            "INSERT INTO t (p, at, v) VALUES (1, currentTimestamp(), 1)",
        ])
        processor.secondsPerJob = 60
        let query = "SELECT v FROM t WHERE p IN (1, 2) AND at > currentTimestamp() - 10s"
        #expect(processor.execute(query, pageSize: 1) == "1\n--\n2\n--\n3\n--\n4\n--\n")
    }

    @Test("show a static collection's times once if they go on right before it", arguments: [false, true])
    func staticTimes(isFlushed: Bool) throws {
        var limits = QueryLimits()
        // A step ends with each deletion.
        limits.pageWorkMax = 1
        let statements = [
            "CREATE TABLE t (p int, c int, s set<int> STATIC, PRIMARY KEY (p, c))",
            "DELETE FROM t USING TIMESTAMP 1 WHERE p = 1",
            "UPDATE t USING TIMESTAMP 5 SET s = s + {7} WHERE p = 1",
        ]
        let processor = try TestProcessor.make(statements, limits: limits)
        if isFlushed { processor.flush() }
        #expect(processor.execute("SELECT p, writetime(s) FROM t") == "1|[5]\n")
    }

    /// Each is on another shard than the one before, more or less, which takes a second.
    @Test("get past partitions that aren't there, however many a page has no time for")
    func missingPartitions() throws {
        let statements = ["CREATE TABLE t (p int, c int, PRIMARY KEY (p, c))"]
            + [0, 200].map { "INSERT INTO t (p, c) VALUES (\($0), 1)" }
        let processor = try TestProcessor.make(statements, shardCount: 2)
        processor.secondsPerJob = 1
        let names = (0...200).map { "\($0)" }.joined(separator: ", ")
        for rows in ["p IN (\(names))", "p IN (\(names)) AND c IN (1, 2)"] {
            let pages = processor.execute("SELECT p FROM t WHERE \(rows)", pageSize: 100)
            #expect(pages.replacing("--\n", with: "") == "0\n200\n", "\(rows)")
        }
    }

    @Test("look for no row that is named where its partition has given all that it may")
    func limitOfNamedRows() throws {
        let rows = (0..<100).map { "INSERT INTO t (p, c) VALUES (\($0 / 50), \($0 % 50))" }
        let processor = try TestProcessor.make(["CREATE TABLE t (p int, c int, PRIMARY KEY (p, c))"] + rows)
        let names = (0..<50).map { "\($0)" }.joined(separator: ", ")
        let query = "SELECT p, c FROM t WHERE p IN (0, 1) AND c IN (\(names)) PER PARTITION LIMIT 2"
        #expect(processor.execute(query) == "0|0\n0|1\n1|0\n1|1\n")
        #expect(processor.lastCost.fragments == 4)
        #expect(processor.execute(query, pageSize: 1) == "0|0\n--\n0|1\n--\n1|0\n--\n1|1\n--\n")
    }

    @Test("are refused with the paging state of another partition")
    func otherPartition() throws {
        let processor = try TestProcessor.make([
            "CREATE TABLE t (p int, c int, PRIMARY KEY (p, c))", "INSERT INTO t (p, c) VALUES (1, 1)",
            "INSERT INTO t (p, c) VALUES (1, 2)", "INSERT INTO t (p, c) VALUES (2, 3)",
        ])
        let select = try processor.prepare("SELECT c FROM t WHERE p = 1")
        let other = try processor.prepare("SELECT c FROM t WHERE p = 2")
        var parameters = QueryParameters(pageSize: 1)
        let page = try #require(processor.execute(select.id, parameters))
        if case .rows(let rows) = try page.get() { parameters.pagingState = rows.metadata.pagingState }
        #expect(parameters.pagingState != nil)
        let answer = try #require(processor.execute(other.id, parameters))
        let error = #expect(throws: CQLError.self) { _ = try answer.get() }
        #expect(error?.kind == .protocolViolation)
    }

    @Test("give each row of a slice over several columns once, whatever the columns' orders")
    func slicesOverColumns() throws {
        var rows: [[Int]] = []
        for a in 0..<3 {
            for b in [2, 1, 0] {
                for c in 0..<3 { rows.append([a, b, c]) }
            }
        }
        let table = "CREATE TABLE t (p int, a int, b int, c int, PRIMARY KEY (p, a, b, c))"
        let inserts = rows.map { "INSERT INTO t (p, a, b, c) VALUES (1, \($0[0]), \($0[1]), \($0[2]))" }
        let processor = try TestProcessor.make([table + " WITH CLUSTERING ORDER BY (a ASC, b DESC, c ASC)"] + inserts)
        for bound in [[1, 1], [0, 2], [2, 0], [1, 1, 1], [1, 0, 2]] {
            let names = ["a", "b", "c"].prefix(bound.count).joined(separator: ", ")
            let values = bound.map { "\($0)" }.joined(separator: ", ")
            for sign in ["<", "<=", ">", ">="] {
                let wanted = rows.filter { row in
                    let start = Array(row.prefix(bound.count))
                    if start == bound { return sign.hasSuffix("=") }
                    return start.lexicographicallyPrecedes(bound) == sign.hasPrefix("<")
                }
                let lines = wanted.map { "\($0[0])|\($0[1])|\($0[2])\n" }
                let backward: [String] = lines.reversed()
                let slice = "(\(names)) \(sign) (\(values))"
                for (query, answer) in [
                    ("SELECT a, b, c FROM t WHERE p = 1 AND \(slice)", lines),
                    ("SELECT a, b, c FROM t WHERE p = 1 AND \(slice) ORDER BY a DESC", backward),
                    ("SELECT a, b, c FROM t WHERE \(slice) ALLOW FILTERING", lines),
                ] {
                    let pages = processor.execute(query, pageSize: 4)
                    #expect(pages.replacing("--\n", with: "") == answer.joined(), "\(query)")
                }
            }
        }
    }
}
