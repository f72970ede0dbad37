// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Environment

/// Bounds on what expressions and stages build, so that neither memory nor the stack runs out.
enum ValueLimits {
    /// Between stages a document may be larger than a stored one.
    static let sizeMax = 64 << 20
    static let depthMax = 200
    /// A level of nesting takes at least this many bytes.
    private static let levelSizeMin = 7

    /// An estimate of the bytes that a value takes.
    ///
    /// Throws if it is too large or too deep, and looks no further then.
    @discardableResult
    static func size(of value: Value?, depth: Int = 0) throws -> Int {
        let overhead = MemoryLayout<Value>.stride
        switch value {
        case .string(let text), .code(let text), .symbol(let text), .regex(let text, _), .dbPointer(let text, _):
            return overhead + text.utf8.count
        case .binary(_, let bytes), .illFormedString(let bytes): return overhead + bytes.count
        case .codeWithScope(let code, let scope): return overhead + code.utf8.count + scope.size
        case .document(let document):
            try checkDepth(of: document, below: depth)
            return overhead + document.size
        case .array(let elements):
            guard depth < depthMax else { throw tooDeep }
            var total = overhead
            for element in elements {
                total += try size(of: element, depth: depth + 1)
                try checkTotalSize(total)
            }
            return total
        default: return overhead
        }
    }

    /// The bytes that a value has allocated itself, without those of its elements.
    static func shallowSize(of value: Value?) -> Int {
        switch value {
        case .string(let text): text.utf8.count
        case .binary(_, let bytes), .illFormedString(let bytes): bytes.count
        case .document(let document): document.size
        case .array(let elements): elements.count * MemoryLayout<Value>.stride
        default: 0
        }
    }

    /// Charges for one pass over a value, which is what most operators make of an argument.
    static func counted(_ value: Value?) throws -> Value? {
        try charge(shallowSize(of: value) / 16)
        return value
    }

    /// An estimate of the bytes that stay allocated for an operator's result, after it took `allocated` in all.
    static func keptSize(of value: Value?, allocated: Int) -> Int {
        let shallow: Int = shallowSize(of: value)
        guard case .array = value else { return shallow }
        // Walking the elements is worth it only where much may have been freed.
        guard allocated > 2 * shallow + 4096, let size = try? size(of: value) else { return max(allocated, shallow) }
        return min(allocated + shallow, size)
    }

    static func checkTotalSize(_ size: Int) throws {
        guard size > 100 << 20 else { return }
        throw DocumentError(.exceededMemoryLimit, "computed values would take more than 100 MiB; compute fewer or smaller ones")
    }

    static func checkDocumentSize(_ size: Int) throws {
        guard size > sizeMax else { return }
        throw DocumentError(.objectTooLarge, "a computed document would take more than \(sizeMax >> 20) MiB")
    }

    static func checkStringSize(_ size: Int) throws {
        guard size >= Document.sizeMax else { return }
        throw DocumentError(16493, "a string of \(size) bytes is too long; the limit is \(Document.sizeMax - 1)")
    }

    static func checkLiteral(_ value: Value) throws { try checkStringSize(value.asString?.utf8.count ?? 0) }

    static func checked(_ document: Document) throws -> Document {
        try checkDocumentSize(document.size)
        try checkDepth(of: document, below: 0)
        return document
    }

    private static func checkDepth(of document: Document, below depth: Int) throws {
        guard depth + document.size / levelSizeMin >= depthMax else { return }
        guard depth < depthMax else { throw tooDeep }
        for field in document {
            if let child = field.container { try checkDepth(of: child, below: depth + 1) }
        }
    }

    private static var tooDeep: DocumentError {
        DocumentError(.overflow, "a computed value is nested more than \(depthMax) levels deep")
    }
}

extension DocumentBuilder {
    mutating func appendWithinLimit(_ name: String, _ value: Value) throws {
        if case let added = ValueLimits.shallowSize(of: value), added > 1024 { try allocate(added) }
        append(name, value)
        try ValueLimits.checkDocumentSize(size)
    }
}

/// Builds an array within `ValueLimits`.
struct BoundedArray {
    private(set) var elements: [Value] = []
    private(set) var size = 0
    private let heldBefore: Int = Work.held

    /// A missing value becomes null.
    mutating func append(_ value: Value?) throws {
        let added: Int = try ValueLimits.size(of: value, depth: 1)
        size += added
        try ValueLimits.checkTotalSize(size)
        try charge(added / 16)
        // An element that an operator has made is counted already.
        try allocate(max(MemoryLayout<Value>.stride, heldBefore + size - Work.held))
        elements.append(value ?? .null)
    }

    var value: Value { .array(elements) }
}
