// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Environment

/// Single documents under `findAndModify`, `insert`, `update` and linearizable reads: the history of each is linearizable.
final class DocumentWorkload: Workload {
    static let name = "document"

    /// Adds 1 to `v` in enough steps that a time slice can expire between them.
    private static let costlyIncrement: Value = {
        let numbers: Value = ["$range": [["$mod": ["$v", 1]], 1100]]
        return [["$set": ["v": ["$add": ["$v", ["$arrayElemAt": [numbers, 0]], ["$arrayElemAt": [numbers, 1]]]]]]]
    }()

    let sessionCount = 3
    let preparation: [String] = []
    private(set) var violations: [Violation] = []
    private(set) var undecided = 0
    private let context: WorkloadContext
    private let client: CollectionClient
    private var random: SplitMix64
    private var histories = KeyHistories<DocumentRegister>(activeCount: 2)
    /// The value that was last written to each key, whether or not that succeeded.
    private var lastWritten: [Int: Int64] = [:]
    /// Far apart, so that increments never reach the next.
    private var nextValue: Int64 = 0

    init(_ context: WorkloadContext) {
        self.context = context
        client = CollectionClient("registers", context)
        random = context.world.makeRandom()
    }

    var setupCommands: [ClientRequest] { [client.request("create")] }

    func step(_ session: Int, _ done: @escaping () -> Void) {
        let key = histories.draw(&random)
        nextValue += 1000
        let inputs: [DocumentRegister.Input] = [
            .read, .read, .insert(nextValue), .swap(nextValue), .swap(nextValue), .increment, .increment, .remove,
            .update(from: lastWritten[key] ?? 0, to: nextValue), .update(from: lastWritten[key] ?? 0, to: nextValue),
        ]
        let input = inputs[random.pick(0...inputs.count - 1)]
        if input != .read, input != .increment, input != .remove { lastWritten[key] = nextValue }
        client.record(input, request(input, key), output: { Self.output(of: input, $0) }) { [self] operation in
            if let operation, input != .read || operation.output != nil { histories.add(operation, to: key) }
            done()
        }
    }

    private func request(_ input: DocumentRegister.Input, _ key: Int) -> ClientRequest {
        let (id, isRetryable) = (Value.integer(key), random.chance(0.5))
        func findAndModify(_ fields: (String, Value)...) -> ClientRequest {
            client.request("findAndModify", Document([("query", ["_id": id])] + fields), isRetryable: isRetryable)
        }
        switch input {
        case .read: return client.linearizableRead(id: id)
        case .insert(let value):
            return client.request("insert", ["documents": [["_id": id, "v": .int64(value)]]], isRetryable: isRetryable)
        case .swap(let value): return findAndModify(("update", ["$set": ["v": .int64(value)]]), ("upsert", true))
        case .increment: return findAndModify(("update", random.chance(0.5) ? ["$inc": ["v": 1]] : Self.costlyIncrement))
        case .update(let from, let to):
            return client.update(["_id": id, "v": .int64(from)], ["$set": ["v": .int64(to)]], isRetryable: isRetryable)
        case .remove: return findAndModify(("remove", true))
        }
    }

    private static func output(of input: DocumentRegister.Input, _ reply: Document) -> DocumentRegister.Output {
        switch input {
        case .read: .value(reply.found.first?.integer("v"))
        case .insert, .update: .isApplied(reply.integer("n") == 1)
        case .swap, .increment, .remove: .value(reply["value"]?.asDocument?.integer("v"))
        }
    }

    func finish(_ done: @escaping () -> Void) {
        inSequence(histories.keyCount) { [self] key, next in
            let called = context.now
            context.insist(request(.read, key)) { [self] answer in
                let output = answer.reply.map { Self.output(of: .read, $0) }
                histories.add(HistoryOperation(.read, output, called: called, returned: context.now), to: key)
                next()
            }
        } done: { [self] in
            let verdict = context.keepsReceipts ? histories.check() : (faults: [], undecided: histories.keyCount)
            (violations, undecided) = (verdict.faults.map(violation), verdict.undecided)
            done()
        }
    }
}
