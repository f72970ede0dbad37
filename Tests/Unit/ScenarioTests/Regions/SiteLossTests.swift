// SPDX-License-Identifier: Apache-2.0

import BSON
import Cluster
import Model
import Testing

@testable import Simulator

/// Whole zones and data centers fail at once.
@Suite struct SiteLossTests {
    private func loseEachSite(of places: [String], replicas: KeyValuePairs<String, Int>, site: (String) -> Substring) throws {
        let cluster = try SmallCluster.spread(over: places, replicas: replicas)
        defer { cluster.world.end() }
        let session = CausalSession(cluster)
        try session.insert(["_id": 1, "n": 0], into: "orders", on: 0)
        for (round, name) in Set(places.map(site)).sorted().enumerated() {
            let lost = cluster.world.machines.filter { site(places[$0.index]) == name }
            for machine in lost { machine.crash(.none) }
            let survivor = try #require(cluster.world.machines.first { $0.isUp }).index
            cluster.world.run(for: 25 * SimulatedTime.second)
            try session.update("orders", ["_id": 1, "n": .integer(round)], on: survivor)
            try session.insert(["_id": 1], into: "without_\(name)", on: survivor)
            for machine in lost { try cluster.start(machine) }
            cluster.world.run(for: 15 * SimulatedTime.second)
        }
    }

    @Test func anyOfThreeDataCentersCanFail() throws {
        let places = ["east/a", "east/b", "east/c", "west/a", "west/b", "north/a"]
        try loseEachSite(of: places, replicas: ["east": 2, "west": 2, "north": 1]) { $0.split(separator: "/")[0] }
    }

    @Test func anyOfThreeUnequalZonesCanFail() throws {
        try loseEachSite(of: ["east/a", "east/a", "east/a", "east/b", "east/c"], replicas: ["east": 3]) {
            $0.split(separator: "/")[1]
        }
    }

    @Test(arguments: [Fault.Reach.zone, .dataCenter]) func noTransactionIsLostWithASite(reach: Fault.Reach) throws {
        var options = SimulationOptions(seed: 1, nodeCount: 5)
        (options.dataCenterCount, options.duration, options.workloads) = (2, 4 * SimulatedTime.second, [.bank])
        options.schedule = try FaultSchedule(text: "2.000s crash node=0 for=0.500s kept=torn reach=\(reach.rawValue)")
        let result = Simulation.run(options)
        #expect(result.violations == [])
        // Each node starts at the beginning and near the end.
        #expect(result.starts == 10 + (reach == .zone ? 2 : 3))
    }
}
