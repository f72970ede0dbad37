// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import CQLProtocol
internal import Model
import ShellLanguage

/// A SELECT of one table that the shell's own parser understands.
final class SQLStatement {
    /// An error after which no other route may be tried: rows have been shown, or the person has stopped the statement.
    struct Stop: Error {
        let error: ShellError
    }

    private static let sizeMax: Int = 16 << 10

    private let text: String
    private let select: SQLSelect
    private let shell: ShellSession
    private let reader: SQLReader

    /// Nil unless the shell knows this SQL, and the role may read its table.
    init?(_ text: String, _ shell: ShellSession) async {
        guard let words = Self.words(of: text), let select = try? SQLParser.parse(words) else { return nil }
        guard let source = try? await SQLSource.find(select.table, shell),
            let spelled = try? SQLParser.parse(words, keepsCase: source.isCollection)
        else { return nil }
        self.text = text
        self.select = spelled
        self.shell = shell
        reader = SQLReader(source, shell)
    }

    /// Nil for a statement that is too long to have been typed.
    static func words(of text: String) -> [StatementWord]? { text.utf8.count <= sizeMax ? StatementWord.split(text) : nil }

    private var source: SQLSource { reader.source }

    /// How a script gets the answer; nil if it would not.
    func advice() async -> String? {
        guard let translation = try? await translate(searches: false) else { return nil }
        guard let call = translation.call else { return "With --sql, the shell answers this." }
        let text = DocumentText()
        let isCurrent = shell.documents.database == source.keyspace && !shell.documents.isDatabaseReplaced
        let database = isCurrent ? "db" : "db.getSiblingDB(\(text.render(.string(source.keyspace))))"
        let table = DocumentText.isName(source.table) ? source.table : "getCollection(\(text.render(.string(source.table))))"
        return "With --sql, the shell answers this. This gives the answer too:\n\(database).\(table).\(call)"
    }

    /// Whether CQL gives its filter the meaning of SQL. CQL needs no document port, and applies masks.
    var filtersAsCQL: Bool { select.filtersAsCQL && !source.isCollection }

    /// Whether CQL with ALLOW FILTERING comes before the translation.
    var prefersCQL: Bool { isPlainFilter || comparesTimes }

    /// Whether it computes nothing, where CQL has other aggregates and another `round`.
    private var isPlainFilter: Bool {
        select.selectors.allSatisfy(\.term.isName) && !select.isGrouped && !select.isDistinct && select.orderBy.isEmpty
    }

    /// Scripts for 0.6.0, whose translation could not compare a `time`, expect CQL's headers for these.
    private var comparesTimes: Bool {
        var terms = select.orderBy.map(\.term)
        for case .test(let term, _) in select.filter?.conjuncts ?? [] { terms.append(term) }
        for case .aggregate(let function, let term) in select.selectors.map(\.term) where function != .count { terms.append(term) }
        return terms.contains { if case .name(let name) = $0 { source.column(name)?.type == .time } else { false } }
    }

    /// It may end with a comment.
    private var filteringText: String { text + "\nALLOW FILTERING" }

    /// The first page with ALLOW FILTERING; nil if CQL refuses that too.
    func filter() async throws(ShellError) -> ShellResult? {
        try await announce()
        do {
            return try await shell.firstPage(ofSelect: filteringText)
        } catch {
            guard error.isRefusal else { throw error }
            return nil
        }
    }

    /// Shows the rows that begin with a page of `filter`.
    func show(_ first: ShellResult) async throws(ShellError) { try await shell.showRows(of: filteringText, from: first) }

    /// Answers a statement that CQL has taken for one about its own columns of a collection. Returns false if that outcome stands.
    func answerAboutFields() async throws(ShellError) -> Bool {
        guard source.isCollection else { return false }
        do {
            let translation = try await translate(searches: false)
            guard !translation.columns.isEmpty else { return false }
            try await answer(by: translation)
            return true
        } catch let stop as Stop {
            throw stop.error
        } catch {
            reader.warnOfHiddenFields(in: text, advice: "values and functions must fit that field's type")
            return false
        }
    }

    /// Shows the answer. After any error but `Stop`, nothing has been shown.
    func answer(by translation: SQLTranslation) async throws {
        guard !translation.columns.isEmpty else { throw SQLSelect.Unsupported() }
        var isShown = false
        do throws(ShellError) {
            let lookup: Value? = translation.idFilter == nil ? await indexedFilter() : nil
            if lookup == nil { try await announce() }
            if lookup == nil, await !namesKey(), let shortcut = await DuckDBShortcut(translation, reader, shell) {
                isShown = true
                if try await shortcut.answer() { return }
                isShown = false
            }
            try await reader.warnOfMixedTypes(in: translation.typedColumns, among: translation.idFilter ?? lookup)
            let size = shell.pageSize
            let first = try await reader.nextPage(of: translation, size: size)
            isShown = true
            try await shell.show(pagesFrom: first) { (_) async throws(ShellError) in
                try await reader.nextPage(of: translation, size: size)
            }
        } catch {
            await reader.close()
            if isShown || error.isInterruption || error.isConnectionLost || error.name == "Timeout" { throw Stop(error: error) }
            throw error
        }
        await reader.close()
    }

    /// Why there is no answer, given what has kept the translation from one. It is better than CQL's error, if it can be.
    func explain(_ obstacle: any Error, after refusal: ShellError) -> ShellError {
        if let failure = obstacle as? ShellError {
            return ShellError(
                name: refusal.name,
                message: refusal.message + "\nThe shell cannot answer it as SQL: \(failure.message)"
            )
        }
        if let field = obstacle as? SQLArrayField {
            return .usage(field.message(in: source, consequence: "and the shell's own SQL cannot read the elements of an array"))
        }
        // CQL knows no field of a collection, so its error would blame one that exists.
        if obstacle is SQLSelect.Unsupported, source.isCollection, refusal.message.contains("Undefined column") {
            let fields = source.columns.prefix(30).map { "\($0.name) (\($0.kind ?? "null"))" }.joined(separator: ", ")
            return .usage(
                "the shell cannot answer this as SQL. Values and functions must fit a column's type, and beside an aggregate "
                    + "each column must be in GROUP BY. \(source.name) has \(fields)\(source.columns.count > 30 ? ", …" : "")"
            )
        }
        guard let unknown = obstacle as? SQLSelect.UnknownColumn, source.isCollection || refusal.name == "SyntaxException" else {
            return refusal
        }
        return .usage("\(source.name) has no column \(unknown.name); it \(source.columnList)")
    }

    /// With `searches`, a field that the first documents lack is looked for in the whole collection.
    func translate(searches: Bool) async throws -> SQLTranslation {
        do {
            return try await translateOrFail(searches: searches)
        } catch let error as ShellError where error.isInterruption {
            throw Stop(error: error)
        }
    }

    private func translateOrFail(searches: Bool) async throws -> SQLTranslation {
        guard source.isCollection else {
            let translation = try SQLTranslation(select, on: source)
            try await reader.sample()
            return translation
        }
        try await reader.sample()
        var searched: Set<String> = []
        while true {
            do {
                return try SQLTranslation(select, on: source)
            } catch let unknown as SQLSelect.UnknownColumn {
                guard searches, !source.isExact, searched.insert(unknown.name).inserted else { throw unknown }
                try await shell.announceRead(of: source)
                try await reader.search(for: unknown.name)
            }
        }
    }

    private func announce() async throws(ShellError) {
        if !select.readsFewRows, await !namesKey() { try await shell.announceRead(of: source) }
    }

    /// Finds the documents that may have the values which the filter lists for an indexed field; nil if it lists none.
    private func indexedFilter() async -> Value? {
        for case .test(.name(let name), .oneOf(let literals)) in select.filter?.conjuncts ?? [] {
            if let column = source.column(select.unqualified(name)), let filter = await reader.lookup(of: literals, in: column) {
                return filter
            }
        }
        return nil
    }

    /// Whether the filter lists the partitions or the documents to read.
    private func namesKey() async -> Bool {
        let key = source.isCollection ? ["_id"] : await shell.keyColumns(of: source).partition.map(\.name)
        return !key.isEmpty && key.allSatisfy(select.fixedColumns.contains)
    }
}
