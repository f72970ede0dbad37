// SPDX-License-Identifier: Apache-2.0

package import Bytes

/// A common scalar that is read in place, without allocation or reference counting.
///
/// Its views are valid as long as the document's bytes are.
package enum BorrowedValue {
    case missing
    case null
    case bool(Bool)
    case int32(Int32)
    case int64(Int64)
    case double(Double)
    case date(Int64)
    case string(ByteView)
    case objectID(ByteView)
    /// A document, an array, a rare type, or a path that leads through an array. Use `Field` for these.
    case other

    /// Decodes the start of `payload`; `type` is the byte of a `BSONType`.
    @inline(__always)
    fileprivate init(type: UInt8, payload: ByteView) {
        switch type {
        case 1: self = .double(Double(bitPattern: payload.loadLittleEndian(0, as: UInt64.self)))
        case 2: self = .string(payload.lengthPrefixedText)
        case 7: self = .objectID(payload.prefix(12))
        case 8: self = .bool(payload[0] != 0)
        case 9: self = .date(payload.loadLittleEndian(0, as: Int64.self))
        case 10: self = .null
        case 16: self = .int32(payload.loadLittleEndian(0, as: Int32.self))
        case 18: self = .int64(payload.loadLittleEndian(0, as: Int64.self))
        default: self = .other
        }
    }

    /// The same value with bytes of its own; nil for `missing` and `other`.
    package var owned: Value? {
        switch self {
        case .missing, .other: nil
        case .null: .null
        case .bool(let flag): .bool(flag)
        case .int32(let number): .int32(number)
        case .int64(let number): .int64(number)
        case .double(let number): .double(number)
        case .date(let milliseconds): .date(milliseconds)
        case .string(let text): Value(string: text)
        case .objectID(let bytes): .objectID(ObjectID(bytes))
        }
    }
}

/// A path through embedded documents, for reading one value of many documents.
package struct FieldPath: @unchecked Sendable {  // The names never change, and `owner` keeps them.
    /// Has the names, each followed by NUL.
    private let owner: Document.Buffer
    package let borrowed: BorrowedPath

    /// There must be at least one name, and none may contain NUL.
    @_specialize(where Name == String.UTF8View)
    @_specialize(where Name == [UInt8])
    package init<Name: Collection<UInt8>>(_ names: [Name]) {
        let (owner, start) = Document.Buffer.allocate(capacity: names.reduce(0) { $0 + $1.count + 1 })
        var size: Int = 0
        for name in names {
            UnsafeMutableRawBufferPointer(start: start + size, count: name.count).copyBytes(from: name)
            size += name.count + 1
            start.storeBytes(of: 0, toByteOffset: size - 1, as: UInt8.self)
        }
        self.owner = owner
        borrowed = BorrowedPath(names: ByteView(start, count: size))
    }

    /// The value at the path in a well-formed document.
    package func value(in document: ByteView) -> BorrowedValue { withExtendedLifetime(owner) { borrowed.value(in: document) } }

    /// Its first name.
    package var topLevelName: [UInt8] { withExtendedLifetime(owner) { borrowed.first.array } }

    /// Whether it has only one name.
    package var isTopLevel: Bool { borrowed.others.isEmpty }
}

/// A `FieldPath` whose use counts no references. It is valid as long as that.
package struct BorrowedPath {
    fileprivate let first: ByteView
    fileprivate let others: ByteView

    fileprivate init(names: ByteView) {
        first = names.prefix(names.cStringLength)
        others = names.dropFirst(first.count + 1)
    }

    package func value(in document: ByteView) -> BorrowedValue {
        var (path, parent): (BorrowedPath, ByteView) = (self, document)
        while let offset = Field.offset(of: path.first, in: parent) {
            let (type, payload): (UInt8, ByteView) = (parent[offset], parent.dropFirst(offset + path.first.count + 2))
            if path.others.isEmpty { return BorrowedValue(type: type, payload: payload) }
            guard type == 3 else { return type == 4 ? .other : .missing }
            (path, parent) = (BorrowedPath(names: path.others), payload)
        }
        return .missing
    }
}

extension OrderedKey {
    /// Appends the key of a value without a collation; a missing value counts as null.
    ///
    /// - Returns: false, with nothing appended, if the value must be decoded for that.
    package static func append(_ value: BorrowedValue, to key: inout ByteWriter) -> Bool {
        switch value {
        case .missing, .null: key.append(BSONType.null.rank)
        case .bool(let flag):
            key.append(BSONType.bool.rank)
            key.append(flag ? 1 : 0)
        case .int32(let number): NumberKey.append(Double(number), to: &key)
        case .double(let number): NumberKey.append(number, to: &key)
        case .int64(let number):
            guard number.magnitude <= 1 << 53 else { return false }
            NumberKey.append(Double(number), to: &key)
        case .date(let milliseconds):
            key.append(BSONType.date.rank)
            key.appendBigEndian(UInt64(bitPattern: milliseconds) ^ (1 << 63))
        case .string(let text):
            guard text.cStringLength == text.count else { return false }
            key.append(BSONType.string.rank)
            key.append(text)
            key.appendBigEndian(UInt16(0))
        case .objectID(let bytes):
            key.append(BSONType.objectID.rank)
            key.append(bytes)
        case .other: return false
        }
        return true
    }

    /// The length of the key at the start of `bytes`; nil if it is incomplete.
    package static func length(of bytes: ByteView, descending: Bool) -> Int? {
        let mask: UInt8 = descending ? 0xFF : 0
        guard !bytes.isEmpty, case let end = payloadEnd(rank: bytes[0] ^ mask, in: bytes, from: 1, mask) else { return nil }
        return end <= bytes.count ? end : nil
    }

    /// Beyond the end of `bytes` if the payload is incomplete.
    private static func payloadEnd(rank: UInt8, in bytes: ByteView, from start: Int, _ mask: UInt8) -> Int {
        func end(ofRank rank: UInt8, from start: Int) -> Int { payloadEnd(rank: rank, in: bytes, from: start, mask) }
        var offset: Int = start
        switch rank {
        case BSONType.bool.rank: return start + 1
        case BSONType.date.rank, BSONType.timestamp.rank: return start + 8
        case BSONType.objectID.rank: return start + 12
        // A number that is no double has its decimal exponent and digits too.
        case BSONType.double.rank: return start + 8 < bytes.count && bytes[start + 8] &+ 1 <= 1 ? start + 9 : start + 27
        case BSONType.binary.rank:
            guard start + 4 <= bytes.count else { return start + 5 }
            return start + 5 + Int(bytes.loadBigEndian(start, as: UInt32.self) ^ (mask == 0 ? 0 : .max))
        case BSONType.string.rank, BSONType.code.rank:
            while offset + 1 < bytes.count, bytes[offset] != mask || bytes[offset + 1] != mask { offset += 1 }
            return offset + 2
        case BSONType.regex.rank: return end(ofRank: BSONType.string.rank, from: end(ofRank: BSONType.string.rank, from: start))
        case BSONType.dbPointer.rank: return end(ofRank: BSONType.binary.rank, from: start) + 12
        case BSONType.codeWithScope.rank:
            return end(ofRank: BSONType.document.rank, from: end(ofRank: BSONType.string.rank, from: start))
        case BSONType.document.rank, BSONType.array.rank:
            while offset < bytes.count, case let inner = bytes[offset] ^ mask, inner != 0 {
                offset += 1
                if rank == BSONType.document.rank {
                    while offset < bytes.count, bytes[offset] != mask { offset += 1 }
                    offset += 1
                }
                offset = end(ofRank: inner, from: offset)
            }
            return offset + 1
        case BSONType.minKey.rank, BSONType.undefined.rank, BSONType.null.rank, BSONType.maxKey.rank: return start
        default: return bytes.count + 1
        }
    }
}
