// SPDX-License-Identifier: Apache-2.0

package import Bytes

/// A BSON document: immutable, well-formed bytes whose fields are decoded on access.
///
/// Copies and embedded documents share one buffer. `==` compares bytes.
package struct Document: @unchecked Sendable {  // The bytes never change, and `owner` keeps them.
    /// The most bytes of a document that is stored or returned.
    package static let sizeMax = 16 << 20
    /// The most levels of a stored document.
    package static let depthMax = 100

    /// The bytes follow the object in one allocation, unless they are many.
    class Buffer: ManagedBuffer<Void, UInt8> {
        @inline(__always)
        static func allocate(capacity: Int) -> (owner: Buffer, start: UnsafeMutableRawPointer) {
            if capacity >= BufferPool.sizeMin, self == Buffer.self { return allocatePooled(capacity: capacity) }
            let buffer = unsafeDowncast(create(minimumCapacity: capacity) { _ in }, to: Buffer.self)
            return (buffer, buffer.withUnsafeMutablePointerToElements { UnsafeMutableRawPointer($0) })
        }

        @inline(__always)
        static func copy(_ bytes: ByteView) -> (owner: Buffer, bytes: ByteView) {
            let (buffer, start) = allocate(capacity: bytes.count)
            start.copyMemory(from: bytes.base, byteCount: bytes.count)
            return (buffer, ByteView(start, count: bytes.count))
        }
    }

    /// A buffer in which a document may be followed by its `RecordKey`. Every document in it has a next byte.
    final class RecordBuffer: Buffer {}

    let owner: Buffer?
    /// The encoded document, valid as long as this value lives.
    package let bytes: ByteView

    init(owner: Buffer?, bytes: ByteView) {
        self.owner = owner
        self.bytes = bytes
    }

    /// The document without fields.
    package init() {
        let empty: StaticString = "\u{5}\0\0\0\0"
        self.init(owner: nil, bytes: ByteView(empty.utf8Start, count: 5))
    }

    /// Copies bytes that are known to be well-formed: built here, or validated before they were stored.
    package init(trusted bytes: ByteView) {
        let copy = Buffer.copy(bytes)
        self.init(owner: copy.owner, bytes: copy.bytes)
    }

    /// Uses well-formed bytes in place.
    ///
    /// Neither the document nor a value taken from it may outlive them.
    package init(borrowing bytes: ByteView) { self.init(owner: nil, bytes: bytes) }

    /// Checks bytes from outside and copies them.
    package init(validating bytes: ByteView, depthMax: Int = Validator.depthMax) throws(DocumentError) {
        try Validator.validate(bytes, depthMax: depthMax)
        self.init(trusted: bytes)
    }

    /// Checks documents that follow each other, and copies them into one buffer that they share.
    package static func sequence(validating bytes: ByteView) throws(DocumentError) -> [Document] {
        var (buffer, rest) = Buffer.copy(bytes)
        defer { extendLifetime(buffer) }
        var documents: [Document] = []
        while !rest.isEmpty {
            let part = try Validator.lengthPrefixed(rest)
            try Validator.validate(part)
            // The documents of a batch mostly have similar sizes.
            if documents.isEmpty { documents.reserveCapacity(Swift.min(bytes.count / part.count, 1024)) }
            documents.append(Document(owner: buffer, bytes: part))
            rest = rest.dropFirst(part.count)
        }
        return documents
    }

    /// Field names must not contain NUL.
    package init(_ fields: some Sequence<(String, Value)>) {
        var builder = DocumentBuilder()
        for (name, value) in fields { builder.append(name, value) }
        self = builder.finish()
    }

    /// The document or array in `part`, which lies within `bytes`.
    package func embedded(_ part: ByteView) -> Document { Document(owner: owner, bytes: part) }

    /// A copy in a buffer of its own. It keeps the record id.
    package var detached: Document { withExtendedLifetime(owner) { Document(record: record) } }

    package var size: Int { bytes.count }
    package var isEmpty: Bool { bytes.count == 5 }
    package var array: [UInt8] { withExtendedLifetime(owner) { bytes.array } }
    package var first: Field? { field(at: 4) }

    /// The field that begins at an offset of `bytes`; nil at their end.
    package func field(at offset: Int) -> Field? { Field(in: self, at: offset) }

    /// The first field of a name.
    package func field(_ name: ByteView) -> Field? { Field.offset(of: name, in: bytes).flatMap { Field(in: self, at: $0) } }

    /// The first field of a name.
    package func field(_ name: String) -> Field? {
        var name = name
        return name.withUTF8 { field(ByteView(UnsafeRawBufferPointer($0))) }
    }

    /// The value of the first field of a name.
    ///
    /// A dot in the name is no path.
    package subscript(name: String) -> Value? { field(name)?.value }

    /// The values of all fields, as for the elements of an array.
    package var values: [Value] {
        var count: Int = 0
        forEachElement { _, _, _ in count += 1 }
        var values: [Value] = []
        values.reserveCapacity(count)
        for field in self { values.append(field.value) }
        return values
    }

    /// Where one of this document's fields begins in `bytes`.
    package func offset(of field: Field) -> Int { field.bytes.base - bytes.base }

    /// The levels of documents and arrays, this one included.
    package var depth: Int {
        var below = 0
        forEachElement { type, _, payload in
            if type == .document || type == .array { below = Swift.max(below, Document(borrowing: payload).depth) }
        }
        return below + 1
    }

    /// Calls `body` with the type, name and encoded value of each field, without the reference counting of an iterator.
    package func forEachElement(_ body: (BSONType, _ name: ByteView, _ payload: ByteView) -> Void) {
        withExtendedLifetime(owner) { bytes.forEachElement(body) }
    }
}

extension Document: Sequence {
    package struct Iterator: IteratorProtocol {
        fileprivate let document: Document
        fileprivate var offset = 4

        package mutating func next() -> Field? {
            guard let field = Field(in: document, at: offset) else { return nil }
            offset += field.bytes.count
            return field
        }
    }

    package func makeIterator() -> Iterator { Iterator(document: self) }
}

extension Document: Equatable, ExpressibleByDictionaryLiteral {
    package static func == (a: Document, b: Document) -> Bool { withExtendedLifetime((a, b)) { a.bytes.equals(b.bytes) } }

    package init(dictionaryLiteral fields: (String, Value)...) { self.init(fields) }
}
