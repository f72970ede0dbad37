// SPDX-License-Identifier: Apache-2.0

internal import CDecimal

/// An IEEE 754 decimal128 in the binary integer encoding.
///
/// Arithmetic is that of Intel's library.
///
/// `==` compares bits; `Value.compare` compares numbers.
package struct Decimal128: Hashable, Sendable {
    package let low: UInt64
    package let high: UInt64

    /// The rounding modes, with the library's numbers.
    package enum Rounding: UInt32, Sendable {
        case nearestEven = 0, down, up, towardZero, nearestAway
    }

    static let exponentBias = 6176
    static let digitsMax = 34
    static let coefficientLimit: UInt128 = 10_000_000_000_000_000_000_000_000_000_000_000
    static let inexactFlag: UInt32 = 0x20

    package init(low: UInt64, high: UInt64) {
        self.low = low
        self.high = high
    }

    init(_ raw: BID_UINT128) { self.init(low: UInt64(raw.w.0), high: UInt64(raw.w.1)) }

    var raw: BID_UINT128 { BID_UINT128(w: (.init(low), .init(high))) }

    package init(_ number: Int64) { self.init(__bid128_from_int64(.init(number))) }

    /// The number with exactly 15 significant digits, which is how MongoDB converts a double.
    package init(_ number: Double) {
        var flags: UInt32 = 0
        self.init(__binary64_to_bid128(number, Rounding.nearestEven.rawValue, &flags))
        guard number.isFinite, number != 0 else { return }
        // Twice, since rounding up may add a digit.
        for _ in 0..<2 {
            let exponent = self.exponent + String(coefficient).utf8.count - 15
            self = quantized(toExponent: exponent, .nearestEven)
        }
    }

    package var isNegative: Bool { high >> 63 == 1 }
    package var isNaN: Bool { high >> 58 & 0x1F == 0x1F }
    package var isInfinite: Bool { high >> 58 & 0x1F == 0x1E }
    package var isFinite: Bool { high >> 59 & 0xF != 0xF }
    package var isZero: Bool { isFinite && coefficient == 0 }

    private var hasLargeForm: Bool { high >> 61 & 3 == 3 }

    /// Of a finite number, which is `coefficient` times ten to the `exponent`.
    ///
    /// A coefficient out of range counts as zero.
    package var coefficient: UInt128 {
        let stored = UInt128(high & (1 << 49 - 1)) << 64 | UInt128(low)
        return hasLargeForm || stored >= Self.coefficientLimit ? 0 : stored
    }

    package var exponent: Int { Int(high >> (hasLargeForm ? 47 : 49) & 0x3FFF) - Self.exponentBias }

    package var double: Double { double(.nearestEven).value }

    func double(_ rounding: Rounding) -> (value: Double, isExact: Bool) {
        var flags: UInt32 = 0
        let value = __bid128_to_binary64(raw, rounding.rawValue, &flags)
        return (value, flags & Self.inexactFlag == 0)
    }

    /// The number if it is whole and fits.
    package var exactInt64: Int64? {
        var flags: UInt32 = 0
        let value = __bid128_to_int64_xint(raw, &flags)
        return flags == 0 ? Int64(value) : nil
    }

    /// Rounded to a whole number.
    package func rounded(_ rounding: Rounding) -> Decimal128 {
        var flags: UInt32 = 0
        return Decimal128(__bid128_round_integral_exact(raw, rounding.rawValue, &flags))
    }

    /// Rounded to a multiple of ten to the `exponent`; NaN if that takes more than 34 digits.
    package func quantized(toExponent exponent: Int, _ rounding: Rounding) -> Decimal128 {
        var flags: UInt32 = 0
        let unit = Decimal128(low: 1, high: UInt64(min(max(exponent, -Self.exponentBias), 6111) + Self.exponentBias) << 49)
        return Decimal128(__bid128_quantize(raw, unit.raw, rounding.rawValue, &flags))
    }

    package var negated: Decimal128 { Decimal128(low: low, high: high ^ (1 << 63)) }
    package var magnitude: Decimal128 { isNegative ? negated : self }

    package static func + (a: Decimal128, b: Decimal128) -> Decimal128 { a.apply(__bid128_add, b) }
    package static func - (a: Decimal128, b: Decimal128) -> Decimal128 { a.apply(__bid128_sub, b) }
    package static func * (a: Decimal128, b: Decimal128) -> Decimal128 { a.apply(__bid128_mul, b) }
    package static func / (a: Decimal128, b: Decimal128) -> Decimal128 { a.apply(__bid128_div, b) }

    func apply(
        _ operation: (BID_UINT128, BID_UINT128, UInt32, UnsafeMutablePointer<UInt32>?) -> BID_UINT128,
        _ other: Decimal128
    ) -> Decimal128 {
        var flags: UInt32 = 0
        return Decimal128(operation(raw, other.raw, Rounding.nearestEven.rawValue, &flags))
    }
}
