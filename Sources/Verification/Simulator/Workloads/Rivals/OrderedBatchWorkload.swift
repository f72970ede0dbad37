// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Environment

/// Ordered batches race for one document, the *lock*. Each also writes documents of its own before and after it.
///
/// A batch that loses the lock stores nothing after it. Whatever becomes of a batch, its stored statements are its first ones.
final class OrderedBatchWorkload: Workload {
    static let name: String = "ordered-batch"

    private struct Race {
        /// How many statements come before the lock, and how many in all.
        let lockPlace: Int
        let count: Int
        /// By rival: how many statements it was told have succeeded.
        var acknowledged: [Int: Int] = [:]
    }

    private static let rivalCount: Int = 3

    let sessionCount: Int = 1
    let preparation: [String] = []
    let pauseFactor: Int = 12
    var violations: [Violation] { context.keepsReceipts ? faults.map(violation) : [] }
    private var faults: [String] = []
    private let context: WorkloadContext
    private let client: CollectionClient
    private var races: [Race] = []

    init(_ context: WorkloadContext) {
        self.context = context
        client = CollectionClient("races", context)
    }

    var setupCommands: [ClientRequest] { [client.request("create")] }

    func step(_ session: Int, _ done: @escaping () -> Void) {
        // Long batches of inserts take a path of their own.
        let count: Int = context.random.chance(0.2) ? context.random.pick(16...40) : context.random.pick(2...6)
        let isLockFirst: Bool = context.random.chance(0.3)
        let number: Int = races.count
        races.append(Race(lockPlace: isLockFirst ? 0 : context.random.pick(0...count - 2), count: count))
        let spread: UInt64 = (SimulatedTime.millisecond / 16) << UInt64(context.random.pick(0...8))
        var open: Int = Self.rivalCount
        for rival in 0..<Self.rivalCount {
            let request: ClientRequest = request(of: rival, in: number)
            context.world.after(context.random.next() % spread) { [self] in
                context.send(request) { [self] outcome in
                    if let reply = outcome.answer?.reply { note(reply, of: rival, in: number) }
                    open -= 1
                    if open == 0 { done() }
                }
            }
        }
    }

    private func id(of place: Int, of rival: Int, in number: Int) -> String {
        place == races[number].lockPlace ? "\(number)" : "\(number)/\(rival)/\(place)"
    }

    /// An upsert fails as an insert does, if another rival has its `_id`.
    private func request(of rival: Int, in number: Int) -> ClientRequest {
        let isInsert: Bool = context.random.chance(0.6)
        let statements: [Value] = (0..<races[number].count).map { place in
            let document: Value = ["_id": .string(id(of: place, of: rival, in: number)), "rival": .integer(rival)]
            return isInsert ? document : ["q": document, "u": ["$set": ["n": 1]], "upsert": true]
        }
        let fields: Document = [isInsert ? "documents" : "updates": .array(statements), "ordered": true]
        return client.request(isInsert ? "insert" : "update", fields, isRetryable: context.random.chance(0.5))
    }

    private func note(_ reply: Document, of rival: Int, in number: Int) {
        let (count, race): (Int, Race) = (Int(reply.integer("n") ?? 0), races[number])
        races[number].acknowledged[rival] = count
        if count != (reply.isDuplicateKey ? race.lockPlace : race.count) {
            faults.append("rival \(rival) of race \(number), with the lock at \(race.lockPlace), was answered with \(reply.json)")
        }
    }

    func finish(_ done: @escaping () -> Void) {
        context.insist(client.request("find", ["batchSize": 1_000_000])) { [self] answer in
            var writers: [String: Int] = [:]
            for document in answer.reply?.found ?? [] {
                writers[document["_id"]?.asString ?? ""] = document.integer("rival").map(Int.init)
            }
            for number in races.indices { for rival in 0..<Self.rivalCount { check(rival, in: number, writers) } }
            done()
        }
    }

    private func check(_ rival: Int, in number: Int, _ writers: [String: Int]) {
        let race: Race = races[number]
        let stored: [Int] = (0..<race.count).filter { writers[id(of: $0, of: rival, in: number)] == rival }
        if let lost = (0..<race.acknowledged[rival, default: 0]).first(where: { !stored.contains($0) }) {
            faults.append("the acknowledged statement \(lost) of rival \(rival) in race \(number) is lost")
        }
        if let (missing, late) = stored.enumerated().first(where: { $0 != $1 }) {
            faults.append("statement \(missing) of rival \(rival) in race \(number) is not stored, but statement \(late) is")
        }
    }
}
