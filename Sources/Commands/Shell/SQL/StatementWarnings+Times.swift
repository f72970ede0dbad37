// SPDX-License-Identifier: Apache-2.0

internal import Model
import ShellLanguage
internal import ToolSupport

/// Warns of times that are stored as text and compared with another spelling. A space sorts before a T, so the answer is wrong.
extension StatementWarnings {
    /// A column of times as text.
    private struct TimeField {
        let name: String
        /// Begins with a time.
        let sample: [String]

        var text: String { sample[0] }

        /// Set if its own values are spelled so differently that their order is not that of the times.
        var mixtureWarning: String? {
            let spelled: [(String, String)] = sample.compactMap { text in ISOText.form(of: text).map { ($0, text) } }
            let examples: [String: String] = Dictionary(spelled) { first, _ in first }
            let forms: [String] = examples.keys.sorted()
            for form in forms {
                guard let other = forms.first(where: { !ISOText.sortAlike(form, $0) }) else { continue }
                return "\(name) is text such as '\(examples[form] ?? "")' and '\(examples[other] ?? "")', "
                    + "which is compared letter by letter and not by time; write \(name)::timestamptz"
            }
            return nil
        }
    }

    /// Each ends a comparison, as do a comma outside of a list and an AND that is not that of BETWEEN.
    private static let separators: Set<String> = [
        "select", "from", "join", "on", "where", "having", "qualify", "group", "order", "or", "case", "when", "then", "else", "end",
    ]
    /// These give one of their arguments.
    private static let keepingFunctions: Set<String> = [
        "min", "max", "coalesce", "least", "greatest", "first", "last", "in", "not", "any", "all",
    ]

    func timeAsText(in words: [StatementWord], _ tables: [TableName]) async -> String? {
        var samples: [TableName: SQLSource?] = [:]
        let aliases: [String: String] = Self.aliases(in: words)
        func timeFields(at paths: [[String]]) async -> [TimeField] {
            var fields: [TimeField] = []
            for path in paths.map({ path in path.last.flatMap { aliases[$0.foldingCase] }.map { [$0] } ?? path }) {
                for table in tables where !isReadAsTime(path, in: table) {
                    let texts: [String] = await timeTexts(at: path, in: table, &samples)
                    if !texts.isEmpty { fields.append(TimeField(name: path.joined(separator: "."), sample: texts)) }
                }
            }
            return fields
        }
        for field in await timeFields(at: Self.orderedPaths(in: words)) {
            if let warning = field.mixtureWarning { return warning }
        }
        for comparison in Self.comparisons(in: words) {
            guard let (paths, literals) = Self.operands(of: comparison), paths.count + literals.count > 1 else { continue }
            let fields: [TimeField] = await timeFields(at: paths)
            guard let (name, stored) = fields.first.map({ ($0.name, $0.text) }) else { continue }
            // A date alone sorts before its midnight, which only `>=` and `<` do not notice.
            let sign: String = comparison.filter { ["<", ">", "="].contains(where: $0.matches) }.map(\.text).joined()
            let isDateFirst: Bool = comparison.prefix { !["<", ">", "="].contains(where: $0.matches) }.contains {
                $0.kind == .string
            }
            let takesDates: Bool = (isDateFirst ? ["<=", ">"] : [">=", "<"]).contains(sign)
            let others: [String] =
                fields.map(\.text) + literals.filter { !takesDates || ISOText.form(of: $0)?.count != ISOText.dateSize }
            guard let other = others.first(where: { ISOText.form(of: $0) != ISOText.form(of: stored) }) else {
                if others.count > 1, let warning = fields.lazy.compactMap(\.mixtureWarning).first { return warning }
                continue
            }
            return "\(name) is text such as '\(stored)', so it is compared with '\(other)' letter by letter; "
                + "spell the time alike, or write \(name)::timestamptz"
        }
        return nil
    }

    private func isReadAsTime(_ path: [String], in table: TableName) -> Bool {
        fieldsReadAsTimes.contains {
            ($0.keyspace, $0.table, $0.name.foldingCase) == (table.keyspace, table.table, path.last?.foldingCase ?? "")
        }
    }

    /// The plain columns in ORDER BY, `min` and `max`.
    private static func orderedPaths(in words: [StatementWord]) -> [[String]] {
        var terms: [ArraySlice<StatementWord>] = []
        for index in words.indices.dropLast() {
            let rest: ArraySlice<StatementWord> = words.dropFirst(index + 2)
            if words[index].matches("ORDER"), words[index + 1].matches("BY") {
                let ends: [String] = [")", ";", "LIMIT", "OFFSET", "ALLOW", "ROWS", "RANGE"]
                let keys: ArraySlice<StatementWord> = rest.prefix { !ends.contains(where: $0.matches) }
                terms += keys.split { $0.matches(",") }.map { $0.prefix { !["ASC", "DESC", "NULLS"].contains(where: $0.matches) } }
            } else if words[index].matches("min") || words[index].matches("max"), words[index + 1].matches("(") {
                terms.append(rest.prefix { !$0.matches(")") })
            }
        }
        let selectors = words.dropFirst().prefix { !$0.matches("FROM") }.split { $0.matches(",") }
        return terms.map { term in
            let place: Int = term.count == 1 ? Int(term[term.startIndex].text) ?? 0 : 0
            return selectors.indices.contains(place - 1) ? selectors[place - 1].prefix { !$0.matches("AS") } : term
        }
        .filter { !$0.isEmpty && $0.allSatisfy { $0.isName || $0.matches(".") } }.map { $0.filter(\.isName).map(\.text) }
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
        for word in unwrappingSubqueries(words) {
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

    /// Puts what a subquery selects, or the VALUES that it selects from, beside the operand that it is compared with.
    private static func unwrappingSubqueries(_ words: [StatementWord]) -> [StatementWord] {
        var (result, rest): ([StatementWord], ArraySlice<StatementWord>) = ([], words[...])
        while let word = rest.popFirst() {
            let before: StatementWord? = result.dropLast().last { !$0.matches("ANY") && !$0.matches("ALL") }
            let beginsOperand: Bool = result.last?.matches("(") == true && before.map(isOperator) == true
            guard beginsOperand, word.matches("SELECT") || word.matches("VALUES") else {
                result.append(word)
                continue
            }
            let source: ArraySlice<StatementWord> = rest.drop { !$0.matches("FROM") && !$0.matches("(") }
            if word.matches("SELECT"), source.starts(with: ["FROM", "(", "VALUES"], by: { $0.matches($1) }) {
                result += source.dropFirst(3).prefix { $0.kind == .string || ["(", ")", ","].contains(where: $0.matches) }
                rest = source
            } else if rest.first?.matches("DISTINCT") == true {
                rest.removeFirst()
            }
        }
        return result
    }

    private static func isOperator(_ word: StatementWord) -> Bool {
        ["=", "<", ">", "BETWEEN", "IN"].contains(where: word.matches)
    }

    /// The paths, and the texts that may mean a time. Nil if a cast or a function may have made something else of them.
    private static func operands(of comparison: [StatementWord]) -> (names: [[String]], literals: [String])? {
        var (names, literals): ([[String]], [String]) = ([], [])
        let words: ArraySlice<StatementWord> = comparison.prefix { !$0.matches("AS") }
        for (index, word) in zip(words.indices, words) {
            guard !word.matches(":") else { return nil }
            // A year or a month alone is the start of every ISO spelling.
            if word.kind == .string, word.text.contains(where: \.isNumber), word.text.wholeMatch(of: #/\d{4}(-\d\d)?-?/#) == nil {
                literals.append(word.text)
            }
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

    func beginsWithTime(_ field: TextTime) async -> Bool {
        var samples: [TableName: SQLSource?] = [:]
        return await !timeTexts(at: [field.name], in: TableName(keyspace: field.keyspace, table: field.table), &samples).isEmpty
    }

    /// A sample of a column's texts; empty unless the first one is a time.
    ///
    /// - Parameter path: it may begin with the name or the alias of its table.
    private func timeTexts(at path: [String], in table: TableName, _ samples: inout [TableName: SQLSource?]) async -> [String] {
        let types: [String: String] = await types(of: table)
        guard types.keys.sorted() == SQLSource.collectionColumns.sorted() else {
            guard let name = path.last, let column = [name, name.lowercased()].first(where: { types[$0] == "text" }) else {
                return []
            }
            let query: String = "SELECT \(CQLIdentifier.quoted(column)) FROM \(table.cql) LIMIT \(SQLSource.sampleSize)"
            let texts: [String] = await shell.schemaRows(query, 1).map { $0[0] }.filter { !$0.isEmpty }
            return texts.first.flatMap(ISOText.form) == nil ? [] : texts
        }
        if samples[table] == nil { samples[table] = .some(await sample(of: table)) }
        let spellings: [[String]] = [path, Array(path.dropFirst())].map { $0.map(\.foldingCase) }
        guard let source = samples[table] ?? nil,
            let column = source.columns.first(where: { spellings.contains($0.path.map(\.foldingCase)) }),
            let first = column.firstText, ISOText.form(of: first) != nil
        else { return [] }
        return [first] + (await SQLReader(source, shell).scatteredTexts(of: column))
    }

    private func sample(of table: TableName) async -> SQLSource? {
        guard let source = try? await SQLSource.find([table.keyspace, table.table], shell), source.isCollection else { return nil }
        let reader: SQLReader = SQLReader(source, shell)
        try? await reader.sample()
        return reader.source
    }
}
