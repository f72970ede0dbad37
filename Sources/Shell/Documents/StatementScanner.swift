// SPDX-License-Identifier: Apache-2.0

/// Finds the end of a statement in MongoDB's shell syntax, line by line.
///
/// `DocumentParser` judges what it contains.
struct StatementScanner {
    private enum Mode: Equatable {
        case plain
        case string(quote: UInt8)
        case regex(isInClass: Bool)
        case blockComment
    }

    /// First words of JavaScript that the shell doesn't run.
    ///
    /// They are scanned so that the whole statement can be refused.
    private static let scriptWords = ["const", "for", "function", "if", "let", "load", "print", "printjson", "var", "while"]
    private static let firstWords = (["db", "it", "session"] + scriptWords).map { Array($0.utf8) }

    private var mode = Mode.plain
    /// The brackets that are still expected, innermost last.
    private var closers: [UInt8] = []
    /// The last byte outside of comments that is not a blank.
    private var last: UInt8 = 0
    /// Whether no further input can make the statement valid.
    private var isBroken = false

    /// Whether such a statement begins with these bytes.
    ///
    /// No CQL statement begins with one of these words.
    static func begins(in bytes: some RandomAccessCollection<UInt8>) -> Bool {
        let word = bytes.prefix(16).prefix(while: \.isIdentifierPart)
        return firstWords.contains { $0.elementsEqual(word) }
    }

    /// Whether the statement can end with the line that was scanned last.
    var isComplete: Bool { isBroken || (mode == .plain && closers.isEmpty && last != UInt8(ascii: ".")) }

    /// Scans the rest of a line.
    ///
    /// Returns the index of the semicolon that ends the statement, if there is one.
    mutating func scan(_ line: [UInt8], from start: Int) -> Int? {
        var index = start
        while index < line.count {
            let byte = Unicode.Scalar(line[index])
            let next = index + 1 < line.count ? Unicode.Scalar(line[index + 1]) : "\n"
            switch (mode, byte, next) {
            case (.plain, ";", _) where closers.isEmpty: return index
            case (.plain, "/", "/"): index = line.count
            case (.plain, "/", "*"): (mode, index) = (.blockComment, index + 1)
            case (.plain, _, _): take(byte)
            case (.blockComment, "*", "/"): (mode, index) = (.plain, index + 1)
            case (.string, "\\", _), (.regex, "\\", _): index += 1
            case (.string(line[index]), _, _), (.regex(isInClass: false), "/", _): (mode, last) = (.plain, UInt8(ascii: "'"))
            case (.regex, "[", _), (.regex, "]", _): mode = .regex(isInClass: byte == "[")
            default: break
            }
            index += 1
        }
        // Of the literals, only a template string spans lines.
        if ![.plain, .blockComment, .string(quote: UInt8(ascii: "`"))].contains(mode) { isBroken = true }
        return nil
    }

    private mutating func take(_ byte: Unicode.Scalar) {
        switch byte {
        case " ", "\t", "\r": return
        case "'", "\"", "`": mode = .string(quote: UInt8(ascii: byte))
        case "/" where "(,:[{=".utf8.contains(last): mode = .regex(isInClass: false)
        case "(": closers.append(UInt8(ascii: ")"))
        case "[": closers.append(UInt8(ascii: "]"))
        case "{": closers.append(UInt8(ascii: "}"))
        case ")", "]", "}": if closers.popLast() != UInt8(ascii: byte) { isBroken = true }
        default: break
        }
        last = UInt8(truncatingIfNeeded: byte.value)
    }
}

extension UInt8 {
    /// Whether the byte may stand in a JavaScript name.
    ///
    /// All of UTF-8's multi-byte characters count.
    var isIdentifierPart: Bool {
        switch Unicode.Scalar(self) {
        case "a"..."z", "A"..."Z", "0"..."9", "_", "$": true
        default: self >= 0x80
        }
    }
}
