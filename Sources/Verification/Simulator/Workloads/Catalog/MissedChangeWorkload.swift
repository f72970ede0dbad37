// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Model

/// Changes of the catalog while a node is cut off: what it acknowledges afterwards is kept, and what the change removed stays away.
///
/// Each round has a table of its own. Its rows up to 0 are written before the change, and the others after it.
final class MissedChangeWorkload: Workload {
    static let name: String = "missed-change"
    private static let tables: [String] = ["missed_0", "missed_1", "missed_2"]
    /// How often the final read is repeated, since late writes are handed on in the background.
    private static let attemptsMax: Int = 15
    /// The time of a change comes from measured clocks, which are only as exact as a message is quick.
    private static let clockMargin: UInt64 = SimulatedTime.second / 2
    private static let offsets: [Int64] = [0, 0, -3_600_000_000, -2_000_000, 3_000_000, 8_000_000, 1 << 60]

    private struct Round {
        let table: String
        let removed: Set<Int64>
        /// Added to timestamps, in microseconds.
        let offsets: [Int64]
        var acknowledged: Set<Int64> = []
    }

    let sessionCount: Int = 1
    let pauseFactor: Int = 8
    let preparation: [String] = (tables + ["missed_none"]).map(creation)
    private(set) var violations: [Violation] = []
    private let context: WorkloadContext
    private var unused: [String] = tables
    private var rounds: [Round] = []

    init(_ context: WorkloadContext) { self.context = context }

    private static func creation(of table: String) -> String {
        "CREATE TABLE IF NOT EXISTS simulation.\(table) (k int PRIMARY KEY, v int)"
    }

    func step(_ session: Int, _ done: @escaping () -> Void) {
        guard let table = unused.popLast() else { return context.send(insert(0, into: "missed_none", at: .quorum)) { _ in done() } }
        let truncation = "TRUNCATE simulation.\(table)"
        let changes = [
            [truncation],
            [truncation, truncation],
            ["DROP TABLE simulation.\(table)", Self.creation(of: table)],
            ["ALTER TABLE simulation.\(table) DROP v", "ALTER TABLE simulation.\(table) ADD v int"],
            [truncation, "CREATE INDEX ON simulation.\(table) (v)"],
        ]
        let statements = changes[context.random.pick(0...changes.count - 1)]
        // Only the drop of a column goes by timestamps.
        let offsets = statements[0].hasPrefix("ALTER") ? [0] : Self.offsets
        context.send(insert(0, into: table, at: .all, offsets)) { [self] old in
            let machine = context.coordinator()
            let isolation = Isolation(of: machine, context)
            let end = { [context] in
                isolation?.end()
                context.world.after(2 * SimulatedTime.second) { done() }
            }
            writeWhileCutOff(insert(-1, into: table, at: .one, offsets), through: machine) { [self] isWritten in
                run(statements[...], on: isolation?.other ?? machine) { [self] isChanged in
                    guard isChanged else { return end() }
                    var removed: Set<Int64> = isWritten ? [-1] : []
                    if old.answer != nil { removed.insert(0) }
                    rounds.append(Round(table: table, removed: removed, offsets: offsets))
                    context.world.after(Self.clockMargin) { [self] in write(rounds.count - 1, through: machine, end) }
                }
            }
        }
    }

    /// Writes at once, or when the machine has noticed its isolation.
    private func writeWhileCutOff(_ request: ClientRequest, through machine: Machine, _ done: @escaping (Bool) -> Void) {
        context.world.after(context.random.chance(0.5) ? 0 : 4 * SimulatedTime.second) { [context] in
            context.send(request, to: machine) { outcome in context.world.after(Self.clockMargin) { done(outcome.answer != nil) } }
        }
    }

    func finish(_ done: @escaping () -> Void) {
        // Times of arrival tell the writes before a change from those after it.
        guard context.hasExactClocks else { return done() }
        inSequence(rounds.count, { [self] index, next in check(rounds[index], attempt: 1, next) }, done: done)
    }

    private func run(_ statements: ArraySlice<String>, on machine: Machine, _ done: @escaping (Bool) -> Void) {
        guard let first = statements.first else { return done(true) }
        context.send(ClientRequest(ClientStatement(first)), to: machine) { [self] outcome in
            outcome.answer == nil ? done(false) : run(statements.dropFirst(), on: machine, done)
        }
    }

    private func write(_ round: Int, through machine: Machine, _ done: @escaping () -> Void) {
        inSequence(3) { [self] index, next in
            context.send(insert(index + 1, into: rounds[round].table, at: .one, rounds[round].offsets), to: machine) {
                [self] outcome in
                if outcome.answer != nil { rounds[round].acknowledged.insert(Int64(index + 1)) }
                next()
            }
        } done: {
            done()
        }
    }

    private func insert(_ key: Int, into table: String, at level: Consistency, _ offsets: [Int64] = [0]) -> ClientRequest {
        ClientRequest(
            "INSERT INTO simulation.\(table) (k, v) VALUES (\(key), 1)",
            consistency: level,
            timestamp: context.timestamp() + offsets[context.random.pick(0...offsets.count - 1)]
        )
    }

    private func check(_ round: Round, attempt: Int, _ done: @escaping () -> Void) {
        context.insist(ClientRequest("SELECT k, v FROM simulation.\(round.table)")) { [self] answer in
            let keys = answer.rows.indices.filter { answer.integer($0, "v") == 1 }.compactMap { answer.integer($0, "k") }
            // A write at ONE may have been on a lost disk alone.
            let missing = context.operations.diskLostAt == nil ? round.acknowledged.subtracting(keys).sorted() : []
            guard missing.isEmpty || attempt == Self.attemptsMax else {
                return context.world.after(5 * SimulatedTime.second) { [self] in check(round, attempt: attempt + 1, done) }
            }
            if !missing.isEmpty {
                violations.append(violation("\(round.table): rows \(missing) followed the change, and are gone"))
            }
            if !round.removed.isDisjoint(with: keys) { violations.append(violation("\(round.table): a removed value is back")) }
            done()
        }
    }
}
