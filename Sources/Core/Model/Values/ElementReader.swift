// SPDX-License-Identifier: Apache-2.0

package import Bytes

/// Reads the elements of a serialized list, set, map, tuple or vector.
///
/// Each is a 4-byte length, which is negative for null, and its bytes; of a vector's `ValueCoding.vector` tells. A map's keys
/// and values alternate.
package struct ElementReader {
    private var reader: ByteReader
    /// How many elements are left, as the collection's count says; nil in a tuple.
    package private(set) var remaining: Int?
    private let lengths: Lengths

    /// How long each element is.
    private enum Lengths {
        /// As four bytes before it say.
        case stored
        /// As an unsigned vint before it says.
        case vint
        case fixed(Int)
    }

    /// A reader of the elements of a list or set.
    package init(collection view: ByteView) throws(MalformedBytes) {
        try self.init(view, elementsPerCount: 1)
    }

    /// A reader of the keys and values of a map.
    package init(map view: ByteView) throws(MalformedBytes) {
        try self.init(view, elementsPerCount: 2)
    }

    /// A reader of the fields of a tuple, which may have fewer than its type.
    package init(tuple view: ByteView) {
        reader = ByteReader(view)
        lengths = .stored
    }

    /// A reader of the elements of a vector. It may have fewer or more, if it isn't known to be valid.
    package init(vector view: ByteView, of element: CQLType, dimension: Int) {
        reader = ByteReader(view)
        remaining = dimension
        lengths = element.widthInVector.map { .fixed($0) } ?? .vint
    }

    private init(_ view: ByteView, elementsPerCount: Int) throws(MalformedBytes) {
        reader = ByteReader(view)
        let count = Int(try reader.readBigEndian(Int32.self))
        // Each element has a length of four bytes: a greater count is a lie.
        guard count >= 0, count <= reader.remaining / (4 * elementsPerCount) else {
            throw MalformedBytes(offset: 0, expected: "an element count that the bytes can hold")
        }
        remaining = count * elementsPerCount
        lengths = .stored
    }

    /// Whether all elements that the count announces, or a tuple's bytes, have been read.
    package var isAtEnd: Bool { remaining.map { $0 == 0 } ?? reader.isAtEnd }

    /// Whether bytes are left behind the last element.
    package var hasBytesLeft: Bool { !reader.isAtEnd }

    /// How many bytes are left.
    var bytesLeft: Int { reader.remaining }

    /// The next element; nil is null.
    package mutating func next() throws(MalformedBytes) -> ByteView? {
        guard case .stored = lengths else { return try nextOfVector() }
        let length = try reader.readBigEndian(Int32.self)
        if let left = remaining { remaining = left - 1 }
        return length < 0 ? nil : try reader.readView(Int(length))
    }

    /// The next field of a tuple or a user-defined type; nil if it is null, missing or damaged. Behind a damaged one all are
    /// missing.
    package mutating func nextField() -> ByteView? {
        if isAtEnd { return nil }
        do throws(MalformedBytes) {
            return try next()
        } catch {
            remaining = 0
            return nil
        }
    }

    private mutating func nextOfVector() throws(MalformedBytes) -> ByteView {
        if let left = remaining { remaining = left - 1 }
        if case .fixed(let width) = lengths { return try reader.readView(width) }
        let length = try reader.readUnsignedVInt()
        return try reader.readView(Int(clamping: length))
    }
}

extension ByteView {
    /// The field at a place of a tuple or a user-defined type; nil if it is null, missing or damaged.
    package func field(_ place: Int) -> ByteView? {
        var fields = ElementReader(tuple: self)
        for _ in 0..<place { _ = fields.nextField() }
        return fields.nextField()
    }
}
