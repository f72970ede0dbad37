// SPDX-License-Identifier: Apache-2.0

package import Bytes
internal import Model

/// MongoDB's Extended JSON, version 2: JSON in which objects such as `{"$oid": "…"}` stand for BSON's other types.
package enum ExtendedJSON {
    package enum Mode: Sendable {
        /// Plain numbers and readable dates. The difference between int32 and int64 is lost.
        case relaxed
        /// Keeps every type.
        case canonical
    }

    /// Reads one value in either mode.
    ///
    /// It also takes the `$binary` and `$date` of version 1, and `$uuid`.
    ///
    /// A whole number becomes an int32, an int64 or a double, whichever holds it first. Fields keep their order.
    package static func parse(_ text: ByteView) throws(DocumentError) -> Value {
        do {
            return try JSONParser.parse(text)
        } catch {
            throw DocumentError(.failedToParse, "invalid JSON at byte \(error.offset + 1): \(error.reason)")
        }
    }

    package static func parse(_ text: [UInt8]) throws(DocumentError) -> Value {
        try text.withView { (view) throws(DocumentError) in try parse(view) }
    }

    package static func parse(_ text: String) throws(DocumentError) -> Value { try parse(Array(text.utf8)) }

    /// One line without spaces.
    ///
    /// Control characters are escaped, so it is safe in a terminal or a log.
    package static func text(_ value: Value, _ mode: Mode = .relaxed) -> String {
        var bytes: [UInt8] = []
        append(value, mode, to: &bytes)
        return String(decoding: bytes, as: UTF8.self)
    }

    /// Appends the UTF-8 of `text`.
    ///
    /// With `isExact`, `parse` gives the same value back: small 64-bit integers are wrapped in either mode, and a stored field
    /// with a name such as `$date` has its dollar sign escaped.
    package static func append(_ value: Value, _ mode: Mode, isExact: Bool = false, to bytes: inout [UInt8]) {
        var writer = JSONWriter(mode: mode, isExact: isExact)
        swap(&writer.bytes, &bytes)
        writer.append(value)
        swap(&writer.bytes, &bytes)
    }

    /// A JSON string.
    package static func quoted(_ text: String) -> String { self.text(.string(text)) }

    /// The first 100 characters of a value, for an error message.
    package static func excerpt(_ value: Value) -> String {
        var writer = JSONWriter(mode: .relaxed, limit: 512)
        writer.append(value)
        let scalars = String(decoding: writer.bytes, as: UTF8.self).unicodeScalars
        return String(scalars.prefix(100)) + (scalars.dropFirst(100).isEmpty ? "" : "…")
    }
}
