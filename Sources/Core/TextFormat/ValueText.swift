// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Model

/// Renders serialized values for a table, for JSON and for CSV.
package enum ValueText {
    /// A table's cell. Without colour a null cannot be told from the text "null", as in every shell.
    package static func cell(_ value: [UInt8]?, _ type: CQLType, colour: Bool) -> TextCell {
        guard let value else { return TextCell("null", .null) }
        let text = plain(value, type)
        // Colour tells an escape from the text around it; without it, a backslash has to be doubled.
        let isText = type == .text || type == .ascii
        let escaped = escaped(text, doublesBackslash: isText && !colour)
        return TextCell(escaped, Style(value: type))
    }

    /// The value without quotes; empty for null.
    package static func plain(_ value: [UInt8]?, _ type: CQLType) -> String {
        guard let value else { return "" }
        return value.withView { type.display($0) }
    }

    /// `text` with its control characters as escapes, so that a line stays a line.
    package static func escaped(_ text: String, doublesBackslash: Bool = false) -> String {
        guard doublesBackslash, text.utf8.contains(UInt8(ascii: "\\")) else { return TerminalText.escaped(text) }
        return TerminalText.escaped(String(String.UnicodeScalarView(text.unicodeScalars.flatMap { $0 == "\\" ? [$0, $0] : [$0] })))
    }

    /// A line of CSV (RFC 4180), ended by a newline alone. Null is an empty field, and the empty text is in quotes.
    package static func csvLine(_ fields: [String?]) -> String {
        let quoted = fields.map { field -> String in
            guard let field else { return "" }
            let needsQuotes = field.isEmpty || field.utf8.contains { ",\"\n\r".utf8.contains($0) }
            guard needsQuotes else { return field }
            // By bytes: a quote and an accent behind it are one Character, which is no quote.
            let parts = field.utf8.split(separator: UInt8(ascii: "\""), omittingEmptySubsequences: false)
            return "\"" + parts.map { String(decoding: $0, as: UTF8.self) }.joined(separator: "\"\"") + "\""
        }
        return quoted.joined(separator: ",") + "\n"
    }

    /// The value as `DisplayJSON` writes it.
    package static func json(_ value: [UInt8]?, _ type: CQLType) -> String { String(decoding: DisplayJSON().json(value, type), as: UTF8.self) }
}

/// The JSON of the shell and the console: numbers and booleans bare, a timestamp in ISO 8601, and every other scalar and each map
/// key as the string that a table shows.
package struct DisplayJSON: JSONValueWriter {
    package var strings: JSONString { .plain }
    package var isSpaced: Bool { true }
    package var padsTuples: Bool { false }

    package init() {}

    package func append(_ value: ByteView?, _ type: CQLType, to out: inout ByteWriter) {
        guard let value else { return out.append(utf8: "null") }
        if type.isComposed { return appendComposed(value, type, to: &out) }
        if type == .timestamp, let time = Int64(cql: value) { return strings.append(TimestampText.iso(milliseconds: time), to: &out) }
        let text = type.display(value)
        // Not-a-number and the infinities are no JSON numbers; no bytes are no number either.
        let isBare = type == .boolean || (type.isNumeric && text.utf8.allSatisfy { "0123456789+-.eE".utf8.contains($0) })
        if isBare, !text.isEmpty { out.append(utf8: text) } else { strings.append(text, to: &out) }
    }

    package func appendKey(_ key: ByteView?, _ type: CQLType, to out: inout ByteWriter) { strings.append(key.map(type.display) ?? "", to: &out) }

    package func report(_ damage: MalformedBytes, in type: CQLType) {}
}
