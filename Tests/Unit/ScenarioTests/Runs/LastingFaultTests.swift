// SPDX-License-Identifier: Apache-2.0

import Environment
import Simulator
import Testing

/// One node of three fails for good, and the workloads must go on through the others.
@Suite struct LastingFaultTests {
    @Test(
        arguments: [(.dead, .bank), (.hung, .indexBuild), (.cutOff, .conditional), (.full, .document)]
            as [(LastingFault.Kind, WorkloadKind)]
    )
    func workGoesOn(fault: LastingFault.Kind, workload: WorkloadKind) {
        var options = SimulationOptions(seed: 1, nodeCount: 3)
        options.duration = 2 * SimulatedTime.second
        options.workloads = [workload]
        options.schedule = FaultSchedule()
        options.lastingFault = fault
        var hasFailed = false
        let result = Simulation.run(options) { if $0.hasSuffix("stays \(fault.rawValue)") { hasFailed = true } }
        #expect(hasFailed)
        #expect(result.violations == [])
    }
}
