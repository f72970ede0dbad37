// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Model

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

    /// The words that `word` may become when `before` stands before it in its line, sorted. Names that need quotes have them.
    package func matches(of word: String, after before: String) -> [String] {
        let (before, quotes) = Completion.divide(before)
        // A string has no names in it.
        if quotes?.mark == "'" { return [] }
        let word = Typed(word: word, quoted: quotes?.text)
        // Without quotes, the table of a keyspace is one word as any other.
        let text = (earlier + "\n" + before).filter { $0 != "\"" }
        let words = text.split { !($0.isLetter || $0.isNumber || $0 == "_" || $0 == ".") }
            .map(String.init)
        let upper = words.map { $0.uppercased() }
        if let keyspace = qualifier(before) {
            return fitting(names.tables[keyspace] ?? [], word)
        }
        let isConditional = upper.suffix(2) == ["IF", "EXISTS"]
        switch isConditional ? upper.dropLast(2).last : upper.last {
        case nil: return keywords(Completion.openers, word)
        case "COPY", "FROM", "INTO", "UPDATE", "TABLE", "TRUNCATE", "COLUMNFAMILY", "ON", "VIEW":
            let own = keyspace.flatMap { names.tables[$0] } ?? []
            return fitting(own + names.tables.keys, word)
        case "TYPE": return fitting((keyspace.flatMap { names.types[$0] } ?? []) + names.tables.keys, word)
        case "INDEX": return fitting((keyspace.flatMap { names.indexes[$0] } ?? []) + names.tables.keys, word)
        case "USE", "KEYSPACE": return fitting(Array(names.tables.keys), word)
        case "CONSISTENCY":
            return keywords(Consistency.allCases.map(\.description), word)
        case "PAGING", "EXPAND", "TRACING", "TIMING", "CAPTURE":
            return keywords(["ON", "OFF"], word)
        case "SHOW": return keywords(["VERSION", "HOST", "SESSION", "DBS", "COLLECTIONS"], word)
        case "FORMAT": return keywords(OutputFormat.allCases.map { $0.rawValue.uppercased() }, word)
        case "HELP": return keywords(HelpTopics.names, word)
        case "DESCRIBE", "DESC":
            return keywords(Completion.described, word)
                + fitting(keyspace.flatMap { names.tables[$0] } ?? [], word)
        case "CREATE", "DROP": return keywords(Completion.made, word)
        case "ALTER": return keywords(Completion.made.filter { $0 != "INDEX" }, word)
        case "MATERIALIZED": return keywords(["VIEW"], word)
        default: return (fitting(columns(words), word) + keywords(Completion.words, word))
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
        return DocumentCompletion(collections: names.tables[keyspace ?? DocumentSession.defaultDatabase] ?? [], fields: fields)
            .offers(for: word, after: splitter.unfinished)
    }

    /// Whether the only match is a keyspace where a table is wanted, so that a dot comes next.
    package func isQualifier(_ found: [String], after before: String) -> Bool {
        let (before, quotes) = Completion.divide(before)
        guard found.count == 1 else { return false }
        let match = (quotes.map { "\"" + $0.text } ?? "") + found[0]
        guard let name = names.tables.keys.first(where: { $0 == match || CQLIdentifier.quoted($0) == match })
        else { return false }
        let own = keyspace.flatMap { names.tables[$0] } ?? []
        let last = before.split { !$0.isLetter }.last?.uppercased()
        return !own.contains(name) && last != "USE" && last != "KEYSPACE"
    }

    /// What has been typed of a file's path before the word, when it stands in the quotes of `SOURCE`, `CAPTURE` or
    /// `COPY … TO`.
    package func path(before: String) -> String? {
        let (command, quotes) = Completion.divide(before)
        guard let quotes, quotes.mark == "'",
            let name = command.split(whereSeparator: \.isWhitespace).last?.uppercased()
        else { return nil }
        return ["SOURCE", "CAPTURE", "TO"].contains(name) ? quotes.text : nil
    }

    /// Divides what stands before a word at the quote that is still open there, if one is.
    private static func divide(_ before: String) -> (before: String, quotes: Quotes?) {
        var open: (quote: Character, index: String.Index)?
        for index in before.indices where before[index] == "\"" || before[index] == "'" {
            if let quote = open?.quote {
                if quote == before[index] { open = nil }
            } else {
                open = (before[index], index)
            }
        }
        guard let open else { return (before, nil) }
        let quotes = Quotes(mark: open.quote, text: String(before[open.index...].dropFirst()))
        return (String(before[..<open.index]), quotes)
    }

    /// The keyspace when `before` ends with one and a dot.
    private func qualifier(_ before: String) -> String? {
        guard before.hasSuffix(".") else { return nil }
        let stem = before.dropLast()
        let isQuoted = stem.hasSuffix("\"")
        let name = (isQuoted ? stem.dropLast() : stem).reversed().prefix {
            isQuoted ? $0 != "\"" : $0.isLetter || $0.isNumber || $0 == "_"
        }
        let keyspace = String(name.reversed())
        return names.tables[keyspace] == nil ? nil : keyspace
    }

    /// The columns of the tables that the statement's words name.
    private func columns(_ words: [String]) -> [String] {
        words.flatMap { word in
            let known = names.columns[word]
            let own = keyspace.flatMap { names.columns["\($0).\(word)"] }
            return known ?? own ?? []
        }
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
        let found = candidates.filter { $0.hasPrefix(upper) }.sorted()
        let isLower = typed.word.first?.isLowercase ?? false
        return isLower ? found.map { $0.lowercased() } : found
    }

    private static let openers = [
        "ALTER", "BEGIN", "CAPTURE", "CLEAR", "CONSISTENCY", "COPY", "CREATE", "DELETE", "DESCRIBE", "DROP",
        "EXIT", "EXPAND", "FORMAT", "HELP", "HISTORY", "INSERT", "PAGING", "QUIT", "SELECT",
        "SERIAL",
        "SHOW", "SOURCE", "TIMING", "TRACING", "TRUNCATE", "UPDATE", "USE",
    ]

    private static let made = ["INDEX", "KEYSPACE", "MATERIALIZED", "TABLE", "TYPE"]

    private static let described = [
        "CLUSTER", "INDEX", "KEYSPACE", "KEYSPACES", "MATERIALIZED", "SCHEMA", "TABLE", "TABLES", "TYPE", "TYPES",
    ]

    private static let words = [
        "ALLOW", "AND", "APPLY", "AS", "ASC", "BATCH", "BETWEEN", "BY", "CLUSTERING", "CONTAINS", "COUNT",
        "DELETE", "DESC", "DISTINCT", "EXISTS", "FILTERING", "FROM", "GROUP", "IF", "IN", "INSERT",
        "INTO", "IS", "KEY", "LIKE", "LIMIT", "NOT", "NULL", "ORDER", "PARTITION", "PER", "PRIMARY",
        "REPLICATION", "SELECT", "SET", "STATIC", "TIMESTAMP", "TOKEN", "TTL", "UNLOGGED", "UPDATE",
        "USING", "VALUES", "WHERE", "WITH", "WRITETIME", "ASCII", "BIGINT", "BLOB", "BOOLEAN",
        "COUNTER", "DATE", "DECIMAL", "DOUBLE", "DURATION", "FLOAT", "FROZEN", "INET", "INT",
        "LIST",
        "MAP", "SMALLINT", "TEXT", "TIME", "TIMEUUID", "TINYINT", "TUPLE", "UUID", "VARCHAR",
        "VARINT",
    ]
}
