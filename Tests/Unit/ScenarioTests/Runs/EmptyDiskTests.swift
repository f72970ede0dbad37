// SPDX-License-Identifier: Apache-2.0

import Environment
import Simulator
import Testing

/// The first node restarts with an empty disk, and is its own only seed.
@Suite struct EmptyDiskTests {
    private func run(cutOffFor milliseconds: Int, planted: PlantedBugs = []) -> SimulationResult {
        var options: SimulationOptions = SimulationOptions(seed: 1, nodeCount: 3)
        options.duration = 12 * SimulatedTime.second
        options.workloads = [.register]
        options.planted = planted
        options.schedule = FaultSchedule([Fault(time: 3000, kind: .emptyDisk, duration: 10, amount: milliseconds)])
        return Simulation.run(options)
    }

    @Test(arguments: [0, 5000]) func nothingIsLostAndNoSecondClusterServes(cutOffFor milliseconds: Int) {
        let result: SimulationResult = run(cutOffFor: milliseconds)
        #expect(result.violations == [])
        #expect(result.faults[.emptyDisk] == 1)
        // A node that has founded a second cluster is emptied and started once more.
        #expect(result.starts == (milliseconds == 0 ? 7 : 8))
    }

    @Test func aClusterThatIsFoundedTwiceIsFound() {
        #expect(run(cutOffFor: 0, planted: [.foundTwice]).violations.contains { $0.workload == "founding" })
    }
}
