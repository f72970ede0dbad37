// SPDX-License-Identifier: Apache-2.0

package import Bytes

extension CQLType {
    /// The serialized value as a person reads it, and as `parse(text:)` reads it back.
    ///
    /// Text is bare and a timestamp as cqlsh shows it; inside of collections they are literals. No
    /// bytes are an empty text.
    package func display(_ value: ByteView) -> String {
        switch self {
        case .text where value.firstInvalidUTF8Index != nil: literal(value)
        case .text, .ascii: String(cql: value)
        case .list, .set, .map, .tuple, .userDefined, .vector: composedText(value, isLiteral: false)
        default: value.isEmpty && self != .blob ? "" : scalarText(value, isLiteral: false)
        }
    }

    /// The serialized value as a CQL literal.
    ///
    /// Text, dates, times and addresses are in quotes, a timestamp is as in ISO 8601. A value of no
    /// bytes that no literal can write is `null`.
    package func literal(_ value: ByteView) -> String {
        switch self {
        // A `String` would replace encoded surrogates.
        case .text where value.firstInvalidUTF8Index != nil: "blobAsText(\(CQLType.hex(value)))"
        case .text, .ascii: CQLIdentifier.stringLiteral(String(cql: value))
        case .list, .set, .map, .tuple, .userDefined, .vector: composedText(value, isLiteral: true)
        case .timestamp, .date, .time, .inet:
            value.isEmpty ? "null" : "'" + scalarText(value, isLiteral: true) + "'"
        default: value.isEmpty && self != .blob ? "null" : scalarText(value, isLiteral: true)
        }
    }

    /// Bytes as `0x` and hexadecimal digits.
    package static func hex(_ view: ByteView) -> String { "0x" + TextDigits.hexadecimal(view.buffer) }

    /// A value that isn't text nor made of others, without quotes; of a wrong length, its bytes.
    private func scalarText(_ value: ByteView, isLiteral: Bool) -> String {
        let text: String? =
            switch self {
            case .int: Int32(cql: value).map { String($0) }
            case .bigint, .counter: Int64(cql: value).map { String($0) }
            case .smallint: Int16(cql: value).map { String($0) }
            case .tinyint: Int8(cql: value).map { String($0) }
            case .boolean: Bool(cql: value).map { $0 ? "true" : "false" }
            case .double: Double(cql: value).map(NumberText.text)
            case .float: Float(cql: value).map(NumberText.text)
            case .uuid, .timeuuid: UUID(value)?.description
            case .timestamp:
                Int64(cql: value).map {
                    isLiteral
                        ? TimestampText.iso(milliseconds: $0)
                        : TimestampText.display(milliseconds: $0)
                }
            case .date:
                UInt32(cql: value).map {
                    CivilDate(daysSinceEpoch: Int64($0) - 0x8000_0000).description
                }
            case .time: Int64(cql: value).map(TimeOfDay.text)
            case .inet: InetText.text(value)
            case .varint where value.count <= 2 * BigInteger.bytesMax:
                BigInteger(twosComplement: value).description
            case .decimal: CQLDecimal(value)?.description
            case .duration: CQLDuration(value)?.description
            case .blob, .text, .ascii, .varint, .list, .set, .map, .tuple, .userDefined, .vector: nil
            }
        return text ?? CQLType.hex(value)
    }

    // MARK: - Collections and tuples

    private func composedText(_ value: ByteView, isLiteral: Bool) -> String {
        switch self {
        case .list(let element, _):
            return CQLType.elementsText(try? ElementReader(collection: value), [element], "[]", isLiteral)
        case .set(let element, _):
            return CQLType.elementsText(try? ElementReader(collection: value), [element], "{}", isLiteral)
        case .map(let key, let mapped, _):
            return CQLType.elementsText(try? ElementReader(map: value), [key, mapped], "{}", isLiteral)
        case .vector(let element, let dimension):
            let elements = ElementReader(vector: value, of: element, dimension: dimension)
            return CQLType.elementsText(elements, [element], "[]", isLiteral)
        case .tuple(let types): return "(" + CQLType.fieldTexts(value, types, isLiteral).joined(separator: ", ") + ")"
        case .userDefined(let type, _):
            let texts = CQLType.fieldTexts(value, type.types, isLiteral)
            let fields = zip(type.fields, texts).map { CQLIdentifier.quotedIfNeeded($0.name) + ": " + $1 }
            return "{" + fields.joined(separator: ", ") + "}"
        default: return scalarText(value, isLiteral: isLiteral)
        }
    }

    private static func elementsText(
        _ reader: ElementReader?,
        _ types: [CQLType],
        _ brackets: String,
        _ isLiteral: Bool
    ) -> String {
        let isMap = types.count == 2
        guard var reader else { return brackets }
        var text = String(brackets.prefix(1))
        var index = 0
        while !reader.isAtEnd, let element = try? reader.next() as ByteView?? {
            if index > 0 { text += isMap && index % 2 == 1 ? ": " : ", " }
            text += types[index % types.count].elementText(element, isLiteral)
            index += 1
        }
        return text + brackets.suffix(1)
    }

    /// A text for each field; those that the value hasn't are null.
    private static func fieldTexts(
        _ value: ByteView,
        _ types: [CQLType],
        _ isLiteral: Bool
    ) -> [String] {
        var reader = ElementReader(tuple: value)
        return types.map { type in
            let field = reader.isAtEnd ? nil : (try? reader.next()) ?? nil
            return type.elementText(field, isLiteral)
        }
    }

    private func elementText(_ element: ByteView?, _ isLiteral: Bool) -> String {
        guard let element else { return "null" }
        if !isLiteral {
            if self == .timestamp, !element.isEmpty { return "'" + display(element) + "'" }
            if isComposed { return display(element) }
        }
        return literal(element)
    }
}
