// SPDX-License-Identifier: Apache-2.0

import BSON
import Environment
import Testing

@testable import Node
@testable import Simulator

/// Many clients start the history of one database at once, through nodes that are all far apart.
@Suite final class RacingStartTests {
    private static let watch: Document = ["aggregate": 1, "pipeline": [["$changeStream": [:]]], "cursor": [:]]
    private let cluster: SmallCluster
    private let session: CausalSession

    init() throws {
        cluster = try .spread(over: ["east/a", "west/a", "north/a"], replicas: ["east": 1, "west": 1, "north": 1])
        session = CausalSession(cluster)
        try session.insert(["_id": "tea", "n": 0], into: "stock", on: 0)
        // A write that changes nothing leaves its promise open, so each start must settle this document.
        try session.run(["update": "stock", "updates": [["q": ["_id": "tea"], "u": ["$set": ["n": 0]]]]], in: "shop", on: 0)
    }

    deinit { cluster.world.end() }

    @Test func allStreamsOpenAndWritesGoOn() throws {
        let streams = try (0..<60).map { try session.start(Self.watch, in: "shop", on: $0 % 3) }
        let begun = cluster.world.now
        var count: Int64 = 0
        while streams.contains(where: { $0.value == nil }) {
            try #require(cluster.world.now < begun + 10 * SimulatedTime.second)
            try session.update("stock", ["_id": "tea"], on: Int(count % 3))
            count += 1
        }
        #expect(streams.allSatisfy { $0.value?.isSuccess == true })
        #expect(try session.run(["find": "stock"], in: "shop", on: 0).batch.first?.integer("n") == count)
    }

    @Test func aCallerThatWaitsForAnotherRoundKeepsItsDeadline() throws {
        let node = try cluster.database(0).node
        let table = try #require(node.schema.keyspaces["shop"]?.tables["stock"])
        let outcomes = Collected<[Int: Bool]>([:])
        for (number, milliseconds) in [10_000, 120, 10_000].enumerated() {
            var proxy = node.proxy
            proxy.deadline = node.environment.clock.monotonicNanoseconds() + UInt64(milliseconds) * SimulatedTime.millisecond
            Task(executorPreference: node.shards[0].executor) { [proxy] in
                let isSettled = (try? await proxy.settleWrites(to: table)) != nil
                outcomes.change { $0[number] = isSettled }
            }
        }
        cluster.world.run(for: 130 * SimulatedTime.millisecond)
        #expect(outcomes.value == [1: false])
        cluster.world.run(for: SimulatedTime.second)
        #expect(outcomes.value == [0: true, 1: false, 2: true])
    }
}
