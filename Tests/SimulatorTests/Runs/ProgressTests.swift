// SPDX-License-Identifier: Apache-2.0

import BSON
import Environment
import Testing

@testable import Simulator

/// Acknowledges every command but one.
private final class Refuser: ClientService {
    let isReady = true
    private let refused: String

    init(_ refused: String) { self.refused = refused }

    func answer(_ request: ClientRequest, _ completion: @escaping @Sendable (RequestOutcome) -> Void) {
        completion(request.command?[refused] == nil ? .answer(Answer(reply: ["ok": 1.0, "n": 1])) : .unknown("refused"))
    }
}

@Suite struct ProgressTests {
    @Test(arguments: [("nothing", []), ("commitTransaction", ["transaction"]), ("create", ["setup"])] as [(String, [String])])
    func workThatNeverSucceedsIsNamed(refused: String, unfinished: [String]) throws {
        let world = World(seed: 1)
        defer { world.end() }
        try world.addMachine().start(shardCount: 1) { _ in Refuser(refused) }
        let operations = ClusterOperations(world, nodeCount: 1, dataCenterCount: 1)
        let driver = WorkloadDriver(
            .append,
            WorkloadContext(world, SimulatedClient(world), operations, nodeCount: 1, FaultSchedule())
        )
        driver.setUp()
        driver.enter(.working(pause: 100))
        world.run(for: 5 * SimulatedTime.second)
        driver.enter(.checkingProgress)
        // Earlier work does not count.
        #expect(!driver.unfinished.isEmpty)
        world.run(for: 10 * SimulatedTime.second)
        #expect(driver.unfinished == unfinished)
    }

    @Test func timeSlicesExpireOnlyUnderPreemption() {
        var options = SimulationOptions(seed: 1, nodeCount: 1)
        options.duration = 3 * SimulatedTime.second
        options.workloads = [.document]
        options.load = 4
        options.schedule = FaultSchedule()
        #expect(Simulation.run(options).offShard == 0)
        options.schedule = FaultSchedule([Fault(time: 0, kind: .preemption, duration: 3000, amount: 200)])
        let result = Simulation.run(options)
        #expect(result.offShard > 0)
        #expect(result.violations == [])
    }

    @Test func aHungProcessRunsItsJobsInOrderWhenItResumes() throws {
        let world = World(seed: 1)
        defer { world.end() }
        let machine = world.addMachine()
        let ran = Box<[Int]>([])
        try machine.start(shardCount: 1) { outside in
            for number in 0..<5 { outside.shards[0].schedule(after: UInt64(number) * 1000) { ran.value.append(number) } }
            return Refuser("")
        }
        machine.hang()
        world.run(for: SimulatedTime.second)
        #expect(ran.value == [])
        machine.resume()
        world.run(for: SimulatedTime.second)
        #expect(ran.value == [0, 1, 2, 3, 4])
    }
}
