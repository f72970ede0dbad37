// SPDX-License-Identifier: Apache-2.0

import BSON
import Environment
import Testing

@testable import Simulator

@Suite struct MissedCreationTests {
    @Test func aNodeThatHasMissedACollectionDoesNotTakeItForEmpty() throws {
        let cluster = try SmallCluster(seed: 1)
        defer { cluster.world.end() }
        let client = SimulatedClient(cluster.world)
        client.timeout = SimulatedTime.minute
        func ask(_ command: Document) throws -> Document {
            let reply = Box<Document?>(nil)
            let request = ClientRequest(command: command).adding(["$db": "k"]).acceptingErrors
            client.send(request, to: cluster.world.machines[2]) { reply.value = $0.answer?.reply }
            _ = cluster.world.run(for: SimulatedTime.minute) { reply.value != nil }
            return try #require(reply.value)
        }
        // The feature level has risen by then.
        cluster.world.run(for: 10 * SimulatedTime.second)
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
