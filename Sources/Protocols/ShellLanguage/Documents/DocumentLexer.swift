// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Model

/// Reads the names, strings, numbers and regular expressions of a statement in MongoDB's shell syntax.
struct DocumentLexer {
    private let text: [Unicode.Scalar]
    /// Counts Unicode scalars, as the columns of error reports do.
    private(set) var offset = 0

    init(_ text: String) { self.text = Array(text.unicodeScalars) }

    private subscript(ahead: Int) -> Unicode.Scalar? { offset + ahead < text.count ? text[offset + ahead] : nil }

    /// A syntax error in the form that `ErrorReport` puts a caret under.
    func error(_ message: String, at place: Int? = nil) -> ShellError { refusal(message, at: place).orScript }

    /// The same for a likely mistake that JavaScript would accept.
    func refusal(_ message: String, at place: Int?) -> ShellError {
        let before = text.prefix(place ?? offset)
        let column = before.count - (before.lastIndex(of: "\n").map { $0 + 1 } ?? 0)
        return ShellError(name: "SyntaxError", message: "line \(before.count { $0 == "\n" } + 1):\(column) \(message)")
    }

    mutating func unexpected(_ expected: String) -> ShellError {
        let found = peek().map { LookalikeCharacter.explanation(of: $0) ?? "'\($0)'" } ?? "the end of the statement"
        return error("expected \(expected), found \(found)")
    }

    /// Skips blanks and comments and returns what follows them.
    mutating func peek() -> Unicode.Scalar? {
        while let scalar = self[0] {
            if scalar.properties.isWhitespace {
                offset += 1
            } else if scalar == "/", self[1] == "/" {
                _ = run { $0 != "\n" }
            } else if scalar == "/", self[1] == "*" {
                let rest = (offset + 2..<text.count).dropLast()
                guard let end = rest.first(where: { text[$0] == "*" && text[$0 + 1] == "/" }) else { return scalar }
                offset = end + 2
            } else {
                return scalar
            }
        }
        return nil
    }

    /// The offset of the next token.
    mutating func mark() -> Int {
        _ = peek()
        return offset
    }

    mutating func take(_ sign: Unicode.Scalar) -> Bool {
        guard peek() == sign else { return false }
        offset += 1
        return true
    }

    mutating func expect(_ sign: Unicode.Scalar) throws(ShellError) {
        guard take(sign) else { throw unexpected("'\(sign)'") }
    }

    private mutating func run(while belongs: (Unicode.Scalar) -> Bool) -> String {
        let found = text[offset...].prefix(while: belongs)
        offset += found.count
        return String(String.UnicodeScalarView(found))
    }

    static func isNamePart(_ scalar: Unicode.Scalar) -> Bool { scalar == "$" || scalar.properties.isXIDContinue }

    /// Nil if no name comes next.
    ///
    /// A name may begin with a digit, as keys and collections do.
    mutating func name() -> String? {
        _ = peek()
        let name = run(while: Self.isNamePart)
        return name.isEmpty ? nil : name
    }

    /// Nil if no quote comes next.
    mutating func string() throws(ShellError) -> String? {
        guard let quote = peek(), quote == "'" || quote == "\"" || quote == "`" else { return nil }
        let start = offset
        var units: [UInt16] = []
        offset += 1
        while let scalar = self[0], scalar != "\n" || quote == "`" {
            if quote == "`", scalar == "$", self[1] == "{" { throw error("${…} is a template, and no JavaScript runs here") }
            offset += 1
            guard scalar != quote else {
                guard let string = String(validating: units, as: UTF16.self) else {
                    throw refusal("the string has half of a surrogate pair", at: start)
                }
                return string
            }
            units += scalar == "\\" ? try escape() : Array(scalar.utf16)
        }
        throw error("the string has no closing \(quote)", at: start)
    }

    private mutating func escape() throws(ShellError) -> [UInt16] {
        guard let letter = self[0] else { return [] }
        let start = offset - 1
        offset += 1
        let controls: [Unicode.Scalar: UInt16] = ["0": 0, "b": 8, "t": 9, "n": 10, "v": 11, "f": 12, "r": 13]
        if ("0"..."9").contains(letter), letter != "0" || ("0"..."9").contains(self[0] ?? " ") {
            throw refusal("octal escapes are not supported; write \\xHH, or \\\\ for a backslash", at: start)
        }
        if let control = controls[letter] { return [control] }
        if letter == "u", self[0] == "{" {
            offset += 1
            if let scalar = UInt32(run(while: \.properties.isASCIIHexDigit), radix: 16).flatMap(Unicode.Scalar.init),
                self[0] == "}"
            {
                offset += 1
                return Array(scalar.utf16)
            }
        } else if letter == "u" || letter == "x" {
            let count = letter == "u" ? 4 : 2
            let digits = text[offset...].prefix(count).prefix(while: \.properties.isASCIIHexDigit)
            offset += digits.count
            if digits.count == count, let unit = UInt16(String(String.UnicodeScalarView(digits)), radix: 16) { return [unit] }
        } else {
            return Array(letter.utf16)
        }
        throw error("expected \\xHH, \\uHHHH or \\u{H…}; write \\\\ for a backslash", at: start)
    }

    /// Reads the number that comes next.
    mutating func number() throws(ShellError) -> Value {
        let start = offset
        let isPart = { (scalar: Unicode.Scalar) in scalar == "." || Self.isNamePart(scalar) }
        var literal = run(while: isPart).lowercased()
        let radix = ["0x": 16, "0o": 8, "0b": 2][String(literal.prefix(2))]
        if radix == nil, literal.hasSuffix("e"), let sign = self[0], sign == "+" || sign == "-" {
            offset += 1
            literal += String(sign) + run(while: isPart)
        }
        let digits = literal.filter { $0 != "_" }
        if let radix {
            if let whole = Int64(digits.dropFirst(2), radix: radix) { return .scriptNumber(whole) }
        } else if digits.hasPrefix("0"), digits.dropFirst().first?.isNumber == true {
            throw refusal("\(literal) has a leading zero; remove it, or put the digits in quotes", at: start)
        } else if let whole = Int64(digits) {
            return .scriptNumber(whole)
        } else if let number = Double(digits), number.isFinite {
            return .scriptNumber(number)
        }
        let failure: ShellError = refusal("\(literal) is not a number in the range of a double", at: start)
        throw Double(digits) == nil ? failure.orScript : failure
    }

    /// Reads the `/pattern/flags` that comes next.
    mutating func regex() throws(ShellError) -> Value {
        let start = offset
        var pattern = ""
        var isInClass = false
        offset += 1
        while let scalar = self[0], scalar != "\n" {
            offset += 1
            if scalar == "/", !isInClass {
                do throws(ShellError) {
                    return try .scriptRegex(pattern, flags: run(while: Self.isNamePart))
                } catch {
                    throw self.error(error.message, at: start)
                }
            }
            pattern.unicodeScalars.append(scalar)
            if scalar == "[" || scalar == "]" { isInClass = scalar == "[" }
            if scalar == "\\", let escaped = self[0] {
                pattern.unicodeScalars.append(escaped)
                offset += 1
            }
        }
        throw error("the regular expression has no closing /", at: start)
    }
}

extension Value {
    /// A number as mongosh stores it: an int32 if it is whole and fits, otherwise a double.
    static func scriptNumber(_ number: Double) -> Value {
        guard let whole = Int32(exactly: number), whole != 0 || number.sign == .plus else { return .double(number) }
        return .int32(whole)
    }

    /// The same, but an integer that a double would round becomes an int64.
    static func scriptNumber(_ number: Int64) -> Value {
        number.magnitude <= 1 << 53 ? scriptNumber(Double(number)) : .int64(number)
    }

    static func scriptRegex(_ pattern: String, flags: String) throws(ShellError) -> Value {
        guard !pattern.utf8.contains(0) else { throw .usage("a regular expression cannot contain NUL; write \\x00") }
        if let flag = flags.first(where: { !"gilmsux".contains($0) }) {
            throw .usage("unknown flag '\(flag)' of a regular expression; there are i, m, s, u and x")
        }
        // BSON wants them sorted, and has no use for JavaScript's g.
        return .regex(pattern: pattern, options: "ilmsux".filter(flags.contains))
    }
}
