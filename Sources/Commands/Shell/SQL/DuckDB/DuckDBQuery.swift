// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Model
internal import Parquet
import ShellLanguage

/// A query that DuckDB answers as it was typed.
///
/// DuckDB's parser names the tables and columns. The shell reads those into temporary files, which DuckDB sees as views.
final class DuckDBQuery {
    /// A table or collection, with all places where the query names it.
    private struct Input {
        let feed: any RowFeed
        let uses: [QuerySyntax.TableUse]
    }

    private let text: String
    /// Why CQL does not answer.
    private let refusal: ShellError
    private let shell: ShellSession
    private var inputs: [Input] = []
    /// Whether the rows have been read, and DuckDB has begun to compute with them.
    private var hasRun: Bool = false

    init(_ statement: String, refusedWith refusal: ShellError, _ shell: ShellSession) {
        text = statement.replacing(#/(?i)\sALLOW\s+FILTERING\s*$/#, with: "")
        self.refusal = refusal
        self.shell = shell
    }

    /// Shows the answer, which is complete before its first row is shown.
    ///
    /// - Throws: `ParquetError.unavailable` if DuckDB is not installed.
    func answer() async throws {
        let result: (columns: [ResultColumn], file: OpenFile)
        do {
            result = try await compute()
        } catch let error as DuckDBSession.Refusal {
            throw explained(error)
        }
        var lines = ResultLines(result.file)
        let columns = result.columns.map { ColumnSpecification(keyspace: "", table: "", name: $0.name, type: $0.type) }
        try await shell.show(pages: { size in
            let cells = try lines.next(size).map { row in zip(result.columns, row).map { $0.cell($1) } }
            return ShellRows(columns: columns, cells: cells, isLast: lines.isAtEnd)
        })
    }

    private func compute() async throws -> ([ResultColumn], OpenFile) {
        do {
            return try await readAndRun()
        } catch let error as DuckDBSession.Refusal where error.kind == "Out of Range" && hasRun {
            // DuckDB multiplies two INTEGERs in 32 bits, where the same file in DuckDB would have 64.
            let session = try DuckDBSession(isInterrupted: shell.takeInterrupt)
            try session.restrict(to: inputs.map(\.feed.rows.file))
            try defineViews(in: session, widensIntegers: true)
            return try run(in: session)
        }
    }

    private func readAndRun() async throws -> ([ResultColumn], OpenFile) {
        let session = try DuckDBSession(isInterrupted: shell.takeInterrupt)
        let tree = try JSONTree(parsing: session.syntax(of: text))
        if let message = tree["error_message"].text { throw syntaxError(message, at: tree["position"].text.flatMap { Int($0) }) }
        try await findInputs(QuerySyntax(tree["statements"].elements).tables)
        try session.restrict(to: inputs.map(\.feed.rows.file))
        // Tables have their columns before any row is read, so a mistake costs no scan.
        if inputs.allSatisfy({ !$0.feed.source.isCollection }) {
            try defineViews(in: session)
            _ = try session.columns(of: text)
        }
        for input in inputs where input.feed.readsAll { try await shell.announceRead(of: input.feed.source) }
        for input in inputs {
            try await input.feed.read()
            for loss in input.feed.losses { shell.warn("in \(input.feed.source.name), \(loss)") }
            for name in try input.feed.columns(spelledAs: input.uses.flatMap(\.paths).map { $0[0] }).omitted {
                shell.warn("the statement passes over \(name) in \(input.feed.source.name), since it spells that name otherwise")
            }
        }
        try defineViews(in: session)
        return try run(in: session)
    }

    private func run(in session: DuckDBSession) throws -> ([ResultColumn], OpenFile) {
        let columns = try session.columns(of: text).enumerated().map { ResultColumn(name: $1.name, typeName: $1.type, place: $0) }
        hasRun = true
        return (columns, try session.rows(of: text, values: columns.map(\.value)))
    }

    // MARK: Tables

    private func findInputs(_ uses: [QuerySyntax.TableUse]) async throws {
        var groups: [(source: SQLSource, uses: [QuerySyntax.TableUse])] = []
        for use in uses {
            let source: SQLSource
            if let known = groups.first(where: { $0.uses.contains { $0.name == use.name } }) {
                source = known.source
            } else {
                source = try await findSource(use.name)
            }
            if let index = groups.firstIndex(where: { $0.source.name == source.name }) {
                groups[index].uses.append(use)
            } else if let other = groups.first(where: { $0.uses.contains { $0.viewName == use.viewName } }) {
                throw ShellError.usage("DuckDB cannot tell \(other.source.name) from \(source.name); use only one of them")
            } else {
                groups.append((source, [use]))
            }
        }
        for (source, uses) in groups { inputs.append(Input(feed: try await feed(from: source, for: uses), uses: uses)) }
    }

    /// As in CQL, a name without quotes means its lower case. If there is no such table, any other case will do.
    private func findSource(_ name: [String]) async throws(ShellError) -> SQLSource {
        guard name.count <= 2 else { throw .usage("expected TABLE or KEYSPACE.TABLE, got \(name.joined(separator: "."))") }
        if name.count == 2, ["system", "temp", "memory"].contains(name[0].foldingCase) {
            throw .usage("DuckDB reserves the name \(name[0]); run USE \(name[0]), and name the table without its keyspace")
        }
        let stored = name.map { text.contains(CQLIdentifier.quoted($0)) ? $0 : $0.lowercased() }
        let path = name.count == 2 ? stored : [shell.settings.keyspace ?? shell.documents.database] + stored
        do {
            return try await SQLSource.find(path, shell)
        } catch {
            guard error.isRefusal else { throw error }
            if let source = await SQLSource.find(resembling: name.count == 2 ? name : [path[0]] + name, shell) { return source }
            if refusal.name == "InvalidRequest" { throw refusal }
            throw .usage("there is no table or collection \(path.joined(separator: "."))")
        }
    }

    private func feed(from source: SQLSource, for uses: [QuerySyntax.TableUse]) async throws -> any RowFeed {
        let reader = SQLReader(source, shell)
        if source.isCollection { try await reader.sample() }
        let known = reader.source.columns
        let named = uses.flatMap(\.paths)
        // The name of a table, if it is no column, stands for the whole row.
        let sendsAll = uses.contains { use in
            let alias = use.alias.foldingCase
            let namesRow = use.paths.contains { $0.map(\.foldingCase) == [alias] }
            return use.needsAllColumns || (namesRow && !known.contains { $0.path[0].foldingCase == alias })
        }
        guard source.isCollection else {
            let names = Set(named.map { $0[0].foldingCase })
            let feed = try TableFeed(source, sending: known.filter { sendsAll || names.contains($0.name.foldingCase) }, shell)
            await feed.narrow(to: uses)
            return feed
        }
        let paths = named + Self.dottedFields(of: reader.source, among: named).map(\.path)
        let feed = try CollectionFeed(reader, paths: paths, sendsAll: sendsAll, shell)
        try await feed.narrow(to: uses)
        return feed
    }

    /// The nested fields that the query names as `*` shows them, such as `"address.city"`.
    private static func dottedFields(of source: SQLSource, among paths: [[String]]) -> [SQLSource.Column] {
        Set(paths.map { $0[0] }).sorted().compactMap(source.column).filter { $0.path.count > 1 }
    }

    private func defineViews(in session: DuckDBSession, widensIntegers: Bool = false) throws {
        for input in inputs {
            let paths = input.uses.flatMap(\.paths)
            var columns = try input.feed.columns(spelledAs: paths.map { $0[0] }).kept
            for index in columns.indices where widensIntegers {
                if case .scalar(let scalar) = columns[index].field.type, scalar.integerBits != nil {
                    columns[index].field.type = .scalar(.int64)
                }
            }
            let dotted = Self.dottedFields(of: input.feed.source, among: paths).map {
                ", \($0.quotedPath) AS \(CQLIdentifier.quoted($0.name))"
            }
            let query = "SELECT *\(dotted.joined()) FROM (\(input.feed.rows.query(for: columns))) AS t"
            for name in Set(input.uses.map(\.viewName)) { try session.define(name, as: query) }
        }
    }

    // MARK: Errors

    /// Of two parsers that refuse a statement, the one that has come further knows better why.
    private func syntaxError(_ message: String, at offset: Int?) -> ShellError {
        guard refusal.name == "SyntaxException" else { return refusal }
        guard let offset else { return ShellError(name: refusal.name, message: message) }
        let lines = text.unicodeScalars.prefix(offset).split(separator: "\n", omittingEmptySubsequences: false)
        let (line, column) = (lines.count, lines.last?.count ?? 0)
        if let own = ErrorReport.position(in: refusal.message), own >= (line, column) { return refusal }
        return ShellError(name: refusal.name, message: "line \(line):\(column) \(message)")
    }

    private func explained(_ error: DuckDBSession.Refusal) -> ShellError {
        let name = error.kind.split(separator: " ").map { $0.prefix(1).uppercased() + $0.dropFirst() }.joined() + "Error"
        let first = String(error.message.prefix { $0 != "\n" })
        switch error.kind {
        case "Out of Memory":
            return ShellError(name: name, message: "\(first); \(DuckDBSession.memoryVariable) raises the limit")
        case "Binder" where first.contains("not found in FROM") || first.contains("does not have a column"):
            if refusal.message.contains("Undefined column"), inputs.count == 1, !inputs[0].feed.source.isCollection {
                return refusal
            }
            // DuckDB would suggest only the columns that it has been sent.
            let lists = inputs.map(\.feed.source).map { "\n\($0.name) \($0.columnList)" }
            return ShellError(name: name, message: first + lists.joined())
        case "Catalog" where refusal.name == "InvalidRequest":
            // The function may be one of CQL.
            return ShellError(name: name, message: "\(first)\nAs CQL: \(refusal.message)")
        default: return ShellError(name: name, message: error.message)
        }
    }
}
