// SPDX-License-Identifier: Apache-2.0

package import BSON
internal import Bytes
internal import Model
internal import TextFormat

/// Renders values as mongosh does, in a form that the shell reads back.
///
/// Control characters are always escaped.
package struct DocumentText {
    private let colour: Bool
    /// A document or array stays on one line if it fits into so many columns.
    private let width: Int

    package init(colour: Bool = false, width: Int = 80) {
        self.colour = colour
        self.width = width
    }

    /// The value on one line, without colour.
    static func line(_ value: Value) -> String { DocumentText(width: .max).render(value) }

    /// `indent` is that of the line on which the value begins, and `lead` the columns between it and the value.
    package func render(_ value: Value, indent: Int = 0, lead: Int = 0) -> String {
        guard let members = Self.members(of: value) else { return scalar(value).rendered(colour: colour) }
        var room = width - indent - lead - 1
        if let line = oneLine(value, room: &room) { return line }
        let margin = "\n" + String(repeating: " ", count: indent + 2)
        var text = value.type == .array ? "[" : "{"
        // An array of scalars fills its lines.
        let fills = value.type == .array && members.allSatisfy { $0.value.type != .array && $0.value.type != .document }
        room = 0
        for (index, (label, member)) in members.enumerated() {
            let columns = fills ? scalar(member).width + 2 : 0
            let isOnSameLine = fills && columns <= room
            room = (isOnSameLine ? room : width - indent - 1) - columns
            text += (index > 0 ? "," : "") + (isOnSameLine ? " " : margin) + label
            text += render(member, indent: indent + 2, lead: DisplayWidth.of(label))
        }
        return text + margin.dropLast(2) + (value.type == .array ? "]" : "}")
    }

    /// Nil as soon as it exceeds `room`, so that a large document isn't rendered once for each of its levels.
    private func oneLine(_ value: Value, room: inout Int) -> String? {
        guard let members = Self.members(of: value) else {
            let cell = scalar(value)
            room -= cell.width
            return room < 0 ? nil : cell.rendered(colour: colour)
        }
        var parts: [String] = []
        room -= 2
        for (label, member) in members {
            room -= DisplayWidth.of(label) + 2
            guard room >= 0, let text = oneLine(member, room: &room) else { return nil }
            parts.append(label + text)
        }
        return value.type == .array ? "[ \(parts.joined(separator: ", ")) ]" : "{ \(parts.joined(separator: ", ")) }"
    }

    /// Nil unless it is a document or array with something in it.
    private static func members(of value: Value) -> [(label: String, value: Value)]? {
        let fields = value.asDocument?.map { ((isName($0.name) ? $0.name : quoted($0.name)) + ": ", $0.value) }
        let members = fields ?? value.asArray?.map { ("", $0) }
        return members?.isEmpty == false ? members : nil
    }

    private func scalar(_ value: Value) -> TextCell {
        switch value {
        case .document: TextCell("{}", .plain)
        case .array: TextCell("[]", .plain)
        case .string(let text): TextCell(Self.quoted(text), .text)
        case .null: TextCell("null", .null)
        case .undefined: TextCell("undefined", .null)
        case .bool(let flag): TextCell(String(flag), .number)
        case .int32(let number): TextCell(String(number), .number)
        case .int64(let number): TextCell("Long('\(number)')", .number)
        case .double(let number): TextCell(Self.text(of: number), .number)
        case .decimal(let number): TextCell("Decimal128('\(number)')", .number)
        case .objectID(let id): TextCell("ObjectId('\(id)')", .blob)
        case .date(let milliseconds): TextCell("ISODate('\(TimestampText.iso(milliseconds: milliseconds))')", .blob)
        case .binary(let subtype, let bytes): TextCell(Self.binary(subtype: subtype, bytes), .blob)
        case .timestamp(let seconds, let increment): TextCell("Timestamp({ t: \(seconds), i: \(increment) })", .blob)
        case .regex(let pattern, let options): TextCell(Self.regex(pattern, options), .text)
        case .minKey: TextCell("MinKey()", .blob)
        case .maxKey: TextCell("MaxKey()", .blob)
        case .code, .codeWithScope, .symbol, .dbPointer, .illFormedString: TextCell(ExtendedJSON.text(value), .blob)
        }
    }

    private static func text(of number: Double) -> String {
        guard number.isFinite else { return number.isNaN ? "NaN" : number < 0 ? "-Infinity" : "Infinity" }
        guard number.magnitude <= 0x1p53 else { return number.description }
        return Int64(exactly: number).map { $0 == 0 && number.sign == .minus ? "-0" : String($0) } ?? number.description
    }

    private static func binary(subtype: UInt8, _ bytes: [UInt8]) -> String {
        if subtype == 4, let uuid = bytes.withView({ UUID($0) }) { return "UUID('\(uuid)')" }
        return "Binary.createFromBase64('\(Base64.encode(bytes.dropFirst(subtype == 2 ? 4 : 0)))', \(subtype))"
    }

    /// A literal if the lexer reads that back as the same.
    private static func regex(_ pattern: String, _ options: String) -> String {
        var lexer = DocumentLexer("/\(pattern)/\(options)")
        let isLiteral =
            !pattern.isEmpty && !pattern.utf8.starts(with: "*".utf8)
            && !pattern.unicodeScalars.contains(where: TerminalText.needsEscape)
            && (try? lexer.regex()) == .regex(pattern: pattern, options: options)
        return isLiteral ? "/\(pattern)/\(options)" : "RegExp(\(quoted(pattern)), \(quoted(options)))"
    }

    /// Whether a key or a collection can be written without quotes.
    package static func isName(_ text: String) -> Bool {
        guard let first = text.utf8.first, !(UInt8(ascii: "0")...UInt8(ascii: "9")).contains(first) else { return false }
        return text.unicodeScalars.allSatisfy(DocumentLexer.isNamePart)
    }

    /// Control characters, line separators and changes of writing direction.
    static func quoted(_ text: String) -> String {
        var quoted = "'"
        for scalar in text.unicodeScalars {
            if scalar == "'" || scalar == "\\" { quoted += "\\" }
            if !TerminalText.needsEscape(scalar) {
                quoted.unicodeScalars.append(scalar)
            } else {
                quoted += scalar.value > 0xFF ? "\\u" + String(scalar.value, radix: 16) : ValueText.escaped(String(scalar))
            }
        }
        return quoted + "'"
    }
}
