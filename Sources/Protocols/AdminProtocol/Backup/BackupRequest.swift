// SPDX-License-Identifier: Apache-2.0

internal import Bytes
package import Model

/// A step of a backup or a restore, as the command sends it and the node reads it (docs/internals/storage.md).
///
/// Its JSON is the body of `POST /v1/COMMAND`, with the names in snake case. Both sides may be of different releases, and a node
/// refuses an argument that it does not know. So names stay, and a false flag, an empty list or a nil is not sent.
package protocol BackupRequest: Codable, Sendable {
    associatedtype Answer: Codable & Sendable

    static var command: String { get }
}

/// An answer that is sent as it is, and not as JSON.
package struct BinaryAnswer: Codable, Sendable {
    package let bytes: [UInt8]

    package init(bytes: [UInt8]) { self.bytes = bytes }
}

/// A value that travels as one of the admin port's three kinds of arguments: a text, a list of texts or a flag.
package protocol StepArgument: Sendable {
    associatedtype Wire: Codable

    /// For the error about a wrong or missing one.
    static var expected: String { get }
    /// The value if the argument is missing; nil if it is required.
    static var absent: Self? { get }

    init?(wire: Wire)
    /// Nil if it is not sent.
    var wire: Wire? { get }
}

extension StepArgument {
    package static var absent: Self? { nil }
}

/// A field of a `BackupRequest`.
@propertyWrapper
package struct StepField<Value: StepArgument>: Codable, Sendable {
    package var wrappedValue: Value

    package init(wrappedValue: Value) { self.wrappedValue = wrappedValue }

    package init(from decoder: any Decoder) throws {
        guard let value = Value(wire: try Value.Wire(from: decoder)) else { throw Self.refusal(of: decoder.codingPath.last) }
        wrappedValue = value
    }

    package func encode(to encoder: any Encoder) throws { try wrappedValue.wire.encode(to: encoder) }

    fileprivate static func refusal(of key: (any CodingKey)?) -> AdminFailure {
        AdminFailure(.badRequest, "\(key?.stringValue ?? "?"): expected \(Value.expected)")
    }
}

extension KeyedDecodingContainer {
    package func decode<Value>(_ type: StepField<Value>.Type, forKey key: Key) throws -> StepField<Value> {
        if let field = try decodeIfPresent(type, forKey: key) { return field }
        guard let value = Value.absent else { throw StepField<Value>.refusal(of: key) }
        return StepField(wrappedValue: value)
    }
}

extension KeyedEncodingContainer {
    package mutating func encode<Value>(_ field: StepField<Value>, forKey key: Key) throws {
        try encodeIfPresent(field.wrappedValue.wire, forKey: key)
    }
}

// MARK: The kinds of values

/// One that travels as a text.
package protocol TextArgument: StepArgument where Wire == String {}

extension Bool: StepArgument {
    package static var expected: String { "true or false" }
    package static var absent: Bool? { false }

    package init(wire: Bool) { self = wire }
    package var wire: Bool? { self ? true : nil }
}

extension String: TextArgument {
    package static var expected: String { "a text" }

    package init(wire: String) { self = wire }
    package var wire: String? { self }
}

/// A size, an offset or an index.
extension Int: TextArgument {
    package static var expected: String { "0 to \(1 << 50)" }
    package static var absent: Int? { 0 }

    package init?(wire: String) {
        guard let number = Int(wire), (0...1 << 50).contains(number) else { return nil }
        self = number
    }

    package var wire: String? { description }
}

extension Int64: TextArgument {
    package static var expected: String { "a number of 64 bits" }

    package init?(wire: String) { self.init(wire) }
    package var wire: String? { description }
}

extension UUID: TextArgument {
    package static var expected: String { "a UUID" }

    package init?(wire: String) { self.init(wire) }
    package var wire: String? { description }
}

extension TokenRange: TextArgument {
    package static var expected: String { "FIRST..LAST" }

    package init?(wire: String) {
        let ends: [Int64?] = wire.split(separator: ".").map { Int64($0) }
        guard ends.count == 2, let first = ends[0], let last = ends[1], first <= last else { return nil }
        self.init(values: first...last)
    }

    package var wire: String? { "\(first)..\(last)" }
}

/// Bytes that travel in base64.
package struct Base64Bytes: TextArgument {
    package static var expected: String { "base64" }

    package let bytes: [UInt8]

    package init(_ bytes: [UInt8]) { self.bytes = bytes }

    package init?(wire: String) {
        guard let bytes = Base64.decode(wire) else { return nil }
        self.bytes = bytes
    }

    package var wire: String? { Base64.encode(bytes) }
}

/// A table's definition, as it was when it was saved.
package struct EncodedTable: TextArgument {
    package static var expected: String { "an encoded schema, in base64" }

    package let schema: TableSchema

    package init(_ schema: TableSchema) { self.schema = schema }

    package init?(wire: String) {
        guard let schema = try? Base64.decode(wire)?.decodeAll(TableSchema.decode).first else { return nil }
        self.schema = schema
    }

    package var wire: String? { Base64.encode([UInt8].encoded(schema.encode)) }
}

extension Schema: TextArgument {
    package static var expected: String { "encoded schema edits, in base64" }

    package init?(wire: String) {
        guard let edits = try? Base64.decode(wire)?.decodeAll(SchemaEdit.init(from:)) else { return nil }
        self.init(edits)
    }

    package var wire: String? { Base64.encode(encoded) }
}

extension Optional: StepArgument where Wrapped: StepArgument {
    package static var expected: String { Wrapped.expected }
    package static var absent: Self? { .some(nil) }

    package init?(wire: Wrapped.Wire) {
        guard let value = Wrapped(wire: wire) else { return nil }
        self = value
    }

    package var wire: Wrapped.Wire? { self?.wire }
}

extension Array: StepArgument where Element: TextArgument {
    package static var expected: String { "a list, each item \(Element.expected)" }
    package static var absent: Self? { [] }

    package init?(wire: [String]) {
        self = wire.compactMap(Element.init(wire:))
        if count < wire.count { return nil }
    }

    package var wire: [String]? { isEmpty ? nil : compactMap(\.wire) }
}
