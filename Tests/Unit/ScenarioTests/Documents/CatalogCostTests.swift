// SPDX-License-Identifier: Apache-2.0

#if DEBUG
    import Assembly
    import BSON
    import Environment
    import Model
    import Node
    import Testing

    @testable import Simulator

    /// Counts the entries of the schema that all nodes visit for changes of the catalog.
    @Suite struct CatalogCostTests {
        private static let otherCount: Int = 500

        /// The least of several rounds, because some meet periodic work.
        private func visits(_ cluster: SmallCluster, prefix: String) throws -> Int {
            let session = CausalSession(cluster)
            let index: Value = ["key": ["owner": 1], "name": "owner", "unique": true]
            var least = Int.max
            for round in 0..<4 {
                let name = "\(prefix)\(round)"
                let count = Collected(0)
                let observer: @Sendable (Int) -> Void = { more in count.change { $0 += more } }
                try MapVisits.observer.withValue(observer) {
                    try session.run(["createIndexes": "c", "indexes": [index]], in: name, on: 0)
                    try session.insert(1, in: name, on: 0)
                    try session.run(["dropDatabase": 1], in: name, on: 0)
                }
                least = min(least, count.value)
            }
            return least
        }

        @Test(arguments: [1, 2]) func aChangeWalksNoOtherDatabases(nodeCount: Int) throws {
            let cluster = try SmallCluster(seed: 1, nodeCount: nodeCount, shardCount: 1)
            defer { cluster.world.end() }
            try cluster.ask("CREATE TABLE k.t (p int PRIMARY KEY)")
            let node = try cluster.database(0).node
            let columns = try #require(node.schema.table("k", "t")).columns
            let edits = (0..<Self.otherCount).flatMap { number -> [SchemaEdit] in
                let name = "other\(number)"
                let id = UUID(high: 1, low: UInt64(number))
                return [
                    .putKeyspace(
                        name: name,
                        replication: ["class": "SimpleStrategy", "replication_factor": "1"],
                        durableWrites: true
                    ),
                    .putTable(TableSchema(id: id, keyspace: name, name: "t", columns: columns, nextColumnID: 2)),
                ]
            }
            let isDone = Collected(false)
            node.changeSchema({ (_) throws(Never) in edits }, done: { _ in isDone.change { $0 = true } })
            _ = cluster.world.run(for: SimulatedTime.minute) { isDone.value }
            try #require(node.schema.keyspaces.count > Self.otherCount)
            for isColocated in [false, true] {
                node.colocatesNewKeyspaces.change { $0 = isColocated }
                let count = try visits(cluster, prefix: isColocated ? "colocated" : "spread")
                // A single walk over the keyspaces or the tables would exceed this.
                #expect(count > 0 && count < Self.otherCount)
            }
            // The keyspaces of dropped databases remain for a while, but are no load.
            try CausalSession(cluster).insert(1, in: "live", on: 0)
            #expect(node.schema.keyspaces["colocated0"]?.replication.colocation != nil)
            #expect(node.colocatedKeyspaces.counts(in: node.schema).values.reduce(0, +) == 1)
        }
    }
#endif
