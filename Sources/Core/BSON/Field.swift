// SPDX-License-Identifier: Apache-2.0

package import Bytes

/// One element of a document, still encoded.
///
/// Its views are valid as long as it lives.
package struct Field: @unchecked Sendable {  // The views are into `owner`, which never changes.
    // Small enough to be passed in registers.
    private let owner: Document.Buffer?
    private let base: UnsafeRawPointer
    private let count: UInt32
    private let nameCount: UInt32
    package let type: BSONType

    /// The whole element: type, name and payload.
    package var bytes: ByteView { ByteView(base, count: Int(count)) }
    private var nameLength: Int { Int(nameCount) }

    /// Nil at the end of the document.
    init?(in parent: Document, at offset: Int) {
        let rest = parent.bytes.dropFirst(offset)
        guard let type = BSONType(byte: rest[0]) else { return nil }
        let nameLength = rest.dropFirst(1).cStringLength
        let bytes = rest.prefix(nameLength + 2 + Field.payloadSize(type, rest.dropFirst(nameLength + 2)))
        owner = parent.owner
        base = bytes.base
        count = UInt32(bytes.count)
        nameCount = UInt32(nameLength)
        self.type = type
    }

    /// The offset of the first element of a name.
    ///
    /// It makes no `Field` of the others, since most lookups pass many.
    static func offset(of name: ByteView, in document: ByteView) -> Int? {
        var offset = 4
        while let type = BSONType(byte: document[offset]) {
            let rest = document.dropFirst(offset + 1)
            let nameLength = rest.cStringLength
            if nameLength == name.count, rest.hasShortPrefix(name) { return offset }
            offset += nameLength + 2 + payloadSize(type, rest.dropFirst(nameLength + 1))
        }
        return nil
    }

    /// Calls `body` with the type, name and payload of each element.
    @inline(__always)
    static func forEach(in document: ByteView, _ body: (BSONType, ByteView, ByteView) -> Void) {
        var rest = document.dropFirst(4)
        while let type = BSONType(byte: rest[0]) {
            let name = rest[1..<1 + rest.dropFirst(1).cStringLength]
            rest = rest.dropFirst(name.count + 2)
            let size = payloadSize(type, rest)
            body(type, name, rest.prefix(size))
            rest = rest.dropFirst(size)
        }
    }

    @inline(__always)
    private static func payloadSize(_ type: BSONType, _ payload: ByteView) -> Int {
        switch type {
        case .undefined, .null, .minKey, .maxKey: return 0
        case .bool: return 1
        case .int32: return 4
        case .double, .date, .timestamp, .int64: return 8
        case .objectID: return 12
        case .decimal: return 16
        case .string, .code, .symbol: return 4 + payload.length
        case .document, .array, .codeWithScope: return payload.length
        case .binary: return 5 + payload.length
        case .dbPointer: return 16 + payload.length
        case .regex:
            let pattern = payload.cStringLength + 1
            return pattern + payload.dropFirst(pattern).cStringLength + 1
        }
    }

    package var nameBytes: ByteView { bytes[1..<1 + nameLength] }
    package var name: String { withExtendedLifetime(owner) { nameBytes.text } }
    /// The encoded value.
    package var payload: ByteView { bytes.dropFirst(nameLength + 2) }

    /// The bytes of a string or symbol. Those of a string may not be valid UTF-8.
    package var stringBytes: ByteView? { type == .string || type == .symbol ? payload.lengthPrefixedText : nil }

    /// An embedded document, or an array as the document of its elements.
    ///
    /// Decodes nothing.
    package var container: Document? { type == .document || type == .array ? embedded(payload) : nil }

    private func embedded(_ part: ByteView) -> Document { Document(owner: owner, bytes: part) }

    /// Allocates only for arrays, binary data, the rare types and text of more than 15 bytes.
    package var value: Value {
        defer { extendLifetime(owner) }
        let payload = payload
        switch type {
        case .double: return .double(Double(bitPattern: payload.loadLittleEndian(0, as: UInt64.self)))
        case .string: return Value(string: payload.lengthPrefixedText)
        case .document: return .document(embedded(payload))
        case .array: return .array(embedded(payload).map(\.value))
        case .binary: return .binary(subtype: payload[4], payload.dropFirst(5).array)
        case .undefined: return .undefined
        case .objectID: return .objectID(ObjectID(payload))
        case .bool: return .bool(payload[0] != 0)
        case .date: return .date(payload.loadLittleEndian(0, as: Int64.self))
        case .null: return .null
        case .regex:
            let end = payload.cStringLength
            return .regex(pattern: payload.prefix(end).text, options: payload[end + 1..<payload.count - 1].text)
        case .dbPointer: return .dbPointer(payload.lengthPrefixedText.text, ObjectID(payload.dropFirst(payload.count - 12)))
        case .code: return .code(payload.lengthPrefixedText.text)
        case .symbol: return .symbol(payload.lengthPrefixedText.text)
        case .codeWithScope:
            let code = payload.dropFirst(4)
            return .codeWithScope(code.lengthPrefixedText.text, embedded(code.dropFirst(4 + code.length)))
        case .int32: return .int32(payload.loadLittleEndian(0, as: Int32.self))
        case .timestamp:
            return .timestamp(
                seconds: payload.loadLittleEndian(4, as: UInt32.self),
                increment: payload.loadLittleEndian(0, as: UInt32.self)
            )
        case .int64: return .int64(payload.loadLittleEndian(0, as: Int64.self))
        case .decimal:
            let (low, high) = (payload.loadLittleEndian(0, as: UInt64.self), payload.loadLittleEndian(8, as: UInt64.self))
            return .decimal(Decimal128(low: low, high: high))
        case .minKey: return .minKey
        case .maxKey: return .maxKey
        }
    }
}

extension ByteView {
    /// The int32 at the start.
    var length: Int { Int(loadLittleEndian(0, as: Int32.self)) }
    @inline(__always) var lengthPrefixedText: ByteView { self[4..<3 + length] }
    var text: String { String(decoding: buffer, as: UTF8.self) }

    /// `hasPrefix` for names, which are mostly too short for a call of `memcmp`.
    @inline(__always)
    fileprivate func hasShortPrefix(_ name: ByteView) -> Bool {
        func same<Word: FixedWidthInteger & BitwiseCopyable>(_: Word.Type) -> Bool {
            let last: Int = name.count &- MemoryLayout<Word>.size
            return base.loadUnaligned(as: Word.self) == name.base.loadUnaligned(as: Word.self)
                && base.loadUnaligned(fromByteOffset: last, as: Word.self)
                    == name.base.loadUnaligned(fromByteOffset: last, as: Word.self)
        }
        guard name.count >= 2, name.count <= min(count, 16) else { return hasPrefix(name) }
        return name.count < 4 ? same(UInt16.self) : name.count < 8 ? same(UInt32.self) : same(UInt64.self)
    }

    /// The bytes before the first NUL; all if there is none.
    @inline(__always)
    var cStringLength: Int {
        var length = 0
        while length &+ 8 <= count {
            let word = UInt64(littleEndian: base.loadUnaligned(fromByteOffset: length, as: UInt64.self))
            // The lowest bit that is set marks the first zero byte.
            let zeros = (word &- 0x0101_0101_0101_0101) & ~word & 0x8080_8080_8080_8080
            if zeros != 0 { return length &+ zeros.trailingZeroBitCount >> 3 }
            length &+= 8
        }
        while length < count, base.load(fromByteOffset: length, as: UInt8.self) != 0 { length += 1 }
        return length
    }
}
