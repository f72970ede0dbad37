// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes

extension Field {
    /// A value in encoded form, as conditions take it.
    static func wrapping(_ value: Value, name: String = "") -> Field {
        var builder = DocumentBuilder()
        builder.append(name, value)
        guard let field = builder.finish().first else { invariantFailure("a document of one field is empty") }
        return field
    }

    /// The order of `Value.compare`, without decoding text, binary data, documents or arrays.
    func order(against other: Field, collator: (any Collator)?) -> Int {
        if type == other.type {
            if type == .objectID { return payload.compare(other.payload) }
            if type == .int32 {
                return Int(payload.loadLittleEndian(0, as: Int32.self)) - Int(other.payload.loadLittleEndian(0, as: Int32.self))
            }
        }
        if type.rank != other.type.rank { return Int(type.rank) - Int(other.type.rank) }
        if let text = stringBytes, let otherText = other.stringBytes {
            if collator == nil { return text.compare(otherText) }
            if let collation = collator as? Collation { return collation.compare(text, otherText) }
        }
        if type == .binary {
            let lengths = payload.count - other.payload.count
            return lengths != 0 ? lengths : payload.compare(other.payload)
        }
        if type == .timestamp {
            let (a, b) = (payload.loadLittleEndian(0, as: UInt64.self), other.payload.loadLittleEndian(0, as: UInt64.self))
            return a < b ? -1 : a == b ? 0 : 1
        }
        guard let children = container, var others = other.container?.makeIterator() else {
            return value.compare(other.value, collator: collator)
        }
        for child in children {
            guard let rival = others.next() else { return 1 }
            var order = Int(child.type.rank) - Int(rival.type.rank)
            if order == 0, type == .document { order = child.nameBytes.compare(rival.nameBytes) }
            if order == 0 { order = child.order(against: rival, collator: collator) }
            if order != 0 { return order }
        }
        return others.next() == nil ? 0 : -1
    }

    /// The embedded document; nil for an array too.
    var subdocument: Document? { type == .document ? container : nil }

    /// The elements of an array.
    var elements: Document? { type == .array ? container : nil }

    /// The error for an operand that its operator does not take.
    func unexpected(_ expectation: String, code: ErrorCode = .badValue) -> DocumentError {
        DocumentError(code, "\(ExtendedJSON.quoted(name)): expected \(expectation), got \(ExtendedJSON.excerpt(value))")
    }
}
