// SPDX-License-Identifier: Apache-2.0

/// The text form of the BSON specification, which keeps trailing zeros and so differs from the library's.
extension Decimal128: LosslessStringConvertible {
    private static let exponents = -exponentBias...6111

    /// Nil if the text is no number, or if decimal128 cannot hold it exactly.
    package init?(_ text: String) {
        var rest = Array(text.utf8)[...]
        let sign: UInt64 = Self.takeSign(&rest) ? 1 << 63 : 0
        switch String(decoding: rest.map { $0 | 0x20 }, as: UTF8.self) {
        case "inf", "infinity": self.init(low: 0, high: sign | 0x1E << 58)
        case "nan": self.init(low: 0, high: sign | 0x1F << 58)
        default:
            guard let (digits, exponent) = Self.scan(rest), let (coefficient, fitted) = Self.fit(digits, exponent) else {
                return nil
            }
            let high = sign | UInt64(fitted + Self.exponentBias) << 49 | UInt64(coefficient >> 64)
            self.init(low: UInt64(truncatingIfNeeded: coefficient), high: high)
        }
    }

    package var description: String {
        if isNaN { return "NaN" }
        let sign = isNegative ? "-" : ""
        if isInfinite { return sign + "Infinity" }
        let digits = String(coefficient)
        let point = digits.count + exponent
        if exponent > 0 || point < -5 {
            let fraction = digits.count > 1 ? "." + digits.dropFirst() : ""
            return "\(sign)\(digits.prefix(1))\(fraction)E\(point > 0 ? "+" : "")\(point - 1)"
        }
        if exponent == 0 { return sign + digits }
        if point > 0 { return "\(sign)\(digits.prefix(point)).\(digits.dropFirst(point))" }
        return "\(sign)0.\(String(repeating: "0", count: -point))\(digits)"
    }

    /// Skips a sign, and returns whether it was a minus.
    private static func takeSign(_ text: inout ArraySlice<UInt8>) -> Bool {
        let isMinus = text.first == UInt8(ascii: "-")
        if isMinus || text.first == UInt8(ascii: "+") { text.removeFirst() }
        return isMinus
    }

    private static func takeDigits(_ text: inout ArraySlice<UInt8>) -> [UInt8] {
        let digits = text.prefix { $0 &- UInt8(ascii: "0") <= 9 }.map { $0 - UInt8(ascii: "0") }
        text.removeFirst(digits.count)
        return digits
    }

    /// The digits without leading zeros, and the power of ten of the last.
    private static func scan(_ text: ArraySlice<UInt8>) -> (ArraySlice<UInt8>, Int)? {
        var rest = text
        var digits = takeDigits(&rest)
        var exponent = 0
        if rest.first == UInt8(ascii: ".") {
            rest.removeFirst()
            let fraction = takeDigits(&rest)
            digits += fraction
            exponent = -fraction.count
        }
        if let marker = rest.popFirst() {
            let isNegative = takeSign(&rest)
            let power = takeDigits(&rest)
            guard marker | 0x20 == UInt8(ascii: "e"), !power.isEmpty, rest.isEmpty else { return nil }
            exponent += power.reduce(0) { min($0 * 10 + Int($1), 1 << 48) } * (isNegative ? -1 : 1)
        }
        return digits.isEmpty ? nil : (digits.drop { $0 == 0 }, exponent)
    }

    /// Trades trailing zeros against the exponent until both are in range.
    private static func fit(_ digits: ArraySlice<UInt8>, _ exponent: Int) -> (UInt128, Int)? {
        if digits.isEmpty { return (0, min(max(exponent, exponents.lowerBound), exponents.upperBound)) }
        var (digits, exponent) = (digits, exponent)
        while digits.count > digitsMax || exponent < exponents.lowerBound {
            guard digits.popLast() == 0 else { return nil }
            exponent += 1
        }
        while exponent > exponents.upperBound {
            guard digits.count < digitsMax else { return nil }
            digits.append(0)
            exponent -= 1
        }
        return (digits.reduce(0) { $0 * 10 + UInt128($1) }, exponent)
    }
}
