// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Model
internal import Parquet
import ShellLanguage

extension ShellError {
    /// Whether CQL has refused the statement itself, and has read nothing.
    var isRefusal: Bool { name == "SyntaxException" || name == "InvalidRequest" }
    var asksForFiltering: Bool { message.contains("use ALLOW FILTERING") }
    var isInterruption: Bool { name == "Interrupted" }
    fileprivate var lacksKeyspace: Bool { message.hasPrefix("No keyspace has been specified") }
    fileprivate var lacksTable: Bool { lacksKeyspace || ["unconfigured table", "Keyspace '"].contains { message.contains($0) } }

    static var stopped: ShellError { ShellError(interrupted: "Ctrl-C stopped the statement") }

    /// Takes an error from the reads for DuckDB, or from its process.
    init(fromSQL error: any Error) {
        if case ParquetError.interrupted = error {
            self = .stopped
        } else {
            self = error as? ShellError ?? ShellError(name: "SQLError", message: "\(error)")
        }
    }
}

extension ShellSession {
    /// Runs a statement up to its first page. Nil if the shell has answered it as SQL instead.
    func firstPageUnlessSQL(of statement: String, options: inout StatementOptions) async throws(ShellError) -> ShellResult? {
        guard settings.answersSQL, Self.isQuery(statement) else { return try await firstPage(of: statement, options: options) }
        (announcedReads, installAdvice) = ([], nil)
        let words = SQLStatement.words(of: statement) ?? []
        // `show tables` lists the tables of `db` even before a keyspace is chosen.
        if settings.keyspace == nil, let table = Self.unqualifiedTable(in: words),
            await keyspaces(with: table).contains(documents.database)
        {
            _ = use(documents.database)
            options.keyspace = settings.keyspace
        }
        let result: ShellResult
        do {
            result = try await firstPage(of: statement, options: options)
        } catch {
            guard error.isRefusal else { throw error }
            try await SQLRoute(text: statement, refusal: error, shell: self).answer()
            return nil
        }
        // A statement that is too long for the shell's parser may still name a field.
        guard await mayMeanFields(words.isEmpty ? StatementWord.split(statement) : words, result) else {
            await statementWarnings.checkRoute(of: statement, isByCQL: true)
            return result
        }
        if let parsed = await SQLStatement(statement, self) { return try await parsed.answerAboutFields() ? nil : result }
        if case .rows(let rows) = result.body, let first = rows.columns.first,
            let source = try? await SQLSource.find([first.keyspace, first.table], self), source.isCollection
        {
            let reader: SQLReader = SQLReader(source, self)
            try? await reader.sample()
            reader.warnOfHiddenFields(in: statement, advice: "ORDER BY 1 makes DuckDB answer")
        }
        return result
    }

    /// Whether it begins as a SELECT does in SQL.
    private static func isQuery(_ statement: String) -> Bool {
        ["SELECT", "WITH"].contains(InputLanguage.word(statement.utf8.drop { $0 <= 0x20 || $0 == UInt8(ascii: "(") }).uppercased())
    }

    /// What to do about a refused statement that is SQL, or that lacks its keyspace.
    func advice(on statement: String, refusedWith error: ShellError) async -> String? {
        if Self.isQuery(statement), let advice = Self.importAdvice(for: SQLStatement.words(of: statement) ?? []) {
            installAdvice = nil
            return advice
        }
        if let advice = installAdvice.take(), !error.lacksTable {
            return await suggestion(for: error.message, in: statement) ?? advice
        }
        guard error.isRefusal, let words = SQLStatement.words(of: statement) else { return nil }
        if error.lacksKeyspace, let table = Self.unqualifiedTable(in: words) {
            let names = await keyspaces(with: table).prefix(3).map {
                [$0, table].map { CQLIdentifier.quotedIfNeeded($0) }.joined(separator: ".")
            }
            return names.isEmpty ? nil : "Did you mean \(names.joined(separator: " or "))?"
        }
        guard !settings.answersSQL, Self.isQuery(statement) else { return nil }
        func has(_ keywords: String...) -> Bool { words.dropFirst().contains { keywords.contains(where: $0.matches) } }
        if has("JOIN", "SELECT", "WHEN", "OVER") {
            return "With --sql, the shell answers joins, subqueries and CASE, using DuckDB."
        }
        // For a plain filter, the server's own advice is better: an index, or ALLOW FILTERING.
        let isPlainFilter = error.asksForFiltering && !has("GROUP", "ORDER", "DISTINCT", "IS", "NOT", "!")
        guard !isPlainFilter, backend.documents != nil else { return nil }
        return await SQLStatement(statement, self)?.advice()
    }

    /// Whether CQL has taken `*`, `id` or `doc` for its own columns of a collection, where SQL means the documents' fields.
    private func mayMeanFields(_ words: [StatementWord], _ result: ShellResult) async -> Bool {
        guard case .rows(let rows) = result.body, let first = rows.columns.first else { return false }
        if rows.columns.map(\.name) == SQLSource.collectionColumns { return true }
        guard words.contains(where: { $0.isName && SQLSource.collectionColumns.contains($0.name) }) else { return false }
        let table = "\(first.keyspace).\(first.table)"
        if catalog.names.columns[table] == nil { catalog.isStale = true }
        await refreshCatalog()
        return catalog.names.columns[table] == SQLSource.collectionColumns
    }

    private func keyspaces(with table: String) async -> [String] {
        await schemaRows("SELECT keyspace_name, table_name FROM system_schema.tables", 2).filter { $0[1] == table }.map { $0[0] }
            .sorted()
    }

    private static func unqualifiedTable(in words: [StatementWord]) -> String? {
        let rest = words.drop { !["FROM", "INTO", "UPDATE"].contains(where: $0.matches) }.dropFirst()
        return rest.dropFirst().first?.matches(".") == true ? nil : rest.first?.name
    }
}
