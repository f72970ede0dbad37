// SPDX-License-Identifier: Apache-2.0

import Assembly
import BSON
import Environment
import Testing

@testable import Documents
@testable import Node
@testable import Simulator

extension SmallCluster {
    static let hour: Int64 = 3_600_000_000

    /// What a right clock shows.
    var present: Int64 { SimulatedClock.epoch + Int64(world.now / 1000) }

    func database(_ index: Int) throws -> Database { try #require(world.machines[index].process as? DatabaseProcess).database }

    /// How far the foremost hybrid clock is ahead of the present.
    func lead() throws -> Int64 { try world.machines.indices.map { try database($0).node.clock.now() - present }.max() ?? 0 }

    /// Sends a statement as a driver with a right clock does.
    @discardableResult
    func stamped(_ statement: String, of node: Int = 0) throws -> Answer {
        lastTimestamp = present
        return try ask(statement, of: node)
    }
}

/// A MongoDB driver's session, which passes the latest time of its replies to its next command.
final class CausalSession {
    private let cluster: SmallCluster
    private let id: Value
    var time: Int64 = 0

    init(_ cluster: SmallCluster, number: UInt8 = 1) {
        self.cluster = cluster
        id = ["id": .binary(subtype: 4, [UInt8](repeating: number, count: 16))]
    }

    /// Sends a command, and lets no time pass.
    func start(
        _ command: Document,
        in name: String,
        on node: Int,
        _ connection: ConnectionState = ConnectionState()
    ) throws -> Collected<Document?> {
        let database = try cluster.database(node)
        let body = command.appending(["$db": .string(name), "lsid": id, "$clusterTime": ["clusterTime": Value(clusterTime: time)]])
        let answer = Collected<Document?>(nil)
        Task(executorPreference: database.node.shards[0].executor) {
            let reply = await database.documents.run(CommandRequest(body: body), connection: connection)
            answer.change { $0 = reply }
        }
        return answer
    }

    @discardableResult
    func run(_ command: Document, in name: String = "k", on node: Int) throws -> Document {
        let connection = ConnectionState()
        let answer = try start(command, in: name, on: node, connection)
        _ = cluster.world.run(for: SimulatedTime.minute) { answer.value != nil }
        let reply = try #require(answer.value)
        try #require(reply.isSuccess, "\(reply.json)")
        let bits = try #require(connection.takeReplyTime())
        time = max(time, Int64(bits >> 32) * 1_000_000 + Int64(bits & 0xFFFF_FFFF))
        return reply
    }

    func insert(_ ids: Int..., in name: String = "k", on node: Int, with fields: Document = Document()) throws {
        let insert: Document = ["insert": "c", "documents": .array(ids.map { ["_id": .integer($0)] })]
        try run(insert.appending(fields), in: name, on: node)
    }

    /// The events of a database since a time. It starts the history.
    @discardableResult
    func events(since start: Int64? = nil, in name: String = "k", on node: Int = 0) throws -> [Document] {
        let options: Value = start.map { ["startAtOperationTime": Value(clusterTime: $0)] } ?? .document(Document())
        return try run(
            ["aggregate": 1, "pipeline": [["$changeStream": options]], "cursor": ["batchSize": 1000]],
            in: name,
            on: node
        ).batch
    }
}
