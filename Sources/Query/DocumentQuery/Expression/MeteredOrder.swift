// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Environment

/// Charges for comparing or encoding values of so many bytes.
func charge(ordering size: Int, collator: (any Collator)?) throws(DocumentError) {
    try charge(collator == nil ? size / 8 : 4 * size)
}

extension Value {
    /// The bytes of text, binary data and documents in it, and a few for each element of an array.
    fileprivate var contentSize: Int {
        switch self {
        case .string(let text), .code(let text), .symbol(let text), .dbPointer(let text, _): text.utf8.count
        case .regex(let pattern, let options): pattern.utf8.count + options.utf8.count
        case .binary(_, let bytes), .illFormedString(let bytes): bytes.count
        case .codeWithScope(let code, let scope): code.utf8.count + scope.size
        case .document(let document): document.size
        case .array(let elements): elements.reduce(0) { $0 + 16 + $1.contentSize }
        default: 0
        }
    }

    /// `compare`, charged to `Work`.
    func meteredCompare(_ other: Value, collator: (any Collator)?) throws(DocumentError) -> Int {
        if case .array(let elements) = self, case .array(let others) = other {
            try charge(2 * min(elements.count, others.count))
            for (a, b) in zip(elements, others) {
                if case let order = try a.meteredCompare(b, collator: collator), order != 0 { return order }
            }
            return elements.count - others.count
        }
        if !isNumber, type.rank == other.type.rank { try charge(ordering: contentSize + other.contentSize, collator: collator) }
        return compare(other, collator: collator)
    }
}

extension Field {
    /// `order`, charged to `Work` where it may take longer than a pass over this field.
    func meteredOrder(against other: Field, collator: (any Collator)?) throws(DocumentError) -> Int {
        if collator != nil || other.bytes.count > 256 { try charge(ordering: bytes.count + other.bytes.count, collator: collator) }
        return order(against: other, collator: collator)
    }
}

extension OrderedKey {
    /// `append`, charged to `Work`.
    static func meteredAppend(
        _ value: Value,
        descending: Bool = false,
        collator: (any Collator)?,
        to key: inout [UInt8]
    ) throws(DocumentError) {
        let size: Int = value.contentSize
        try charge(ordering: 128 + 2 * size, collator: collator)
        // The caller counts a key that it keeps.
        let held: Int = Work.held
        if key.count + size > 64 << 10 { try allocate(2 * key.count + (collator == nil ? size : 6 * size)) }
        append(value, descending: descending, collator: collator, to: &key)
        Work.hold(held)
    }
}

extension [Value] {
    /// The first element that equals `wanted`.
    func meteredIndex(of wanted: Value, in range: Range<Int>, collator: (any Collator)?) throws(DocumentError) -> Int? {
        try charge(range.count)
        for index in range where try self[index].meteredCompare(wanted, collator: collator) == 0 { return index }
        return nil
    }

    /// A stable sort by the bytes that `appendKey` gives for each element, charged to `Work`.
    func meteredSorted(by appendKey: (Value, inout [UInt8]) throws -> Void) throws(DocumentError) -> [Value] {
        try withDocumentError {
            let keys: [[UInt8]] = try map { element in
                var key: [UInt8] = []
                try appendKey(element, &key)
                try allocate(key.capacity + 96)
                return key
            }
            return try meteredSorted(keys: keys)
        }
    }

    /// The same for keys that exist already, one for each element.
    func meteredSorted(keys: [[UInt8]]) throws -> [Value] {
        try indices.sorted { first, second in
            try charge(2 + keys[first].count / 64)
            return keys[first].withView { a in keys[second].withView { a.compare($0) < 0 } }
        }.map { self[$0] }
    }
}

extension Field {
    /// `value`, which draws on the memory budget before it decodes much.
    func meteredValue() throws(DocumentError) -> Value {
        if bytes.count > 256, type != .document {
            try charge(bytes.count / (type == .array ? 4 : 64))
            try allocate(ExpressionPath.decodedSize(type, payload))
        }
        return value
    }
}
