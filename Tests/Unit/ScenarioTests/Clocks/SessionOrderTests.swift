// SPDX-License-Identifier: Apache-2.0

import BSON
import Environment
import Testing

@testable import Documents
@testable import Node
@testable import Simulator

/// Five nodes, of which the last has a fast clock, and a session that changes its coordinator for each request.
@Suite struct SessionOrderTests {
    private static let fast = 4

    private func cluster(planted: PlantedBugs = []) throws -> (SmallCluster, CausalSession) {
        let cluster = try SmallCluster(seed: 3, nodeCount: 5, planted: planted)
        // With three replicas, a write passes its time to so many nodes that the next one rarely misses it.
        try cluster.ask("DROP KEYSPACE k")
        for name in ["k", "other"] {
            try cluster.ask("CREATE KEYSPACE \(name) WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}")
        }
        let session = CausalSession(cluster)
        for name in ["k", "other", "untracked"] { try session.run(["create": "c"], in: name, on: 0) }
        for name in ["k", "other"] { try session.events(in: name) }
        cluster.world.run(for: 5 * SimulatedTime.second)
        cluster.world.machines[Self.fast].clock.jump(microseconds: 400_000)
        return (cluster, session)
    }

    /// The ids that were inserted since a time, in the order of their events.
    private func order(since start: Int64, _ session: CausalSession) throws -> [Int64] {
        let events = try session.events(since: start, in: "k") + session.events(since: start, in: "other")
        let timed = events.map {
            ($0["clusterTime"]?.asClusterTime ?? 0, $0["documentKey"]?.asDocument?["_id"]?.asExactInt64 ?? -1)
        }
        return timed.sorted { $0 < $1 }.map(\.1)
    }

    private func orderOfWrites(planted: PlantedBugs, lead: Int64) throws -> [Int64] {
        let (cluster, session) = try cluster(planted: planted)
        let start = session.time + 1
        for round in 0..<24 {
            let id = 4 * round
            try cluster.database(Self.fast).node.clock.raise(to: cluster.present + Int64(round) * lead)
            if round % 2 == 0 {
                try session.insert(id, on: Self.fast)
            } else {
                let step: Document = ["txnNumber": .int64(Int64(round)), "autocommit": false]
                try session.insert(id, on: Self.fast, with: step.appending(["startTransaction": true]))
                try session.run(commit(step), in: "admin", on: Self.fast)
            }
            try session.insert(id, in: "untracked", on: (round + 1) % 4)
            try session.insert(id + 1, in: "other", on: round % 4)
            try session.insert(id + 2, id + 3, on: (round + 2) % 4)
        }
        return try order(since: start, session)
    }

    private func commit(_ step: Document) -> Document { (["commitTransaction": 1] as Document).appending(step) }

    /// A hybrid clock is further ahead than a client's time is trusted after a restart, or after an earlier release has run.
    @Test(arguments: [0, SmallCluster.hour])
    func writesKeepTheirOrder(lead: Int64) throws {
        #expect(try orderOfWrites(planted: [], lead: lead) == Array(0..<96))
    }

    @Test func thePlantedBugReordersThem() throws {
        #expect(try orderOfWrites(planted: [.reorderSession], lead: 0) != Array(0..<96))
    }

    @Test func aWriteFollowsWhatItsSessionHasRead() throws {
        let (cluster, reader) = try cluster()
        let writer = CausalSession(cluster, number: 2)
        let start = reader.time + 1
        for round in 0..<20 {
            try writer.insert(2 * round, on: Self.fast)
            let found = try reader.run(["find": "c", "filter": ["_id": .integer(2 * round)]], on: round % 4)
            #expect(found.batch.count == 1)
            try reader.insert(2 * round + 1, in: "other", on: (round + 1) % 4)
            cluster.world.run(for: SimulatedTime.second)
        }
        #expect(try order(since: start, reader) == Array(0..<40))
    }
}
