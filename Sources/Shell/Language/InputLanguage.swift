// SPDX-License-Identifier: Apache-2.0

/// The language of a statement, as its first words tell.
enum InputLanguage {
    /// CQL, or a command of the shell.
    case cql
    case javaScript
    /// Such as a misspelt keyword. It ends with its line, and gets CQL's error.
    case neither

    private static let cqlWords: Set<String> = Directive.lineWords.union([
        "ADD", "ALTER", "BEGIN", "BULK", "COPY", "CREATE", "DELETE", "DROP", "EXPLAIN", "GRANT", "INSERT", "LIST", "REVOKE",
        "SELECT", "TRUNCATE", "UPDATE", "USE",
    ])

    /// Blanks and comments before a statement count as CQL.
    init(_ bytes: ArraySlice<UInt8>) {
        let word: String = Self.word(bytes)
        let behind: ArraySlice<UInt8> = bytes.dropFirst(word.utf8.count)
        let rest: ArraySlice<UInt8> = Self.skippingBlanks(behind)
        if word.isEmpty {
            self = bytes.first ?? 0 <= 0x20 || bytes.starts(withAny: [";", "?", "--", "//", "/*"]) ? .cql : .javaScript
        } else if Self.cqlWords.contains(word.uppercased()) {
            // A script may have variables and functions such as `list` and `update`.
            let isName: Bool =
                behind.starts(withAny: [".", "++"]) || rest.starts(withAny: ["=", "+=", "-="])
                || (word.uppercased() != "SELECT" && rest.starts(withAny: ["(", "["]))
            self = isName || (word == "delete" && Self.isProperty(rest)) ? .javaScript : .cql
        } else if StatementScanner.keywords.contains(word) || ["in", "instanceof"].contains(Self.word(rest)) {
            self = .javaScript
        } else if rest.first == UInt8(ascii: "*") {
            let operand: ArraySlice<UInt8> = Self.skippingBlanks(rest.dropFirst())
            self = operand.isEmpty || Self.word(operand).uppercased() == "FROM" ? .neither : .javaScript
        } else {
            self = Self.word(rest).isEmpty ? .javaScript : .neither
        }
    }

    static func word(_ bytes: some Collection<UInt8>) -> String {
        String(decoding: bytes.prefix { $0 < 0x80 && $0.isIdentifierPart }, as: UTF8.self)
    }

    private static func skippingBlanks(_ bytes: ArraySlice<UInt8>) -> ArraySlice<UInt8> { bytes.drop { $0 <= 0x20 && $0 != 0x0A } }

    /// Whether it is `name.member;` or `name[member];`. Without the semicolon, CQL's FROM may follow on the next line.
    private static func isProperty(_ bytes: ArraySlice<UInt8>) -> Bool {
        bytes.dropFirst(word(bytes).utf8.count).starts(withAny: [".", "["]) && bytes.first { $0 <= 0x20 || $0 == 0x3B } == 0x3B
    }
}

extension Collection<UInt8> {
    func starts(withAny prefixes: [String]) -> Bool { prefixes.contains { starts(with: $0.utf8) } }
}
