// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Environment

/// Commands with so many inserts or updates that they share rounds of Paxos, beside single updates of the same documents.
///
/// Each statement takes effect at most once, and an acknowledged one exactly once: it increments a field named after its command.
final class BulkWorkload: Workload {
    static let name: String = "bulk"

    /// Enough for several documents to have the same shard and replicas.
    private static let bulkSize: Int = 32
    /// So many consecutive commands update the same documents.
    private static let groupSize: Int = 16

    let sessionCount: Int = 3
    let preparation: [String] = []
    let pauseFactor: Int = 8
    var violations: [Violation] { context.keepsReceipts ? faults.map(violation) : [] }
    var undecided: Int { context.keepsReceipts && commands.contains(where: \.isAcknowledged) ? 0 : 1 }
    private var faults: [String] = []
    private let context: WorkloadContext
    private let client: CollectionClient
    private var random: SplitMix64
    private var commands: [(ids: [Int], isAcknowledged: Bool)] = []

    init(_ context: WorkloadContext) {
        (self.context, client, random) = (context, CollectionClient("bulk", context), context.world.makeRandom())
    }

    var setupCommands: [ClientRequest] { [client.request("create")] }

    func step(_ session: Int, _ done: @escaping () -> Void) {
        let isInsert: Bool = random.chance(0.25)
        let first: Int = (isInsert ? -1 - commands.count : commands.count / Self.groupSize) * Self.bulkSize
        let ids: [Int] = Array(first..<first + Self.bulkSize)
        write(ids, isInsert: isInsert, done)
        guard !isInsert else { return }
        // Sessions seldom meet by chance, so a rival starts during the rounds.
        let rival: [Int] = random.chance(0.2) ? ids : [ids[random.pick(0...ids.count - 1)]]
        context.world.after(random.next() % (20 * SimulatedTime.millisecond)) { [self] in write(rival, isInsert: false) {} }
    }

    private func write(_ ids: [Int], isInsert: Bool, _ done: @escaping () -> Void) {
        let (number, isRetryable): (Int, Bool) = (commands.count, random.chance(0.5))
        commands.append((ids, false))
        let field: String = "c\(number)"
        let statements: [Value] = ids.map { id in
            if isInsert { return ["_id": .integer(id), field: 1] }
            return ["q": ["_id": .integer(id)], "u": ["$inc": [field: 1]], "upsert": true]
        }
        let fields: Document = [isInsert ? "documents" : "updates": .array(statements), "ordered": .bool(random.chance(0.5))]
        let request: ClientRequest = client.request(isInsert ? "insert" : "update", fields, isRetryable: isRetryable)
        send(request, number, attemptsLeft: isRetryable ? 3 : 1, done)
    }

    private func send(_ request: ClientRequest, _ number: Int, attemptsLeft: Int, _ done: @escaping () -> Void) {
        context.send(request) { [self] outcome in
            guard let reply = outcome.answer?.reply else {
                return attemptsLeft > 1 ? send(request, number, attemptsLeft: attemptsLeft - 1, done) : done()
            }
            commands[number].isAcknowledged = reply.integer("n") == Int64(commands[number].ids.count)
            if !commands[number].isAcknowledged { faults.append("command \(number) was answered with \(reply.json)") }
            done()
        }
    }

    func finish(_ done: @escaping () -> Void) {
        context.insist(client.request("find", ["batchSize": 1_000_000])) { [self] answer in
            let found: [Int64?: [Document]] = Dictionary(grouping: answer.reply?.found ?? []) { $0.integer("_id") }
            for (number, command) in commands.enumerated() {
                for id in command.ids {
                    let count: Int64 = found[Int64(id)]?.first?.integer("c\(number)") ?? 0
                    if count > 1 { faults.append("command \(number) has changed document \(id) \(count) times") }
                    if count == 0, command.isAcknowledged { faults.append("document \(id) lacks acknowledged command \(number)") }
                }
            }
            done()
        }
    }
}
