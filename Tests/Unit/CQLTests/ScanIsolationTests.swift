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
}
