// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import TextFormat

/// Finds the JSON values that follow each other, on one line or several, or that are the elements of a top-level array.
///
/// It knows the comments, quotes and regular expressions of MongoDB's shell.
/// It only finds where each ends; the caller parses it. A record without an end is rejected up to the next line that
/// begins with `{` and is not indented further, so a line that was cut off costs no other record.
final class JSONSplitter {
    struct Record {
        /// The line on which it begins.
        let line: Int
        /// Valid until the next record is read.
        let text: ByteView
        /// Why it has no end; nil if it has one.
        var flaw: String?
    }

    private let window: InputWindow
    private(set) var line: Int
    /// Whether the file begins with `[`.
    private let isArray: Bool
    private var isInArray: Bool
    /// The blanks at the start of the current line, and whether anything else has followed them.
    private var indent = 0
    private var isAtLineStart: Bool
    /// The beginning of a record without an end.
    private var broken = ByteWriter()
    /// The comments that may hold records, since the last remark.
    private var hiding: (firstLine: Int, count: Int)?

    /// Extended JSON takes more room than the BSON that it stands for.
    private static let textSizeMax = 4 * Document.sizeMax
    /// How much of a record without an end goes into the reject file.
    private static let keptSizeMax = 1 << 20

    /// - Parameter isResumed: whether `offset` is behind a record, and so inside of the array if there is one.
    init(_ source: any ByteSource, isArray: Bool, offset: Int, line: Int, isResumed: Bool = false) throws(ImportError) {
        window = try InputWindow(source, offset: offset)
        self.isArray = isArray
        self.line = line
        isInArray = isArray && isResumed ? try window.has(1) : false
        isAtLineStart = true
        guard offset == 0, try window.has(3) else { return }
        if window.bytes.buffer.starts(with: [0xEF, 0xBB, 0xBF]) { window.consume(3) }
    }

    var offset: Int { window.offset }
    var source: any ByteSource { window.source }

    func next() throws(ImportError) -> Record? {
        guard try skipSeparators() else {
            guard isInArray else { return nil }
            isInArray = false
            return Record(line: line, text: .empty, flaw: "the array has no closing ]; the file may be cut off")
        }
        let start = line
        guard let (size, lines) = try measure() else { return try skipBroken() }
        let text = window.bytes.prefix(size)
        window.consume(size)
        line += lines
        return Record(line: start, text: text)
    }

    /// A warning about the comments since the last call in which a line begins like a record.
    func takeRemarks(path: String) -> [String] {
        guard let (first, count) = hiding else { return [] }
        hiding = nil
        let others = count > 1 ? ", and \((count - 1).grouped) more" : ""
        return ["warning: \(path):\(first): skipped a /* comment */ with lines that look like records\(others)"]
    }

    /// Moves to the next record; false at the end of the file.
    private func skipSeparators() throws(ImportError) -> Bool {
        while try window.has(1) {
            if window.bytes[0] == UInt8(ascii: "/"), let comment = try comment(at: 0, line: line) {
                window.consume(comment.size)
                line += comment.lines
                continue
            }
            switch Unicode.Scalar(window.bytes[0]) {
            case "\n": (line, indent, isAtLineStart) = (line + 1, 0, true)
            case " ", "\t": if isAtLineStart { indent += 1 }
            case ",", "\r": break
            case "[" where isArray && !isInArray: (isInArray, indent) = (true, indent + 1)
            case "]" where isInArray: isInArray = false
            default:
                isAtLineStart = false
                return true
            }
            window.consume(1)
        }
        return false
    }

    /// The size of the comment at an index of the window, and the line ends in it; nil if there is none, or it has no end.
    private func comment(at index: Int, line: Int) throws(ImportError) -> (size: Int, lines: Int)? {
        var hasMore = try window.has(index + 2)
        while true {
            let rest = window.bytes.dropFirst(index)
            if let size = JSONTokens.commentSize(rest) {
                guard size > 0 else { return nil }
                let lines = rest.prefix(size).buffer.split(separator: 0x0A, omittingEmptySubsequences: false).dropFirst()
                if lines.contains(where: { $0.first { $0 > 0x20 } == UInt8(ascii: "{") }) {
                    // A damaged line may open a comment that a later record seems to close, as with "*/*".
                    if try window.has(index + size + 1), window.bytes[index + size] > 0x20 { return nil }
                    hiding = (hiding?.firstLine ?? line, (hiding?.count ?? 0) + 1)
                }
                return (size, lines.count)
            }
            guard hasMore else { return rest[1] == UInt8(ascii: "/") ? (rest.count, 0) : nil }
            guard rest.count < Self.keptSizeMax else { return nil }
            hasMore = try window.has(window.bytes.count + 1)
        }
    }

    /// The size of the value at the start of the window, and the line ends in it; nil if it has no end.
    private func measure() throws(ImportError) -> (size: Int, lines: Int)? {
        let isScalar = !"{[".utf8.contains(window.bytes[0])
        var (index, depth, lines, isInString, isEscaped) = (0, 0, 0, false, false)
        var (last, quote): (Unicode.Scalar, Unicode.Scalar) = (",", "\"")
        while index <= Self.textSizeMax, try window.has(index + 1) {
            var bytes = window.bytes
            while index < bytes.count {
                let byte = Unicode.Scalar(bytes[index])
                index += 1
                if isInString {
                    if byte == "\n" { return nil }
                    isInString = isEscaped || byte != quote
                    isEscaped = !isEscaped && byte == "\\"
                    continue
                }
                if isScalar {
                    if byte == "\n" || (isInArray && (byte == "," || byte == "]")) { return (index - 1, 0) }
                    isInString = isInArray && byte == "\""
                    continue
                }
                switch byte {
                case " ", "\t", "\r": continue
                case "\n":
                    lines += 1
                    continue
                case "\"": (isInString, quote) = (true, byte)
                case "/":
                    let comment = try comment(at: index - 1, line: line + lines)
                    bytes = window.bytes
                    guard let comment else { fallthrough }
                    (index, lines) = (index + comment.size - 1, lines + comment.lines)
                    continue
                case "'", "`": if ",:[{(+".unicodeScalars.contains(last) { (isInString, quote) = (true, byte) }
                case "{", "[":
                    // No value can begin here: this is the next record.
                    guard last == "," || last == ":" || last == "[" || last == "(" else { return nil }
                    depth += 1
                case "}", "]":
                    depth -= 1
                    if depth == 0 { return (index, lines) }
                default: break
                }
                last = byte
            }
        }
        return isScalar && index <= Self.textSizeMax ? (window.bytes.count, 0) : nil
    }

    private func skipBroken() throws(ImportError) -> Record {
        let (start, startOffset, startIndent) = (line, offset, indent)
        let isTooLarge = window.bytes.count > Self.textSizeMax
        broken.removeAll()
        while try window.has(1) {
            let byte = window.bytes[0]
            if isAtLineStart, indent <= startIndent, byte == UInt8(ascii: "{") { break }
            if byte == UInt8(ascii: "\n") {
                (line, indent, isAtLineStart) = (line + 1, 0, true)
            } else if isAtLineStart, byte == UInt8(ascii: " ") || byte == UInt8(ascii: "\t") {
                indent += 1
            } else {
                isAtLineStart = false
            }
            if broken.count < Self.keptSizeMax { broken.append(byte) }
            window.consume(1)
        }
        let isAtEnd = try !window.has(1)
        if isAtEnd { isInArray = false }
        while broken.count > 0, broken.view[broken.count - 1] <= UInt8(ascii: " ") { broken.truncate(to: broken.count - 1) }
        let flaw =
            isTooLarge ? "the record is larger than \(Self.textSizeMax.grouped) bytes" : "a bracket, quote or comma is missing"
        let rest = "skipped \((offset - startOffset).grouped) bytes, up to \(isAtEnd ? "the end of the file" : "line \(line)")"
        return Record(line: start, text: broken.view, flaw: "invalid JSON: \(flaw); \(rest)")
    }
}
