// SPDX-License-Identifier: Apache-2.0

import BSON
import Cluster
import Environment
import Model
import Testing

@testable import ControlPlane
@testable import Node
@testable import Simulator

/// Finds the planted bugs that no workload does: one costs only progress, and the other needs a loss of acknowledged writes.
@Suite struct ScriptedBugTests {
    private let seeds: ClosedRange<UInt64> = 1...10
    private let insert: Document = ["insert": "c", "documents": .array((0..<12).map { ["_id": .integer($0)] })]

    private func watch(_ options: Document = Document()) -> Document {
        ["aggregate": "c", "pipeline": [["$changeStream": .document(options)]], "cursor": ["batchSize": 100]]
    }

    @Test func aSlowCoordinatorCommitsUnlessResolversDoNotAsk() throws {
        let found = try seeds.first {
            try slowCommit(seed: $0, planted: [.resolveWithoutAsking])["errorLabels"] == ["TransientTransactionError"]
        }
        let reply = try slowCommit(seed: #require(found), planted: [])
        #expect(reply.isSuccess, "\(reply.json)")
    }

    @Test func aStreamSkipsEventsOnlyIfAForcedRemovalKeepsTheHorizon() throws {
        let found = try seeds.first { try (1..<12).contains(resumption(seed: $0, planted: [.keepHorizonAfterForce]).batch.count) }
        let reply = try resumption(seed: #require(found), planted: [])
        #expect(reply.errorCode == 286, "expected ChangeStreamHistoryLost: \(reply.json)")
    }

    private func slowCommit(seed: UInt64, planted: PlantedBugs) throws -> Document {
        let cluster = try SmallCluster(seed: seed, planted: planted, isHeld: true)
        try #require(cluster.run(["create": "c"], in: "k").isSuccess)
        let session: Document = [
            "lsid": ["id": .binary(subtype: 4, [UInt8](repeating: 7, count: 16))], "txnNumber": .int64(1), "autocommit": false,
        ]
        try #require(cluster.run(insert.appending(session).appending(["startTransaction": true]), in: "k").isSuccess)
        cluster.world.machines[0].slowness = 30 * SimulatedTime.millisecond
        return try cluster.run((["commitTransaction": 1] as Document).appending(session), in: "admin")
    }

    /// Resumes a stream before twelve inserts, of which some are lost with their only replica.
    private func resumption(seed: UInt64, planted: PlantedBugs) throws -> Document {
        let cluster = try SmallCluster(seed: seed, planted: planted)
        try cluster.ask("CREATE KEYSPACE one WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}")
        try cluster.ask("DROP KEYSPACE k")
        try #require(cluster.run(["create": "c"], in: "one").isSuccess)
        let token = try #require(cluster.run(watch(), in: "one")["cursor"]?.asDocument?["postBatchResumeToken"])
        try #require(cluster.run(insert, in: "one").isSuccess)
        cluster.world.run(for: 10 * SimulatedTime.second)
        try #require(cluster.run(watch(["resumeAfter": token]), in: "one").batch.count == 12)
        try removeLastNodeByForce(cluster.world)
        return try cluster.run(watch(["resumeAfter": token]), in: "one")
    }

    private func removeLastNodeByForce(_ world: World) throws {
        let member = try #require((world.machines[0].process as? DatabaseProcess)?.node.member)
        let lost = try #require(member.coordinator.view.node(at: world.machines[2].address))
        world.machines[2].crash(.torn)
        world.run(for: 40 * SimulatedTime.second)
        member.removeNode(lost) { #expect($0 == nil) }
        _ = world.run(for: SimulatedTime.minute) { member.coordinator.view.node(lost)?.state == .leaving }
        // It is refused if the removal ends by itself first.
        member.forceRemoval { _ in }
        world.run(for: 10 * SimulatedTime.second)
        try #require(member.coordinator.view.node(lost)?.state == .left)
    }
}
