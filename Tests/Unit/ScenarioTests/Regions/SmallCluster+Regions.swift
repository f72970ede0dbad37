// SPDX-License-Identifier: Apache-2.0

import BSON
import Cluster
import Model
import Testing

@testable import Simulator

extension SmallCluster {
    static let roundTrip = 80 * SimulatedTime.millisecond

    /// Nodes at places such as "east/a", and the database `shop` with some replicas in each data center.
    static func spread(over places: [String], replicas: KeyValuePairs<String, Int>) throws -> SmallCluster {
        let locations = places.map { $0.split(separator: "/") }.map { NodeLocation(dataCenter: String($0[0]), rack: String($0[1])) }
        let cluster = try SmallCluster(seed: 1, nodeCount: places.count, shardCount: 1, locations: locations)
        let factors = replicas.map { "'\($0.key)': \($0.value)" }.joined(separator: ", ")
        try cluster.ask("CREATE KEYSPACE shop WITH replication = {'class': 'NetworkTopologyStrategy', \(factors)}")
        let link = LongLink(delay: roundTrip / 2, bandwidth: 1 << 30)
        cluster.world.network.longLink = { locations[$0.index].dataCenter == locations[$1.index].dataCenter ? nil : link }
        cluster.world.run(for: 5 * SimulatedTime.second)
        return cluster
    }

    /// The nanoseconds that something takes.
    func duration(of action: () throws -> Void) rethrows -> UInt64 {
        let start = world.now
        try action()
        return world.now - start
    }
}

extension CausalSession {
    /// Increments `n` in one document of `shop`.
    func update(
        _ collection: String,
        _ query: Value,
        isUpsert: Bool = false,
        on node: Int,
        with fields: Document = Document()
    ) throws {
        let statement: Value = ["q": query, "u": ["$inc": ["n": 1]], "upsert": .bool(isUpsert)]
        let command: Document = ["update": .string(collection), "updates": [statement]]
        #expect(try run(command.appending(fields), in: "shop", on: node).integer("n") == 1)
    }

    func insert(_ document: Value, into collection: String, on node: Int, with fields: Document = Document()) throws {
        let command: Document = ["insert": .string(collection), "documents": [document]]
        #expect(try run(command.appending(fields), in: "shop", on: node).integer("n") == 1)
    }
}
