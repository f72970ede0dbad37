// SPDX-License-Identifier: Apache-2.0

/// Splits `IMPORT …` into arguments. They are those of a command line, so `--`, `//` and `/*` begin no comment in a word.
enum ImportWords {
    /// The marks that begin a comment if they stand alone, each with what ends it.
    static let commentEnds: [String: String] = ["--": "\n", "//": "\n", "/*": "*/"]

    /// Whether a line begins with an option, or may stand before one that does.
    ///
    /// In CQL, an option would be a comment, and the import would run without it.
    static func isContinuation(_ line: [UInt8]) -> Bool {
        let start: [UInt8] = Array(line.drop { $0 <= 0x20 }.prefix(3))
        if start.isEmpty || commentEnds[String(decoding: start.prefix { $0 > 0x20 }, as: UTF8.self)] == "\n" { return true }
        return start.count == 3 && start[0] == UInt8(ascii: "-")
            && Unicode.Scalar(start[start[1] == start[0] ? 2 : 1]).properties.isAlphabetic
    }

    /// The arguments behind the first word, without their quotes and comments.
    static func split(_ text: String) throws(InputError) -> [String] {
        var words: [String] = []
        var rest: Substring = text.drop(while: \.isWhitespace).drop(while: \.isLetter)
        while true {
            rest = rest.drop(while: \.isWhitespace)
            guard !rest.isEmpty else { return words }
            if let end = commentEnds[String(rest.prefix { !$0.isWhitespace })] {
                rest = rest.utf8.firstRange(of: end.utf8).map { rest[$0.upperBound...] } ?? ""
            } else {
                words.append(try takeWord(from: &rest))
            }
        }
    }

    /// What stands in the single quotes that are open at the end of an unfinished `IMPORT`; nil for any other text.
    static func openQuote(in text: String) -> String? {
        guard InputLanguage.word(text.utf8.drop { $0 <= 0x20 }).uppercased() == "IMPORT" else { return nil }
        let parts: [Substring] = text.split(separator: "'", omittingEmptySubsequences: false)
        return parts.count.isMultiple(of: 2) ? parts.last.map(String.init) : nil
    }

    private static func takeWord(from rest: inout Substring) throws(InputError) -> String {
        var word: String = ""
        var quote: Character?
        while let character = rest.popFirst(), quote != nil || !character.isWhitespace {
            if quote == nil, character == "'" || character == "\"" {
                quote = character
            } else if character != quote {
                word.append(character)
            } else if rest.first == character {
                // As in CQL, a doubled quote stands for itself.
                word.append(rest.removeFirst())
            } else {
                quote = nil
            }
        }
        guard quote == nil else { throw InputError("IMPORT: a quote is not closed") }
        return word
    }
}
