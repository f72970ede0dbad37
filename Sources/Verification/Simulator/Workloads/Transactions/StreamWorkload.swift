// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Environment

/// Two readers follow a collection's change stream, and resume it on any node, while plain writes and transactions change it.
///
/// Each write stores its number in `mark` and increments the document's `version`. Both readers get the same events. These hold every
/// acknowledged write once and in order, with those of a transaction adjacent, and their replay equals the collection.
final class StreamWorkload: Workload {
    static let name: String = "stream"

    private static let documentCount: Int = 4
    /// The `_id` of the document that is written last.
    private static let lastKey: Int64 = -1

    /// A document's fields. Both are nil after a deletion.
    private struct Change: Equatable {
        let key: Int64?
        let mark: Int64?
        let version: Int64?

        init(key: Int64?, _ fields: Document?) {
            (self.key, mark, version) = (key, fields?.integer("mark"), fields?.integer("version"))
        }

        init(event: Document) {
            let fields = event["fullDocument"] ?? event["updateDescription"]?.asDocument?["updatedFields"]
            self.init(key: event.eventKey, fields?.asDocument)
        }
    }

    private struct Write {
        let keys: [Int64]
        let called: UInt64
        var transaction: SimulatedTransaction?
        var acknowledged: UInt64?

        var returned: UInt64? { transaction?.returned ?? acknowledged }
    }

    let sessionCount: Int = 5
    let pauseFactor: Int = 2
    let preparation: [String] = []
    private(set) var violations: [Violation] = []
    var undecided: Int { isHistoryLost || writes.isEmpty || !context.keepsReceipts ? 1 : 0 }
    private let context: WorkloadContext
    private let client: CollectionClient
    private var random: SplitMix64
    /// The first sessions read, and the others write.
    private let readers: [StreamReader]
    /// By their marks.
    private var writes: [Write] = []
    private var isHistoryLost: Bool { readers.contains(where: \.isHistoryLost) }

    init(_ context: WorkloadContext) {
        self.context = context
        client = CollectionClient("streamed", context)
        random = context.world.makeRandom()
        readers = [StreamReader(client.collection, context), StreamReader(client.collection, context)]
    }

    var setupCommands: [ClientRequest] { [client.request("create")] }

    func step(_ session: Int, _ done: @escaping () -> Void) {
        // Nothing is written before the first reader has opened the stream.
        guard session == 0 || readers[0].token != nil else { return done() }
        if session < readers.count { return read(session, done) }
        let key = Int64(random.pick(0...Self.documentCount - 1))
        switch random.pick(0...9) {
        case 0: context.send(client.delete(["_id": .int64(key)], isRetryable: random.chance(0.5))) { _ in done() }
        case 1...3:
            writeInTransaction([key, (key + Int64(random.pick(1...Self.documentCount - 1))) % Int64(Self.documentCount)], done)
        default: write(key) { _ in done() }
        }
    }

    private func update(_ key: Int64, mark: Int, isRetryable: Bool) -> ClientRequest {
        let change: Value = ["$set": ["mark": .integer(mark)], "$inc": ["version": 1]]
        return client.update(["_id": .int64(key)], change, upsert: true, isRetryable: isRetryable)
    }

    /// `done` gets whether the write was acknowledged.
    private func write(_ key: Int64, _ done: @escaping (Bool) -> Void) {
        let mark = writes.count
        writes.append(Write(keys: [key], called: context.now))
        context.send(update(key, mark: mark, isRetryable: random.chance(0.5))) { [self] outcome in
            if outcome.answer?.reply?.isSuccess == true { writes[mark].acknowledged = context.now }
            done(writes[mark].acknowledged != nil)
        }
    }

    private func writeInTransaction(_ keys: [Int64], _ done: @escaping () -> Void) {
        let (transaction, mark) = (SimulatedTransaction(client, context), writes.count)
        writes.append(Write(keys: keys, called: context.now, transaction: transaction))
        inSequence(keys.count) { [self] index, next in
            transaction.run(update(keys[index], mark: mark, isRetryable: false)) { $0 == nil ? done() : next() }
        } done: {
            transaction.commit(done)
        }
    }

    /// Reads one batch. The second reader starts where the first one has.
    private func read(_ index: Int, _ done: @escaping () -> Void) {
        readers[index].read { [self] in
            readers[1].token = readers[1].token ?? readers[0].token
            done()
        }
    }

    func finish(_ done: @escaping () -> Void) {
        guard readers[0].token != nil else { return done() }
        write(Self.lastKey) { [self] isAcknowledged in
            guard isAcknowledged else { return context.world.after(200 * SimulatedTime.millisecond) { [self] in finish(done) } }
            let mark = Int64(writes.count - 1)
            inSequence(readers.count) { [self] index, next in
                readers[index].read(through: { Change(event: $0).mark == mark }, next)
            } done: { [self] in
                context.insist(client.request("find")) { [self] answer in
                    if context.keepsReceipts { violations += faults(final: answer.reply?.found ?? []).map(violation) }
                    done()
                }
            }
        }
    }

    private func faults(final documents: [Document]) -> [String] {
        let changes = readers[0].events.map(Change.init(event:))
        var faults = readers.flatMap(\.faults) + writes.compactMap { $0.transaction?.contradiction }
        if let (first, second) = zip(changes, readers[1].events.map(Change.init(event:))).first(where: { $0 != $1 }) {
            faults.append("one reader got \(first) where the other got \(second)")
        }
        var replay: [Int64?: Change] = [:]
        var positions = [[Int]](repeating: [], count: writes.count)
        /// For each document, when the latest of its writes so far was sent.
        var lastCalled: [Int64?: UInt64] = [:]
        for (position, change) in changes.enumerated() {
            let previous = replay.updateValue(change, forKey: change.key)?.version
            if change.version.map({ $0 != (previous ?? 0) + 1 }) ?? (previous == nil) {
                faults.append("event \(position), \(change), follows version \(previous ?? 0)")
            }
            guard let mark = change.mark.map({ Int($0) }), writes.indices.contains(mark) else { continue }
            positions[mark].append(position)
            if let returned = writes[mark].returned, returned < lastCalled[change.key] ?? 0 {
                faults.append("event \(position), \(change), follows a write that was sent after it was acknowledged")
            }
            lastCalled[change.key] = max(lastCalled[change.key] ?? 0, writes[mark].called)
        }
        if isHistoryLost { return faults }
        for (mark, write) in writes.enumerated() {
            let found = positions[mark]
            let isWhole = found.map { changes[$0].key } == write.keys && found.last == found.first.map { $0 + found.count - 1 }
            guard found.isEmpty ? write.returned != nil : !isWhole || write.transaction?.isAborted == true else { continue }
            let outcome = write.returned != nil ? "acknowledged" : write.transaction?.isAborted == true ? "aborted" : "not answered"
            faults.append("write \(mark) of the documents \(write.keys) was \(outcome), and has the events \(found)")
        }
        let stored = documents.map { Change(key: $0.integer("_id"), $0) }
        if stored.count != replay.values.count(where: { $0.version != nil }) || stored.contains(where: { replay[$0.key] != $0 }) {
            faults.append("the replay of the events differs from the collection, which is \(stored)")
        }
        return faults
    }
}
