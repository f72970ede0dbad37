// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// Parses `db.NAME.method(…).method(…)`.
///
/// Arguments are JavaScript literals, constructors and arithmetic on numbers.
struct DocumentParser {
    typealias Step = MethodChain.Step

    private var lexer: DocumentLexer
    private let constructors: Constructors
    private var depth = 0

    private static let noScripts = "no JavaScript runs here; tholos shell has variables, loops and functions"

    static func parse(_ text: String, constructors: Constructors) throws(ShellError) -> [Step] {
        var parser = DocumentParser(lexer: DocumentLexer(text), constructors: constructors)
        return try parser.statement()
    }

    private mutating func statement() throws(ShellError) -> [Step] {
        guard lexer.name() == "db" else { throw lexer.error(Self.noScripts, at: 0) }
        var steps: [Step] = []
        while let sign = lexer.peek() {
            if lexer.take(".") {
                guard let name = lexer.name() else { throw lexer.unexpected("a name") }
                steps.append(Step(name: name))
            } else if lexer.take("[") {
                guard let name = try lexer.string() else { throw lexer.unexpected("a name in quotes") }
                try lexer.expect("]")
                steps.append(Step(name: name))
            } else if let last = steps.last, last.arguments == nil, lexer.take("(") {
                steps[steps.count - 1].arguments = last.name == "forEach" ? try printCallback() : try list(until: ")")
            } else if lexer.take(";") {
                guard [nil, ";"].contains(lexer.peek()) else { throw lexer.error("text follows ';'; run one statement at a time") }
            } else if sign == "-", steps.allSatisfy({ $0.arguments == nil }) {
                throw lexer.refusal("write a name with '-' as db.getCollection('my-name')", at: nil)
            } else {
                throw lexer.unexpected("'.' or the end of the statement")
            }
        }
        return steps
    }

    /// `forEach(printjson)` is the idiom for printing a whole cursor.
    private mutating func printCallback() throws(ShellError) -> [Value] {
        let start = lexer.mark()
        guard ["print", "printjson"].contains(lexer.name()), lexer.take(")") else { throw lexer.error(Self.noScripts, at: start) }
        return []
    }

    private mutating func list(until closer: Unicode.Scalar) throws(ShellError) -> [Value] {
        var values: [Value] = []
        while !lexer.take(closer) {
            values.append(try expression())
            guard lexer.take(",") || lexer.peek() == closer else { throw lexer.unexpected("',' or '\(closer)'") }
        }
        return values
    }

    private mutating func object() throws(ShellError) -> Value {
        var builder = DocumentBuilder()
        var names: Set<[UInt8]> = []
        while !lexer.take("}") {
            let start = lexer.mark()
            guard let name = try lexer.string() ?? lexer.name() else { throw lexer.unexpected("a field name or '}'") }
            guard !name.utf8.contains(0) else { throw lexer.error("a field name cannot contain NUL", at: start) }
            // JavaScript would keep the last one, and so drop half of {n: {$gt: 1}, n: {$lt: 9}}.
            guard names.insert(Array(name.utf8)).inserted else { throw lexer.refusal("duplicate field '\(name)'", at: start) }
            if lexer.peek() == "." { throw lexer.error("a field name with a dot needs quotes", at: start) }
            try lexer.expect(":")
            builder.append(name, try expression())
            guard lexer.take(",") || lexer.peek() == "}" else { throw lexer.unexpected("',' or '}'") }
        }
        return .document(builder.finish())
    }

    /// A sum, or with `isProduct` one of its terms.
    private mutating func expression(isProduct: Bool = false) throws(ShellError) -> Value {
        var result = isProduct ? try operand() : try expression(isProduct: true)
        while let sign = lexer.peek(), (isProduct ? "*/" : "+-").unicodeScalars.contains(sign) {
            let place = lexer.offset
            try lexer.expect(sign)
            let right = isProduct ? try operand() : try expression(isProduct: true)
            guard let combined = Self.combine(result, sign, right) else {
                throw lexer.error("cannot apply \(sign) to \(result.type.name) and \(right.type.name)", at: place)
            }
            result = combined
        }
        return result
    }

    private static func combine(_ left: Value, _ sign: Unicode.Scalar, _ right: Value) -> Value? {
        switch (left, sign, right) {
        case (.string(let a), "+", .string(let b)): return .string(a + b)
        case (.date(let milliseconds), "-", _): return combine(.double(Double(milliseconds)), sign, right)
        default: break
        }
        // An int64 or a decimal would lose digits.
        guard [left, right].allSatisfy({ $0.type == .int32 || $0.type == .double }), let a = left.asDouble, let b = right.asDouble
        else { return nil }
        return .scriptNumber(sign == "+" ? a + b : sign == "-" ? a - b : sign == "*" ? a * b : a / b)
    }

    private mutating func operand() throws(ShellError) -> Value {
        depth += 1
        defer { depth -= 1 }
        guard depth <= Validator.depthMax else { throw lexer.error("values are nested more than \(Validator.depthMax) deep") }
        if let text = try lexer.string() { return .string(text) }
        let start = lexer.offset
        if lexer.take("{") { return try object() }
        if lexer.take("[") { return .array(try list(until: "]")) }
        if lexer.take("(") {
            let value = try expression()
            try lexer.expect(")")
            return try members(of: value)
        }
        if lexer.take("-") {
            let value = try operand()
            if case .int64(let number) = value, number != .min { return .int64(-number) }
            guard let negated = Self.combine(value, "*", -1) else { throw lexer.error("expected a number after '-'", at: start) }
            return negated
        }
        switch lexer.peek() ?? " " {
        case "/": return try lexer.regex()
        case "0"..."9", ".": return try lexer.number()
        default: return try members(of: try named())
        }
    }

    /// A constant such as `null`, or a constructor call.
    private mutating func named() throws(ShellError) -> Value {
        let start = lexer.offset
        guard var name = lexer.name() else { throw lexer.unexpected("a value") }
        let isNew = name == "new"
        if isNew { name = lexer.name() ?? name }
        if let constant = Constructors.constants[name], lexer.peek() != "(" { return constant }
        while lexer.take("."), let member = lexer.name() { name += "." + member }
        guard let construct = Constructors.table[name], isNew || lexer.peek() == "(" else {
            let hint = name.hasPrefix("$") ? "a field path needs quotes" : "a string needs quotes, and \(Self.noScripts)"
            throw lexer.error("unknown name \(name): \(hint)", at: start)
        }
        let values = lexer.take("(") ? try list(until: ")") : []
        do throws(ShellError) {
            return try construct(constructors, Arguments(method: name, values: values))
        } catch {
            throw lexer.error(error.message, at: start)
        }
    }

    /// `.getTime()` of a date, which relative times are written with.
    private mutating func members(of value: Value) throws(ShellError) -> Value {
        let start = lexer.mark()
        guard lexer.take(".") else { return value }
        guard case .date(let milliseconds) = value, lexer.name() == "getTime", lexer.take("("), lexer.take(")") else {
            throw lexer.error(Self.noScripts, at: start)
        }
        return .scriptNumber(milliseconds)
    }
}
