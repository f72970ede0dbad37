// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Environment

/// Documents that compete for values of a unique index.
///
/// At most one has each value, and a duplicate key error is true.
final class UniqueIndexWorkload: Workload {
    static let name = "unique"

    /// How many documents compete for each value.
    private static let rivalCount = 3

    let sessionCount = 3
    let preparation: [String] = []
    private(set) var violations: [Violation] = []
    private(set) var undecided = 0
    private let context: WorkloadContext
    private let client: CollectionClient
    private var random: SplitMix64
    private var histories = KeyHistories<UniqueValue>(activeCount: 2)

    init(_ context: WorkloadContext) {
        self.context = context
        client = CollectionClient("accounts", context)
        random = context.world.makeRandom()
    }

    var setupCommands: [ClientRequest] { [client.createUniqueIndex(on: "u")] }

    func step(_ session: Int, _ done: @escaping () -> Void) {
        let value = histories.draw(&random)
        let rival = random.pick(0...Self.rivalCount - 1)
        let input = [UniqueValue.Input.take(rival), .take(rival), .release(rival), .release(rival), .has(rival)][random.pick(0...4)]
        client.record(input, request(input, value), output: { Self.output(of: input, value, $0) }) { [self] operation in
            if let operation, input != .has(rival) || operation.output != nil { histories.add(operation, to: value) }
            done()
        }
    }

    private func request(_ input: UniqueValue.Input, _ value: Int) -> ClientRequest {
        let id = { (rival: Int) in Value.string("\(value).\(rival)") }
        let isRetryable = random.chance(0.5)
        switch input {
        case .take(let rival):
            // The counter makes each a write, also if the document has the value already.
            let change: Value = ["$set": ["u": .integer(value)], "$inc": ["writes": 1]]
            return client.update(["_id": id(rival)], change, upsert: true, isRetryable: isRetryable)
        case .release(let rival):
            guard random.chance(0.5) else { return client.delete(["_id": id(rival)], isRetryable: isRetryable) }
            return client.update(["_id": id(rival)], ["$set": ["u": id(rival)]], isRetryable: isRetryable)
        case .has(let rival): return client.linearizableRead(id: id(rival))
        }
    }

    private static func output(of input: UniqueValue.Input, _ value: Int, _ reply: Document) -> Bool {
        guard case .has = input else { return !reply.isDuplicateKey }
        return reply.found.first?.integer("u") == Int64(value)
    }

    func finish(_ done: @escaping () -> Void) {
        inSequence(histories.keyCount * Self.rivalCount) { [self] index, next in
            let (value, input, called) = (index / Self.rivalCount, UniqueValue.Input.has(index % Self.rivalCount), context.now)
            context.insist(request(input, value)) { [self] answer in
                let output = answer.reply.map { Self.output(of: input, value, $0) }
                histories.add(HistoryOperation(input, output, called: called, returned: context.now), to: value)
                next()
            }
        } done: { [self] in
            let verdict = context.keepsReceipts ? histories.check() : (faults: [], undecided: histories.keyCount)
            (violations, undecided) = (verdict.faults.map(violation), verdict.undecided)
            done()
        }
    }
}
