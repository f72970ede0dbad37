// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Model

/// How a column of a result is called when there is no alias.
enum SelectorName {
    static func of(_ term: Term) -> String {
        switch term.form {
        case .column(let name): return name.name
        case .countRows: return "count"
        case .call(let call):
            let name = call.name.name.name
            // It counts rows whatever the constant, and is called as if it said so.
            if name == "count", call.arguments.count == 1, case .literal = call.arguments[0].form { return name }
            let isOfCells = ["writetime", "maxwritetime", "ttl"].contains(name)
            return (isOfCells ? name : "system.\(name)") + "(" + texts(call.arguments) + ")"
        case .cast(let inner, let type):
            return "cast(\(of(inner)) as \(name(of: type)))"
        case .element(let inner, let key): return "\(of(inner))[\(of(key))]"
        case .slice(let inner, let from, let to):
            return "\(of(inner))[\(from.map { of($0) } ?? "")..\(to.map { of($0) } ?? "")]"
        case .literal(let literal):
            return literal.kind == .string ? "'\(literal.text)'" : literal.text
        case .typeHint(let type, let inner):
            return "(\(name(of: type)))\(of(inner))"
        case .null: return "NULL"
        // Whatever its name.
        case .marker: return "?"
        case .arithmetic(let left, let sign, let right):
            return "\(of(left)) \(sign.rawValue) \(of(right))"
        case .negation(let inner): return "-\(of(inner))"
        case .list(let elements): return "[" + texts(elements) + "]"
        case .set(let elements): return "{" + texts(elements) + "}"
        case .tuple(let elements): return "(" + texts(elements) + ")"
        case .map(let entries):
            return "{" + entries.map { "\(of($0.key)): \(of($0.value))" }.joined(separator: ", ") + "}"
        case .userType(let entries):
            return "{" + entries.map { "\($0.field.name): \(of($0.value))" }.joined(separator: ", ") + "}"
        case .field(let inner, let field): return "\(of(inner)).\(field.name)"
        }
    }

    /// A type as it is called, whether it is there or not.
    private static func name(of type: TypeReference) -> String {
        if let known = try? type.resolved(.none) { return known.description }
        switch type.form {
        case .named(let qualified): return qualified.name.name
        case .frozen(let inner): return "frozen<\(name(of: inner))>"
        case .list(let element): return "list<\(name(of: element))>"
        case .set(let element): return "set<\(name(of: element))>"
        case .map(let key, let value): return "map<\(name(of: key)), \(name(of: value))>"
        default: return "?"
        }
    }

    private static func texts(_ terms: [Term]) -> String { terms.map { of($0) }.joined(separator: ", ") }
}

extension Term {
    /// Whether it is a constant or a bind marker, whose type its place decides.
    var isConstant: Bool {
        switch form {
        case .literal, .marker: true
        case .typeHint(_, let inner): inner.isConstant
        default: false
        }
    }
}

extension Literal {
    /// The type of a constant that stands by itself.
    var naturalType: CQLType {
        switch kind {
        case .string: .text
        case .integer: Int32(text) == nil ? (Int64(text) == nil ? .varint : .bigint) : .int
        case .float: keepsDigitsAsDouble ? .double : .decimal
        case .boolean: .boolean
        case .duration: .duration
        // The version is the first digit of the third group: the first has a time.
        case .uuid: text.utf8.dropFirst(14).first == UInt8(ascii: "1") ? .timeuuid : .uuid
        case .blob: .blob
        }
    }

    /// Whether a `double` of the number is written with the same digits, or there are none, as of NaN.
    private var keepsDigitsAsDouble: Bool {
        guard let exact = try? CQLType.decimal.parse(text: text), let near = try? CQLType.double.parse(text: text),
            let shown = try? Cast.convert(near, from: .double, to: .decimal)
        else { return true }
        return CQLType.decimal.compare(exact, shown) == 0
    }
}
