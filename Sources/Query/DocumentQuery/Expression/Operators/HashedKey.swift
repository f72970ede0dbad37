// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes

/// `$toHashedIndexKey`: the hash that MongoDB's hashed indexes give a value, which applications use to spread or sample documents.
///
/// It is the first 8 bytes of an MD5 of the value's types, names and bytes. Tholos's own hashed indexes use another hash.
enum HashedKey {
    /// MongoDB's number for each group of types that compare by value, by `BSONType.rank`.
    private static let groups: [UInt8: Int32] = Dictionary(
        uniqueKeysWithValues: [
            (BSONType.minKey, -1), (.undefined, 0), (.null, 5), (.double, 10), (.string, 15), (.document, 20), (.array, 25),
            (.binary, 30), (.objectID, 35), (.bool, 40), (.date, 45), (.timestamp, 47), (.regex, 50), (.dbPointer, 55), (.code, 60),
            (.codeWithScope, 65), (.maxKey, 127),
        ].map { (type: BSONType, number: Int32) in (type.rank, number) }
    )

    static func parse(_ name: String, _ operand: Value, _ parser: ExpressionParser) throws -> ExpressionNode {
        try parser.call(name, [parser.parse(operand)]) { call in
            let seed: Int32 = 0
            var bytes: [UInt8] = []
            append(seed, to: &bytes)
            let field = Field.wrapping(try call[0] ?? .null)
            try charge(64 + field.bytes.count)
            try allocate(3 * field.bytes.count)
            append(field, isNamed: false, to: &bytes)
            return .int64(SecureHash.md5.hash(bytes).prefix(8).reversed().reduce(0) { $0 << 8 | Int64($1) })
        }
    }

    private static func append(_ field: Field, isNamed: Bool, to bytes: inout [UInt8]) {
        append(groups[field.type.rank] ?? 0, to: &bytes)
        if isNamed { bytes += field.name.utf8 + [0] }
        if let container = field.container {
            for child in container { append(child, isNamed: true, to: &bytes) }
            append(Int32(0), to: &bytes)
        } else if case .double(0x1p63) = field.value {
            // MongoDB keeps the overflow that its first versions had for this one number.
            append(Int64.min, to: &bytes)
        } else if let number = field.value.asRoundedInt64 {
            append(number, to: &bytes)
        } else {
            withExtendedLifetime(field) { bytes += field.payload.buffer }
        }
    }

    private static func append(_ number: some FixedWidthInteger, to bytes: inout [UInt8]) {
        withUnsafeBytes(of: number.littleEndian) { bytes += $0 }
    }
}
