// SPDX-License-Identifier: Apache-2.0

import CQL
import CQLProtocol
import Environment
import Model
@testable import Node
@testable import Simulator
import Testing

/// Requests that say what time it is, where the rows are on several nodes.
@Suite struct RequestTimeTests {
    @Test(arguments: ["UPDATE k.t SET v = 2 WHERE p = 1 IF v = 1", "UPDATE k.t SET l[0] = 2 WHERE p = 1"])
    func whatHasNotExpiredByTheTimeOfTheRequestIsThereForWritesThatReadFirst(statement: String) throws {
        let cluster = try SmallCluster(seed: 11)
        try cluster.ask("CREATE TABLE k.t (p int PRIMARY KEY, v int, l list<int>)")
        let node = try #require(cluster.world.machines[0].process as? DatabaseProcess).node
        let now = Int32(truncatingIfNeeded: node.environment.clock.secondsSinceEpoch())
        try cluster.ask("INSERT INTO k.t (p, v, l) VALUES (1, 1, [1]) USING TTL 20")
        cluster.world.run(for: SimulatedTime.minute)
        let processor = QueryProcessor(node: node, system: SystemContext(hostID: node.hostID))
        let outcome = Box<StatementOutcome?>(nil)
        let home = node.shards[0]
        home.executor.execute {
            let parameters = QueryParameters(consistency: .quorum, nowInSeconds: now)
            processor.query(statement, parameters, StatementOrigin(shard: home)) { outcome.value = $0 }
        }
        _ = cluster.world.run(for: SimulatedTime.minute) { outcome.value != nil }
        let result = try #require(outcome.value).result.get()
        if case .rows(let rows) = result { #expect(rows.arrays == [[[1]]]) }
    }

    /// All rows that the time can name are there. They are read from other nodes, which takes a while.
    @Test func aKeyWithTheTimeInItIsThatOfTheRowThatWasRead() throws {
        let cluster = try SmallCluster(seed: 12)
        try cluster.ask("CREATE TABLE k.t (p int, c bigint, PRIMARY KEY (p, c))")
        for c in 0..<10 { try cluster.ask("INSERT INTO k.t (p, c) VALUES (1, \(c))") }
        let insert = "INSERT INTO k.t (p, c) VALUES (1, to_unix_timestamp(now()) % 10) IF NOT EXISTS"
        let client = SimulatedClient(cluster.world)
        for request in [
            ClientRequest(ClientStatement(insert)),
            ClientRequest(ClientStatement("BEGIN BATCH " + insert + "; APPLY BATCH")),
            ClientRequest(batch: [ClientStatement(insert)], timestamp: nil),
        ] {
            for _ in 0..<40 {
                let outcome = Box<RequestOutcome?>(nil)
                client.send(request, to: cluster.world.machines[0]) { outcome.value = $0 }
                _ = cluster.world.run(for: SimulatedTime.minute) { outcome.value != nil }
                #expect(outcome.value?.answer?.isApplied == false)
            }
        }
    }
}
