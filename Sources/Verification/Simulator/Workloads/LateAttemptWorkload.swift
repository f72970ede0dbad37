// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Environment
internal import Model

/// Retryable writes whose first attempt is held, as by a frozen node, until the retry is answered and later writes are made.
///
/// Many of the writes match nothing, change nothing or fail. Each document has one writer, who waits for each answer, so all
/// replies and the final state are known. An attempt that takes effect after its answer changes them.
final class LateAttemptWorkload: Workload {
    static let name: String = "late-attempt"

    private enum Action {
        case insert(Value)
        case set(Value, isUpsert: Bool)
        /// Fails on a text.
        case increment
        case delete
    }

    private struct Statement {
        let key: String
        let action: Action
    }

    /// What a reply says.
    private struct Summary: Equatable {
        var count: Int64 = 0
        var errorCode: Int64?
    }

    /// A few documents that one session writes for a while.
    private final class Group {
        let keys: [String]
        /// The field `v` of those that exist.
        var values: [String: Value] = [:]
        var writeCount: Int = 0
        /// False while a write has no answer.
        var isKnown: Bool = true

        init(number: Int) { keys = (0..<3).map { "\(number).\($0)" } }

        /// Applies an ordered batch.
        func apply(_ statements: [Statement]) -> Summary {
            var summary: Summary = Summary()
            for statement in statements where summary.errorCode == nil {
                switch (statement.action, values[statement.key]) {
                case (.insert, .some): summary.errorCode = 11000
                case (.increment, .some(.string)): summary.errorCode = 14
                case (.insert(let value), .none), (.set(let value, _), .some), (.set(let value, true), .none):
                    values[statement.key] = value
                    summary.count += 1
                case (.increment, .some(let value)):
                    values[statement.key] = .int64((value.asExactInt64 ?? 0) + 1)
                    summary.count += 1
                case (.delete, .some):
                    values[statement.key] = nil
                    summary.count += 1
                default: break
                }
            }
            return summary
        }
    }

    private static let writesPerGroup: Int = 12
    private static let attemptsMax: Int = 6

    let sessionCount: Int = 2
    let preparation: [String] = []
    /// Each write is sent about twice.
    let pauseFactor: Int = 2
    var violations: [Violation] { context.keepsReceipts ? faults.map(violation) : [] }
    var undecided: Int { context.keepsReceipts ? 0 : 1 }
    private var faults: [String] = []
    private let context: WorkloadContext
    private let client: CollectionClient
    private var random: SplitMix64
    private var groups: [Group] = []
    /// By session of the workload: its group, and the driver's session that it uses.
    private var currentGroups: [Int: Group] = [:]
    private var sessionIDs: [Int: UUID] = [:]
    private var transactionNumber: Int64 = 0
    /// The attempts that are held, or wait for their outcome after that.
    private var heldCount: Int = 0

    init(_ context: WorkloadContext) {
        self.context = context
        client = CollectionClient("late", context)
        random = context.world.makeRandom()
    }

    var setupCommands: [ClientRequest] { [client.request("create")] }

    func step(_ session: Int, _ done: @escaping () -> Void) {
        let group: Group = group(of: session)
        let (name, fields, statements): (String, Document, [Statement]) = draw(on: group)
        let request: ClientRequest = client.request(name, Document(retryFields(session) + fields.map { ($0.name, $0.value) }))
        let expected: Summary = group.apply(statements)
        group.writeCount += 1
        group.isKnown = false
        if random.chance(0.7) { hold(request) }
        send(request, attemptsLeft: Self.attemptsMax) { [self] reply in
            defer { done() }
            guard let reply else { return }
            let count: Int64 = (reply["lastErrorObject"]?.asDocument ?? reply).integer("n") ?? 0
            group.isKnown = Summary(count: count, errorCode: reply.errorCode) == expected
            if !group.isKnown { faults.append("\(name) \(fields.json) was answered with \(reply.json), expected \(expected)") }
        }
    }

    private func group(of session: Int) -> Group {
        if let group = currentGroups[session], group.isKnown, group.writeCount < Self.writesPerGroup { return group }
        let group: Group = Group(number: groups.count)
        groups.append(group)
        currentGroups[session] = group
        return group
    }

    /// As a driver's pool does, it mostly gives the same session again.
    private func retryFields(_ session: Int) -> [(String, Value)] {
        let kept: UUID? = random.chance(0.7) ? sessionIDs[session] : nil
        let id: UUID = kept ?? UUID(random: random.next(), random.next())
        sessionIDs[session] = id
        transactionNumber += 1
        return [("lsid", ["id": .binary(subtype: 4, id.bytes)]), ("txnNumber", .int64(transactionNumber))]
    }

    /// A command's name and fields, and what it does.
    private func draw(on group: Group) -> (String, Document, [Statement]) {
        let name: String = ["insert", "update", "delete", "findAndModify"][random.pick(0...3)]
        var (statements, entries): ([Statement], [Value]) = ([], [])
        for _ in 0..<(name == "findAndModify" || random.chance(0.6) ? 1 : 3) {
            let key: String = group.keys[random.pick(0...group.keys.count - 1)]
            let value: Value = random.chance(0.5) ? .int64(0) : "text"
            // A range needs a pin, as any filter does that does not name `_id`, but no scan of the collection.
            let isByID: Bool = random.chance(0.5)
            let filter: Value = ["_id": isByID ? .string(key) : ["$gte": .string(key), "$lte": .string(key)]]
            if name == "insert" {
                statements.append(Statement(key: key, action: .insert(value)))
                entries.append(["_id": .string(key), "v": value])
            } else if name == "delete" {
                statements.append(Statement(key: key, action: .delete))
                entries.append(["q": filter, "limit": 1])
            } else {
                let isIncrement: Bool = random.chance(0.4)
                let isUpsert: Bool = !isIncrement && isByID && random.chance(0.3)
                let change: Value = isIncrement ? ["$inc": ["v": .int64(1)]] : ["$set": ["v": value]]
                statements.append(Statement(key: key, action: isIncrement ? .increment : .set(value, isUpsert: isUpsert)))
                if name == "findAndModify" {
                    return (name, ["query": filter, "update": change, "upsert": .bool(isUpsert)], statements)
                }
                entries.append(["q": filter, "u": change, "upsert": .bool(isUpsert)])
            }
        }
        return (name, Document([(name == "insert" ? "documents" : name + "s", Value.array(entries))]), statements)
    }

    /// Sends an attempt later: while the retry runs, or up to ten seconds after it.
    private func hold(_ request: ClientRequest) {
        let delay: UInt64 = UInt64(random.pick(0...[10, 1000, 10_000][random.pick(0...2)])) * SimulatedTime.millisecond
        heldCount += 1
        context.world.after(delay) { [self] in context.send(request) { [self] _ in heldCount -= 1 } }
    }

    private func send(_ request: ClientRequest, attemptsLeft: Int, _ done: @escaping (Document?) -> Void) {
        context.send(request) { [self] outcome in
            guard outcome.answer == nil, attemptsLeft > 1 else { return done(outcome.answer?.reply) }
            send(request, attemptsLeft: attemptsLeft - 1, done)
        }
    }

    func finish(_ done: @escaping () -> Void) {
        guard heldCount == 0 else { return context.world.after(SimulatedTime.second) { [self] in finish(done) } }
        let known: [Group] = groups.filter(\.isKnown)
        context.insist(client.request("find", ["batchSize": 1_000_000])) { [self] answer in
            var found: [String: Value] = [:]
            for document in answer.reply?.found ?? [] { found[document["_id"]?.asString ?? ""] = document["v"] }
            for group in known {
                for key in group.keys where found[key] != group.values[key] {
                    let texts: [String] = [found[key], group.values[key]].map { $0.map { ExtendedJSON.text($0) } ?? "absent" }
                    faults.append("document \(key) is \(texts[0]), but the acknowledged writes left it \(texts[1])")
                }
            }
            done()
        }
    }
}
