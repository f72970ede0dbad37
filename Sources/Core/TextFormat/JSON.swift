// SPDX-License-Identifier: Apache-2.0

internal import Bytes
package import Model

/// A JSON value that keeps the order of its members.
package enum JSON: Sendable {
    case null
    case boolean(Bool)
    case integer(Int64)
    /// A number in its own notation, for those that a 64-bit integer can't hold.
    case number(String)
    /// JSON text that is already encoded.
    case encoded(String)
    case text(String)
    case array([JSON])
    case object([(String, JSON)])

    /// A count or size.
    package static func count(_ value: Int) -> JSON { .integer(Int64(value)) }

    /// The value as one line (RFC 8259).
    package func line(_ strings: JSONString = .cassandra) -> String {
        var out: ByteWriter = ByteWriter(capacity: 256)
        append(strings, to: &out)
        return String(decoding: out.array, as: UTF8.self)
    }

    private func append(_ strings: JSONString, to out: inout ByteWriter) {
        switch self {
        case .null: out.append(utf8: "null")
        case .boolean(let value): out.append(utf8: String(value))
        case .integer(let value): out.append(utf8: String(value))
        case .number(let text), .encoded(let text): out.append(utf8: text)
        case .text(let text): strings.append(text, to: &out)
        case .array(let elements):
            out.append(UInt8(ascii: "["))
            for (index, element) in elements.enumerated() {
                if index > 0 { out.append(UInt8(ascii: ",")) }
                element.append(strings, to: &out)
            }
            out.append(UInt8(ascii: "]"))
        case .object(let members):
            out.append(UInt8(ascii: "{"))
            for (index, member) in members.enumerated() {
                if index > 0 { out.append(UInt8(ascii: ",")) }
                strings.append(member.0, to: &out)
                out.append(UInt8(ascii: ":"))
                member.1.append(strings, to: &out)
            }
            out.append(UInt8(ascii: "}"))
        }
    }
}
