// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Synchronization

/// One use of an operator in an expression.
final class CallSite: Sendable {
    private static let cacheCountMax = 32

    let name: String
    /// Nil for an optional argument that was not given.
    let arguments: [ExpressionNode?]
    let context: QueryContext
    let function: Call.Function
    /// The units of `Work` for a call, and for its constant arguments.
    let cost: Int
    private let cache = Mutex<[(key: (String, String), value: any Sendable)]>([])

    init(_ name: String, _ arguments: [ExpressionNode?], _ context: QueryContext, _ function: @escaping Call.Function) {
        self.name = name
        self.arguments = arguments
        self.context = context
        self.function = function
        cost = arguments.reduce(8) { $0 + ((try? ValueLimits.size(of: $1?.constant)) ?? ValueLimits.sizeMax) / 32 }
    }

    /// Keeps what is costly to make from text, such as a compiled pattern or a time zone, for later documents.
    func cached<Made: Sendable>(_ text: String, _ options: String = "", make: () throws -> Made) rethrows -> Made {
        let known = cache.withLock { $0.first { $0.key.0.hasSameBytes(as: text) && $0.key.1 == options }?.value }
        if let known = known as? Made { return known }
        let made = try make()
        cache.withLock { entries in
            if entries.count == Self.cacheCountMax { entries.removeLast() }
            entries.append(((text, options), made))
        }
        return made
    }
}

/// An operator being evaluated.
///
/// Its arguments are evaluated when they are asked for.
struct Call {
    typealias Function = @Sendable (Call) throws -> Value?

    let site: CallSite
    var scope: Scope

    var name: String { site.name }
    var count: Int { site.arguments.count }
    var collator: (any Collator)? { site.context.collator }

    func has(_ index: Int) -> Bool { index < count && site.arguments[index] != nil }

    /// Nil if the argument is missing or was not given.
    subscript(index: Int) -> Value? {
        get throws { index < count ? try site.arguments[index]?.evaluate(in: scope) : nil }
    }

    /// `fallback` if the argument was not given; nil if it is null or missing.
    func argument(_ index: Int, or fallback: Value) throws -> Value? { has(index) ? try self[index].nonNull : fallback }

    func error(_ code: ErrorCode, _ expected: String, got value: Value?) -> DocumentError {
        DocumentError(code, name, needs: expected, got: value)
    }

    func string(_ value: Value?, else code: ErrorCode) throws -> String {
        guard let text = value?.asString else { throw error(code, value?.type == .string ? "valid UTF-8" : "a string", got: value) }
        return text
    }

    func array(_ value: Value?, else code: ErrorCode) throws -> [Value] {
        guard let elements = value?.asArray else { throw error(code, "an array", got: value) }
        return elements
    }

    func document(_ value: Value?, else code: ErrorCode) throws -> Document {
        guard let document = value?.asDocument else { throw error(code, "a document", got: value) }
        return document
    }

    func double(_ value: Value?, else code: ErrorCode) throws -> Double {
        guard let number = value?.asDouble else { throw error(code, "a number", got: value) }
        return number
    }

    func int32(_ value: Value?, notNumber: ErrorCode, notWhole: ErrorCode) throws -> Int {
        guard let number = value.asExactInt32 else {
            throw error(value?.isNumber == true ? notWhole : notNumber, "a whole number of 32 bits", got: value)
        }
        return number
    }

    /// The optional start and end of a search, which are the third and fourth arguments.
    func searchBounds(notWhole: ErrorCode, negative: ErrorCode) throws -> (start: Int, end: Int) {
        func bound(_ index: Int) throws -> Int? {
            guard has(index) else { return nil }
            let number = try int32(self[index], notNumber: notWhole, notWhole: notWhole)
            guard number >= 0 else { throw error(negative, "an index that is not negative", got: .integer(number)) }
            return number
        }
        return (try bound(2) ?? 0, try bound(3) ?? .max)
    }
}
