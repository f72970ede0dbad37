// SPDX-License-Identifier: Apache-2.0

import Model
import Testing

@testable import Simulator

/// Plain CQL at QUORUM, with three replicas.
extension OperationCostTests {
    @Test(arguments: [(3, 1), (3, 8), (3, 32), (6, 8), (24, 1)]) func plainCQL(nodes: Int, shards: Int) throws {
        let cluster = try SmallCluster(seed: 1, nodeCount: nodes, shardCount: shards)
        defer { cluster.world.end() }
        try cluster.ask("CREATE TABLE k.t (p int, c int, v int, PRIMARY KEY (p, c))")
        try cluster.ask("CREATE INDEX ON k.t (v) USING 'sai'")
        func cost(_ statement: String) throws -> OperationCost {
            try OperationCost.measure(in: cluster.world, count: 5) { _ in try cluster.ask(statement, pageSize: 5000) }
        }
        func insert(_ p: Int, _ c: Int) -> String { "INSERT INTO k.t (p, c, v) VALUES (\(p), \(c), \(c));" }
        for p in 0..<10 { try cluster.ask(insert(p, 0), .all) }
        let tenKeys = "SELECT * FROM k.t WHERE p IN (0, 1, 2, 3, 4, 5, 6, 7, 8, 9)"
        let tenRows = (0..<10).map { insert(1, $0) }.joined()

        let write = try cost(insert(1, 0))
        // A coordinator that is no replica asks one more node in each round.
        let extra = nodes > 3 && write.messages[0] == 6 ? 2 : 0
        write.expect(syncs: 3, messages: 4 + extra, logBytes: 231)
        try cost("BEGIN BATCH \(tenRows) APPLY BATCH").expect(syncs: 3, messages: 4 + extra, logBytes: 1338)
        // The first rounds ask all replicas, until the fastest ones are known.
        let conditional = "UPDATE k.t SET v = 2 WHERE p = 1 AND c = 1 IF EXISTS"
        for _ in 0..<8 { try cluster.ask(conditional) }
        try cost(conditional).expect(syncs: 7, messages: 8 + 3 * extra, logBytes: 1444)
        try cost("SELECT * FROM k.t WHERE p = 1 AND c = 0").expect(syncs: 0, messages: 2 + extra, logBytes: 0)
        for query in [tenKeys, "\(tenKeys) AND c = 0"] {
            // In a larger cluster, the number of nodes that have the keys depends on the drawn tokens.
            let read = try cost(query)
            let most = nodes == 3 ? 2 : 2 * min(nodes - 1, 15)
            read.expect(syncs: 0, messages: min(read.messages.sorted()[2], most), logBytes: 0)
        }
        if nodes == 3 { try cost("SELECT * FROM k.t WHERE v = 0").expect(syncs: 0, messages: 2, logBytes: 0) }
    }
}
