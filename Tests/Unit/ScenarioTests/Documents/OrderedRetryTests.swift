// SPDX-License-Identifier: Apache-2.0

import BSON
import Environment
import Testing

@testable import Simulator

/// Two attempts of an ordered command run at once, and each may stop the other's statement.
@Suite struct OrderedRetryTests {
    /// The first statement fails, by a type mismatch or by a duplicate key. The second attempt starts at every stage of the first.
    @Test(arguments: [["$inc": ["v": 1]], ["$set": ["u": "taken"]]] as [Value])
    func nothingIsAppliedBehindAFailure(change: Value) throws {
        let cluster = try SmallCluster(seed: 1)
        defer { cluster.world.end() }
        let index: Value = ["key": ["u": 1], "name": "u", "unique": true]
        try #require(cluster.run(["createIndexes": "c", "indexes": [index]], in: "k").isSuccess)
        let documents: [Value] = [
            ["_id": 0, "u": "taken"], ["_id": 1, "u": 1, "v": "text"], ["_id": 2, "u": 2], ["_id": 3, "u": 3],
        ]
        try #require(cluster.run(["insert": "c", "documents": .array(documents)], in: "k").isSuccess)
        let statements: Value = [
            ["q": ["_id": ["$gte": 1, "$lte": 1]], "u": change],
            ["q": ["_id": 2], "u": ["$inc": ["wrong": 1]]],
            ["q": ["_id": ["$gte": 3, "$lte": 3]], "u": ["$inc": ["wrong": 1]]],
        ]
        let client = SimulatedClient(cluster.world)
        for round in 0..<12 {
            let session: Value = ["id": .binary(subtype: 4, [UInt8](repeating: UInt8(round), count: 16))]
            let command: Document = ["update": "c", "updates": statements, "lsid": session, "txnNumber": .int64(1), "$db": "k"]
            let replies = Box<[Document?]>([])
            for node in 0...1 {
                cluster.world.after(UInt64(node * round) * SimulatedTime.millisecond) {
                    client.send(ClientRequest(command: command), to: cluster.world.machines[node]) {
                        replies.value.append($0.answer?.reply)
                    }
                }
            }
            try #require(cluster.world.run(for: SimulatedTime.minute) { replies.value.count == 2 })
            for reply in replies.value {
                #expect(reply?.integer("n") == 0 && reply?.errorCode != nil, "\(reply?.json ?? "no reply")")
            }
        }
        #expect(try cluster.run(["find": "c", "filter": ["wrong": ["$exists": true]]], in: "k").found.map(\.json) == [])
    }
}
