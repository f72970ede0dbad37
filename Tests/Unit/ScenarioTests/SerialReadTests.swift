// SPDX-License-Identifier: Apache-2.0

import Model
@testable import Simulator
import Testing

/// Serial reads while others write, where the rows are on several nodes.
@Suite struct SerialReadTests {
    /// Sends conditional batches, one after the other, of which each sets two rows to a value of its own.
    private final class Writer {
        private let cluster: SmallCluster
        private let client: SimulatedClient
        private(set) var appliedCount = 0
        private var value = 0

        init(_ cluster: SmallCluster) {
            self.cluster = cluster
            client = SimulatedClient(cluster.world)
        }

        func go() {
            value += 1
            let updates = [1, 2].map { "UPDATE k.t SET v = \(value) WHERE p = 1 AND c = \($0) IF EXISTS;" }
            let batch = "BEGIN BATCH \(updates.joined(separator: " ")) APPLY BATCH"
            client.send(ClientRequest(ClientStatement(batch)), to: cluster.world.machines[0]) { [self] outcome in
                if outcome.answer?.isApplied == true { appliedCount += 1 }
                go()
            }
        }
    }

    /// In either order of the rows.
    @Test(arguments: ["ASC", "DESC"]) func aBatchIsSeenWholeOrNotAtAll(order: String) throws {
        let cluster = try SmallCluster(seed: 6)
        try cluster.ask("CREATE TABLE k.t (p int, c int, v int, PRIMARY KEY (p, c))")
        for c in 1...2 { try cluster.ask("INSERT INTO k.t (p, c, v) VALUES (1, \(c), 0)", .all) }
        let writer = Writer(cluster)
        writer.go()
        // With some seeds, the reader wins its first hundred rounds.
        for round in 0..<1000 where round < 100 || writer.appliedCount == 0 {
            let read = "SELECT v FROM k.t WHERE p = 1 AND c IN (1, 2) ORDER BY c \(order)"
            let rows = try cluster.ask(read, of: 1, .serial)
            #expect(rows.rows.count == 2)
            #expect(rows.integer(0, "v") == rows.integer(1, "v"))
        }
        #expect(writer.appliedCount > 0)
    }

    /// They don't all come with one promise.
    @Test func largeRowsAreAllFound() throws {
        let cluster = try SmallCluster(seed: 7)
        try cluster.ask("CREATE TABLE k.t (p int, c int, v text, PRIMARY KEY (p, c))")
        let text = String(repeating: "x", count: 2 << 20)
        for c in 1...4 { try cluster.ask("INSERT INTO k.t (p, c, v) VALUES (1, \(c), '\(text)')") }
        let rows = try cluster.ask("SELECT c FROM k.t WHERE p = 1 AND c IN (1, 2, 3, 4)", of: 1, .serial)
        #expect(rows.rows.indices.map { rows.integer($0, "c") } == [1, 2, 3, 4])
    }
}
