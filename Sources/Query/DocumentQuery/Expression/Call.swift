// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Synchronization

/// One use of an operator in an expression.
final class CallSite: @unchecked Sendable {  // Nothing changes `operands` after `init`.
    /// An argument without counted references, which would cost more than most operators. `arguments` owns what it refers to.
    fileprivate enum Operand {
        case absent
        case constant(BorrowedValue)
        case field(BorrowedPath)
        case variable(index: Int, BorrowedPath?)
        case call(Unmanaged<CallSite>)
        case other

        init(_ node: ExpressionNode?) {
            switch node {
            case nil: self = .absent
            case .field(let path?): self = .field(path.fields.borrowed)
            case .variable(let index, let path): self = .variable(index: index, path?.fields.borrowed)
            case .call(let site): self = .call(.passUnretained(site))
            case .field(nil): self = .other
            case .literal(let value), .parameter(let value):
                switch value {
                case .int32(let number): self = .constant(.int32(number))
                case .int64(let number): self = .constant(.int64(number))
                case .double(let number): self = .constant(.double(number))
                default: self = .other
                }
            }
        }
    }

    /// Testing its class is much cheaper than the cast of an existential value.
    private final class Kept<Made: Sendable>: Sendable {
        let value: Made

        init(_ value: Made) { self.value = value }
    }

    private static let cacheCountMax = 32

    let name: String
    /// Nil for an optional argument that was not given.
    let arguments: [ExpressionNode?]
    let context: QueryContext
    let collator: (any Collator)?
    let function: Call.Function
    /// The units of `Work` for a call, and for its constant arguments.
    let cost: Int
    private let operands: UnsafeMutableBufferPointer<Operand>
    private let cache = Mutex<[(key: (String, String), value: any AnyObject & Sendable)]>([])

    init(_ name: String, _ arguments: [ExpressionNode?], _ context: QueryContext, _ function: @escaping Call.Function) {
        self.name = name
        self.arguments = arguments
        self.context = context
        collator = context.collator
        self.function = function
        cost = arguments.reduce(8) { $0 + ((try? ValueLimits.size(of: $1?.constant)) ?? ValueLimits.sizeMax) / 32 }
        operands = .allocate(capacity: arguments.count)
        for index in arguments.indices { operands.initializeElement(at: index, to: Operand(arguments[index])) }
    }

    deinit { operands.deallocate() }

    /// Counts the operator's work, and frees its intermediate values.
    func apply(in scope: Scope) throws -> Value? {
        let before: Int = scope.held
        try charge(cost + before / 4096)
        let value: Value? = try function(Call(unretained: .passUnretained(self), operands: operands, scope: scope))
        let after: Int = scope.held
        switch value {
        case .int32, .int64, .double, .bool, .date: if after == before { return value }
        default: break
        }
        scope.held = before + ValueLimits.keptSize(of: value, allocated: after - before)
        return try ValueLimits.counted(value)
    }

    /// Keeps what is costly to make from text, such as a compiled pattern or a time zone, for later documents.
    func cached<Made: Sendable>(_ text: String, _ options: String = "", make: () throws -> Made) rethrows -> Made {
        let known: (any AnyObject & Sendable)? = cache.withLock { entries in
            entries.indices.first { entries[$0].key.1 == options && entries[$0].key.0.hasSameBytes(as: text) }
                .map { entries[$0].value }
        }
        if let known, type(of: known) == Kept<Made>.self { return unsafeDowncast(known, to: Kept<Made>.self).value }
        let made = try make()
        cache.withLock { entries in
            if entries.count == Self.cacheCountMax { entries.removeLast() }
            entries.append(((text, options), Kept(made)))
        }
        return made
    }
}

/// An operator being evaluated.
///
/// Its arguments are evaluated when they are asked for.
struct Call {
    typealias Function = @Sendable (Call) throws -> Value?

    fileprivate let unretained: Unmanaged<CallSite>
    fileprivate let operands: UnsafeMutableBufferPointer<CallSite.Operand>
    let scope: Scope

    var site: CallSite { unretained.takeUnretainedValue() }
    var name: String { site.name }
    var count: Int { operands.count }
    var collator: (any Collator)? { unretained._withUnsafeGuaranteedRef { $0.collator } }

    func has(_ index: Int) -> Bool { if index < count, case .absent = operands[index] { false } else { index < count } }

    /// Nil if the argument is missing or was not given.
    subscript(index: Int) -> Value? {
        get throws {
            switch index < count ? operands[index] : .absent {
            case .absent: return nil
            case .constant(let value): return value.owned
            case .call(let inner): return try inner._withUnsafeGuaranteedRef { try $0.apply(in: scope) }
            case .field(let path): if let scalar = try scope.scalar(at: path) { return scalar.owned }
            case .variable(let number, nil): return try ValueLimits.counted(scope.variable(number))
            case .variable(let number, let path?):
                guard case .document(let document) = scope.variable(number) else { break }
                defer { extendLifetime(document) }
                if let scalar = try Scope.scalar(at: path, in: document) { return scalar.owned }
            case .other: break
            }
            return try site.arguments[index]?.evaluate(in: scope)
        }
    }

    /// The same operator in another scope.
    func with(_ scope: Scope) -> Call { Call(unretained: unretained, operands: operands, scope: scope) }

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
