// SPDX-License-Identifier: Apache-2.0

import Environment
import Node
import Simulator
import Testing

@Suite struct TransactionWorkloadTests {
    @Test(arguments: [1, 3])
    func transactionsAndStreamsKeepTheirGuarantees(nodes: Int) {
        var options = SimulationOptions(seed: 1, nodeCount: nodes)
        (options.duration, options.workloads) = (5 * SimulatedTime.second, [.bank, .append, .stream])
        options.schedule = FaultSchedule([Fault(time: 2500, kind: .crash, duration: 500, kept: .none)])
        let result = Simulation.run(options)
        #expect(result.violations == [])
        // A workload that has committed nothing is undecided.
        #expect(result.undecided == 0)
    }

    /// A slow disk keeps groups between their locks and their parts. `tools/checks/planted-bugs` looks for the other bugs.
    @Test func aCloseThatPassesALockIsFound() {
        let isFound = (1...UInt64(20)).contains { seed in
            var options = SimulationOptions(seed: seed, nodeCount: 1)
            (options.duration, options.workloads, options.planted) = (9 * SimulatedTime.second, [.stream], [.releaseWithLock])
            options.schedule = FaultSchedule([Fault(time: 100, kind: .slowDisk, duration: 20_000, amount: 50)])
            return Simulation.run(options).violations.contains { $0.workload == "stream" }
        }
        #expect(isFound)
    }
}
