// SPDX-License-Identifier: Apache-2.0

internal import Environment

/// CQL transactions, plain writes and plain reads on the lists of a transactional table: the history is strictly serializable.
final class CQLAppendWorkload: Workload {
    static let name: String = "cql-append"

    private static let table: String = "simulation.transactional"
    /// How many lists are in use at a time.
    private static let activeCount: Int = 4
    /// After so many appends the oldest list is replaced by a new one, which keeps reads short.
    private static let appendsPerList: Int64 = 20

    let sessionCount: Int = 4
    let pauseFactor: Int = 3
    let preparation: [String] = []
    private(set) var violations: [Violation] = []
    /// A run in which no transaction of several steps committed has checked nothing.
    var undecided: Int { context.keepsReceipts && history.contains { $0.steps.count > 1 && $0.returned != nil } ? 0 : 1 }
    private let context: WorkloadContext
    private var random: SplitMix64
    private var history: [SnapshotIsolation.Transaction] = []
    private var lastElement: Int64 = 0

    init(_ context: WorkloadContext) { (self.context, random) = (context, context.world.makeRandom()) }

    var setupCommands: [ClientRequest] {
        [
            ClientRequest(
                "CREATE TABLE IF NOT EXISTS \(Self.table) (k int PRIMARY KEY, l list<int>) WITH transactional_mode = 'full'"
            )
        ]
    }

    private var firstActive: Int { Int(lastElement / Self.appendsPerList) }

    private func drawKeys(_ count: Int) -> [Int] {
        let first = random.pick(0...Self.activeCount - 1)
        return (0..<count).map { firstActive + (first + $0) % Self.activeCount }
    }

    private func select(_ key: Int) -> ClientStatement { "SELECT l FROM \(Self.table) WHERE k = \(key)" }

    func step(_ session: Int, _ done: @escaping () -> Void) {
        let isPlain = random.chance(0.35)
        let reads = drawKeys(random.pick(0...(isPlain ? 1 : 3)))
        let writes = drawKeys(isPlain ? 1 - reads.count : random.pick((reads.isEmpty ? 1 : 0)...2))
        let isConditional = !reads.isEmpty && !writes.isEmpty && random.chance(0.3)
        var (appends, updates): ([SnapshotIsolation.Step], [ClientStatement]) = ([], [])
        for key in writes {
            lastElement += 1
            appends.append(.append(lastElement, to: key))
            updates.append("UPDATE \(Self.table) SET l = l + [\(lastElement)] WHERE k = \(key)")
        }
        let statement = isPlain ? updates.first ?? select(reads[0]) : transaction(reads, updates, isConditional: isConditional)
        let (index, called) = (history.count, context.now)
        history.append(SnapshotIsolation.Transaction(appends, called: called, returned: nil))
        context.send(ClientRequest(statement)) { [self] outcome in
            defer { done() }
            if case .refused = outcome { history[index].isAborted = true }
            guard let answer = outcome.answer else { return }
            guard reads.isEmpty || answer.columns.count == reads.count else {
                return violations.append(violation("\(statement) gave the columns \(answer.columns)"))
            }
            let lists = zip(reads, answer.columns).map { (key: $0, elements: answer.integers(0, $1)) }
            // The condition asks for the first list.
            let isApplied = !isConditional || !lists[0].elements.isEmpty
            if !isApplied { history.append(SnapshotIsolation.Transaction(appends, called: called, returned: nil, isAborted: true)) }
            history[index].steps = lists.map { .read($0.elements, from: $0.key) } + (isApplied ? appends : [])
            history[index].returned = context.now
        }
    }

    private func transaction(_ reads: [Int], _ updates: [ClientStatement], isConditional: Bool) -> ClientStatement {
        var text: ClientStatement = "BEGIN TRANSACTION"
        let names = reads.indices.map { "row\($0)" }
        for (name, key) in zip(names, reads) { text = "\(text) LET \(name) = (\(select(key)));" }
        if !reads.isEmpty { text = "\(text) SELECT \(names.map { $0 + ".l" }.joined(separator: ", "));" }
        if isConditional { text = "\(text) IF row0 IS NOT NULL THEN" }
        for update in updates { text = "\(text) \(update);" }
        if isConditional { text = "\(text) END IF" }
        return "\(text) COMMIT TRANSACTION"
    }

    func finish(_ done: @escaping () -> Void) {
        var lists: [Int: [Int64]] = [:]
        inSequence(firstActive + Self.activeCount) { [self] key, next in
            context.insist(ClientRequest(select(key))) { answer in
                lists[key] = answer.integers(0, "l")
                next()
            }
        } done: { [self] in
            if context.keepsReceipts {
                violations += SnapshotIsolation.faults(history, final: lists, isSerial: true).map(violation)
            }
            done()
        }
    }
}
