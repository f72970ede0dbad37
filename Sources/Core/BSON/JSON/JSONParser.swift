// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// Encodes JSON as BSON in one pass, without a tree.
///
/// An object that turns out to be a type wrapper is replaced when it ends.
struct JSONParser: ~Copyable {
    private var scanner: JSONScanner
    private var output: ByteWriter
    private let input: ByteView

    private init(_ text: ByteView) {
        input = text
        scanner = JSONScanner(text)
        output = ByteWriter(capacity: text.count + 64)
    }

    static func parse(_ text: ByteView) throws(JSONProblem) -> Value {
        if let offset = text.firstInvalidUTF8Index { throw JSONProblem(offset: offset, reason: "the text is not UTF-8") }
        var parser = JSONParser(text)
        return try parser.topValue()
    }

    /// Reads the value as the only field, without a name, of a document.
    private mutating func topValue() throws(JSONProblem) -> Value {
        output.appendLittleEndian(Int32(0))
        output.appendLittleEndian(UInt16(0))
        try value(typeAt: 4, depth: 0)
        guard scanner.isAtEnd() else { throw scanner.problem("text follows the value") }
        try close(at: 0)
        return Document(trusted: output.view).first?.value ?? .null
    }

    private mutating func value(typeAt: Int, depth: Int) throws(JSONProblem) {
        let type: BSONType =
            switch scanner.peek() {
            case UInt8(ascii: "\""): try string()
            case UInt8(ascii: "{"): try object(depth: depth + 1)
            case UInt8(ascii: "["): try array(depth: depth + 1)
            default: try literal()
            }
        output.put(type.rawValue, at: typeAt)
    }

    private mutating func string() throws(JSONProblem) -> BSONType {
        let start = output.count
        output.appendLittleEndian(Int32(0))
        try scanner.string(into: &output)
        try close(at: start, uncounted: 4)
        return .string
    }

    private mutating func object(depth: Int) throws(JSONProblem) -> BSONType {
        let start = try open(UInt8(ascii: "{"), depth: depth)
        var hasDollarName = false
        if !scanner.take(UInt8(ascii: "}")) {
            repeat {
                guard scanner.peek() == UInt8(ascii: "\"") else { throw scanner.problem("expected a name in double quotes") }
                let typeAt = output.count
                output.append(0 as UInt8)
                let nameAt = scanner.offset + 1
                try scanner.string(into: &output)
                let name = output.view.dropFirst(typeAt + 1)
                guard name.cStringLength == name.count else { throw scanner.problem("a field name cannot contain NUL") }
                if !name.isEmpty, name[0] == UInt8(ascii: "$"), input[nameAt] != UInt8(ascii: "\\") { hasDollarName = true }
                output.append(0 as UInt8)
                try scanner.expect(UInt8(ascii: ":"))
                try value(typeAt: typeAt, depth: depth)
            } while scanner.take(UInt8(ascii: ","))
            guard scanner.take(UInt8(ascii: "}")) else { throw scanner.problem("expected \",\" or \"}\"") }
        }
        try close(at: start)
        return hasDollarName ? try unwrap(at: start) : .document
    }

    private mutating func unwrap(at start: Int) throws(JSONProblem) -> BSONType {
        let wrapper = TypeWrapper(object: Document(borrowing: output.view.dropFirst(start)), offset: scanner.offset - 1)
        guard let value = try wrapper.value() else { return .document }
        let holder: Document = ["": value]
        output.truncate(to: start)
        for field in holder { withExtendedLifetime(field) { output.append(field.payload) } }
        return value.type
    }

    private mutating func array(depth: Int) throws(JSONProblem) -> BSONType {
        let start = try open(UInt8(ascii: "["), depth: depth)
        if !scanner.take(UInt8(ascii: "]")) {
            var index = 0
            repeat {
                let typeAt = output.count
                output.append(0 as UInt8)
                output.append(utf8: String(index))
                output.append(0 as UInt8)
                try value(typeAt: typeAt, depth: depth)
                index += 1
            } while scanner.take(UInt8(ascii: ","))
            guard scanner.take(UInt8(ascii: "]")) else { throw scanner.problem("expected \",\" or \"]\"") }
        }
        try close(at: start)
        return .array
    }

    private mutating func literal() throws(JSONProblem) -> BSONType {
        let text = try scanner.literal()
        switch text[0] {
        case UInt8(ascii: "n"): return .null
        case UInt8(ascii: "t"), UInt8(ascii: "f"):
            output.append(text[0] == UInt8(ascii: "t") ? 1 : 0 as UInt8)
            return .bool
        default: return try number(text.text)
        }
    }

    private mutating func number(_ text: String) throws(JSONProblem) -> BSONType {
        if let whole = Int64(text) {
            guard let small = Int32(exactly: whole) else {
                output.appendLittleEndian(whole)
                return .int64
            }
            output.appendLittleEndian(small)
            return .int32
        }
        guard let number = Double(text), number.isFinite else {
            throw scanner.problem("the number \(text.prefix(40)) is too large for a double; write it as $numberDecimal")
        }
        output.appendLittleEndian(number.bitPattern)
        return .double
    }

    private mutating func open(_ bracket: UInt8, depth: Int) throws(JSONProblem) -> Int {
        guard depth <= Validator.depthMax else {
            throw scanner.problem("arrays and objects are nested deeper than \(Validator.depthMax) levels")
        }
        try scanner.expect(bracket)
        output.appendLittleEndian(Int32(0))
        return output.count - 4
    }

    /// Appends the final NUL and fills in the length at `start`.
    private mutating func close(at start: Int, uncounted: Int = 0) throws(JSONProblem) {
        output.append(0 as UInt8)
        guard output.count <= 1 << 30 else { throw scanner.problem("the value takes more than 1 GiB as BSON") }
        output.putLittleEndian(Int32(output.count - start - uncounted), at: start)
    }
}

extension ExtendedJSON {
    /// A name in quotes, with a leading `$` written as `\u0024`, so that `parse` takes it for no wrapper's key.
    package static func escapedName(_ name: String) -> String {
        let text = quoted(name)
        return name.utf8.first == UInt8(ascii: "$") ? #""\u0024"# + String(decoding: text.utf8.dropFirst(2), as: UTF8.self) : text
    }
}
