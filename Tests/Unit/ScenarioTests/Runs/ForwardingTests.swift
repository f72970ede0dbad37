// SPDX-License-Identifier: Apache-2.0

import Cluster
import Model
import Node
import Testing

@testable import Simulator

/// Node 0 coordinates the writes of one partition, whose other replicas are the nodes 1 to 3 in another data center.
@Suite final class ForwardingTests {
    private static let valueSize: Int = 2000
    private let world: World = World(seed: 5)
    private let cluster: OperatedCluster
    private var row: Int = 0
    /// The bytes of requests that have crossed since the last write began.
    private var crossedBytes: Int = 0
    private var relay: Int = 0

    init() throws {
        cluster = OperatedCluster(world, planted: [])
        cluster.isLone = false
        cluster.repairsBySchedule = false
        for dataCenter in ["near", "far", "far", "far"] { try cluster.add(in: dataCenter) }
        try cluster.execute("CREATE KEYSPACE k WITH replication = {'class': 'NetworkTopologyStrategy', 'near': 1, 'far': 3}")
        try cluster.execute("CREATE TABLE k.t (p int, c int, v text, PRIMARY KEY (p, c)) WITH speculative_retry = 'NONE'")
        try cluster.settle()
        let kinds = [MessageKind.write, .paxos, .forward].map(\.rawValue)
        world.network.routeObserver = { [unowned self] sender, receiver, message in
            guard sender == 0, kinds.contains(message[1]) else { return }
            crossedBytes += message.count
            if message[1] == MessageKind.forward.rawValue { relay = receiver }
        }
    }

    deinit {
        world.network.routeObserver = nil
        world.end()
    }

    /// How often the last value has crossed.
    private var crossings: Int { crossedBytes / Self.valueSize }

    /// Writes a new row, and returns whether that was acknowledged.
    private func write(at level: Consistency, _ condition: String) throws -> Bool {
        row += 1
        crossedBytes = 0
        let value = String(repeating: "v", count: Self.valueSize)
        var request = ClientRequest("INSERT INTO k.t (p, c, v) VALUES (1, \(row), '\(value)') \(condition)", consistency: level)
        request.serialConsistency = .localSerial
        var outcome: RequestOutcome?
        cluster.client.send(request, to: world.machines[0]) { outcome = $0 }
        try cluster.wait(for: "the write") { outcome != nil }
        return outcome?.answer != nil
    }

    /// A read at ONE asks only the node itself, and repairs nothing.
    private func haveAllRows(_ nodes: [Int]) throws -> Bool {
        try nodes.allSatisfy {
            try cluster.execute("SELECT c FROM k.t WHERE p = 1", at: .one, on: world.machines[$0]).rows.count == row
        }
    }

    @Test(arguments: ["", "IF NOT EXISTS"])
    func aWriteCrossesOnceAndOutlastsItsRelay(condition: String) throws {
        #expect(try write(at: .all, condition))
        #expect(try haveAllRows([1, 2, 3]))
        world.run(for: 4 * SimulatedTime.second)
        try #require(crossings == 1)
        let first = relay
        let others = [1, 2, 3].filter { $0 != first }

        // The relay cannot reach one replica.
        world.network.cut(from: first, to: others[0])
        #expect(try write(at: .localQuorum, condition))
        world.run(for: SimulatedTime.second)
        #expect(try haveAllRows([1, 2, 3]) && crossings == 2)
        world.network.mendAll()

        // The relay hangs, and the next write takes another.
        world.machines[first].hang()
        #expect(try write(at: .eachQuorum, condition))
        #expect(try haveAllRows(others))
        world.run(for: SimulatedTime.second)
        #expect(try write(at: .eachQuorum, condition) && relay != first)

        // A relay's answer counts for itself alone.
        #expect(try !write(at: .all, condition))

        // The node loses the messages that it has not read, and gets them as hints.
        world.machines[first].stop()
        try cluster.start(world.machines[first])
        try cluster.settle()
        try cluster.wait(for: "the hints") {
            world.run(for: SimulatedTime.second)
            return try haveAllRows([first])
        }

        // The relay has died, which the coordinator does not know yet.
        world.machines[first].stop()
        #expect(try write(at: .eachQuorum, condition) && relay == first)
        #expect(try haveAllRows(others))
    }
}
