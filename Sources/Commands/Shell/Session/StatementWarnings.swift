// SPDX-License-Identifier: Apache-2.0

internal import CQL
internal import Import
internal import Model
internal import ToolSupport

/// Warns of valid statements that probably do something else than their author means.
final class StatementWarnings {
    /// One on the whole values of a column. An analyzer may make texts equal that differ, as in case.
    typealias Index = (column: String, isAnalyzed: Bool)

    unowned let shell: ShellSession
    /// The warnings that are not repeated, each after its table.
    var givenOnce: Set<String> = []
    /// The fields of text that DuckDB has taken for times in the present statement.
    var fieldsReadAsTimes: Set<TextTime> = []
    /// A script has many statements for one table, so the schema is read once.
    private var checkedKeys: Set<TableName> = []
    private var columnTypes: [TableName: [String: String]] = [:]
    private var knownIndexes: [TableName: [Index]] = [:]

    /// The name of an INSERT's table is within so many characters, and its values need not be split.
    private static let headSize: Int = 120

    init(_ shell: ShellSession) { self.shell = shell }

    /// Call it after the statement has succeeded.
    func check(_ statement: String) async {
        switch statement.prefix(while: \.isLetter).uppercased() {
        case "INSERT": await checkInserts(StatementWord.split(String(statement.prefix(Self.headSize).prefix { $0 != "(" })))
        case "BEGIN": await checkInserts(SQLStatement.words(of: statement) ?? [])
        case "SELECT", "DELETE": if let warning = await yearWarning(in: statement) { shell.warn(warning) }
        case "CREATE", "ALTER", "DROP": (checkedKeys, columnTypes, knownIndexes) = ([], [:], [:])
        default: break
        }
    }

    /// Warns once of a table whose key was merely unique in its first file.
    func checkKey(of table: TableName) async {
        guard checkedKeys.insert(table).inserted,
            let comment = await schema(["comment"], from: "tables", of: table).first?.first
        else { return }
        let note = await schema(["extensions['\(KeyOrigin.noteName)']"], from: "tables", of: table).first?.first
        guard KeyOrigin(comment: comment, note: note) == .guessed else { return }
        let columns = await schema(["column_name", "kind"], from: "columns", of: table)
        let key = ["partition_key", "clustering"].flatMap { kind in columns.filter { $0[1] == kind }.map { $0[0] } }
        shell.warn(
            "the import guessed the key (\(key.joined(separator: ", "))) of \(table), and a new row replaces a stored one with "
                + "the same key; IF NOT EXISTS and `tholos import --append` keep the stored rows"
        )
    }

    private func checkInserts(_ words: [StatementWord]) async {
        for index in words.indices where words[index].matches("INTO") {
            if let table = table(after: index, in: words) { await checkKey(of: table) }
        }
    }

    /// CQL reads digits as a count of days or milliseconds, so every date is after '2021'.
    func yearWarning(in statement: String) async -> String? {
        let words = SQLStatement.words(of: statement) ?? []
        let filter = words.drop { !$0.matches("WHERE") }.prefix {
            !["GROUP", "ORDER", "LIMIT", "USING"].contains(where: $0.matches)
        }
        guard filter.contains(where: Self.beginsWithYear), let from = words.firstIndex(where: { $0.matches("FROM") }),
            let table = table(after: from, in: words)
        else { return nil }
        let types: [String: String] = await types(of: table)
        var column: (name: String, type: String)?
        for word in filter {
            if word.isName, let type = types[word.name] { column = (word.name, type) }
            guard Self.beginsWithYear(word), let (name, type) = column, type == "date" || type == "timestamp" else { continue }
            let unit: String = type == "date" ? "days" : "milliseconds"
            return SQLDifference.yearAsCount.warning(name, type, word.text, unit, String(word.text.prefix(4)))
        }
        return nil
    }

    /// Whether it is like 2021, 202103 or 20210305.
    private static func beginsWithYear(_ word: StatementWord) -> Bool {
        guard word.kind != .quotedName, [4, 6, 8].contains(word.text.utf8.count), Int(word.text) != nil else { return false }
        return (1500...2200).contains(Int(word.text.prefix(4)) ?? 0)
    }

    /// By the names of its columns.
    func types(of table: TableName) async -> [String: String] {
        if let known = columnTypes[table] { return known }
        let rows = await schema(["column_name", "type"], from: "columns", of: table)
        let types: [String: String] = Dictionary(rows.map { ($0[0], $0[1]) }) { first, _ in first }
        columnTypes[table] = types
        return types
    }

    func indexes(of table: TableName) async -> [Index] {
        if let known = knownIndexes[table] { return known }
        let found: [Index] = await schema(["options['target']", "toJson(options)"], from: "indexes", of: table).compactMap { row in
            guard case let target = StatementWord.split(row[0]), target.count == 1 else { return nil }
            let analyzer = #/"case_sensitive": ?"false"|"(normalize|ascii)": ?"true"|"analyzer_class"|"mode": ?"CONTAINS"/#
            return (target[0].name, row[1].contains(analyzer.ignoresCase()))
        }
        knownIndexes[table] = found
        return found
    }

    func table(after index: Int, in words: [StatementWord]) -> TableName? {
        let next = Array(words.dropFirst(index + 1).prefix(3))
        if next.count == 3, next[1].matches(".") { return TableName(keyspace: next[0].name, table: next[2].name) }
        guard let keyspace = shell.settings.keyspace, let name = next.first?.name else { return nil }
        return TableName(keyspace: keyspace, table: name)
    }

    func schema(_ selectors: [String], from source: String, of table: TableName) async -> [[String]] {
        let query =
            "SELECT \(selectors.joined(separator: ", ")) FROM system_schema.\(source) WHERE keyspace_name = "
            + "\(CQLIdentifier.stringLiteral(table.keyspace)) AND table_name = \(CQLIdentifier.stringLiteral(table.table))"
        return await shell.schemaRows(query, selectors.count)
    }
}
