// SPDX-License-Identifier: Apache-2.0

import Environment
import Testing

@testable import Simulator

/// Requests that compete: ordered batches, serial reads beside a writer, repairs that start together, and loads and builds beside writers.
@Suite struct RivalTests {
    fileprivate static let plantedRuns: [(PlantedBug, WorkloadKind, nodes: Int, seconds: UInt64, faults: Set<FaultKind>)] = [
        (.overtakeFailedStatement, .orderedBatch, 1, 3, []),
        (.overtakeFailedStatement, .orderedBatch, 3, 3, []),
        (.readWithPromise, .lease, 3, 6, []),
        (.peekPastWrite, .lease, 3, 8, [.slowDisk, .loss, .delay]),
        (.overlapRepairs, .rivalRepair, 3, 12, []),
        (.skipIngestReplica, .tableLoad, 3, 3, []),
        (.ignoreLoadLock, .collectionLoad, 3, 6, [.slowDisk]),
        (.loadWinningClaim, .collectionLoad, 3, 6, [.slowDisk]),
        (.filterCompanionBySSTable, .companion, 1, 10, []),
        (.summarizeDeletedRow, .series, 1, 4, []),
        (.narrowIDRange, .companion, 1, 4, []),
        (.keepDeletedWords, .search, 1, 6, []),
        (.keepReplacedWords, .search, 1, 6, []),
        (.skipViewFreeze, .page, 3, 6, []),
        (.ignoreKeptViews, .page, 3, 6, []),
    ]

    @Test(arguments: plantedRuns.indices) func aWorkloadFindsItsPlantedBugAndPassesWithoutIt(index: Int) throws {
        let (bug, workload, nodes, seconds, faults) = Self.plantedRuns[index]
        func violations(seed: UInt64, _ planted: PlantedBugs) -> [Violation] {
            var options = SimulationOptions(seed: seed, nodeCount: nodes)
            options.duration = seconds * SimulatedTime.second
            options.workloads = [workload]
            options.faults = faults
            options.planted = planted
            return Simulation.run(options).violations
        }
        let seed = try #require((1...40).first { violations(seed: $0, [bug]).contains { $0.workload == workload.rawValue } })
        #expect(violations(seed: seed, []) == [])
    }

    /// These seeds give a lone node interleaved shards, which no coordinator merges.
    @Test(arguments: [642_000_043, 642_000_045] as [UInt64]) func aFilteredSearchReadsAllInterleavedShards(seed: UInt64) {
        var options = SimulationOptions(seed: seed, nodeCount: 1)
        options.duration = SimulatedTime.second
        options.workloads = [.nearest]
        options.faults = []
        #expect(Simulation.run(options).violations == [])
    }
}
