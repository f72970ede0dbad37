// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// Writes the fields of CSV records (RFC 4180, with LF line ends).
///
/// Null is never quoted, and text that looks like null always is.
struct CSVWriter: Sendable {
    let style: ExportStyle
    private let null: [UInt8]
    /// Indexed by byte: whether a field that contains it is quoted.
    private let forcesQuotes: [Bool]

    init(_ style: ExportStyle) {
        self.style = style
        null = Array(style.null.utf8)
        // Readers that detect the delimiter could split at the other common ones.
        let others = style.isShellStyle && !style.isForSpreadsheet ? "" : ",;\t|"
        let special = [style.delimiter, style.quote, 0x0A, 0x0D] + others.utf8
        forcesQuotes = (0...UInt8.max).map(special.contains)
    }

    func header(_ names: [String]) -> [UInt8] {
        guard style.hasHeader else { return [] }
        var out = ByteWriter()
        for (index, name) in names.enumerated() {
            if index > 0 { out.append(style.delimiter) }
            Array(name.utf8).withView { append($0, isNumber: false, to: &out) }
        }
        out.append(0x0A)
        return out.array
    }

    func appendNull(to out: inout ByteWriter) { if !null.isEmpty { out.append(null) } }

    func append(_ field: ByteView, isNumber: Bool, to out: inout ByteWriter) {
        let isFormula = style.isForSpreadsheet && !isNumber && Self.isFormula(field)
        guard isFormula || needsQuotes(field) else { return out.append(field) }
        out.append(style.quote)
        if isFormula { out.append(UInt8(ascii: "'")) }
        for byte in field.buffer {
            if byte == style.quote { out.append(byte) }
            out.append(byte)
        }
        out.append(style.quote)
    }

    private func needsQuotes(_ field: ByteView) -> Bool {
        if field.isEmpty || (field.count == null.count && field.buffer.elementsEqual(null)) { return true }
        // Some readers trim spaces and skip lines that begin with #.
        if !style.isShellStyle, field[0] == 0x20 || field[0] == UInt8(ascii: "#") || field[field.count - 1] == 0x20 { return true }
        return field.buffer.contains { forcesQuotes[Int($0)] }
    }

    /// Spreadsheets skip white space before they look for a formula.
    private static func isFormula(_ field: ByteView) -> Bool {
        field.buffer.first { $0 > 0x20 }.map("=+-@".utf8.contains) ?? false
    }
}
