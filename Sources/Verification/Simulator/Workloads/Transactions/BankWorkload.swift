// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Environment

/// Transactions move money between accounts, which open and close, while plain writes change their other fields.
///
/// Every snapshot has the same total, whether it is read by key, by index or by a scan. No two accounts share a `code`, which has a
/// unique index.
final class BankWorkload: Workload {
    static let name: String = "bank"

    private static let total: Int64 = 1000
    private static let accountCount: Int = 6
    private static let codeCount: Int = 24

    private enum Plan: CaseIterable { case key, index, scan }

    let sessionCount: Int = 4
    let pauseFactor: Int = 3
    let preparation: [String] = []
    var violations: [Violation] { context.keepsReceipts ? (faults + transfers.compactMap(\.contradiction)).map(violation) : [] }
    /// A run in which no transfer committed has checked nothing.
    var undecided: Int { context.keepsReceipts && transfers.contains { $0.returned != nil } ? 0 : 1 }
    private var faults: [String] = []
    private var transfers: [SimulatedTransaction] = []
    private let context: WorkloadContext
    private let client: CollectionClient
    private var random: SplitMix64

    init(_ context: WorkloadContext) {
        self.context = context
        client = CollectionClient("bank", context)
        random = context.world.makeRandom()
    }

    var setupCommands: [ClientRequest] {
        [
            client.createUniqueIndex(on: "code"),
            client.request("createIndexes", ["indexes": [["key": ["balance": 1], "name": "balance"]]]),
            // A late attempt must not open the account again.
            client.request("insert", ["documents": [["_id": 0, "balance": .int64(Self.total), "code": 0]]], isRetryable: true),
        ]
    }

    func step(_ session: Int, _ done: @escaping () -> Void) {
        switch random.pick(0...9) {
        case 0...4: transfer(done)
        case 5, 6:
            let change: Value = random.chance(0.5) ? ["$inc": ["visits": 1]] : ["$set": ["code": drawCode()]]
            context.send(client.update(["_id": drawAccount()], change, isRetryable: random.chance(0.5))) { _ in done() }
        case 7:
            let transaction = SimulatedTransaction(client, context)
            audit(drawPlan(), "a transaction", transaction.find) { $0 ? transaction.commit(done) : done() }
        default: audit(drawPlan(), "a snapshot read", snapshotReader()) { _ in done() }
        }
    }

    private func drawAccount() -> Value { .integer(random.pick(0...Self.accountCount - 1)) }

    private func drawCode() -> Value { .integer(random.pick(0...Self.codeCount - 1)) }

    private func drawPlan() -> Plan { Plan.allCases[random.pick(0...Plan.allCases.count - 1)] }

    private func transfer(_ done: @escaping () -> Void) {
        let transaction = SimulatedTransaction(client, context)
        transaction.find(Document()) { [self] accounts in
            guard let accounts else { return done() }
            check(accounts, "a transfer's scan")
            let target = drawAccount()
            let sources = accounts.filter { $0["_id"] != target }
            guard !sources.isEmpty else { return transaction.commit(done) }
            transfers.append(transaction)
            let writes = writes(
                from: sources[random.pick(0...sources.count - 1)],
                to: target,
                accounts.first { $0["_id"] == target }
            )
            inSequence(writes.count) { index, next in
                transaction.run(writes[index]) { $0 == nil ? done() : next() }
            } done: { [self] in
                guard random.chance(0.3) else { return transaction.commit(done) }
                audit(drawPlan(), "a transaction after its writes", transaction.find) { $0 ? transaction.commit(done) : done() }
            }
        }
    }

    /// The writes of a transfer. They set the balances that were computed from the snapshot, so a lost update changes the total.
    private func writes(from source: Document, to id: Value, _ target: Document?) -> [ClientRequest] {
        let (balance, isClosing) = (source.integer("balance") ?? 0, random.chance(0.25))
        let amount = isClosing ? balance : Int64(random.pick(0...Int(max(balance, 0))))
        let filter: Value = ["_id": source["_id"] ?? .null]
        let debit =
            isClosing
            ? client.delete(filter, isRetryable: false)
            : client.update(filter, ["$set": ["balance": .int64(balance - amount)]], isRetryable: false)
        if let credit = target?.integer("balance") {
            return [debit, client.update(["_id": id], ["$set": ["balance": .int64(credit + amount)]], isRetryable: false)]
        }
        // The unique value of a closed account passes to the new one within the transaction.
        let code = isClosing ? source["code"] ?? .null : drawCode()
        return [debit, client.request("insert", ["documents": [["_id": id, "balance": .int64(amount), "code": code]]])]
    }

    private typealias Reader = (Document, @escaping ([Document]?) -> Void) -> Void

    /// Reads as a snapshot session does: each `find` goes to any node, at the time that the first has picked.
    private func snapshotReader() -> Reader {
        var concern: Value = ["level": "snapshot"]
        return { [context, client] fields, completion in
            let machine = context.coordinator()
            let send: CollectionClient.Sender = { request, completion in
                context.send(request, to: machine) { outcome in
                    let reply = outcome.answer?.reply
                    if let time = reply?["cursor"]?.asDocument?["atClusterTime"] {
                        concern = ["level": "snapshot", "atClusterTime": time]
                    }
                    completion(reply)
                }
            }
            client.find(fields.appending(["readConcern": concern]), through: send, completion)
        }
    }

    /// Reads all accounts and checks them. `done` gets whether all reads were answered.
    private func audit(_ plan: Plan, _ source: String, _ read: @escaping Reader, _ done: @escaping (Bool) -> Void) {
        let queries: [Document] =
            switch plan {
            case .key: (0..<Self.accountCount).map { ["filter": ["_id": .integer($0)]] }
            case .index: [["filter": ["balance": ["$gte": 0]], "hint": "balance", "batchSize": 2]]
            case .scan: [["batchSize": 2]]
            }
        var accounts: [Document] = []
        inSequence(queries.count) { index, next in
            read(queries[index]) { found in
                guard let found else { return done(false) }
                accounts += found
                next()
            }
        } done: { [self] in
            check(accounts, "\(source), by \(plan),")
            done(true)
        }
    }

    private func check(_ accounts: [Document], _ source: String) {
        let total = accounts.reduce(0) { $0 + ($1.integer("balance") ?? 0) }
        let areCodesUnique = Set(accounts.map { $0.integer("code") }).count == accounts.count
        guard total != Self.total || !areCodesUnique else { return }
        let fault = total != Self.total ? "a total of \(total) instead of \(Self.total)" : "a unique value twice"
        faults.append(
            "\(source) found \(fault) at \(SimulatedTime.text(context.now)): \(accounts.map(\.json).joined(separator: " "))"
        )
    }

    func finish(_ done: @escaping () -> Void) {
        inSequence(transfers.count) { [self] index, next in
            transfers[index].resolve(next)
        } done: { [self] in
            inSequence(Plan.allCases.count) { [self] index, next in
                auditUntilAnswered(Plan.allCases[index], next)
            } done: { [self] in
                context.insist(client.request("find")) { [self] answer in
                    check(answer.reply?.found ?? [], "the final plain read")
                    done()
                }
            }
        }
    }

    private func auditUntilAnswered(_ plan: Plan, _ done: @escaping () -> Void) {
        audit(plan, "the final snapshot", snapshotReader()) { [self] isAnswered in
            if isAnswered { return done() }
            context.world.after(200 * SimulatedTime.millisecond) { [self] in auditUntilAnswered(plan, done) }
        }
    }
}
