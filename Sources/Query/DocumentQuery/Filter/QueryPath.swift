// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes

/// A dotted path in a filter, a sort order or an index key.
package struct QueryPath: Sendable, Equatable {
    static let depthMax = 200
    /// The `prefix` of `_id`.
    private static let idPrefix: UInt64 = 0x5F69_6400_0000_0003

    /// The UTF-8 of the names between the dots.
    ///
    /// There is at least one.
    let components: [[UInt8]]
    /// The first seven bytes of the first name, and in the lowest byte its length, or 8 if the path has more than that.
    private let prefix: UInt64

    init(components: [[UInt8]]) {
        self.components = components
        let length = components.count == 1 ? min(components[0].count, 8) : 8
        prefix = (components.first?.withView { $0.leadingWord() } ?? 0) & ~0xFF | UInt64(length)
    }

    init(_ text: ByteView) {
        let dot: UInt8 = UInt8(ascii: ".")
        self.init(
            components: text.buffer.contains(dot)
                ? text.buffer.split(separator: dot, omittingEmptySubsequences: false).map(Array.init) : [text.array]
        )
    }

    /// The planner compares each path with every index, and the prefixes mostly decide.
    package static func == (a: QueryPath, b: QueryPath) -> Bool {
        a.prefix == b.prefix && (a.prefix & 8 == 0 || a.components == b.components)
    }

    var text: String { String(decoding: Array(components.joined(separator: ".".utf8)), as: UTF8.self) }
    var isID: Bool { prefix == Self.idPrefix }
    var isWildcard: Bool { components.last?.elementsEqual("$**".utf8) == true }

    /// Whether a component may name an array element by its position.
    var hasPosition: Bool { components.count > 1 && components.dropFirst().contains(where: Self.isPosition) }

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
