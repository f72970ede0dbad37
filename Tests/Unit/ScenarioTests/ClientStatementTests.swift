// SPDX-License-Identifier: Apache-2.0

@testable import Simulator
import Testing

/// Statements with their values in them.
@Suite struct ClientStatementTests {
    private let name = "k.t"
    private let key = 7
    private let value: Int64 = -1

    @Test func numbersBecomeMarkersAndNamesStay() {
        let condition: ClientStatement = "WHERE p = \(key)"
        let statement: ClientStatement = "UPDATE \(name) SET v = \(value) \(condition)"
        #expect(statement.text == "UPDATE k.t SET v = ? WHERE p = ?")
        #expect(statement.values == [-1, 7])
        #expect(statement.description == "UPDATE k.t SET v = -1 WHERE p = 7")
    }

    private func answer(_ statement: ClientStatement, of cluster: SmallCluster) -> Answer? {
        let outcome = Box<RequestOutcome?>(nil)
        let client = SimulatedClient(cluster.world)
        client.send(ClientRequest(statement), to: cluster.world.machines[0]) { outcome.value = $0 }
        _ = cluster.world.run(for: SimulatedTime.minute) { outcome.value != nil }
        return outcome.value?.answer
    }

    @Test func nodesTakeTheValuesAsTheColumnsWantThem() throws {
        let cluster = try SmallCluster(seed: 5)
        try cluster.ask("CREATE TABLE k.t (p int PRIMARY KEY, v bigint, l list<int>)")
        #expect(answer("INSERT INTO k.t (p, v, l) VALUES (\(key), \(value), [\(key)])", of: cluster) != nil)
        let found = try #require(answer("SELECT v, l FROM k.t WHERE p = \(key)", of: cluster))
        #expect(found.integer(0, "v") == value)
        #expect(found.integers(0, "l") == [7])
    }
}
