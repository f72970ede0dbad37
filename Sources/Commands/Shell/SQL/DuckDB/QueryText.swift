// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model
import ShellLanguage

/// A statement, spelled so that DuckDB reads each token as the shell and CQL do.
///
/// DuckDB takes `//` for a division, nests `/*`, and reads `2w`, `0xFF` and a UUID as a number with an alias or as a subtraction.
struct QueryText {
    struct Token {
        enum Kind {
            case word, string, other
        }

        let kind: Kind
        /// The offset of its first byte in the typed statement.
        let origin: Int
        var text: String
        /// The white space before it, without comments.
        var gap: String
    }

    var tokens: [Token] = []
    private let typed: [UInt8]

    /// - Throws: an error for a literal that DuckDB would misread, and that has no other spelling.
    init(_ statement: String) throws(ShellError) {
        typed = Array(statement.utf8)
        var (start, gap) = (0, "")
        while start < typed.count {
            if let end = endOfBlank(at: start) {
                (start, gap) = (end, " ")
                continue
            }
            let (end, kind) = endOfToken(at: start)
            tokens.append(try Self.token(String(decoding: typed[start..<end], as: UTF8.self), kind, at: start, gap: gap))
            (start, gap) = (end, "")
        }
        if tokens.suffix(2).map(\.text.foldingCase) == ["allow", "filtering"] { tokens.removeLast(2) }
    }

    var text: String { tokens.map { $0.gap + $0.text }.joined() }

    /// The token at an offset in `text`; `tokens.count` at its end.
    func index(at offset: Int, countsBytes: Bool = true) -> Int {
        var end = 0
        return tokens.firstIndex { token in
            end += token.gap.utf8.count + (countsBytes ? token.text.utf8.count : token.text.unicodeScalars.count)
            return end > offset
        } ?? tokens.count
    }

    /// Where a token was typed, as CQL's errors count lines and columns.
    func position(of index: Int) -> (line: Int, column: Int) {
        let before = typed.prefix(index < tokens.count ? tokens[index].origin : typed.count)
        let lines = before.split(separator: 0x0A, omittingEmptySubsequences: false)
        return (lines.count, lines.last?.count { $0 & 0xC0 != 0x80 } ?? 0)
    }

    func has(_ keywords: String...) -> Bool { tokens.contains { $0.kind == .word && keywords.contains($0.text.foldingCase) } }

    // MARK: Lexing

    /// Nil unless white space or a comment begins here.
    private func endOfBlank(at start: Int) -> Int? {
        let rest = typed[start...]
        if rest.starts(withAny: ["--", "//"]) { return rest.firstIndex { $0 == 0x0A || $0 == 0x0D } ?? typed.count }
        if rest.starts(withAny: ["/*"]) { return end(after: Array("*/".utf8), from: start + 2) }
        return typed[start] == 0x20 || (0x09...0x0D).contains(typed[start]) ? start + 1 : nil
    }

    private func endOfToken(at start: Int) -> (Int, Token.Kind) {
        let first = typed[start]
        if first == UInt8(ascii: "'") { return (endOfQuotes(at: start), .string) }
        if first == UInt8(ascii: "\"") { return (endOfQuotes(at: start), .other) }
        // Only DuckDB has E'…' and $tag$…$tag$, but what is within them must stay.
        if typed[start...].starts(withAny: ["e'", "E'"]) { return (endOfQuotes(at: start + 1, hasEscapes: true), .string) }
        let end = typed[(start + 1)...].firstIndex { !Self.isWordByte($0) } ?? typed.count
        if first == UInt8(ascii: "$"), end < typed.count, typed[end] == first,
            let close = self.end(after: Array(typed[start...end]), from: end + 1)
        {
            return (close, .string)
        }
        guard Self.isWordByte(first) else { return (start + 1, .other) }
        return isUUID(at: start) ? (start + 36, .word) : (end, .word)
    }

    private func endOfQuotes(at start: Int, hasEscapes: Bool = false) -> Int {
        var index = start + 1
        while index < typed.count {
            let isQuote = typed[index] == typed[start]
            if isQuote, index + 1 == typed.count || typed[index + 1] != typed[start] { return index + 1 }
            index += isQuote || (hasEscapes && typed[index] == UInt8(ascii: "\\")) ? 2 : 1
        }
        return typed.count
    }

    private func end(after mark: [UInt8], from start: Int) -> Int? {
        (start..<typed.count).first { typed[$0...].starts(with: mark) }.map { $0 + mark.count }
    }

    private func isUUID(at start: Int) -> Bool {
        let end = start + 36
        guard end <= typed.count, end == typed.count || !Self.isWordByte(typed[end]) else { return false }
        return (0..<36).allSatisfy { place in
            let byte = typed[start + place]
            return [8, 13, 18, 23].contains(place) ? byte == UInt8(ascii: "-") : Self.isDigit(byte) || byte.foldingCase &- 0x61 < 6
        }
    }

    private static func isDigit(_ byte: UInt8) -> Bool { byte &- 0x30 < 10 }

    private static func isWordByte(_ byte: UInt8) -> Bool {
        isDigit(byte) || byte.foldingCase &- 0x61 < 26 || byte == UInt8(ascii: "_") || byte >= 0x80
    }

    // MARK: Literals

    private static func token(_ text: String, _ kind: Token.Kind, at origin: Int, gap: String) throws(ShellError) -> Token {
        // Of the words, only a UUID has hyphens.
        if kind == .word, text.utf8.contains(UInt8(ascii: "-")) {
            return Token(kind: .string, origin: origin, text: "'\(text.foldingCase)'", gap: " ")
        }
        guard kind == .word, text.utf8.first.map(isDigit) == true else {
            return Token(kind: kind, origin: origin, text: text, gap: gap)
        }
        return Token(kind: .other, origin: origin, text: try literal(text), gap: gap)
    }

    /// The SQL for a word that begins with a digit.
    private static func literal(_ text: String) throws(ShellError) -> String {
        let suffix = text.foldingCase.drop { $0.isASCII && ($0.isNumber || $0 == "_") }
        // The sign and the digits of an exponent may be further tokens.
        if suffix.isEmpty || (suffix.first == "e" && suffix.utf8.dropFirst().allSatisfy(isDigit)) { return text }
        if CQLIdentifier.reserved.contains(String(suffix)) { return text }
        if text.foldingCase.hasPrefix("0x"), text.utf8.count.isMultiple(of: 2), text.dropFirst(2).allSatisfy(\.isHexDigit) {
            return "from_hex('\(text.dropFirst(2))')"
        }
        guard let span = CQLDuration.parse(Array(text.utf8)[...]) else {
            throw .usage(
                "\(text) is neither a number, a duration nor a blob; put a space before an alias, or a name in double quotes"
            )
        }
        guard span.nanoseconds.isMultiple(of: 1000) else {
            throw .usage("\(text) has nanoseconds, but DuckDB has only microseconds")
        }
        let parts = [(Int64(span.months), "months"), (Int64(span.days), "days"), (span.nanoseconds / 1000, "microseconds")]
        let named = parts.filter { $0.0 != 0 }.map { "\($0) \($1)" }
        return "CAST('\(named.isEmpty ? "0 days" : named.joined(separator: " "))' AS INTERVAL)"
    }
}
