// SPDX-License-Identifier: Apache-2.0

import Cluster
import Model
import TestEffort
import Testing

@Suite struct RecordMachineTests {
    private func faultPercent(of seed: Int) -> Int { [8, 20, 40][seed % 3] }

    @Test(arguments: [3, 5]) func aRecordWithoutFaultsIsConfirmed(nodeCount: Int) {
        for seed in 1...Effort.seeds(12) {
            let world: RecordWorld = RecordWorld(seed: UInt64(seed), nodeCount: nodeCount)
            let violations: [String] = world.run(faultPercent: 0)
            #expect(violations.isEmpty && world.outcome == "confirmed", "seed \(seed): \(world.outcome), \(violations)")
        }
    }

    @Test(arguments: [3, 5]) func allNodesEndWithOneDecision(nodeCount: Int) {
        var outcomes: Set<String> = []
        for seed in 1...Effort.seeds(150) {
            let world: RecordWorld = RecordWorld(seed: UInt64(seed), nodeCount: nodeCount)
            let violations: [String] = world.run(faultPercent: faultPercent(of: seed))
            #expect(violations.isEmpty, "seed \(seed): \(violations)")
            outcomes.insert(world.outcome)
        }
        #expect(outcomes.isSuperset(of: ["confirmed", "aborted", "unknown", "nothing"]), "\(outcomes)")
    }

    @Test(arguments: RecordWorld.Plant.allCases) func aBrokenRuleIsFound(plant: RecordWorld.Plant) {
        let isFound: Bool = (1...5000).contains { seed in
            !RecordWorld(seed: UInt64(seed), nodeCount: 5, plant: plant).run(faultPercent: faultPercent(of: seed)).isEmpty
        }
        #expect(isFound)
    }

    @Test func aQuorumNeedsAMajorityOfEachGroupOrAllThatAreLeft() {
        func isMet(by numbers: [Int], gone: [Int] = []) -> Bool {
            func ids(_ numbers: [Int]) -> [NodeID] { numbers.map { MetadataFixture.id($0) } }
            return RecordMachine.Quorum([ids([1, 2, 3]), ids([3, 4, 5])], gone: ids(gone)).isMet(by: ids(numbers))
        }
        #expect(isMet(by: [1, 3, 5]))
        #expect(!isMet(by: [1, 2, 3]))
        #expect(!isMet(by: [1, 2, 3], gone: [4]))
        #expect(isMet(by: [1, 2, 3], gone: [4, 5]))
    }

    /// A restart reads a decider's stored states in any order.
    @Test func mergedStatesKeepTheLatestPromiseAndAcceptance() {
        var state: RecordAcceptor = RecordAcceptor()
        var stored: [RecordAcceptor] = []
        _ = state.accept(.commit(shift: 1, latest: 2), under: RecordAcceptor.firstBallot)
        stored.append(state)
        _ = state.accept(.abort, under: Ballot(micros: 5, tag: 0))
        stored.append(state)
        _ = state.prepare(Ballot(micros: 9, tag: 0))
        stored.append(state)
        for order in [[0, 1, 2], [2, 1, 0], [1, 2, 0]] {
            var merged: RecordAcceptor = RecordAcceptor()
            for index in order { merged.merge(stored[index]) }
            #expect(merged == state)
        }
        #expect(state.accepted?.decision == RecordDecision.abort)
        #expect(state.hasMetResolver && !stored[0].hasMetResolver)
    }
}
