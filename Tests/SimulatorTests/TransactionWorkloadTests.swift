// SPDX-License-Identifier: Apache-2.0

import Environment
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
}
