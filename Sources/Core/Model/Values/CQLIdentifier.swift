// SPDX-License-Identifier: Apache-2.0

/// Writes names and strings so that CQL reads them back as they are.
package enum CQLIdentifier {
    /// The words that are names only in quotes. `Keyword` has the same, as a test sees to.
    package static let reserved: Set<String> = [
        "add", "allow", "alter", "and", "apply", "asc", "authorize", "batch", "begin", "by", "columnfamily", "create",
        "delete", "desc", "describe", "drop", "entries", "execute", "false", "from", "full", "grant", "if", "in", "index",
        "infinity", "insert", "into", "is", "keyspace", "limit", "materialized", "modify", "nan", "norecursive", "not",
        "null", "of", "on", "or", "order", "primary", "rename", "revoke", "schema", "select", "set", "table", "to", "token",
        "true", "truncate", "unlogged", "update", "use", "using", "view", "where", "with",
    ]

    private static let quote = UInt8(ascii: "\"")

    /// `name` as it is when CQL reads that back as the same name; else in double quotes.
    package static func quotedIfNeeded(_ name: String) -> String {
        isPlain(name) ? name : quoted(name)
    }

    /// `name` in double quotes, those in it doubled.
    package static func quoted(_ name: String) -> String { enclosed(name, in: quote) }

    /// `text` as a CQL string: in single quotes, those in it doubled.
    package static func stringLiteral(_ text: String) -> String { enclosed(text, in: UInt8(ascii: "'")) }

    /// Whether `name` needs no quotes: a small letter, then small letters, digits and underscores,
    /// and no reserved word.
    package static func isPlain(_ name: String) -> Bool {
        guard let first = name.utf8.first, isSmallLetter(first) else { return false }
        let isWord = name.utf8.allSatisfy { isSmallLetter($0) || TextScanner.isDigit($0) || $0 == UInt8(ascii: "_") }
        return isWord && !reserved.contains(name)
    }

    private static func isSmallLetter(_ byte: UInt8) -> Bool { byte >= UInt8(ascii: "a") && byte <= UInt8(ascii: "z") }

    private static func enclosed(_ text: String, in quote: UInt8) -> String {
        var bytes: [UInt8] = []
        bytes.reserveCapacity(text.utf8.count + 2)
        bytes.append(quote)
        for byte in text.utf8 {
            bytes.append(byte)
            if byte == quote { bytes.append(quote) }
        }
        bytes.append(quote)
        return String(decoding: bytes, as: UTF8.self)
    }

    /// Takes a name in double quotes from the front of a text; nil if there is none.
    static func takeQuoted(from text: inout Substring) -> String? {
        let bytes = text.utf8
        guard bytes.first == quote else { return nil }
        var name: [UInt8] = []
        var index = bytes.index(after: bytes.startIndex)
        while index < bytes.endIndex {
            let byte = bytes[index]
            index = bytes.index(after: index)
            if byte == quote {
                guard index < bytes.endIndex, bytes[index] == quote else {
                    text = text[index...]
                    return String(decoding: name, as: UTF8.self)
                }
                index = bytes.index(after: index)
            }
            name.append(byte)
        }
        return nil
    }
}
