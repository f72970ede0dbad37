// SPDX-License-Identifier: Apache-2.0

package import BSON
package import Bytes

/// Vectors in documents: arrays of numbers, and binary data of subtype 9 with float32 or int8 elements.
package enum BSONVector {
    private static let subtype: UInt8 = 9
    private static let float32: UInt8 = 0x27
    private static let int8: UInt8 = 0x03

    /// Appends the elements as big-endian floats; false, after appending anything, if the field is no vector.
    package static func append(_ field: Field, to writer: inout ByteWriter) -> Bool {
        if field.type == .binary { return append(binary: field.payload.dropFirst(4), to: &writer) }
        guard field.type == .array, let elements = field.container else { return false }
        for element in elements {
            let number: Double? =
                element.type == .double
                ? Double(bitPattern: element.payload.loadLittleEndian(0, as: UInt64.self)) : element.value.asDouble
            guard let number else { return false }
            writer.appendBigEndian(Float(number).bitPattern)
        }
        return true
    }

    /// `bytes` are the subtype, the type of the elements, the count of padding bits, and the elements.
    private static func append(binary bytes: ByteView, to writer: inout ByteWriter) -> Bool {
        guard bytes.count >= 3, bytes[0] == subtype, bytes[2] == 0 else { return false }
        let elements: ByteView = bytes.dropFirst(3)
        switch bytes[1] {
        case float32 where elements.count % 4 == 0:
            for offset in stride(from: 0, to: elements.count, by: 4) {
                writer.appendBigEndian(elements.loadLittleEndian(offset, as: UInt32.self))
            }
        case int8: for offset in 0..<elements.count { writer.appendBigEndian(Float(Int8(bitPattern: elements[offset])).bitPattern) }
        default: return false
        }
        return true
    }
}
