// SPDX-License-Identifier: Apache-2.0

import Cluster
import Testing

@Suite struct DiskHealthTests {
    private static let second: UInt64 = 1_000_000_000

    /// Whether the disk is failing after each check. A negative number of seconds stands for an error.
    private func verdicts(_ waits: [Int]) -> [Bool] {
        var health = DiskHealth()
        return waits.map { wait in
            health.check(hasError: wait < 0, delay: UInt64(max(wait, 0)) * Self.second)
            return health.isFailing
        }
    }

    private func departures(_ verdicts: [Bool]) -> Int { zip([false] + verdicts, verdicts).count { !$0 && $1 } }

    @Test(arguments: [3, 10, 12, 30]) func aDiskThatStaysSlowLeavesOnceAtMost(syncSeconds: Int) {
        #expect(departures(verdicts((0..<300).map { $0 % syncSeconds })) == (syncSeconds > 11 ? 1 : 0))
    }

    @Test func aDiskThatHasHungReturnsWithinSeconds() {
        #expect(verdicts(Array(0...20) + Array(repeating: 0, count: 8)).suffix(2) == [true, false])
    }

    @Test func relapsesLengthenTheWaitAndAreForgotten() {
        let flapping = (0..<300).map { $0 % 20 == 0 ? -1 : 0 }
        #expect(departures(verdicts(flapping)) == 4)
        #expect(verdicts(flapping + Array(repeating: 0, count: 700) + [-1, 0]).suffix(3) == [false, true, false])
    }

    @Test func aSlowMemberLeavesItsClientsOnlyToAMuchFasterOne() {
        let (slow, other) = (MetadataFixture.id(1), MetadataFixture.id(2))
        func stepsAside(after own: UInt64, beside others: UInt64) -> Bool {
            var reports = FitnessReports()
            reports.note(.diskFailing, delay: own * Self.second, of: slow)
            reports.note(.fit, delay: others * Self.second, of: other)
            #expect(reports.unfitNodes == [slow])
            return reports.stepsAside(slow, among: [slow, other])
        }
        #expect(stepsAside(after: 11, beside: 0) && stepsAside(after: 30, beside: 2))
        #expect(!stepsAside(after: 11, beside: 2) && !stepsAside(after: 11, beside: 9))
        // A disk with errors reports no delay.
        #expect(stepsAside(after: 0, beside: 9))
    }
}
