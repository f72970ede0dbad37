// SPDX-License-Identifier: Apache-2.0

import BSON
import Environment
import Testing

@testable import Simulator

@Suite struct MissedCreationTests {
    private let cluster: SmallCluster
    private let client: SimulatedClient

    init() throws {
        cluster = try SmallCluster(seed: 1)
        client = SimulatedClient(cluster.world)
        client.timeout = SimulatedTime.minute
        // The feature level has risen by then.
        cluster.world.run(for: 10 * SimulatedTime.second)
    }

    /// Asks the node that misses the creation.
    private func ask(_ command: Document) throws -> Document {
        let reply = Box<Document?>(nil)
        let request = ClientRequest(command: command).adding(["$db": "k"]).acceptingErrors
        client.send(request, to: cluster.world.machines[2]) { reply.value = $0.answer?.reply }
        _ = cluster.world.run(for: SimulatedTime.minute) { reply.value != nil }
        return try #require(reply.value)
    }

    @Test func aStreamDoesNotTakeANewCollectionForDropped() throws {
        defer { cluster.world.end() }
        func watch(_ options: Value) throws -> Document {
            try ask(["aggregate": 1, "pipeline": [["$changeStream": options]], "cursor": ["batchSize": 10]])
        }
        try #require(cluster.run(["insert": "old", "documents": [["_id": 1]]], in: "k").isSuccess)
        let token = try #require(watch(.document(Document()))["cursor"]?.asDocument?["postBatchResumeToken"])
        cluster.world.run(for: 5 * SimulatedTime.second)
        cluster.world.machines[2].isStale = true
        try #require(cluster.run(["insert": "c", "documents": [["_id": 2]]], in: "k").isSuccess)
        let refusal = try watch(["resumeAfter": token]).json
        #expect(refusal.contains("does not have the cluster's latest schema yet"))
        cluster.world.machines[2].isStale = false
        cluster.world.run(for: 5 * SimulatedTime.second)
        #expect(try watch(["resumeAfter": token]).batch.map(\.eventKey) == [2])
    }

    /// It answers before the change, and would then acknowledge writes that have no events, and that no transaction notices.
    @Test(arguments: ["cdc = true", "transactional_mode = 'full'"])
    func trackingIsNotAcknowledgedWhileANodeMissesIt(option: String) throws {
        defer { cluster.world.end() }
        func alter(_ change: String, through node: Int) throws -> RequestOutcome {
            let outcome = Box<RequestOutcome?>(nil)
            let request = ClientRequest(ClientStatement("ALTER TABLE k.\(change)"), timestamp: cluster.lastTimestamp + 1)
            client.send(request, to: cluster.world.machines[node]) { outcome.value = $0 }
            _ = cluster.world.run(for: SimulatedTime.minute) { outcome.value != nil }
            return try #require(outcome.value)
        }
        try cluster.ask("CREATE TABLE k.first (p int PRIMARY KEY) WITH \(option)")
        try cluster.ask("CREATE TABLE k.t (p int PRIMARY KEY)")
        cluster.world.machines[2].isStale = true
        for node in [0, 0, 1] { #expect("\(try alter("t WITH \(option)", through: node))".contains("it may bypass")) }
        #expect(try alter("t WITH comment = 'other'", through: 0).answer != nil)
        #expect(try alter("first WITH \(option)", through: 0).answer != nil)
        cluster.world.machines[2].isStale = false
        cluster.world.run(for: 5 * SimulatedTime.second)
        #expect(try alter("t WITH \(option)", through: 0).answer != nil)
    }

    @Test func aNodeThatHasMissedACollectionDoesNotTakeItForEmpty() throws {
        defer { cluster.world.end() }
        #expect(try ask(["find": "c"]).isSuccess)
        cluster.world.machines[2].isStale = true
        try #require(cluster.run(["insert": "c", "documents": [["_id": 1]]], in: "k").isSuccess)
        let commands: [Document] = [
            ["find": "c"], ["count": "c"], ["delete": "c", "deletes": [["q": ["_id": 1], "limit": 1]]],
            ["update": "c", "updates": [["q": ["_id": 1], "u": ["$set": ["v": 1]]]]],
        ]
        for command in commands { #expect(try !ask(command).isSuccess, "\(command.json)") }
        #expect(try ask(["find": "c", "$readPreference": ["mode": "nearest"]]).isSuccess)
        cluster.world.machines[2].isStale = false
        cluster.world.run(for: 5 * SimulatedTime.second)
        #expect(try ask(["find": "c"]).found.count == 1)
    }
}
