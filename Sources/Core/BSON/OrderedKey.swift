// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// Encodes values so that the order of the bytes is that of `Value.compare`, and equal values have equal bytes.
///
/// No key is a prefix of another, so keys can be concatenated and inverted. A key begins with its type's `rank`, never with
/// 0x00 or 0xFF. Partition keys and index terms are stored in this form (docs/internals/formats/documents.md).
package enum OrderedKey {
    package static func encode(_ value: Value, collator: (any Collator)? = nil) -> [UInt8] {
        var key: [UInt8] = []
        key.reserveCapacity(32)
        append(value, collator: collator, to: &key)
        return key
    }

    package static func append(_ value: Value, descending: Bool = false, collator: (any Collator)? = nil, to key: inout [UInt8]) {
        let start = key.count
        key.append(value.type.rank)
        appendPayload(value, collator, to: &key)
        if descending { invert(&key, from: start) }
    }

    /// The same for the value of a field. A string is not decoded for it.
    package static func append(valueOf field: Field, descending: Bool, collator: (any Collator)?, to key: inout [UInt8]) {
        guard field.type == .string, let text = field.stringBytes else {
            return append(field.value, descending: descending, collator: collator, to: &key)
        }
        defer { extendLifetime(field) }
        let start: Int = key.count
        key.append(field.type.rank)
        if let collator { collator.sortKey(text).withView { appendText($0, to: &key) } } else { appendText(text, to: &key) }
        if descending { invert(&key, from: start) }
    }

    package static func invert(_ key: inout [UInt8], from start: Int) {
        for index in start..<key.count { key[index] = ~key[index] }
    }

    private static func appendPayload(_ value: Value, _ collator: (any Collator)?, to key: inout [UInt8]) {
        switch value {
        case .minKey, .undefined, .null, .maxKey: break
        case .double, .int32, .int64, .decimal: NumberKey(value)?.append(to: &key)
        case .string(var text), .symbol(var text):
            guard let collator else { return appendText(text, to: &key) }
            text.withUTF8 { collator.sortKey(ByteView(.init($0))) }.withView { appendText($0, to: &key) }
        case .illFormedString(let text): (text.withView { collator?.sortKey($0) } ?? text).withView { appendText($0, to: &key) }
        case .document(let document):
            for field in document {
                key.append(field.type.rank)
                key.append(contentsOf: field.nameBytes.buffer)
                key.append(0)
                appendPayload(field.value, collator, to: &key)
            }
            key.append(0)
        case .array(let values):
            for element in values { append(element, collator: collator, to: &key) }
            key.append(0)
        case .binary(let subtype, let data):
            key.append(integer: UInt32(clamping: data.count).bigEndian)
            key.append(subtype)
            key.append(contentsOf: data)
        case .objectID(let id): id.append(to: &key)
        case .bool(let flag): key.append(flag ? 1 : 0)
        case .date(let milliseconds): key.append(integer: (UInt64(bitPattern: milliseconds) ^ (1 << 63)).bigEndian)
        case .timestamp(let seconds, let increment): key.append(integer: (UInt64(seconds) << 32 | UInt64(increment)).bigEndian)
        case .regex(let pattern, let options):
            appendText(pattern, to: &key)
            appendText(options, to: &key)
        case .dbPointer(let name, let id):
            appendPayload(.binary(subtype: 0, Array(name.utf8)), nil, to: &key)
            id.append(to: &key)
        case .code(let text): appendText(text, to: &key)
        case .codeWithScope(let text, let scope):
            appendText(text, to: &key)
            appendPayload(.document(scope), nil, to: &key)
        }
    }

    private static func appendText(_ text: consuming String, to key: inout [UInt8]) {
        text.withUTF8 { appendText(ByteView(UnsafeRawBufferPointer($0)), to: &key) }
    }

    /// NUL becomes 00 FF, and 00 00 ends the text.
    private static func appendText(_ text: ByteView, to key: inout [UInt8]) {
        let plainCount: Int = text.cStringLength
        key.append(contentsOf: text.prefix(plainCount).buffer)
        for byte in text.dropFirst(plainCount).buffer {
            key.append(byte)
            if byte == 0 { key.append(0xFF) }
        }
        key.append(0)
        key.append(0)
    }
}
