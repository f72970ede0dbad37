// SPDX-License-Identifier: Apache-2.0

import Environment
import Node
import Simulator
import TestEffort
import Testing

/// The disk takes its time, and then the power fails.
private let lateSyncs = FaultSchedule([
    Fault(time: 10_000, kind: .slowDisk, duration: 10_000, amount: 500),
    Fault(time: 10_900, kind: .crash, duration: 10, kept: .none),
])

/// The process is killed so often that nothing is merged before the last time: each start adds some small files, too many for
/// one compaction.
private let manyStarts = FaultSchedule((1...45).map { Fault(time: $0 * 200, kind: .crash, duration: 10, kept: .all) })

/// Whole simulations, most of one node.
@Suite struct SimulationTests {
    private func options(_ seed: UInt64, nodes: Int = 1, seconds: UInt64 = 20) -> SimulationOptions {
        var options = SimulationOptions(seed: seed, nodeCount: nodes)
        options.duration = seconds * SimulatedTime.second
        return options
    }

    /// Also when somebody watches it.
    @Test func sameSeedGivesTheSameRun() {
        let lines = Box(0)
        let watched = Simulation.run(options(1)) { _ in lines.value += 1 }
        let run = Simulation.run(options(1))
        #expect(run.hash == watched.hash)
        #expect(run.eventCount == watched.eventCount)
        #expect(run.eventCount == lines.value)
        #expect(run.answered > 50)
        #expect(run.hash != Simulation.run(options(101)).hash)
    }

    @Test func sameSeedGivesTheSameRunOfACluster() {
        var options = options(7, nodes: 3, seconds: 5)
        options.workloads = [.conditional, .register, .schema, .view, .document, .bank, .stream]
        let runs = [0, 1].map { _ in Simulation.run(options) }
        #expect(runs[0].hash == runs[1].hash)
        #expect(runs[0].eventCount == runs[1].eventCount)
        #expect(runs[0].answered > 50)
    }

    @Test func clusterWithoutFaultsKeepsItsPromises() {
        var options = options(8, nodes: 3, seconds: 5)
        options.faults = []
        #expect(Simulation.run(options).violations == [])
    }

    /// Two replicas in one data center, and one in the other; some requests at EACH_QUORUM.
    @Test func clusterOfTwoDataCentersKeepsItsPromises() {
        var options = options(9, nodes: 4, seconds: 5)
        options.dataCenterCount = 2
        options.workloads = [.conditional, .register, .set, .batch, .counter, .document, .bank]
        options.faults = []
        #expect(Simulation.run(options).violations == [])
    }

    /// While writes go on, and a view of the table comes and goes.
    @Test(arguments: [1, 3])
    func truncatedTableHasWhatWasWrittenSince(nodes: Int) {
        var options = options(12, nodes: nodes, seconds: 10)
        (options.faults, options.workloads) = ([], [.truncate])
        let result = Simulation.run(options)
        #expect(result.violations == [])
        #expect(result.answered > 50)
    }

    @Test(arguments: [[WorkloadKind.register, .set], [.conditional]])
    func clusterKeepsItsPromisesWhileReplicasBecomeMoreOrLess(workloads: [WorkloadKind]) {
        var options = options(11, nodes: 3, seconds: 18)
        options.workloads = workloads
        options.schedule = FaultSchedule([
            Fault(time: 500, kind: .replication), Fault(time: 15_000, kind: .replication, node: 1),
        ])
        let result = Simulation.run(options)
        #expect(result.violations == [])
        #expect(result.faults[.replication] == 2)
    }

    /// `tools/test` goes on with three minutes of clusters, and `tools/simulate` for hours.
    @Test(arguments: 10..<10 + UInt64(Effort.seeds(4)))
    func nodeKeepsItsPromisesUnderAllFaults(seed: UInt64) {
        let result = Simulation.run(options(seed))
        #expect(result.violations == [])
        // Histories with many unknown outcomes: the search gives up.
        #expect(result.undecided < 10)
    }

    @Test func nodeWithoutFaultsRefusesNothing() {
        var options = options(5)
        options.faults = []
        options.workloads = [.conditional, .list, .register, .set, .batch]
        let result = Simulation.run(options)
        #expect(result.violations == [])
        #expect(result.refused == 0)
        #expect(result.unknown == 0)
    }

    /// Each with faults that bring it to light. Where they don't, since the code has changed, seeds are tried with all kinds of
    /// faults. `tools/checks/planted-bugs` looks for all bugs so.
    @Test(arguments: [
        (.acknowledgeBeforeSync, .register, lateSyncs), (.purgeTombstoneEarly, .set, manyStarts),
    ] as [(PlantedBug, WorkloadKind, FaultSchedule)])
    func plantedBugIsFound(bug: PlantedBug, workload: WorkloadKind, schedule: FaultSchedule) {
        func isFound(_ options: SimulationOptions) -> Bool {
            var options = options
            options.planted = [bug]
            return !Simulation.run(options).violations.isEmpty
        }
        // A seed with many requests, one shard, and size tiers that are looked at each second.
        var short = options(251, seconds: 11)
        short.workloads = [workload]
        short.schedule = schedule
        let isFoundSoon = isFound(short)
        let isFoundAtAll = isFoundSoon || (1...UInt64(20)).contains { seed in
            var long = options(seed, seconds: 60)
            long.workloads = [.register, .set]
            return isFound(long)
        }
        #expect(isFoundAtAll)
    }

    @Test(arguments: [nil, .deleteCounterByClock, .keepTotalInBatch, .continueLostTotal, .outrunCounterDeletion] as [PlantedBug?])
    func onlyPlantedBugsMakeCountersDifferFromTheirModel(bug: PlantedBug?) {
        let isViolated = (1...UInt64(bug == nil ? 2 : 20)).contains { seed in
            var options = options(seed, nodes: 3, seconds: 12)
            options.workloads = [.counterReset]
            options.schedule = FaultSchedule([
                Fault(time: 100, kind: .clockJump, node: 1, amount: 2000),
                Fault(time: 3000, kind: .partition, duration: 1000, amount: 1),
                Fault(time: 9000, kind: .crash, duration: 10, kept: .none),
                Fault(time: 10_000, kind: .writeErrors, node: 2, duration: 500, amount: 50),
            ])
            if let bug { options.planted = [bug] }
            return !Simulation.run(options).violations.isEmpty
        }
        #expect(isViolated == (bug != nil))
    }

    @Test func replicasThatFetchNothingAreFound() {
        let schedule = FaultSchedule([Fault(time: 3000, kind: .replication), Fault(time: 6000, kind: .replication)])
        let isFound = (1...UInt64(20)).contains { seed in
            var options = options(seed, nodes: 3, seconds: 8)
            (options.schedule, options.workloads) = (schedule, [.register])
            options.planted = [.skipReplicationStreaming]
            return Simulation.run(options).violations.contains { $0.workload == "register" }
        }
        #expect(isFound)
    }

    @Test(arguments: PlantedBug.allCases) func eachPlantedBugHasItsOwnBit(bug: PlantedBug) {
        let planted: PlantedBugs = [bug]
        #expect(PlantedBug.allCases.filter(planted.contains) == [bug])
    }

    /// A node that hasn't heard of the second half of another's join reads from one that has given its ranges away by it.
    @Test func servedStaleEpochIsFound() {
        let schedule = FaultSchedule([
            Fault(time: 100, kind: .staleNode, node: 1, duration: 60_000, amount: 1), Fault(time: 200, kind: .join),
        ])
        let isFound = (1...UInt64(10)).contains { seed in
            var options = options(seed, nodes: 3, seconds: 30)
            (options.schedule, options.workloads) = (schedule, [.register])
            options.planted = [.serveStaleEpoch]
            return Simulation.run(options).violations.contains { $0.workload == "register" }
        }
        #expect(isFound)
    }

    /// Every run of a cluster relies on hints at its end.
    @Test func droppedHintIsFound() {
        let isFound = (1...UInt64(5)).contains { seed in
            var options = options(seed, nodes: 3, seconds: 1)
            (options.faults, options.workloads) = ([], [.hints])
            options.planted = [.dropHint]
            return Simulation.run(options).violations.contains { $0.workload == "hints" }
        }
        #expect(isFound)
    }
}
