// SPDX-License-Identifier: Apache-2.0

package import BSON
internal import Bytes

/// An aggregation expression, parsed once and evaluated for each document.
package struct Expression: Sendable {
    private let node: ExpressionNode

    package init(_ value: Value, context: QueryContext) throws(DocumentError) {
        node = try withDocumentError { try ExpressionParser(context).parse(value) }
    }

    /// Nil stands for a missing value.
    package func evaluate(_ root: Document) throws(DocumentError) -> Value? {
        try withDocumentError { try node.evaluate(root) }
    }

    /// The value, if it is the same for all documents.
    package var constant: Value? { node.constant }
}

/// A parsed expression or a part of one.
enum ExpressionNode: Sendable {
    case literal(Value?)
    /// A value computed from the command's variables.
    ///
    /// An operator that fails on it fails when it is evaluated, not when it is parsed.
    case parameter(Value?)
    /// A path in the root document; the document itself if nil.
    case field(ExpressionPath?)
    case variable(index: Int, ExpressionPath?)
    case call(CallSite)

    func evaluate(_ root: Document) throws -> Value? { try Scope.with(root: root) { try evaluate(in: $0) } }

    func evaluate(in scope: Scope) throws -> Value? {
        switch self {
        case .literal(let value), .parameter(let value): return value
        case .field(nil): return try ValueLimits.counted(.document(scope.root))
        case .field(let path?):
            defer { extendLifetime(path) }
            if let scalar = try scope.scalar(at: path.fields.borrowed) { return scalar.owned }
            return try scope.containerValue(at: path, in: .document(scope.root))
        case .variable(let index, nil): return try ValueLimits.counted(scope.variable(index))
        case .variable(let index, let path?): return try scope.value(at: path, in: scope.variable(index))
        case .call(let site): return try site.apply(in: scope)
        }
    }

    var isLiteral: Bool { if case .literal = self { true } else { false } }

    var isConstant: Bool {
        switch self {
        case .literal, .parameter: true
        default: false
        }
    }

    var constant: Value? {
        switch self {
        case .literal(let value), .parameter(let value): value
        default: nil
        }
    }
}

extension QueryContext {
    /// Evaluates the `let` of a command and adds its variables.
    package mutating func bind(`let` definitions: Document) throws(DocumentError) {
        var size = 0
        for field in definitions {
            let value = try withDocumentError { () throws -> Value? in
                guard !["NOW", "CLUSTER_TIME"].contains(field.name) else {
                    throw DocumentError(4_738_901, "let cannot set the system variable \(field.name)")
                }
                try ExpressionParser.checkVariableName(field.name, isDefinition: true)
                var parser = ExpressionParser(self)
                parser.hasDocument = false
                let value = try parser.parse(field.value).evaluate(Document())
                size += try ValueLimits.size(of: value)
                try ValueLimits.checkTotalSize(size)
                return value
            }
            bind(field.name, to: value)
        }
    }

    mutating func bind(_ name: String, to value: Value?) {
        variables[name] = value
        if value == nil { missingVariables.insert(name) }
    }
}

/// Gives `body` a typed error.
///
/// Expressions and stages throw only `DocumentError`, but their closures are shorter untyped.
func withDocumentError<Result>(_ body: () throws -> Result) throws(DocumentError) -> Result {
    do { return try body() } catch { throw DocumentError(wrapping: error) }
}

extension DocumentError {
    /// `subject` got the wrong kind of value, or none.
    init(_ code: ErrorCode, _ subject: String, needs: String, got value: Value?) {
        let found = value.map { "\(ExtendedJSON.excerpt($0)) of type \($0.type.name)" } ?? "a missing value"
        self.init(code, "\(subject) needs \(needs), got \(found)")
    }
}

extension String {
    /// The start of a user's text, escaped and in quotes, for an error message.
    var excerpt: String { ExtendedJSON.excerpt(.string(self)) }

    /// Whether it begins with a dollar sign.
    ///
    /// `hasPrefix` would compare whole characters.
    var startsWithDollar: Bool { utf8.first == UInt8(ascii: "$") }

    func hasSameBytes(as other: String) -> Bool {
        guard utf8.count == other.utf8.count else { return false }
        var (own, other): (String, String) = (self, other)
        return own.withUTF8 { own in
            other.withUTF8 { ByteView(UnsafeRawBufferPointer(own)).equals(ByteView(UnsafeRawBufferPointer($0))) }
        }
    }

    func droppingBytes(_ count: Int) -> String { String(decoding: utf8.dropFirst(count), as: UTF8.self) }
}

extension Value {
    /// A number as an argument that counts something: a double loses its fraction, a decimal is rounded, and both are clamped.
    package var asRoundedInt64: Int64? {
        guard case .decimal(let number) = self else { return asClampedInt64 }
        return Value.decimal(number.rounded(.nearestEven)).asClampedInt64
    }
}

extension Value? {
    /// Nil for null, undefined and missing.
    var nonNull: Value? { self?.isNullish == false ? self : nil }

    var isTruthy: Bool { self?.isTruthy ?? false }

    var asExactInt32: Int? { self?.asExactInt64.flatMap { Int32(exactly: $0) }.map { Int($0) } }
}
