// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import Admin

@Suite struct PassProgressTests {
    @Test func tablesCountByTheirSizes() {
        var pass = PassProgress("Restoring", [("k.a", 3 << 30), ("k.b", 1 << 30)])
        let first = pass.line(table: 0, token: 0, amount: "0 rows", milliseconds: 5000)
        #expect(first == "Restoring, 0 %: k.a, table 1 of 2, 0 rows")
        let later = pass.line(table: 1, token: 1 << 63, amount: "9 rows", milliseconds: 40_000)
        #expect(later == "Restoring, 87 %, 0h00m05s left: k.b, table 2 of 2, 9 rows")
    }

    @Test func theFastStartOfAResumedRunIsForgotten() {
        var pass = PassProgress("Restoring", [("k.a", 0)])
        let lines = [0, 8, 9].enumerated().map { minute, sixteenths in
            pass.line(table: 0, token: UInt64(sixteenths) << 60, amount: "", milliseconds: minute * 60_000)
        }
        #expect(lines[2].hasPrefix("Restoring, 56 %, 0h07m00s left"))
    }
}
