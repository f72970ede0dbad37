// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes

/// A dotted path in an update.
struct UpdatePath: Sendable {
    struct Component: Sendable {
        enum Kind: Equatable {
            case field
            /// `$`: the array position that the filter matched.
            case matchedPosition
            /// `$[]` or `$[identifier]`.
            case elements
        }

        let name: String
        var kind = Kind.field

        /// What stands between the brackets of `$[…]`.
        var identifier: String { String(decoding: name.utf8.dropFirst(2).dropLast(), as: UTF8.self) }

        /// Orders names by their bytes.
        func compare(_ other: Component) -> Int {
            var own = name
            var rival = other.name
            return own.withUTF8 { a in
                rival.withUTF8 { ByteView(UnsafeRawBufferPointer(a)).compare(ByteView(UnsafeRawBufferPointer($0))) }
            }
        }

        /// The position that it names in an array, if it is all digits.
        var index: Int? { name.utf8.allSatisfy { $0 &- UInt8(ascii: "0") <= 9 } ? Int(name) : nil }
    }

    let text: String
    var components: [Component]

    /// A path in which every component is a field name.
    init(literal text: String) throws(DocumentError) {
        try charge(16 + text.utf8.count)
        let parts = text.utf8.split(separator: UInt8(ascii: "."), maxSplits: Validator.depthMax, omittingEmptySubsequences: false)
        guard parts.count <= Validator.depthMax else { throw StoredDocument.tooDeep }
        try allocate(2 * text.utf8.count + parts.count * MemoryLayout<Component>.stride)
        self.text = text
        components = parts.map { Component(name: String(decoding: $0, as: UTF8.self)) }
    }

    init(_ text: String) throws(DocumentError) {
        try self.init(literal: text)
        for (position, component) in components.enumerated() {
            let name = component.name.utf8
            guard !name.isEmpty else { throw DocumentError(.emptyFieldName, "the update path \(self) has an empty field name") }
            if name.elementsEqual("$".utf8) {
                guard !has(.matchedPosition) else { throw DocumentError(.badValue, "the path \(self) has more than one \"$\"") }
                components[position].kind = .matchedPosition
            } else if name.starts(with: "$[".utf8), name.last == UInt8(ascii: "]") {
                components[position].kind = .elements
            }
        }
        guard components[0].kind == .field else {
            throw DocumentError(.badValue, "the path \(self) begins with a positional operator; name the array first")
        }
    }

    /// The path that a field of an update names.
    init(_ field: Field) throws(DocumentError) {
        let name = field.nameBytes.buffer
        guard !name.isEmpty, name[0] != UInt8(ascii: "$"), !name.contains(UInt8(ascii: ".")) else {
            self = try UpdatePath(field.name)
            return
        }
        try allocate(name.count + MemoryLayout<Component>.stride)
        self = UpdatePath(name: field.name)
    }

    private init(name: String) {
        text = name
        components = [Component(name: name)]
    }

    func has(_ kind: Component.Kind) -> Bool { components.contains { $0.kind == kind } }

    var isPositional: Bool { components.contains { $0.kind != .field } }

    func starts(with other: UpdatePath) -> Bool {
        components.starts(with: other.components) { $0.name.utf8.elementsEqual($1.name.utf8) }
    }

    /// The field that a document has at this path, which names array elements only by position.
    func field(in document: Document) -> Field? {
        let first = document.field(components[0].name).map(UpdateTarget.field) ?? .missing
        return components.dropFirst().reduce(first) { $0.child($1) }.field
    }
}

extension UpdatePath: CustomStringConvertible {
    /// Quoted, for error messages.
    var description: String { ExtendedJSON.excerpt(.string(text)) }
}

/// What a document has at a path.
enum UpdateTarget {
    case field(Field)
    /// Nothing, but the field can be created.
    case missing
    /// The path runs into this value: a scalar, or an array where it does not name a position.
    case blocked(by: Field)

    var field: Field? { if case .field(let field) = self { field } else { nil } }

    func child(_ component: UpdatePath.Component) -> UpdateTarget {
        guard let field else { return self }
        guard let container = field.container else { return .blocked(by: field) }
        if field.type == .document { return container.field(component.name).map(UpdateTarget.field) ?? .missing }
        guard let index = component.index else { return .blocked(by: field) }
        return container.dropFirst(index).first { _ in true }.map(UpdateTarget.field) ?? .missing
    }

    /// Nil if the field is missing; throws if the path is blocked.
    func reachableField(at path: UpdatePath) throws(DocumentError) -> Field? {
        guard case .blocked(let obstacle) = self else { return field }
        let name = ExtendedJSON.excerpt(.string(obstacle.name))
        throw DocumentError(.pathNotViable, "cannot follow the path \(path): \(name) is \(ExtendedJSON.excerpt(obstacle.value))")
    }
}
