// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// Writes values as Extended JSON.
struct JSONWriter {
    let mode: ExtendedJSON.Mode
    /// Only the first so many bytes must be right; what follows may be left out.
    var limit = Int.max
    var bytes: [UInt8] = []
    /// See `ExtendedJSON.append`.
    var isExact: Bool = false

    /// The years 1970 to 9999, which relaxed mode writes as text.
    private static let readableDates: Range<Int64> = 0..<253_402_300_800_000

    mutating func append(_ value: Value) {
        switch value {
        case .string(var text): text.withUTF8 { appendString(ByteView(.init($0))) }
        case .illFormedString(let text): wrap("$invalidUTF8", .string(Base64.encode(text.prefix(limit))))
        case .document(let document): appendFields(document)
        case .array(let values):
            bytes.append(UInt8(ascii: "["))
            for (index, element) in values.enumerated() where bytes.count < limit {
                if index > 0 { bytes.append(UInt8(ascii: ",")) }
                append(element)
            }
            bytes.append(UInt8(ascii: "]"))
        case .null: bytes += "null".utf8
        case .bool(let flag): bytes += String(flag).utf8
        case .int32(let number): appendNumber(String(number), as: "$numberInt")
        case .int64(let number) where isExact && Int32(exactly: number) != nil: wrap("$numberLong", .string(String(number)))
        case .int64(let number): appendNumber(String(number), as: "$numberLong")
        case .double(let number):
            if number.isFinite { return appendNumber(number.description.uppercased(), as: "$numberDouble") }
            wrap("$numberDouble", number.isNaN ? "NaN" : number < 0 ? "-Infinity" : "Infinity")
        case .decimal(let number): wrap("$numberDecimal", .string(number.description))
        case .objectID(let id): wrap("$oid", .string(id.description))
        case .date(let milliseconds):
            guard mode == .relaxed, Self.readableDates.contains(milliseconds) else {
                return bytes += #"{"$date":{"$numberLong":"\#(milliseconds)"}}"#.utf8
            }
            let text = TimestampText.iso(milliseconds: milliseconds)
            wrap("$date", .string(milliseconds % 1000 == 0 ? text.dropLast(".000Z".count) + "Z" : text))
        case .binary(let subtype, let data):
            let text = Base64.encode(data.dropFirst(subtype == 2 ? 4 : 0).prefix(limit))
            wrap("$binary", ["base64": .string(text), "subType": .string(TextDigits.hexadecimal([subtype]))])
        case .timestamp(let seconds, let increment): bytes += #"{"$timestamp":{"t":\#(seconds),"i":\#(increment)}}"#.utf8
        case .regex(let pattern, let options):
            wrap("$regularExpression", ["pattern": .string(pattern), "options": .string(options.sortedOptions)])
        case .dbPointer(let name, let id): wrap("$dbPointer", ["$ref": .string(name), "$id": .objectID(id)])
        case .code(let text): wrap("$code", .string(text))
        case .codeWithScope(let text, let scope):
            appendFields(["$code": .string(text), "$scope": .document(scope)], isWrapper: true)
        case .symbol(let text): wrap("$symbol", .string(text))
        case .undefined: wrap("$undefined", true)
        case .minKey: bytes += #"{"$minKey":1}"#.utf8
        case .maxKey: bytes += #"{"$maxKey":1}"#.utf8
        }
    }

    private mutating func appendNumber(_ text: String, as key: String) {
        if mode == .relaxed { bytes += text.utf8 } else { wrap(key, .string(text)) }
    }

    private mutating func wrap(_ key: String, _ value: Value) {
        bytes += "{\"".utf8
        bytes += key.utf8
        bytes += "\":".utf8
        append(value)
        bytes.append(UInt8(ascii: "}"))
    }

    private mutating func appendFields(_ document: Document, isWrapper: Bool = false) {
        lazy var looksLikeWrapper = document.contains(where: TypeWrapper.isKey)
        bytes.append(UInt8(ascii: "{"))
        for (index, field) in document.enumerated() {
            guard bytes.count < limit else { break }
            if index > 0 { bytes.append(UInt8(ascii: ",")) }
            if isExact, !isWrapper, field.nameBytes.buffer.first == UInt8(ascii: "$"), looksLikeWrapper {
                bytes += ExtendedJSON.escapedName(field.name).utf8
            } else {
                appendString(field.nameBytes)
            }
            bytes.append(UInt8(ascii: ":"))
            if field.type == .string, let text = field.stringBytes, text.firstInvalidUTF8Index == nil {
                appendString(text)
            } else {
                append(field.value)
            }
            extendLifetime(field)
        }
        bytes.append(UInt8(ascii: "}"))
    }

    private mutating func appendString(_ whole: ByteView) {
        let text = whole.prefix(min(whole.count, limit))
        bytes.append(UInt8(ascii: "\""))
        if text.buffer.allSatisfy({ $0 >= 0x20 && $0 < 0x7F && $0 != UInt8(ascii: "\"") && $0 != UInt8(ascii: "\\") }) {
            bytes += text.buffer
        } else {
            for scalar in text.text.unicodeScalars { append(scalar) }
        }
        bytes.append(UInt8(ascii: "\""))
    }

    private mutating func append(_ scalar: Unicode.Scalar) {
        // Beyond what JSON asks: terminals act on DEL, C1 controls, line separators and changes of direction.
        guard scalar == "\"" || scalar == "\\" || TerminalText.needsEscape(scalar) else {
            return UTF8.encode(scalar) { bytes.append($0) }
        }
        bytes += JSONString.mongo.escape(scalar).utf8
    }
}
