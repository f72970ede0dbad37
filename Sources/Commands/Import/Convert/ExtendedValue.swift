// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Model

/// A scalar in a wrapper of Extended JSON, such as `{"$date": "2024-03-05T10:15:00Z"}`.
struct ExtendedValue {
    /// The CQL type that holds it.
    let type: CQLType
    /// The value as CQL writes it.
    let text: [UInt8]
    private(set) var isObjectID: Bool = false

    /// Their strings are taken as written: a `decimal` may have more digits than BSON's.
    private static let stringWrappers: [String: CQLType] = [
        "$numberInt": .int, "$numberLong": .bigint, "$numberDouble": .double, "$numberDecimal": .decimal, "$uuid": .uuid,
    ]

    /// Nil for any other text.
    init?(_ view: ByteView) {
        var scanner = JSONScanner(view)
        guard scanner.take(UInt8(ascii: "{")), scanner.peek() == 0x22, scanner.offset + 1 < view.count,
            view[scanner.offset + 1] == UInt8(ascii: "$")
        else { return nil }
        var name = ByteWriter()
        var content = ByteWriter()
        guard (try? scanner.string(into: &name)) != nil else { return nil }
        if let type = Self.stringWrappers[String(decoding: name.array, as: UTF8.self)] {
            guard scanner.take(UInt8(ascii: ":")), (try? scanner.string(into: &content)) != nil, scanner.take(UInt8(ascii: "}")),
                scanner.isAtEnd()
            else { return nil }
            (self.type, text) = (type, content.array)
            return
        }
        let written: String
        switch try? ExtendedJSON.parse(view) {
        case .date(let milliseconds)?: (type, written) = (.timestamp, TimestampText.iso(milliseconds: milliseconds))
        case .binary(4, let bytes)? where bytes.count == 16: (type, written) = (.uuid, bytes.withView(CQLType.uuid.display))
        case .binary(_, let bytes)?: (type, written) = (.blob, bytes.withView(CQLType.hex))
        case .objectID(let id)?: (type, written, isObjectID) = (.text, id.description, true)
        default: return nil
        }
        text = Array(written.utf8)
    }
}
