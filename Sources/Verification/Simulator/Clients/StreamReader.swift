// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Environment

/// Follows a change stream. It resumes on any node after an error, and sometimes without one.
final class StreamReader {
    /// MongoDB's `ChangeStreamHistoryLost`.
    private static let historyLost: Int64 = 286

    /// Nil until the stream is open.
    var token: Value?
    private(set) var events: [Document] = []
    /// A stream may end with an error after a node was lost, but must not skip events.
    private(set) var isHistoryLost: Bool = false
    private(set) var faults: [String] = []
    private let context: WorkloadContext
    /// Nil for the whole database.
    private let collection: String?
    private let client: CollectionClient
    private var random: SplitMix64
    private var cursor: (id: Int64, machine: Machine)?

    init(_ collection: String?, _ context: WorkloadContext) {
        (self.collection, self.context, random) = (collection, context, context.world.makeRandom())
        client = CollectionClient(collection ?? "$cmd.aggregate", context)
    }

    /// Reads one batch.
    func read(_ done: @escaping () -> Void) {
        let open = random.chance(0.1) ? nil : cursor
        let (machine, size) = (open?.machine ?? context.coordinator(), Value.integer([1, 3, 100][random.pick(0...2)]))
        let stage: Value = token.map { ["resumeAfter": $0] } ?? .document(Document())
        let command: Document = [
            "aggregate": collection.map(Value.string) ?? 1, "pipeline": [["$changeStream": stage]], "cursor": ["batchSize": size],
            "$db": .string(ReplicationChanges.keyspace),
        ]
        let request = open.map { client.getMore($0.id, ["batchSize": size, "maxTimeMS": 100]) } ?? ClientRequest(command: command)
        context.send(request.acceptingErrors, to: machine) { [self] outcome in
            cursor = nil
            if let reply = outcome.answer?.reply { take(reply, from: machine) }
            done()
        }
    }

    /// Reads until it has a certain event, or the history is lost.
    func read(through isLast: @escaping (Document) -> Bool, _ done: @escaping () -> Void) {
        if isHistoryLost || events.reversed().contains(where: isLast) { return done() }
        context.world.after(10 * SimulatedTime.millisecond) { [self] in read { [self] in read(through: isLast, done) } }
    }

    private func take(_ reply: Document, from machine: Machine) {
        // A first stream that has missed a write is opened again.
        if token == nil, reply["errmsg"]?.asString?.contains("this first stream") == true { return }
        if reply.errorCode == Self.historyLost, !isHistoryLost {
            isHistoryLost = true
            // A full disk keeps no dropped collection for its events (docs/internals/documents.md).
            let lacksDropped: Bool = reply["errmsg"]?.asString?.contains(".\(RenameWorkload.collection)\" is gone") == true
            let isExcused: Bool = lacksDropped && context.world.machines.contains(where: \.disk.hasBeenFilled)
            if context.operations.diskLostAt == nil, !isExcused { faults.append("the history is lost, and no disk: \(reply.json)") }
        }
        // A stream that has rightly ended owes no more events.
        if isHistoryLost || !reply.batch.isEmpty { context.reached.insert(.event) }
        guard reply.isSuccess else { return }
        cursor = reply.cursorID.map { ($0, machine) }
        events += reply.batch
        // Drivers resume from the batch's token, and applications from an event's.
        let eventToken = random.chance(0.5) ? reply.batch.last?["_id"] : nil
        guard let next = eventToken ?? reply["cursor"]?.asDocument?["postBatchResumeToken"] else {
            return faults.append("a batch has no resume token: \(reply.json)")
        }
        token = next
    }
}

extension Document {
    /// The `_id` of an event's document, if it is an integer.
    var eventKey: Int64? { self["documentKey"]?.asDocument?.integer("_id") }
}
