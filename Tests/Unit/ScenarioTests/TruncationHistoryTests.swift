// SPDX-License-Identifier: Apache-2.0

import Model
@testable import Simulator
import Testing

/// What the workload `truncate` lets a table show.
@Suite struct TruncationHistoryTests {
    private static let before = UUID(high: 1, low: 1)
    private static let now = UUID(high: 1, low: 2)

    /// Row 1 is from before a TRUNCATE, 2 from after it, and 3 from about the same time. Nobody knows of 4, and 5 was refused.
    private var history: TruncationHistory {
        var history = TruncationHistory()
        for row in 1...5 as ClosedRange<Int64> { history.begin(row) }
        history.acknowledge(1, in: Self.before, at: 10)
        history.acknowledge(2, in: Self.now, at: 30)
        history.acknowledge(3, in: nil, at: 20)
        history.refuse(5)
        return history
    }

    private func faults(_ rows: [Int64], withAllUntil time: UInt64? = 40) -> [String] {
        history.faults(reading: rows, of: Self.now, withAllUntil: time)
    }

    @Test func whatIsNotKnownForSureMayBeThere() {
        for rows in [[2], [2, 3], [4, 2], [2, 3, 4]] as [[Int64]] { #expect(faults(rows) == []) }
    }

    @Test func whatWasTruncatedStaysGone() {
        #expect(faults([1, 2]) == ["row 1 was truncated and has come back"])
        #expect(history.faults(reading: [1], of: Self.before, withAllUntil: 15) == [])
    }

    @Test func whatWasAcknowledgedSinceIsThere() {
        #expect(faults([3]) == ["row 2 was acknowledged and is gone"])
        // Not yet when the read began, or in a view, which may be late.
        #expect(faults([3], withAllUntil: 29) == [])
        #expect(faults([], withAllUntil: nil) == [])
    }

    @Test func whatWasNeverWrittenIsFound() {
        #expect(faults([2, 5]) == ["row 5 is there and was never written"])
        #expect(faults([2, 6]) == ["row 6 is there and was never written"])
        #expect(faults([2, 2]) == ["row 2 is there twice"])
    }

    @Test func nodesGoByOneStorageIDUntilATableIsTruncated() throws {
        let cluster = try SmallCluster(seed: 1)
        let operations = ClusterOperations(cluster.world, nodeCount: 3, dataCenterCount: 1)
        let storageID = { operations.storageID(of: "t", in: "k") }
        #expect(storageID() == nil)
        try cluster.ask("CREATE TABLE k.t (p int PRIMARY KEY)")
        let first = try #require(storageID())
        try cluster.ask("TRUNCATE k.t")
        let second = try #require(storageID())
        #expect(first != second)
        // Nobody can tell what one that is down goes by when it comes back.
        cluster.world.machines[2].crash(.all)
        #expect(storageID() == nil)
    }
}
