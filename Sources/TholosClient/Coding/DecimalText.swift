// SPDX-License-Identifier: Apache-2.0

/// A finite decimal number without leading or trailing zeros, so that all spellings of a number are equal.
struct DecimalText: Equatable {
    private let sign: String
    /// Empty for zero.
    private let digits: String
    private let exponent: Int

    init?(_ text: String) {
        let isNegative = text.hasPrefix("-")
        let parts = text.dropFirst(isNegative ? 1 : 0).split(maxSplits: 1, omittingEmptySubsequences: false) { "eE".contains($0) }
        let whole = parts[0].prefix { $0 != "." }
        let fraction = parts[0].dropFirst(whole.count + 1)
        let all = whole + fraction
        guard !all.isEmpty, all.allSatisfy({ $0.isASCII && $0.isNumber }), let power = parts.count == 2 ? Int32(parts[1]) : 0 else {
            return nil
        }
        let zeroCount = all.reversed().prefix { $0 == "0" }.count
        digits = String(all.dropLast(zeroCount).drop { $0 == "0" })
        sign = isNegative && !digits.isEmpty ? "-" : ""
        exponent = digits.isEmpty ? 0 : Int(power) - fraction.count + zeroCount
    }

    /// The number as an integer times a power of ten in `exponents`; nil if that takes more digits than 128 bits can have.
    func scaled(to exponents: ClosedRange<Int>) -> (integer: String, exponent: Int)? {
        let zeroCount = max(exponent - exponents.upperBound, 0)
        guard exponent >= exponents.lowerBound, digits.count + zeroCount <= 39 else { return nil }
        return (digits.isEmpty ? "0" : sign + digits + String(repeating: "0", count: zeroCount), exponent - zeroCount)
    }
}
