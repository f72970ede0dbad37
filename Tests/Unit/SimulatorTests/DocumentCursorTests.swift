// SPDX-License-Identifier: Apache-2.0

import Assembly
import BSON
import Environment
import Node
import Testing

@testable import Documents
@testable import Simulator

/// A lone node under virtual time, with a collection of ten documents.
private final class CursorFixture {
    let world: World = World(seed: 1)
    let session: Value = ["id": .binary(subtype: 4, [UInt8](repeating: 7, count: 16))]

    init() throws {
        try world.addMachine().start(shardCount: 1) { outside in
            try DatabaseProcess(outside, options: NodeOptions(dataDirectory: "/data", shardCount: 1), seeds: []) { _ in }
        }
        _ = world.run(for: SimulatedTime.minute) { [world] in (world.machines[0].process as? DatabaseProcess)?.isReady == true }
        try run(["insert": "c", "documents": .array((0..<10).map { ["_id": .integer($0)] })])
    }

    @discardableResult
    func run(_ command: Document, inSession: Bool = false, times: Int = 1) throws -> Document {
        let database: Database = try #require(world.machines[0].process as? DatabaseProcess).database
        let extra: [(String, Value)] = [("$db", "d")] + (inSession ? [("lsid", session)] : [])
        let body: Document = Document(command.map { ($0.name, $0.value) } + extra)
        let reply: Collected<Document?> = Collected(nil)
        Task(executorPreference: database.node.shards[0].executor) {
            for _ in 1..<times { _ = await database.run(CommandRequest(body: body)) }
            let last: Document = await database.run(CommandRequest(body: body))
            reply.change { $0 = last }
        }
        _ = world.run(for: SimulatedTime.minute) { reply.value != nil }
        return try #require(reply.value)
    }

    func open(inSession: Bool) throws -> Value {
        try #require(run(["find": "c", "batchSize": 1], inSession: inSession)["cursor"]?.asDocument?["id"])
    }

    func isOpen(_ cursor: Value, inSession: Bool) throws -> Bool {
        try run(["getMore": cursor, "collection": "c", "batchSize": 1], inSession: inSession)["code"] != 43
    }
}

@Suite struct DocumentCursorTests {
    @Test func aCursorLivesAsLongAsItsSession() throws {
        let node: CursorFixture = try CursorFixture()
        let (own, loose): (Value, Value) = (try node.open(inSession: true), try node.open(inSession: false))
        node.world.run(for: 20 * SimulatedTime.minute)
        #expect(try !node.isOpen(loose, inSession: false))
        try node.run(["refreshSessions": [node.session]])
        node.world.run(for: 20 * SimulatedTime.minute)
        try node.run(["ping": 1], inSession: true)
        node.world.run(for: 20 * SimulatedTime.minute)
        #expect(try node.isOpen(own, inSession: true))
        node.world.run(for: 32 * SimulatedTime.minute)
        #expect(try !node.isOpen(own, inSession: true))
    }

    @Test func aReadAtTheCursorLimitIsLabelledForARetryWithBackoff() throws {
        let reply: Document = try CursorFixture().run(
            ["listIndexes": "c", "cursor": ["batchSize": 0]],
            times: CursorRegistry.countMax + 1
        )
        #expect(reply["code"] == 365)
        #expect(reply["errorLabels"] == ["SystemOverloadedError", "RetryableError", "NoWritesPerformed"])
    }

    @Test func anOverloadedWriteIsRetriedOnlyIfItIsRetryable() {
        let error: DocumentError = DocumentError(.temporarilyUnavailable, "busy")
        #expect(error.reply()["errorLabels"] == ["SystemOverloadedError"])
        #expect(
            error.reply(isRetryableWrite: true)["errorLabels"] == [
                "RetryableWriteError", "SystemOverloadedError", "RetryableError",
            ]
        )
    }
}
