// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Environment
internal import Model
internal import Parquet
import ShellLanguage

/// A query that DuckDB answers.
///
/// DuckDB's parser names the tables and columns. The shell reads those into temporary files, which DuckDB sees as views.
final class DuckDBQuery {
    private typealias Answer = (columns: [ResultColumn], file: OpenFile)

    let query: QueryText
    /// Why CQL does not answer.
    let refusal: ShellError
    let shell: ShellSession
    private(set) var inputs: [QueryInput] = []
    /// The session that has had no error.
    private var started: DuckDBSession?
    /// The columns whose integers have 64 bits, in folded case.
    private var widened: Set<String> = []
    /// The fields whose texts are read as dates or times.
    private var times: Set<TextTime> = []
    /// When DuckDB must have answered, on the monotonic clock.
    private var deadline: UInt64 = .max

    init(_ statement: String, refusedWith refusal: ShellError, _ shell: ShellSession) throws(ShellError) {
        query = try QueryText(statement)
        self.refusal = refusal
        self.shell = shell
    }

    /// Shows the answer, which is complete before its first row is shown.
    ///
    /// - Throws: `ParquetError.unavailable` if DuckDB is not installed.
    func answer() async throws {
        let result: Answer
        do {
            result = try await compute()
        } catch let error as DuckDBSession.Refusal {
            throw explained(error)
        } catch ParquetError.interrupted where isLate {
            let seconds = shell.settings.duckDBTimeout ?? 0
            throw ShellError(timeout: "DuckDB has not answered within \(seconds) s; raise --request-timeout to wait longer")
        }
        var lines = ResultLines(result.file)
        let columns = result.columns.map { ColumnSpecification(keyspace: "", table: "", name: $0.name, type: $0.type) }
        try await shell.show(pages: { size in
            let cells = try lines.next(size).map { row in zip(result.columns, row).map { $0.cell($1) } }
            return ShellRows(columns: columns, cells: cells, isLast: lines.isAtEnd)
        })
    }

    private var isLate: Bool { shell.clock.monotonicNanoseconds() >= deadline }

    /// An error ends DuckDB, so each further attempt needs a new session. Two must never exist at once.
    private func withSession<Outcome>(_ body: (DuckDBSession) throws -> Outcome) throws -> Outcome {
        let session = try started.take() ?? start()
        if !session.isRestricted { try session.restrict(to: inputs.map(\.feed.rows.file)) }
        let outcome = try body(session)
        started = session
        return outcome
    }

    private func start() throws -> DuckDBSession { try DuckDBSession { [unowned self] in shell.takeInterrupt() || isLate } }

    /// Parses the statement and finds its tables.
    private func prepare() async throws -> QuerySyntax {
        let session = try start()
        let tree = try JSONTree(parsing: session.syntax(of: query.text))
        guard tree["error_message"].isNull else { throw try await syntaxError(tree, in: session) }
        let syntax = try QuerySyntax(tree["statements"].elements)
        inputs = try await QueryInput.all(in: syntax, spelled: query.text, refusal: refusal, shell)
        if let first = syntax.firstRows, try first.functions.isEmpty || first.functions.isSubset(of: session.scalarFunctions()) {
            inputs[0].limit(to: first.count)
        }
        started = session
        return syntax
    }

    private func compute() async throws -> Answer {
        defer { started = nil }
        let syntax = try await prepare()
        if inputs.allSatisfy({ $0.table != nil }) { try await checkBeforeReading() }
        var orders = QueryOrders(inputs, in: syntax.statement)
        try await readInputs()
        orders.rewrite(query)
        if let seconds = shell.settings.duckDBTimeout {
            deadline = shell.clock.monotonicNanoseconds() + UInt64(seconds) * 1_000_000_000
        }
        let answer = try runUntilAccepted(orders: &orders)
        orders.warnings.forEach(shell.warn)
        shell.statementWarnings.fieldsReadAsTimes = times
        for name in Set(times.filter { $0.type != "DATE" }.map(\.name)).sorted() {
            shell.warn("\(name) is text, which this statement reads as times in UTC, so one with an offset may get another day")
        }
        for input in inputs {
            guard let names = input.collection?.nullColumns, !names.isEmpty else { continue }
            shell.warn("\(input.source.name) is empty, so the statement takes \(names.joined(separator: ", ")) for its fields")
        }
        return answer
    }

    /// Tables have their columns before any row is read, so a mistake costs no scan.
    private func checkBeforeReading() async throws {
        do {
            _ = try withSession { try columns(of: query, in: $0) }
        } catch let error as DuckDBSession.Refusal where error.kind == "Binder" {
            // Until rows are read, every text may be a time. A sample tells which are, and all rows decide later.
            var sampled: [TextTime] = []
            for field in inputs.flatMap(\.textTimes) where await shell.statementWarnings.beginsWithTime(field) {
                sampled.append(field)
            }
            guard try readAsTimes(among: sampled) else { throw error }
            times = []
        }
    }

    private func readInputs() async throws {
        for input in inputs where input.feed.readsAll { try await shell.announceRead(of: input.source) }
        for input in inputs {
            try await input.feed.read()
            try await input.warnings(shell).forEach(shell.warn)
        }
    }

    /// Some refusals are due to the views and not to the query. Each change of the views is made only once.
    private func runUntilAccepted(orders: inout QueryOrders) throws -> Answer {
        while true {
            do {
                return try withSession { try run(in: $0, orders: &orders) }
            } catch let error as DuckDBSession.Refusal {
                if error.kind == "Out of Range" {
                    guard widened.isEmpty, try widenIntegers() else { throw error }
                } else if error.kind != "Binder" || !addNullColumn(missedBy: error) {
                    let mayNeedTimes = error.kind == "Binder" && orders.query == nil && times.isEmpty
                    if mayNeedTimes, try readAsTimes(among: inputs.flatMap(\.textTimes)) { continue }
                    guard orders.query != nil, error.kind != "Out of Memory" else { throw error }
                    orders.giveUp()
                }
            }
        }
    }

    private func columns(
        of query: QueryText,
        keyed: [CQLType] = [],
        in session: DuckDBSession
    ) throws -> [(name: String, type: String)] {
        for input in inputs { try input.define(in: session, keyed: keyed, widened: widened, times: times) }
        return try session.columns(of: query.text)
    }

    private func run(in session: DuckDBSession, orders: inout QueryOrders) throws -> Answer {
        // The names and types are always those of the query as it was typed.
        let plain = try columns(of: query, in: session)
        var expressions = plain.indices.map { "c\($0)" }
        if let keyed = orders.query {
            let found = try columns(of: keyed, keyed: orders.types, in: session).map(\.type)
            let records = orders.types.map(OrderKey.recordType)
            let changed = zip(plain, found).enumerated().filter { $1.0.type != $1.1 }.map(\.offset)
            guard found.count == plain.count, changed.allSatisfy({ ParquetType(found[$0]).map(records.contains) == true }) else {
                orders.giveUp()
                return try run(in: session, orders: &orders)
            }
            for place in changed { expressions[place] = OrderKey.value(in: expressions[place]) }
        }
        let results = zip(plain, expressions).map { ResultColumn(name: $0.name, typeName: $0.type, expression: $1) }
        return (results, try session.rows(of: (orders.query ?? query).text, values: results.map(\.value)))
    }

    /// DuckDB multiplies two INTEGERs in 32 bits, where the same file in DuckDB would have 64. But some functions, such as the
    /// addition of days to a date, take no BIGINT, so their columns stay. Returns whether any column has changed.
    private func widenIntegers() throws -> Bool {
        let narrow = inputs.flatMap(\.feed.columns).map(\.field).filter { $0.type != $0.type.widened }
        var groups = [Set(narrow.map(\.name.foldingCase)).sorted()]
        while let group = groups.popLast(), !group.isEmpty {
            widened.formUnion(group)
            do {
                _ = try withSession { try columns(of: query, in: $0) }
            } catch is DuckDBSession.Refusal {
                widened.subtract(group)
                if group.count > 1 { groups += [Array(group[..<(group.count / 2)]), Array(group[(group.count / 2)...])] }
            }
        }
        return !widened.isEmpty
    }

    /// Finds the fewest fields of text with which, as dates or times, DuckDB accepts the statement. Returns whether there are such.
    private func readAsTimes(among candidates: [TextTime]) throws -> Bool {
        let fields: [TextTime] = Array(candidates.sorted { $0.name < $1.name }.prefix(6))
        for choice in (1..<1 << fields.count).sorted(by: { ($0.nonzeroBitCount, $0) < ($1.nonzeroBitCount, $1) }) {
            times = Set(fields.indices.filter { choice >> $0 & 1 == 1 }.map { fields[$0] })
            do {
                _ = try withSession { try columns(of: query, in: $0) }
                return true
            } catch is DuckDBSession.Refusal {
                times = []
            }
        }
        return false
    }

    /// An empty collection has whatever field DuckDB misses. Returns whether one has been added.
    private func addNullColumn(missedBy error: DuckDBSession.Refusal) -> Bool {
        guard let missed = error.missedName?.foldingCase else { return false }
        for input in inputs where input.source.columns.isEmpty {
            guard let feed = input.collection, !feed.columns.contains(where: { $0.field.name.foldingCase == missed }),
                let name = input.names.first(where: { $0.foldingCase == missed })
            else { continue }
            feed.nullColumns.append(name)
            return true
        }
        return false
    }
}
