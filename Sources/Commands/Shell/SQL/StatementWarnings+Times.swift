// SPDX-License-Identifier: Apache-2.0

internal import Model
import ShellLanguage
internal import ToolSupport

/// Warns of times that are stored as text and compared with another spelling. A space sorts before a T, so the answer is wrong.
extension StatementWarnings {
    /// Each ends a comparison, as do a comma outside of a list and an AND that is not that of BETWEEN.
    private static let separators: Set<String> = [
        "select", "from", "join", "on", "where", "having", "qualify", "group", "order", "or", "case", "when", "then", "else", "end",
    ]
    /// These give one of their arguments.
    private static let keepingFunctions: Set<String> = [
        "min", "max", "coalesce", "least", "greatest", "first", "last", "in", "not",
    ]

    func timeAsText(in words: [StatementWord], _ tables: [TableName]) async -> String? {
        var samples: [TableName: SQLSource?] = [:]
        let aliases: [String: String] = Self.aliases(in: words)
        for comparison in Self.comparisons(in: words) {
            guard let (paths, literals) = Self.operands(of: comparison), paths.count + literals.count > 1 else { continue }
            let names: [[String]] = paths.map { path in path.last.flatMap { aliases[$0.foldingCase] }.map { [$0] } ?? path }
            var fields: [(name: String, text: String)] = []
            for path in names {
                for table in tables where !isReadAsTime(path, in: table) {
                    guard let text = await firstText(at: path, in: table, &samples), ISOText.form(of: text) != nil else { continue }
                    fields.append((path.joined(separator: "."), text))
                }
            }
            guard let (name, stored) = fields.first else { continue }
            // A date alone sorts before its midnight, which only `>=` and `<` do not notice.
            let sign: String = comparison.filter { ["<", ">", "="].contains(where: $0.matches) }.map(\.text).joined()
            let isDateFirst: Bool = comparison.prefix { !["<", ">", "="].contains(where: $0.matches) }.contains {
                $0.kind == .string
            }
            let takesDates: Bool = (isDateFirst ? ["<=", ">"] : [">=", "<"]).contains(sign)
            let others: [String] =
                fields.map(\.text) + literals.filter { !takesDates || ISOText.form(of: $0)?.count != ISOText.dateSize }
            guard let other = others.first(where: { ISOText.form(of: $0) != ISOText.form(of: stored) }) else { continue }
            return "\(name) is text such as '\(stored)', so it is compared with '\(other)' letter by letter; "
                + "spell the time alike, or write \(name)::timestamptz"
        }
        return nil
    }

    private func isReadAsTime(_ path: [String], in table: TableName) -> Bool {
        fieldsReadAsTimes.contains {
            ($0.keyspace, $0.collection, $0.name.foldingCase) == (table.keyspace, table.table, path.last?.foldingCase ?? "")
        }
    }

    /// The names behind the aliases of plain columns, and of functions that give one of their values.
    private static func aliases(in words: [StatementWord]) -> [String: String] {
        var names: [String: String] = [:]
        for index in words.indices.dropFirst(2).dropLast() where words[index].matches("AS") {
            let isCall: Bool = index > 3 && words[index - 1].matches(")") && keepingFunctions.contains(words[index - 4].name)
            let column: Int = isCall ? index - 2 : index - 1
            guard words[column].isName, isCall || ["SELECT", "DISTINCT", ",", "."].contains(where: words[column - 1].matches) else {
                continue
            }
            names[words[index + 1].text.foldingCase] = words[column].text
        }
        return names
    }

    private static func comparisons(in words: [StatementWord]) -> [[StatementWord]] {
        var parts: [[StatementWord]] = [[]]
        var (isBetween, depth): (Bool, Int) = (false, 0)
        for word in words {
            let ends: Bool = (word.matches("AND") && !isBetween) || (word.matches(",") && depth <= 0)
            if word.matches("BETWEEN") || word.matches("AND") { isBetween = word.matches("BETWEEN") }
            depth += word.matches("(") ? 1 : word.matches(")") ? -1 : 0
            if ends || (word.kind == .bare && separators.contains(word.name)) {
                parts.append([])
                depth = 0
            } else {
                parts[parts.count - 1].append(word)
            }
        }
        return parts.filter { $0.contains(where: isOperator) }
    }

    private static func isOperator(_ word: StatementWord) -> Bool {
        ["=", "<", ">", "BETWEEN", "IN"].contains(where: word.matches)
    }

    /// The paths, and the texts that begin with a date. Nil if a cast or a function may have made something else of them.
    private static func operands(of comparison: [StatementWord]) -> (names: [[String]], literals: [String])? {
        var (names, literals): ([[String]], [String]) = ([], [])
        let words: ArraySlice<StatementWord> = comparison.prefix { !$0.matches("AS") }
        for (index, word) in zip(words.indices, words) {
            guard !word.matches(":") else { return nil }
            if word.kind == .string, word.text.prefixMatch(of: #/\d{4}-\d\d?-\d\d?/#) != nil { literals.append(word.text) }
            guard word.isName, word.text.first?.isNumber == false,
                !["BETWEEN", "AND", "NOT", "ALLOW", "FILTERING", "LIMIT"].contains(where: word.matches)
            else { continue }
            if words.dropFirst(index + 1).first?.matches("(") == true {
                // A function of the comparison's outcome does not touch its operands.
                let arguments: ArraySlice<StatementWord> = words.dropFirst(index).prefix { !$0.matches(")") }
                guard keepingFunctions.contains(word.name) || arguments.contains(where: isOperator) else { return nil }
            } else if index > 1, words[index - 1].matches("."), !names.isEmpty {
                names[names.count - 1].append(word.text)
            } else {
                names.append([word.text])
            }
        }
        return (names, literals)
    }

    /// - Parameter path: it may begin with the name or the alias of its table.
    private func firstText(at path: [String], in table: TableName, _ samples: inout [TableName: SQLSource?]) async -> String? {
        let types: [String: String] = await types(of: table)
        guard types.keys.sorted() == SQLSource.collectionColumns.sorted() else {
            guard let name = path.last, let column = [name, name.lowercased()].first(where: { types[$0] == "text" }) else {
                return nil
            }
            return await shell.schemaRows("SELECT \(CQLIdentifier.quoted(column)) FROM \(table.cql) LIMIT 20", 1).map { $0[0] }
                .first { !$0.isEmpty }
        }
        if samples[table] == nil { samples[table] = .some(await sample(of: table)) }
        let spellings: [[String]] = [path, Array(path.dropFirst())].map { $0.map(\.foldingCase) }
        return samples[table]??.columns.first { spellings.contains($0.path.map(\.foldingCase)) }?.firstText
    }

    private func sample(of table: TableName) async -> SQLSource? {
        guard let source = try? await SQLSource.find([table.keyspace, table.table], shell), source.isCollection else { return nil }
        let reader: SQLReader = SQLReader(source, shell)
        try? await reader.sample()
        return reader.source
    }
}
