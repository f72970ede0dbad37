// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes

/// A dotted path in a filter, a sort order or an index key.
package struct QueryPath: Sendable, Equatable {
    static let depthMax = 200

    /// The UTF-8 of the names between the dots.
    ///
    /// There is at least one.
    let components: [[UInt8]]

    init(components: [[UInt8]]) { self.components = components }

    init(_ text: ByteView) {
        let dot: UInt8 = UInt8(ascii: ".")
        components =
            text.buffer.contains(dot)
            ? text.buffer.split(separator: dot, omittingEmptySubsequences: false).map(Array.init) : [text.array]
    }

    var text: String { String(decoding: Array(components.joined(separator: ".".utf8)), as: UTF8.self) }
    var isID: Bool { components.count == 1 && components[0].elementsEqual("_id".utf8) }
    var isWildcard: Bool { components.last?.elementsEqual("$**".utf8) == true }

    /// Whether a component may name an array element by its position.
    var hasPosition: Bool { components.dropFirst().contains(where: Self.isPosition) }

    static func isPosition(_ name: [UInt8]) -> Bool { !name.isEmpty && name.allSatisfy { (0x30...0x39).contains($0) } }

    /// Whether a name begins with `$` and is none of a DBRef's fields.
    static func isOperator(_ name: some Collection<UInt8>) -> Bool {
        name.first == UInt8(ascii: "$") && !["$ref", "$id", "$db"].contains { $0.utf8.elementsEqual(name) }
    }

    /// The field of `document` that component `step` names.
    func field(_ step: Int, of document: Document) -> Field? { components[step].withView { document.field($0) } }

    /// Whether component `step` is the name of `field`.
    func names(_ field: Field, at step: Int) -> Bool { components[step].withView { field.nameBytes.equals($0) } }
}
