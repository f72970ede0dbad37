// SPDX-License-Identifier: Apache-2.0

import Model
import Node
@testable import Simulator
import Testing

/// What `system_distributed.view_build_status` says in a cluster.
@Suite struct ViewStatusTests {
    private func makeView(on column: String, _ cluster: SmallCluster) throws {
        try cluster.ask(
            "CREATE MATERIALIZED VIEW IF NOT EXISTS k.by_\(column) AS SELECT * FROM k.t"
                + " WHERE \(column) IS NOT NULL AND p IS NOT NULL PRIMARY KEY (\(column), p)"
        )
        cluster.world.run(for: 10 * SimulatedTime.second)
    }

    /// By the nodes' numbers, what one of them says of each.
    private func status(of view: String, by node: Int, _ cluster: SmallCluster) throws -> [String?] {
        let answer = try cluster.ask(
            "SELECT host_id, status FROM system_distributed.view_build_status"
                + " WHERE keyspace_name = 'k' AND view_name = '\(view)'",
            of: node
        )
        return cluster.world.machines.map { machine in
            let id = (machine.process as? DatabaseProcess)?.node.hostID.bytes
            return answer.rows.indices.first { answer.value($0, "host_id") == id }.flatMap { answer.text($0, "status") }
        }
    }

    @Test func everyNodeTellsOfAll() throws {
        let cluster = try SmallCluster(seed: 5)
        try cluster.ask("CREATE TABLE k.t (p int PRIMARY KEY, v int, w int)")
        try makeView(on: "v", cluster)
        for node in 0..<3 {
            #expect(try status(of: "by_v", by: node, cluster) == ["SUCCESS", "SUCCESS", "SUCCESS"])
        }
        cluster.isolate(2)
        try makeView(on: "w", cluster)
        #expect(try status(of: "by_w", by: 1, cluster) == ["SUCCESS", "SUCCESS", "STARTED"])
        cluster.isolate(nil)
        cluster.world.run(for: 20 * SimulatedTime.second)
        #expect(try status(of: "by_w", by: 1, cluster) == ["SUCCESS", "SUCCESS", "SUCCESS"])
    }
}
