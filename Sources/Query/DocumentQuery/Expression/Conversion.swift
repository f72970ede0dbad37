// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes

/// Converts values to one type, as `$convert` does.
struct Conversion: Sendable {
    /// How binary data is written as a string.
    enum Format: String { case auto, base64, base64url, hex, utf8, uuid }

    /// Nil for the type "missing", which nothing converts to.
    let target: BSONType?
    var subtype: UInt8 = 0
    var format: Format?
    var isBigEndian = false

    private static let uuidSubtype: UInt8 = 4
    private static let uuidDashes = [8, 13, 18, 23]

    func apply(to value: Value) throws -> Value {
        if value.type == .string || value.type == .binary, value.type != target {
            // Text is read a character at a time, and copied on the way.
            let size: Int = ValueLimits.shallowSize(of: value)
            try charge(4 * size)
            if size > 256 { try allocate(3 * size) }
        }
        let result: Value? =
            switch target {
            case .bool: .bool(value.isTruthy)
            case .int32: value.type == .date ? nil : integer(value, sizeMax: 4).flatMap { Int32(exactly: $0) }.map(Value.int32)
            case .int64: integer(value, sizeMax: 8).map(Value.int64)
            case .double: double(value).map(Value.double)
            case .decimal: decimal(value).map(Value.decimal)
            case .string: value.type == .string ? value : try string(value).map(Value.string)
            case .date: try date(value).map(Value.date)
            case .objectID: value.type == .objectID ? value : value.asString.flatMap(ObjectID.init(hex:)).map(Value.objectID)
            case .binary: try bytes(value).map { value.type == .binary ? value : binary($0) }
            default: nil
            }
        guard let result else {
            let given = "\(ExtendedJSON.excerpt(value)) of type \(value.type.name)"
            throw DocumentError(
                .conversionFailure,
                "cannot convert \(given) to \(target?.name ?? "missing"); $convert takes an onError"
            )
        }
        return result
    }

    /// The old subtype 2 repeats its length, and is malformed without it.
    private func binary(_ bytes: [UInt8]) -> Value {
        .binary(subtype: subtype, subtype == 2 ? withUnsafeBytes(of: Int32(bytes.count).littleEndian, Array.init) + bytes : bytes)
    }

    private func integer(_ value: Value, sizeMax: Int) -> Int64? {
        switch value {
        case .bool(let flag): return flag ? 1 : 0
        case .date(let time): return time
        case .double(let number): return Int64(exactly: number.rounded(.towardZero))
        case .decimal(let number): return number.rounded(.towardZero).exactInt64
        case .string(let text): return Int64(text)
        case .binary(_, let bytes):
            guard bytes.count.nonzeroBitCount == 1, bytes.count <= sizeMax else { return nil }
            let unusedBits = 64 - 8 * bytes.count
            return Int64(bitPattern: bits(of: bytes) << unusedBits) >> unusedBits
        default: return value.asExactInt64
        }
    }

    private func bits(of bytes: [UInt8]) -> UInt64 { (isBigEndian ? bytes : bytes.reversed()).reduce(0) { $0 << 8 | UInt64($1) } }

    private func double(_ value: Value) -> Double? {
        switch value {
        case .bool, .date: return integer(value, sizeMax: 8).map { Double($0) }
        case .decimal(let number):
            let result = number.double
            return result.isFinite == number.isFinite && (result == 0) == number.isZero ? result : nil
        case .string(let text):
            // Swift also reads hexadecimal, stops at NUL, and rounds what is out of range to zero or infinity.
            guard !text.utf8.contains(where: { $0 | 0x20 == UInt8(ascii: "x") || $0 == 0 }), let number = Double(text),
                !number.isSignalingNaN
            else { return nil }
            let digits = text.utf8.prefix { $0 | 0x20 != UInt8(ascii: "e") }
            let hasMagnitude = digits.contains { (UInt8(ascii: "1")...UInt8(ascii: "9")).contains($0) }
            return hasMagnitude && (number == 0 || number.isInfinite) ? nil : number
        case .binary(_, let bytes) where bytes.count == 4: return Double(Float(bitPattern: UInt32(bits(of: bytes))))
        case .binary(_, let bytes) where bytes.count == 8: return Double(bitPattern: bits(of: bytes))
        default: return value.asDouble
        }
    }

    private func decimal(_ value: Value) -> Decimal128? {
        switch value {
        case .bool, .date: integer(value, sizeMax: 8).map { Decimal128($0) }
        case .string(let text): Decimal128(truncating: text)
        default: value.asDecimal
        }
    }

    private func date(_ value: Value) throws -> Int64? {
        switch value {
        case .int64, .double, .decimal: integer(value, sizeMax: 8)
        case .string(let text): try DateParser.time(of: text, format: nil, in: .utc)
        default: value.asTime
        }
    }

    private func string(_ value: Value) throws -> String? {
        switch value {
        case .string(let text): return text
        case .bool(let flag): return String(flag)
        case .int32(let number): return String(number)
        case .int64(let number): return String(number)
        case .decimal(let number): return number.description
        case .objectID(let id): return id.description
        case .date(let time): return try DateFormat.iso.text(of: time, in: .utc)
        case .double(let number):
            if !number.isFinite { return number.isNaN ? "NaN" : number < 0 ? "-Infinity" : "Infinity" }
            if abs(number) < 1e16, number != 0, let whole = Int64(exactly: number) { return String(whole) }
            return number == 0 ? String(number.description.dropLast(2)) : number.description
        case .binary(let subtype, let bytes):
            let text = try encode(bytes, isUUID: subtype == Self.uuidSubtype && bytes.count == 16)
            return text.flatMap { $0.utf8.count < Document.sizeMax ? $0 : nil }
        default: return nil
        }
    }

    private var missingFormat: DocumentError { DocumentError(4_341_115, "$convert between binData and string needs a format") }

    private func encode(_ bytes: [UInt8], isUUID: Bool) throws -> String? {
        switch format {
        case nil: throw missingFormat
        case .utf8: return String(validating: bytes, as: UTF8.self)
        case .hex: return String(decoding: Self.hexadecimal(bytes, digits: "0123456789ABCDEF"), as: UTF8.self)
        case .base64url: return Self.translate(Base64.encode(bytes).utf8.filter { $0 != UInt8(ascii: "=") }, from: "+/", to: "-_")
        case .base64: return Base64.encode(bytes)
        case .auto, .uuid:
            guard isUUID else { return format == .auto ? Base64.encode(bytes) : nil }
            var text = Self.hexadecimal(bytes, digits: "0123456789abcdef")
            for index in Self.uuidDashes { text.insert(UInt8(ascii: "-"), at: index) }
            return String(decoding: text, as: UTF8.self)
        }
    }

    private func bytes(_ value: Value) throws -> [UInt8]? {
        func bytes(of number: some FixedWidthInteger) -> [UInt8] {
            withUnsafeBytes(of: isBigEndian ? number.bigEndian : number.littleEndian) { Array($0) }
        }
        return switch value {
        case .binary(subtype, let data): data
        case .int32(let number): bytes(of: number)
        case .int64(let number): bytes(of: number)
        case .double(let number): bytes(of: number.bitPattern)
        case .string(let text): try decode(text)
        default: nil
        }
    }

    private func decode(_ text: String) throws -> [UInt8]? {
        guard let format else { throw missingFormat }
        guard (format == .uuid) == (subtype == Self.uuidSubtype) else { return nil }
        var bytes = Array(text.utf8)
        switch format {
        case .auto: return nil
        case .utf8: return bytes
        case .hex: return Self.decodeHexadecimal(bytes)
        case .base64: return Base64.decode(text)
        case .base64url:
            guard !bytes.contains(where: "+/".utf8.contains) else { return nil }
            let standard = Self.translate(bytes, from: "-_", to: "+/")
            return Base64.decode(standard + String(repeating: "=", count: -bytes.count & 3))
        case .uuid:
            guard bytes.count == 36, Self.uuidDashes.allSatisfy({ bytes[$0] == UInt8(ascii: "-") }) else { return nil }
            for index in Self.uuidDashes.reversed() { bytes.remove(at: index) }
            return Self.decodeHexadecimal(bytes)
        }
    }

    /// Replaces two characters by two others.
    private static func translate(_ text: [UInt8], from old: String, to new: String) -> String {
        let (old, new) = (Array(old.utf8), Array(new.utf8))
        return String(decoding: text.map { $0 == old[0] ? new[0] : $0 == old[1] ? new[1] : $0 }, as: UTF8.self)
    }

    private static func hexadecimal(_ bytes: [UInt8], digits: String) -> [UInt8] {
        let digits = Array(digits.utf8)
        return bytes.flatMap { [digits[Int($0 >> 4)], digits[Int($0 & 15)]] }
    }

    private static func decodeHexadecimal(_ text: [UInt8]) -> [UInt8]? {
        let digits = text.compactMap { Character(Unicode.Scalar($0)).hexDigitValue.map(UInt8.init) }
        guard digits.count == text.count, digits.count % 2 == 0 else { return nil }
        return stride(from: 0, to: digits.count, by: 2).map { digits[$0] << 4 | digits[$0 + 1] }
    }
}
