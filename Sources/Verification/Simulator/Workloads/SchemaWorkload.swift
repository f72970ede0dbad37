// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Model

/// Tables that come and go: CREATE and DROP of each name are linearizable, and in the end every node has the
/// same tables. Another table gets new columns, and its type new fields: what is written to them at once is there in the end.
final class SchemaWorkload: Workload {
    static let name = "schema"

    typealias Operation = HistoryOperation<Existence.Input, Bool>

    let sessionCount = 2
    /// Each change goes to all nodes.
    let pauseFactor = 4
    private(set) var violations: [Violation] = []
    private(set) var undecided = 0
    private let context: WorkloadContext
    private var random: SplitMix64
    private var histories = [[Operation]](repeating: [], count: 3)
    private var columns = 0
    /// How often a write to a new column is tried.
    private static let attemptsMax = 30
    /// Those that were added for sure, and when this was asked for.
    private var added: [(table: Int, column: String, called: UInt64)] = []
    /// What was written for sure to the table that grows: each has its number in a row of its own.
    private var filled: [Growth] = []

    /// A new column, or a new field of the column `f`.
    private struct Growth {
        let number: Int
        var isField: Bool { number % 2 == 0 }
        /// In the table or in the type.
        var column: String { "c\(number)" }
        var name: String { isField ? "f." + column : column }
    }

    init(_ context: WorkloadContext) {
        self.context = context
        random = context.world.makeRandom()
    }

    let preparation = [
        "CREATE KEYSPACE IF NOT EXISTS simulation_schema WITH replication ="
            + " {'class': 'SimpleStrategy', 'replication_factor': 1}",
        "CREATE TYPE IF NOT EXISTS simulation.growing_type (c0 int)",
        "CREATE TABLE IF NOT EXISTS simulation.growing (k int PRIMARY KEY, f growing_type)",
    ]

    func step(_ session: Int, _ done: @escaping () -> Void) {
        let table = random.pick(0...histories.count - 1)
        let name = "simulation_schema.t\(table)"
        switch random.pick(0...6) {
        case 0, 1: change(table, .create, "CREATE TABLE \(name) (k int PRIMARY KEY, v int)", done)
        case 2, 3: change(table, .drop, "DROP TABLE \(name)", done)
        case 4:
            columns += 1
            let column = "c\(columns)"
            context.send(ClientRequest("ALTER TABLE \(name) ADD \(column) int")) { [self, called = context.now] outcome in
                if outcome.answer != nil { added.append((table, column, called)) }
                done()
            }
        case 5: grow(done)
        default:
            // A write beside it: its table may be gone at any moment.
            context.send(ClientRequest("INSERT INTO \(name) (k, v) VALUES (1, 1)")) { _ in done() }
        }
    }

    /// Adds a column or a field, and writes to it as soon as any node takes that: others, and other shards, may have yet to
    /// hear of it.
    private func grow(_ done: @escaping () -> Void) {
        columns += 1
        let growth = Growth(number: columns)
        let target = growth.isField ? "TYPE simulation.growing_type" : "TABLE simulation.growing"
        context.send(ClientRequest("ALTER \(target) ADD \(growth.column) int")) { _ in done() }
        fill(growth, attempts: Self.attemptsMax)
    }

    private func fill(_ growth: Growth, attempts: Int) {
        let number = growth.number
        let statement: ClientStatement = "UPDATE simulation.growing SET \(growth.name) = \(number) WHERE k = \(number)"
        context.send(ClientRequest(statement)) { [self] outcome in
            if outcome.answer != nil { return filled.append(growth) }
            guard attempts > 1 else { return }
            // Soon at first, since most changes take some milliseconds.
            let pause = UInt64(Self.attemptsMax - attempts) * SimulatedTime.millisecond
            context.world.after(pause) { [self] in fill(growth, attempts: attempts - 1) }
        }
    }

    /// Reads what was written to new columns and fields.
    private func readGrowth(_ done: @escaping () -> Void) {
        let filled = filled
        inSequence(filled.count) { [self] index, next in
            let (name, number) = (filled[index].name, filled[index].number)
            context.insist(ClientRequest("SELECT \(name) AS v FROM simulation.growing WHERE k = \(number)")) { [self] answer in
                if answer.integer(0, "v") != Int64(number) {
                    violations.append(violation("what was written to \(name) when that was new is gone"))
                }
                next()
            }
        } done: {
            done()
        }
    }

    private func change(
        _ table: Int,
        _ input: Existence.Input,
        _ statement: ClientStatement,
        _ done: @escaping () -> Void
    ) {
        let called = context.now
        context.send(ClientRequest(statement)) { [self] outcome in
            switch outcome {
            case .answer:
                note(table, Operation(input, true, called: called, returned: context.now))
            case .refused(let why):
                // Only the schema's own refusal says something of the schema.
                let isOfSchema = why.contains("already exists") || why.contains("doesn't exist")
                    || why.contains("does not exist") || why.contains("unconfigured table")
                // A node of several that is cut off refuses by the schema that it knows.
                guard isOfSchema, context.world.machines.count == 1 else { break }
                note(table, Operation(input, false, called: called, returned: context.now))
            case .unknown:
                note(table, Operation(input, nil, called: called, returned: nil))
            }
            done()
        }
    }

    private func note(_ table: Int, _ operation: Operation) { histories[table].append(operation) }

    func finish(_ done: @escaping () -> Void) {
        let machines = context.members
        var found: [[String]] = []
        var columns: [[String]] = []
        inSequence(machines.count) { [self] index, next in
            let request = ClientRequest(
                "SELECT table_name, id FROM system_schema.tables WHERE keyspace_name = 'simulation_schema'",
                consistency: .one
            )
            context.insist(request, to: machines[index]) { [self] answer in
                found.append(
                    answer.rows.indices.map { row in
                        "\(answer.text(row, "table_name") ?? "?") \(answer.value(row, "id") ?? [])"
                    }
                )
                readColumns(of: machines[index]) { shown in
                    columns.append(shown)
                    next()
                }
            }
        } done: { [self] in
            check(found)
            check(columns: columns)
            readGrowth(done)
        }
    }

    private func readColumns(of machine: Machine, _ done: @escaping ([String]) -> Void) {
        let request = ClientRequest(
            "SELECT table_name, column_name FROM system_schema.columns WHERE keyspace_name = 'simulation_schema'",
            consistency: .one
        )
        context.insist(request, to: machine) { answer in
            done(answer.rows.indices.map { "\(answer.text($0, "table_name") ?? "?").\(answer.text($0, "column_name") ?? "?")" })
        }
    }

    /// All nodes have the same columns, and those that were added unless somebody may have dropped their table since.
    private func check(columns found: [[String]]) {
        for (node, columns) in found.enumerated() where columns != found[0] {
            violations.append(violation("node \(node) has the columns \(columns), node 0 has \(found[0])"))
        }
        for (table, column, called) in added where !found[0].contains("t\(table).\(column)") {
            let mayBeDropped = histories[table].contains { operation in
                operation.input == .drop && operation.output != false && operation.returned ?? .max >= called
            }
            if mayBeDropped { continue }
            violations.append(violation("column \(column) was added to table t\(table) and is gone"))
        }
    }

    private func check(_ found: [[String]]) {
        for (node, tables) in found.enumerated() where tables != found[0] {
            violations.append(
                violation("node \(node) has the tables \(tables), node 0 has \(found[0])")
            )
        }
        for (table, history) in histories.enumerated() {
            let isThere = found[0].contains { $0.hasPrefix("t\(table) ") }
            // What is there in the end is what another CREATE would have said.
            let last = Operation(.create, !isThere, called: context.now, returned: context.now + 1)
            switch Linearizability.check(Existence.self, history + [last]) {
            case .linearizable: break
            case .undecided: undecided += 1
            case .violated:
                let text = (history + [last]).sorted { $0.called < $1.called }.map { operation in
                    let end = operation.returned.map { SimulatedTime.text($0) } ?? "never"
                    let output = operation.output.map { $0 ? "done" : "refused" } ?? "?"
                    return "\n    \(SimulatedTime.text(operation.called)) to \(end):"
                        + " \(operation.input) \(output)"
                }
                violations.append(
                    violation(
                        "CREATE and DROP of table t\(table) are not linearizable:" + text.joined()
                    )
                )
            }
        }
    }
}
