// SPDX-License-Identifier: Apache-2.0

internal import Model
import ShellLanguage
internal import TextFormat

/// What the Tab key offers at a place of a statement: words of the language, and names of the schema.
package struct Completion: Sendable {
    /// The schema's names.
    package struct Names: Sendable {
        /// The tables and materialized views of each keyspace.
        package var tables: [String: [String]] = [:]
        /// The columns of each table, by `keyspace.table`.
        package var columns: [String: [String]] = [:]
        /// The user-defined types of each keyspace.
        package var types: [String: [String]] = [:]
        /// The indexes of each keyspace.
        package var indexes: [String: [String]] = [:]
        /// The fields of some documents of each collection, by `database.collection`.
        package var fields: [String: [String]] = [:]

        package init() {}
    }

    /// What is being typed.
    private struct Typed {
        let word: String
        /// What stands before the word in the same double quotes; nil outside of any.
        let quoted: String?
    }

    /// Quotes that are open where a word is typed, and what stands in them before it.
    private struct Quotes {
        let mark: Character
        let text: String
    }

    private let names: Names
    private let keyspace: String?
    /// The lines of the statement before the one that is being edited.
    private let earlier: String

    /// Field names of documents.
    private let fields: [String]

    package init(names: Names, keyspace: String?, earlier: String, fields: [String] = []) {
        self.fields = fields
        self.names = names
        self.keyspace = keyspace
        self.earlier = earlier
    }

    /// Offers words of the language alone.
    package static let nothing = Completion(names: Names(), keyspace: nil, earlier: "")

    /// The words that `word` may become between `before` and `following` in its line: names first, with the quotes that they need.
    package func matches(of word: String, after before: String, following: String = "") -> [String] {
        let (before, quotes) = Completion.divide(earlier + "\n" + before)
        let words = Completion.lastStatement(StatementWord.split(before))
        if let literals = OptionValues.following(words) {
            let opening = quotes.map { String($0.mark) + $0.text } ?? ""
            let typed = (opening + word).lowercased()
            return literals.filter { $0.lowercased().hasPrefix(typed) || (opening.isEmpty && $0.lowercased().hasPrefix("'" + typed)) }
                .map { String($0.dropFirst(opening.count)) }
        }
        // A string has no names in it.
        if quotes?.mark == "'" { return [] }
        let typed = Typed(word: word, quoted: quotes?.text)
        let rest = StatementWord.split(following).prefix { !$0.matches(";") }
        var expected = Grammar(words).expectations[words.count]
        // Behind INSERT INTO t, the whole list of its columns.
        if word.isEmpty, rest.isEmpty, expected == [.keyword("JSON", isRare: false)], words.contains(where: { $0.matches("INSERT") }),
            case let all = columns(at: words.count, in: words), !all.isEmpty
        {
            return ["(" + all.map(CQLIdentifier.quotedIfNeeded).joined(separator: ", ") + ") VALUES"]
        }
        // The grammar is that of CQL, which has no joins.
        let named = words.last?.matches(".") == true ? words.dropLast(2) : words[...]
        if named.last?.matches("JOIN") == true { expected = named.count < words.count ? [.slot(.table)] : [.slot(.table), .slot(.keyspace)] }
        // The grammar leaves out some rare forms.
        if expected.isEmpty, !word.isEmpty { expected = [.slot(.column)] }
        let found = candidates(expected, at: words.count, in: words + rest, includesRare: !word.isEmpty)
        return fitting(found.names, typed) + keywords(found.keywords, typed)
    }

    /// The name or keyword that a word of the statement, which the error message quotes, was probably meant to be.
    package func correction(of statement: String, message: String) -> String? {
        let isAboutName = Completion.isAboutName(message)
        guard isAboutName || message.contains("expected"), statement.utf8.count < 20_000 else { return nil }
        let words = StatementWord.split(statement)
        let grammar = Grammar(words)
        // A syntax error is about the word that was found.
        let quoted = isAboutName ? message : String(message.firstMatch(of: #/found '([^']*)'/#)?.1 ?? "")
        for (index, word) in words.enumerated() where word.isName && quoted.lowercased().contains(word.text.lowercased()) {
            let found = candidates(grammar.expectations[index], at: index, in: words, includesRare: true)
            guard !found.names.contains(word.name), !found.keywords.contains(where: word.matches) else { continue }
            if isAboutName, let name = Spelling.nearest(to: word.text, among: found.names) { return CQLIdentifier.quotedIfNeeded(name) }
            if !isAboutName || message.lowercased().contains("unknown"), let keyword = Spelling.nearest(to: word.text, among: found.keywords) {
                return keyword
            }
        }
        return nil
    }

    static func isAboutName(_ message: String) -> Bool {
        ["does not exist", "doesn't exist", "unconfigured", "unknown", "undefined", "not found"].contains { message.lowercased().contains($0) }
    }

    private func candidates(
        _ expected: Set<Grammar.Expectation>, at index: Int, in words: [StatementWord], includesRare: Bool
    ) -> (names: [String], keywords: [String]) {
        let space = (index > 1 && words[index - 1].matches(".") ? words[index - 2].name : keyspace) ?? ""
        var found: (names: [String], keywords: [String]) = ([], [])
        for expectation in expected {
            switch expectation {
            case .keyword(let keyword, let isRare): if includesRare || !isRare { found.keywords.append(keyword) }
            case .slot(.keyspace): found.names += names.tables.keys
            case .slot(.table): found.names += names.tables[space] ?? []
            case .slot(.type): found.names += names.types[space] ?? []
            case .slot(.index): found.names += names.indexes[space] ?? []
            case .slot(.column): found.names += columns(at: index, in: words)
            case .slot(.name), .slot(.value), .slot(.brackets): break
            }
        }
        return found
    }

    /// The words behind the last semicolon that ends a statement.
    private static func lastStatement(_ all: [StatementWord]) -> [StatementWord] {
        all.reduce(into: []) { words, word in
            let isInBatch = words.first?.matches("BEGIN") == true && !["APPLY", "COMMIT"].contains { words.dropLast().last?.matches($0) == true }
            if word.matches(";"), !isInBatch { words = [] } else { words.append(word) }
        }
    }

    /// In a statement about documents: the matches, and the character that follows a single one. Nil elsewhere.
    ///
    /// CQL lists collections among the tables, so this needs no connection to the document port.
    func documentOffers(for word: String, after before: String) -> (matches: [String], suffix: UInt8)? {
        var splitter = InputSplitter()
        _ = splitter.append(text: earlier + "\n" + before)
        if splitter.pending == .nothing, word == "db" { return (["db"], UInt8(ascii: ".")) }
        guard splitter.pending == .bracket else { return nil }
        let database = keyspace ?? OperationRunner.defaultDatabase
        let collections = names.tables[database] ?? []
        let statement = splitter.unfinished
        let named = collections.filter { name in ["db.\(name).", "('\(name)')", "(\"\(name)\")"].contains { statement.contains($0) } }
        let sampled = named.flatMap { names.fields["\(database).\($0)"] ?? [] }
        return DocumentCompletion(collections: collections, fields: fields + sampled).offers(for: word, after: statement)
    }

    /// Whether the only match is a keyspace where a table is wanted, so that a dot comes next.
    package func isQualifier(_ found: [String], after before: String) -> Bool {
        let (before, quotes) = Completion.divide(before)
        guard found.count == 1 else { return false }
        let match = (quotes.map { "\"" + $0.text } ?? "") + found[0]
        guard let name = names.tables.keys.first(where: { $0 == match || CQLIdentifier.quoted($0) == match })
        else { return false }
        let own = keyspace.flatMap { names.tables[$0] } ?? []
        let last = before.uppercased().split { !$0.isLetter }.last { !["IF", "NOT", "EXISTS"].contains($0) }
        return !own.contains(name) && last != "USE" && last != "KEYSPACE"
    }

    /// What has been typed of a file's path before the word, when it stands in the quotes of `SOURCE`, `CAPTURE`,
    /// `COPY` or `IMPORT`.
    package func path(before: String) -> String? {
        if let path = ImportWords.openQuote(in: before) { return path }
        let (command, quotes) = Completion.divide(before)
        guard let quotes, quotes.mark == "'",
            let name = command.split(whereSeparator: \.isWhitespace).last?.uppercased()
        else { return nil }
        return ["SOURCE", "CAPTURE", "TO", "FROM"].contains(name) ? quotes.text : nil
    }

    /// Divides what stands before a word at the quote that is still open there, if one is.
    private static func divide(_ before: String) -> (before: String, quotes: Quotes?) {
        let enclosures = ["'": "'", "\"": "\"", "$$": "$$", "/*": "*/", "--": "\n", "//": "\n"]
        var rest = before[...]
        while let first = rest.first {
            guard let (start, end) = enclosures.first(where: { rest.hasPrefix($0.key) }) else {
                rest.removeFirst()
                continue
            }
            let inside = rest.dropFirst(start.count)
            guard let closing = inside.firstRange(of: end) else {
                guard first == "'" || first == "\"" else { break }
                return (String(before[..<rest.startIndex]), Quotes(mark: first, text: String(inside)))
            }
            rest = inside[closing.upperBound...]
        }
        return (before, nil)
    }

    /// The columns of the table that is named last before `index`, or else first behind it. Without one, those of the keyspace.
    private func columns(at index: Int, in words: [StatementWord]) -> [String] {
        let start = words[..<index].lastIndex { $0.matches(";") } ?? 0
        let tables = words.indices.dropFirst(start + 1).compactMap { place -> (place: Int, columns: [String])? in
            guard ["FROM", "JOIN", "INTO", "UPDATE", "TABLE", "ON", "COPY", "VIEW", "EXISTS"].contains(where: words[place - 1].matches)
            else { return nil }
            let isQualified = place + 2 < words.count && words[place + 1].matches(".")
            let table = isQualified ? "\(words[place].name).\(words[place + 2].name)" : "\(keyspace ?? "").\(words[place].name)"
            return names.columns[table].map { (place, $0 + names.fields[table, default: []]) }
        }
        if let table = tables.last(where: { $0.place < index }) ?? tables.first { return table.columns }
        guard let keyspace, !words.contains(where: { $0.matches("FROM") }), words.prefix(3).contains(where: { $0.matches("SELECT") }) else { return [] }
        return (names.tables[keyspace] ?? []).flatMap { names.columns["\(keyspace).\($0)"] ?? [] }
    }

    private func fitting(_ candidates: [String], _ typed: Typed) -> [String] {
        guard let quoted = typed.quoted else {
            let found = Set(candidates.filter { $0.hasPrefix(typed.word) }).sorted()
            return found.map { CQLIdentifier.quotedIfNeeded($0) }
        }
        let start = "\"" + quoted
        let found = candidates.map { CQLIdentifier.quoted($0) }.filter { $0.hasPrefix(start + typed.word) }
        return Set(found).sorted().map { String($0.dropFirst(start.count)) }
    }

    /// The keywords that begin with the word, in its case.
    private func keywords(_ candidates: [String], _ typed: Typed) -> [String] {
        guard typed.quoted == nil else { return [] }
        let upper = typed.word.uppercased()
        let found = Set(candidates.filter { $0.hasPrefix(upper) }).sorted()
        let isLower = typed.word.first?.isLowercase ?? false
        return isLower ? found.map { $0.lowercased() } : found
    }
}
