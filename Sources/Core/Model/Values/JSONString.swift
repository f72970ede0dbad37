// SPDX-License-Identifier: Apache-2.0

package import Bytes

/// Writes strings of JSON (RFC 8259), in one of the spellings that JSON allows for control characters.
package enum JSONString: Sendable {
    /// `\b`, `\f` and `\u001B`.
    case cassandra
    /// `\b`, `\f` and `\u001b`.
    case mongo
    /// `\u0008`, `\u000c` and `\u001b`.
    case plain

    package func quoted(_ text: String) -> String {
        var out: ByteWriter = ByteWriter(capacity: text.utf8.count + 2)
        append(text, to: &out)
        defer { extendLifetime(out) }
        return String(cql: out.view)
    }

    package func append(_ text: String, to out: inout ByteWriter) {
        var text: String = text
        text.withUTF8 { append(ByteView(UnsafeRawBufferPointer($0)), to: &out) }
    }

    /// Appends UTF-8 in double quotes, with what JSON doesn't allow in a string escaped.
    package func append(_ text: ByteView, to out: inout ByteWriter) {
        out.append(UInt8(ascii: "\""))
        var start: Int = 0
        for (index, byte) in text.buffer.enumerated() where byte < 0x20 || byte == 0x22 || byte == 0x5C {
            out.append(text[start..<index])
            out.append(utf8: escape(Unicode.Scalar(byte)))
            start = index + 1
        }
        out.append(text.dropFirst(start))
        out.append(UInt8(ascii: "\""))
    }

    /// The escape sequence of a scalar below U+10000.
    package func escape(_ scalar: Unicode.Scalar) -> String {
        switch scalar {
        case "\"": #"\""#
        case "\\": #"\\"#
        case "\n": #"\n"#
        case "\r": #"\r"#
        case "\t": #"\t"#
        case "\u{8}" where self != .plain: #"\b"#
        case "\u{C}" where self != .plain: #"\f"#
        default: #"\u"# + TextDigits.padded(String(scalar.value, radix: 16, uppercase: self == .cassandra), 4)
        }
    }
}
