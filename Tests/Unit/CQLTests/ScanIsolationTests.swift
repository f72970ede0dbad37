// SPDX-License-Identifier: Apache-2.0

import Testing

@Suite struct ScanIsolationTests {
    @Test func aScanOfSeveralStepsSeesNoHalfOfABatchToOnePartition() throws {
        func batch(_ rows: [(p: Int, c: Int, v: Int)]) -> String {
            let inserts = rows.map { "INSERT INTO t (p, c, v) VALUES (\($0.p), \($0.c), \($0.v));" }
            return "BEGIN UNLOGGED BATCH \(inserts.joined()) APPLY BATCH"
        }
        let partitions = 0..<30
        let processor = try TestProcessor.make(
            ["CREATE TABLE t (p int, c int, v int, PRIMARY KEY (p, c))"]
                + partitions.map { p in batch((0..<600).map { (p, $0, 0) }) }
        )
        processor.rivals = (1...100).map { v in batch(partitions.flatMap { [($0, 0, v), ($0, 599, -v)] }) }
        let rows = processor.execute("SELECT sum(v), max(v) FROM t GROUP BY p").split(separator: "\n").filter { $0 != "--" }
        #expect(rows.count == partitions.count && rows.allSatisfy { $0.hasPrefix("0|") })
        // Otherwise no batch has come between two steps.
        #expect(Set(rows).count > 1)
    }

    @Test func thousandsOfRangeDeletionsDoNotEndTheIsolation() throws {
        func batch(_ statements: [String]) -> String { "BEGIN UNLOGGED BATCH \(statements.joined(separator: ";")); APPLY BATCH" }
        func insert(_ c: Int, _ v: Int) -> String { "INSERT INTO t (p, c, v) VALUES (1, \(c), \(v))" }
        let rows = (0..<2200).flatMap { [insert(3 * $0, 0), insert(3 * $0 + 1, 7)] } + (10_000..<18_800).map { insert($0, 0) }
        let deletions = (0..<2200).map { "DELETE FROM t WHERE p = 1 AND c > \(3 * $0) AND c < \(3 * $0 + 2)" }
        let fill = [rows, deletions].flatMap { all in
            stride(from: 0, to: all.count, by: 1100).map { batch(Array(all[$0..<$0 + 1100])) }
        }
        let processor = try TestProcessor.make(["CREATE TABLE t (p int, c int, v int, PRIMARY KEY (p, c))"] + fill)
        processor.rivals = (1...20).map { batch([insert(0, $0), insert(20_000, -$0)]) }
        #expect(processor.execute("SELECT sum(v) FROM t WHERE p = 1") == "0\n")
        #expect(processor.rivals.count < 18)
    }

    /// Batches that keep the sum of a partition at 0, wherever a read of it has paused.
    enum Change: CaseIterable {
        case overwrite, insert, deleteRanges, deletePartition

        func statements(_ n: Int) -> [String] {
            switch self {
            case .overwrite: [insert(0, n), insert(9999, -n), "UPDATE t SET s = \(n) WHERE p = 1"]
            case .insert: [insert(-n, n), insert(10_000 + n, -n)]
            case .deleteRanges: [3 * n + 200, 9990 - 3 * n].map { "DELETE FROM t WHERE p = 1 AND c >= \($0) AND c < \($0 + 2)" }
            case .deletePartition: n == 3 ? ["DELETE FROM t WHERE p = 1"] : [insert(0, n), insert(9999, -n)]
            }
        }

        func insert(_ c: Int, _ v: Int) -> String { "INSERT INTO t (p, c, v) VALUES (1, \(c), \(v))" }
    }

    @Test(arguments: Change.allCases, [false, true])
    func aReadThatPausesWithinAPartitionSeesOneStateOfIt(change: Change, isOnDisk: Bool) throws {
        func batch(_ statements: [String]) -> String { "BEGIN UNLOGGED BATCH \(statements.joined(separator: ";")); APPLY BATCH" }
        let named = (Array(0..<700) + Array(9400..<10_000)).map(String.init).joined(separator: ",")
        let processor = try TestProcessor(shardCount: 1, isOnDisk: isOnDisk)
        let setup = [
            "CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}", "USE k",
            "CREATE TABLE t (p int, c int, s int static, v int, PRIMARY KEY (p, c))",
        ]
        // The rows from 100 to 199 are deleted before the reads, and those up to 4999 weigh as much as the others.
        let rows = (0..<10_000).map { change.insert($0, (100..<200).contains($0) ? 7 : $0 < 5000 ? 1 : $0 < 5100 ? 0 : -1) }
        let fill = stride(from: 0, to: rows.count, by: 1000).map { batch(Array(rows[$0..<$0 + 1000])) }
        let start = ["UPDATE t SET s = 0 WHERE p = 1", "DELETE FROM t WHERE p = 1 AND c >= 100 AND c < 200"]
        for statement in setup + fill + start { try #require(processor.execute(statement) == "") }
        var conditions = ["WHERE p = 1", "WHERE p = 1 ORDER BY c DESC", ""]
        if change != .insert { conditions.insert("WHERE p = 1 AND c IN (\(named))", at: 0) }
        for (round, condition) in conditions.enumerated() {
            let last = round == conditions.count - 1
            let numbers = change == .deletePartition && last ? 1...4 : 10 * round + 11...10 * round + 20
            processor.rivals = numbers.reversed().map { batch(change.statements($0)) }
            let answer = processor.execute("SELECT sum(v), min(s), max(s) FROM t \(condition)").dropLast().split(separator: "|")
            #expect(answer.count == 3 && answer[0] == "0" && answer[1] == answer[2], "\(condition.prefix(30)): \(answer)")
            // Otherwise no batch has come between two steps.
            #expect(numbers.count - processor.rivals.count > 2)
            processor.rivals = []
        }
    }
}
