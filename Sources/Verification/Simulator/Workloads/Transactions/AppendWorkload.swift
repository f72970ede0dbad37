// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Environment

/// Transactions and plain writes append to lists in documents, and transactions read them: the history has snapshot isolation.
final class AppendWorkload: Workload {
    static let name: String = "append"

    /// How many lists are in use at a time.
    private static let activeCount: Int = 4
    /// After so many appends the oldest list is replaced by a new one, which keeps reads short.
    private static let appendsPerList: Int64 = 20

    let sessionCount: Int = 4
    let pauseFactor: Int = 3
    let preparation: [String] = []
    private(set) var violations: [Violation] = []
    /// A run in which no transaction committed has checked nothing.
    var undecided: Int { context.keepsReceipts && transactions.contains { $0.session.returned != nil } ? 0 : 1 }
    private let context: WorkloadContext
    private let client: CollectionClient
    private var random: SplitMix64
    private var transactions: [(session: SimulatedTransaction, steps: [SnapshotIsolation.Step])] = []
    private var plainWrites: [SnapshotIsolation.Transaction] = []
    private var lastElement: Int64 = 0

    init(_ context: WorkloadContext) {
        self.context = context
        client = CollectionClient("appended", context)
        random = context.world.makeRandom()
    }

    var setupCommands: [ClientRequest] { [client.request("create")] }

    func step(_ session: Int, _ done: @escaping () -> Void) {
        guard random.chance(0.7) else { return writePlainly(done) }
        let (transaction, index) = (SimulatedTransaction(client, context), transactions.count)
        transactions.append((transaction, []))
        inSequence(random.pick(1...4)) { [self] _, next in
            let key = drawKey()
            if random.chance(0.5) {
                let (step, request) = append(to: key, isRetryable: false)
                transactions[index].steps.append(step)
                return transaction.run(request) { $0 == nil ? done() : next() }
            }
            // The second filter cannot use the key.
            transaction.find(["filter": [random.chance(0.7) ? "_id" : "key": .integer(key)]]) { [self] found in
                guard let found else { return done() }
                transactions[index].steps.append(.read(found.flatMap(Self.elements), from: key))
                next()
            }
        } done: {
            transaction.commit(done)
        }
    }

    private func drawKey() -> Int { Int(lastElement / Self.appendsPerList) + random.pick(0...Self.activeCount - 1) }

    private func append(to key: Int, isRetryable: Bool) -> (SnapshotIsolation.Step, ClientRequest) {
        lastElement += 1
        let change: Value = ["$push": ["list": .int64(lastElement)], "$set": ["key": .integer(key)]]
        return (
            .append(lastElement, to: key), client.update(["_id": .integer(key)], change, upsert: true, isRetryable: isRetryable)
        )
    }

    private func writePlainly(_ done: @escaping () -> Void) {
        let (step, request) = append(to: drawKey(), isRetryable: random.chance(0.5))
        let index = plainWrites.count
        plainWrites.append(SnapshotIsolation.Transaction([step], called: nil, returned: nil))
        context.send(request) { [self] outcome in
            if outcome.answer?.reply?.isSuccess == true { plainWrites[index].returned = context.now }
            done()
        }
    }

    private static func elements(_ document: Document) -> [Int64] { document["list"]?.asArray?.compactMap(\.asExactInt64) ?? [] }

    func finish(_ done: @escaping () -> Void) {
        inSequence(transactions.count) { [self] index, next in
            transactions[index].session.resolve(next)
        } done: { [self] in
            context.insist(client.request("find", ["batchSize": 1_000_000])) { [self] answer in
                var lists: [Int: [Int64]] = [:]
                for document in answer.reply?.found ?? [] { lists[Int(document.integer("_id") ?? -1)] = Self.elements(document) }
                let history = transactions.map { session, steps in
                    SnapshotIsolation.Transaction(
                        steps,
                        called: session.called,
                        returned: session.returned,
                        isAborted: session.isAborted
                    )
                }
                let faults =
                    transactions.compactMap(\.session.contradiction) + SnapshotIsolation.faults(history + plainWrites, final: lists)
                if context.keepsReceipts { violations = faults.map(violation) }
                done()
            }
        }
    }
}
