// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Model

/// Conversions of `CAST(x AS type)`.
enum Cast {
    /// Whether values of one type can become values of another.
    static func isPossible(from: CQLType, to: CQLType) -> Bool {
        if from == to { return true }
        switch (from, to) {
        case (.blob, _), (.duration, _), (.text, .ascii): return false
        case (_, .text), (_, .ascii): return !from.isComposed
        case (.timestamp, .date), (.date, .timestamp), (.timeuuid, .timestamp), (.timeuuid, .date):
            return true
        default: return from.isNumeric && to.isNumeric && to != .counter
        }
    }

    /// The converted value.
    static func convert(
        _ value: [UInt8],
        from: CQLType,
        to: CQLType
    ) throws(CQLError) -> [UInt8]? {
        if from == to { return value }
        // No bytes are an empty text, but no number.
        if value.isEmpty { return from == .ascii || from == .text ? value : nil }
        try charge(from.isNumeric ? 32 + ValueWork.ofDigits(ValueWork.digits(inBytes: value.count)) : 32 + value.count / 8)
        switch (from, to) {
        case (_, .text), (_, .ascii): return ValueCoding.text(written(value, from))
        case (_, .date): return try ScalarFunction.toDate(from).convert(value)
        case (_, .timestamp): return try ScalarFunction.toTimestamp(from).convert(value)
        default: break
        }
        if to.isInteger {
            guard let part = wholePart(value, from, to) else { return nil }
            let number = integer(part, to)
            return to == .varint ? number.withView { BigInteger(twosComplement: $0).twosComplement } : number
        }
        if let number = floating(value, from) {
            if to == .double { return ValueCoding.double(number) }
            if to == .float { return ValueCoding.float(Float(number)) }
        }
        // As it is written there, since a decimal has as many digits as the text: 1.0E7 has none behind the point.
        let text = written(value, from)
        do throws(ValueParseError) {
            return try to.parse(text: text)
        } catch {
            throw .invalid("cannot cast \(text) from \(from) to \(to): \(error)")
        }
    }

    /// A value as Cassandra writes it: timestamps as in ISO 8601, all groups of an IPv6 address, and floating-point numbers
    /// below 0.001 and from ten million on with an exponent.
    private static func written(_ value: [UInt8], _ type: CQLType) -> String {
        if type == .timestamp, let time = value.withView({ Int64(cql: $0) }) {
            return TimestampText.iso(milliseconds: time)
        }
        if type == .inet, value.count == 16 { return address(value) }
        let plain = value.withView { type.display($0) }
        guard let size = floating(value, type)?.magnitude, size.isFinite, size > 0 else { return plain }
        return size < 0.001 || size >= 1e7 ? withExponent(plain) : plain
    }

    /// An address of 16 bytes, as in 2001:db8:0:0:0:0:0:1, or as in 1.2.3.4 if it stands for one of IPv4.
    private static func address(_ value: [UInt8]) -> String {
        if value.starts(with: [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xFF, 0xFF]) {
            return value.suffix(4).map { String($0) }.joined(separator: ".")
        }
        let groups = stride(from: 0, to: 16, by: 2).map { Int(value[$0]) << 8 | Int(value[$0 + 1]) }
        return groups.map { String($0, radix: 16) }.joined(separator: ":")
    }

    /// The same number with one digit before the point, as in 1.25E7.
    private static func withExponent(_ number: String) -> String {
        let parts = number.split(separator: "e")
        var exponent = (parts.count > 1 ? Int(parts[1]) ?? 0 : 0) - 1
        var digits: [UInt8] = []
        var isBehindPoint = false
        for byte in parts[0].utf8 where byte != UInt8(ascii: "-") {
            if byte == UInt8(ascii: ".") {
                isBehindPoint = true
            } else if digits.isEmpty, byte == UInt8(ascii: "0") {
                if isBehindPoint { exponent -= 1 }
            } else {
                if !isBehindPoint { exponent += 1 }
                digits.append(byte)
            }
        }
        while digits.count > 1, digits.last == UInt8(ascii: "0") { digits.removeLast() }
        let fraction = digits.count > 1 ? String(decoding: digits.dropFirst(), as: UTF8.self) : "0"
        let sign = number.hasPrefix("-") ? "-" : ""
        return "\(sign)\(String(decoding: digits.prefix(1), as: UTF8.self)).\(fraction)E\(exponent)"
    }

    /// A `float` or `double`; nil for other types.
    private static func floating(_ value: [UInt8], _ type: CQLType) -> Double? {
        switch type {
        case .double: return value.withView { Double(cql: $0) }
        case .float: return value.withView { Float(cql: $0) }.map { Double($0) }
        default: return nil
        }
    }

    /// The whole part of a number in two's complement, of which `to` takes the low bytes.
    private static func wholePart(_ value: [UInt8], _ from: CQLType, _ to: CQLType) -> [UInt8]? {
        if let number = floating(value, from) {
            // What is beyond the bounds becomes the bound, but those of tinyint and smallint are an int's.
            let isLong = to == .bigint || to == .varint
            return isLong ? ValueCoding.int64(clamped(number)) : ValueCoding.int32(clamped(number))
        }
        guard from == .decimal else { return value }
        return value.withView { CQLDecimal($0) }?.wholePart.twosComplement
    }

    private static func clamped<I: FixedWidthInteger & SignedInteger>(_ number: Double) -> I {
        if number.isNaN { return 0 }
        return I(exactly: number.rounded(.towardZero)) ?? (number < 0 ? I.min : I.max)
    }

    /// The low bytes of a two's complement number, as a narrowing conversion takes them.
    private static func integer(_ value: [UInt8], _ to: CQLType) -> [UInt8] {
        let width =
            switch to {
            case .tinyint: 1
            case .smallint: 2
            case .int: 4
            default: 8
            }
        if value.count >= width { return Array(value.suffix(width)) }
        let sign: UInt8 = value[0] >= 0x80 ? 0xFF : 0
        return Array(repeating: sign, count: width - value.count) + value
    }
}

extension CQLDecimal {
    /// What is before the point; its low 64 bits are right, however many zeros it ends with.
    fileprivate var wholePart: BigInteger {
        guard scale <= 0 else {
            return BigInteger(digits: unscaled.digits.dropLast(Int(scale)), isNegative: unscaled.isNegative)
        }
        // Ten to the power of 64 is a multiple of two to the power of 64.
        return scale > -64 ? unscaled.timesPowerOfTen(-Int(scale)) : .zero
    }
}

extension CQLType {
    fileprivate var isInteger: Bool {
        switch self {
        case .tinyint, .smallint, .int, .bigint, .counter, .varint: true
        default: false
        }
    }
}
