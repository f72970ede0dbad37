// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import Cluster

@Suite struct TransferReportTests {
    private var quarterDone: TransferProgress {
        var progress = TransferProgress()
        (progress.rangesTotal, progress.duration) = (1, 10_000_000_000)
        (progress.fileBytes, progress.fileBytesTotal) = (1000, 4000)
        return progress
    }

    @Test func oneLargeRangeHasATimeLeftBeforeItIsDone() {
        let report = TransferReport("join", quarterDone)
        #expect([report.bytes, report.remainingBytes, report.bytesPerSecond, report.secondsLeft] == [1000, 3000, 100, 30])
    }

    @Test func pausesAddUp() {
        var pauses = PauseTime()
        for (step, isPaused) in [false, true, true, false, true].enumerated() {
            pauses.note(isPaused: isPaused, at: UInt64(step) * 10)
        }
        #expect(pauses.total(at: 45) == 25)
        #expect(pauses.total(at: 39) == 20)
    }

    @Test func otherNodesReadWhatIsGossiped() {
        var paused = quarterDone
        paused.pause = "the disk is full"
        let reports = [TransferReport("replication change of a,b", paused), TransferReport("join", quarterDone)]
        #expect(reports[0].secondsLeft == nil)
        #expect(TransferReport.reports(in: TransferReport.gossipText(reports)) == reports)
    }

    @Test(arguments: ["", "1,2,3", "-1,2,3,4,,join", "1,9223372036854775807,3,4,,join", "x,2,3,4,,join"])
    func malformedGossipShowsNothing(text: String) { #expect(TransferReport.reports(in: text).isEmpty) }

    @Test(arguments: [
        ([9, 9, 9, 9, 9], false), ([9, 9, 9, 9, 9, 9], true), ([9, 8, 10, 9, 11, 12], true), ([9, 9, 9, 9, 9, 8], false),
        ([1, 90, 90, 90, 90, 90, 80], false),
    ])
    func aBacklogIsStuckWhileItDoesNotShrink(sizeEachMinute: [Int], isStuck: Bool) {
        var trend = BacklogTrend()
        for (minute, size) in sizeEachMinute.enumerated() { trend.note(size: size, at: UInt64(minute) * 60_000_000_000) }
        #expect(trend.isStuck == isStuck)
    }
}
