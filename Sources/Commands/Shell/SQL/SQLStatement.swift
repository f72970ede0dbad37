// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import CQLProtocol
internal import Model
import ShellLanguage
internal import TextFormat

/// A SELECT that the shell can answer, although CQL does not.
final class SQLStatement {
    /// A person is asked before so many bytes are read.
    private static let largeSize: Int = 256 << 20
    private static let sizeMax: Int = 16 << 10

    private let text: String
    private let select: SQLSelect
    private let shell: ShellSession
    private let reader: SQLReader
    private var isAnnounced: Bool = false

    /// Nil unless the shell knows this SQL, and the role may read its table.
    init?(_ text: String, _ shell: ShellSession) async {
        guard let words = Self.words(of: text), let select = try? SQLParser.parse(words) else { return nil }
        var options = StatementOptions()
        options.keyspace = shell.settings.keyspace
        func rows(of query: String) async -> ShellRows? {
            if case .rows(let found)? = try? await shell.backend.execute(query, options: options).body { found } else { nil }
        }
        let table = select.table.map { CQLIdentifier.quoted($0) }.joined(separator: ".")
        guard let columns = await rows(of: "SELECT * FROM \(table) LIMIT 1")?.columns else { return nil }
        var isCollection = columns.map(\.name) == SQLSource.collectionColumns
        // A table may have the same two columns.
        if isCollection, let description = await rows(of: "DESCRIBE TABLE \(table)") {
            isCollection = !description.rows.contains { description.text($0, "create_statement")?.hasPrefix("CREATE") == true }
        }
        guard let source = SQLSource(columns, isCollection: isCollection),
            let spelled = try? SQLParser.parse(words, keepsCase: isCollection)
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

    /// Shows the answer. Returns false, with no rows shown, if the outcome of CQL stands.
    ///
    /// - Parameter refusal: CQL's error; nil if it has answered.
    func answer(refusedWith refusal: ShellError?) async throws(ShellError) -> Bool {
        guard refusal != nil || source.isCollection else { return false }
        let canFilter = refusal?.asksForFiltering == true && select.filtersAsCQL && !source.isCollection
        // CQL needs no document port, and applies masks. But it has other aggregates and another `round`.
        if canFilter, select.selectors.allSatisfy(\.term.isName), !select.isGrouped, !select.isDistinct, select.orderBy.isEmpty {
            return try await answerByFiltering()
        }
        let translation: SQLTranslation
        do {
            translation = try await translate(searches: refusal != nil)
        } catch let error as ShellError where error.name == "Interrupted" {
            throw error
        } catch {
            if canFilter { return try await answerByFiltering() }
            try explain(error, after: refusal)
            return false
        }
        guard !translation.columns.isEmpty else { return false }
        try await announce()
        try await reader.warnOfMixedTypes(in: translation.typedColumns)
        do throws(ShellError) {
            let size = shell.pageSize
            try await shell.show(pagesFrom: reader.nextPage(of: translation, size: size)) { (_) async throws(ShellError) in
                try await reader.nextPage(of: translation, size: size)
            }
        } catch {
            await reader.close()
            throw error
        }
        await reader.close()
        return true
    }

    private func answerByFiltering() async throws(ShellError) -> Bool {
        try await announce()
        // The statement may end with a comment.
        try await shell.showRows(of: text + "\nALLOW FILTERING")
        return true
    }

    /// Throws a better error than that of CQL, if there is one.
    private func explain(_ error: any Error, after refusal: ShellError?) throws(ShellError) {
        guard let refusal else { return warnOfHiddenFields() }
        if let failure = error as? ShellError {
            throw ShellError(
                name: refusal.name,
                message: refusal.message + "\nThe shell cannot answer it as SQL: \(failure.message)"
            )
        }
        if let field = error as? SQLArrayField {
            throw .usage(field.message(in: source, consequence: "and the shell's SQL cannot read the elements of an array"))
        }
        // CQL knows no field of a collection, so its error would blame one that exists.
        if error is SQLSelect.Unsupported, source.isCollection, refusal.message.contains("Undefined column") {
            let fields = source.columns.prefix(30).map { "\($0.name) (\($0.kind ?? "null"))" }.joined(separator: ", ")
            throw .usage(
                "the shell cannot answer this as SQL. Values and functions must fit a column's type, and beside an aggregate "
                    + "each column must be in GROUP BY. \(source.name) has \(fields)\(source.columns.count > 30 ? ", …" : "")"
            )
        }
        guard let unknown = error as? SQLSelect.UnknownColumn, source.isCollection || refusal.name == "SyntaxException" else {
            return
        }
        let names = source.columns.prefix(30).map(\.name).joined(separator: ", ") + (source.columns.count > 30 ? ", …" : "")
        throw .usage("\(source.name) has no column \(unknown.name); " + (names.isEmpty ? "it is empty" : "it has \(names)"))
    }

    /// CQL's own columns of a collection hide the fields of the same names.
    private func warnOfHiddenFields() {
        let names = (Self.words(of: text) ?? []).filter(\.isName).map(\.name)
        for name in SQLSource.collectionColumns where names.contains(name) {
            guard let field = source.column(name) else { continue }
            shell.warn(
                "the shell cannot answer this as SQL, so \(name) means \(name == "id" ? "_id as JSON" : "the whole document"), "
                    + "and not the field \(field.name) (\(field.kind ?? "null")); values and functions must fit that field's type"
            )
        }
    }

    /// With `searches`, a field that the first documents lack is looked for in the whole collection.
    private func translate(searches: Bool) async throws -> SQLTranslation {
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
                try await announce(readsAll: true)
                try await reader.search(for: unknown.name)
            }
        }
    }

    /// Says once that the whole table is read, and throws if a person does not want that.
    private func announce(readsAll: Bool = false) async throws(ShellError) {
        guard !isAnnounced, readsAll || !select.readsFewRows else { return }
        isAnnounced = true
        await shell.refreshCatalog()
        let key = shell.catalog.styles[source.name, default: [:]].filter { $0.value == .partitionKey }.keys
        guard source.isCollection || key.isEmpty || !key.allSatisfy(select.fixedColumns.contains) else { return }
        let subject = "the whole \(source.isCollection ? "collection" : "table") \(source.name)"
        guard shell.console.isInteractive else { return shell.note("This reads \(subject).") }
        let size = await estimatedSize()
        guard size >= Self.largeSize else { return shell.note("This reads \(subject); Ctrl-C stops it.") }
        shell.note("This reads \(subject), about \(Text.size(size)).")
        // A line that was pasted behind the statement is no answer.
        guard !shell.console.isInputWaiting,
            case .line(let reply)? = try? shell.console.readLine(prompt: "Go on? [y/N] ", completion: .nothing),
            ["y", "yes"].contains(reply.lowercased().filter { !$0.isWhitespace })
        else { throw ShellError(interrupted: "the read was not confirmed, so the statement was not run") }
    }

    /// The table's bytes in the whole cluster, judged by this node's part of the ring; 0 if that is unknown.
    private func estimatedSize() async -> Int {
        let names = [source.keyspace, source.table].map { name in ValueCoding.text(name).withView { CQLType.text.literal($0) } }
        let query =
            "SELECT range_start, range_end, cast(partitions_count AS text), cast(mean_partition_size AS text) "
            + "FROM system.size_estimates WHERE keyspace_name = \(names[0]) AND table_name = \(names[1])"
        var bytes = 0.0
        var share = 0.0
        for row in await shell.schemaRows(query, 4) {
            let numbers = row.map { Int64($0) ?? 0 }
            share += (Double(UInt64(bitPattern: numbers[1] &- numbers[0] &- 1)) + 1) / 0x1p64
            bytes += Double(numbers[2]) * Double(numbers[3])
        }
        return bytes > 0 ? Int(min(bytes / share, 0x1p62)) : 0
    }
}
