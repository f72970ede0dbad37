// SPDX-License-Identifier: Apache-2.0

@testable import Simulator
import Testing

/// What a refused conditional write answers when the rows are on several nodes.
@Suite struct ConditionAnswerTests {
    private func answer(_ statement: ClientStatement, of cluster: SmallCluster) -> Answer? {
        let outcome = Box<RequestOutcome?>(nil)
        let client = SimulatedClient(cluster.world)
        client.send(ClientRequest(statement), to: cluster.world.machines[0]) { outcome.value = $0 }
        _ = cluster.world.run(for: SimulatedTime.minute) { outcome.value != nil }
        return outcome.value?.answer
    }

    @Test func refusalByStaticColumnsShowsTheFirstRow() throws {
        let cluster = try SmallCluster(seed: 9)
        try cluster.ask("CREATE TABLE k.t (p int, c int, v int, s int STATIC, PRIMARY KEY (p, c))")
        let gone = try #require(answer("UPDATE k.t SET s = 1 WHERE p = 1 IF s = 5", of: cluster))
        #expect(gone.isApplied == false)
        #expect(gone.columns == ["[applied]"])

        #expect(answer("INSERT INTO k.t (p, c, v) VALUES (1, 2, 3)", of: cluster) != nil)
        let there = try #require(answer("UPDATE k.t SET s = 1 WHERE p = 1 IF s = 5", of: cluster))
        #expect(there.isApplied == false)
        #expect(there.columns == ["[applied]", "s"])
        let row = try #require(answer("UPDATE k.t SET s = 1 WHERE p = 1 IF EXISTS", of: cluster))
        #expect(row.integer(0, "c") == 2)
    }
}
