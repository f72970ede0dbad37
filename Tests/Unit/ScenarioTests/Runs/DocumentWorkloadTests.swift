// SPDX-License-Identifier: Apache-2.0

import Environment
import Simulator
import Testing

@Suite struct DocumentWorkloadTests {
    @Test(arguments: [1, 3]) func racingUpsertsInsertOneDocument(nodes: Int) {
        var options = SimulationOptions(seed: 1, nodeCount: nodes)
        options.duration = 2 * SimulatedTime.second
        options.faults = []
        options.workloads = [.upsert]
        #expect(Simulation.run(options).violations == [])
    }

    @Test(
        arguments: [
            (.skipDocumentCondition, .document, 3), (.skipUniqueClaim, .unique, 1), (.skipUniqueClaim, .indexBuild, 1),
            (.skipRetryReceipt, .retry, 1), (.allowLateAttempt, .lateAttempt, 1), (.skipDocumentCondition, .bulk, 3),
        ] as [(PlantedBug, WorkloadKind, Int)]
    )
    func aWorkloadFailsOnlyWithItsPlantedBug(bug: PlantedBug, workload: WorkloadKind, nodes: Int) {
        func violations(seed: UInt64, planted: PlantedBugs) -> [Violation] {
            var options = SimulationOptions(seed: seed, nodeCount: nodes)
            (options.duration, options.faults) = (8 * SimulatedTime.second, [])
            (options.workloads, options.planted) = ([workload], planted)
            return Simulation.run(options).violations
        }
        #expect(violations(seed: 1, planted: []) == [])
        #expect((1...10).contains { !violations(seed: $0, planted: [bug]).isEmpty })
    }
}
