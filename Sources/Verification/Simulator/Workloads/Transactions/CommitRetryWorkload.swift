// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Environment

/// Transactions insert two documents each. Every node is asked to commit them: before, during and after the first commit.
///
/// All nodes report one outcome, also after their restarts, and the documents exist exactly if that is a commit.
final class CommitRetryWorkload: Workload {
    static let name: String = "commit-retry"

    let sessionCount: Int = 2
    let pauseFactor: Int = 6
    let preparation: [String] = []
    private(set) var violations: [Violation] = []
    /// A run in which no transaction committed has checked nothing.
    var undecided: Int { context.keepsReceipts && transactions.contains { $0.returned != nil } ? 0 : 1 }
    private let context: WorkloadContext
    private let client: CollectionClient
    private var random: SplitMix64
    private var transactions: [SimulatedTransaction] = []

    init(_ context: WorkloadContext) {
        (self.context, client, random) = (context, CollectionClient("committed", context), context.world.makeRandom())
    }

    var setupCommands: [ClientRequest] { [client.request("create")] }

    func step(_ session: Int, _ done: @escaping () -> Void) {
        let (transaction, number) = (SimulatedTransaction(client, context), transactions.count)
        transactions.append(transaction)
        let documents: [Value] = (0...1).map { ["_id": .integer(2 * number + $0)] }
        transaction.run(client.request("insert", ["documents": .array(documents)])) { [self] reply in
            guard reply != nil else { return done() }
            let delayMax = [20_000, 200_000, 3_000_000][random.pick(0...2)]
            for machine in context.members {
                context.world.after(UInt64(random.pick(0...delayMax)) * 1000) {
                    transaction.commit(through: machine, attemptsLeft: 1) {}
                }
            }
            transaction.commit(done)
        }
    }

    func finish(_ done: @escaping () -> Void) {
        let asked = transactions.filter { $0.hasWritten && ($0.isInDoubt || random.chance(0.1)) }
        let members = context.members
        inSequence(asked.count * members.count) { index, next in
            asked[index / members.count].commit(through: members[index % members.count], attemptsLeft: 2, next)
        } done: { [self] in
            context.insist(client.request("find", ["batchSize": 1_000_000])) { [self] answer in
                if context.keepsReceipts { violations = faults(final: answer.reply?.found ?? []).map(violation) }
                done()
            }
        }
    }

    private func faults(final documents: [Document]) -> [String] {
        let ids = Set(documents.compactMap { $0.integer("_id") })
        return transactions.enumerated().compactMap { number, transaction in
            if let contradiction = transaction.contradiction { return contradiction }
            // With a clock that is an hour ahead, a node may rightly say that the outcome is no longer kept.
            if transaction.isInDoubt, context.hasCloseClocks { return "no node knows the outcome of transaction \(number)" }
            let count = (0...1).count { ids.contains(Int64(2 * number + $0)) }
            let allowed = transaction.isInDoubt ? [0, 2] : transaction.isAborted ? [0] : [2]
            let outcome = transaction.isInDoubt ? "is in doubt" : transaction.isAborted ? "was aborted" : "was committed"
            return allowed.contains(count) ? nil : "transaction \(number) \(outcome), and \(count) of its 2 documents exist"
        }
    }
}
