// SPDX-License-Identifier: Apache-2.0

/// `exp`, `log` and `log10` of decimals, with as many digits as the argument has and at least 32, as in Cassandra.
///
/// They are computed in fixed point with guard digits, and rounded to the nearest.
package enum DecimalFunctions {
    /// The most digits of a result: the time grows with their cube.
    package static let precisionMax: Int = 1_000
    private static let precisionMin: Int = 32
    /// Covers the rounding errors of a series, and exponents of 10 digits.
    private static let guardDigits: Int = 40

    /// Numbers as whole multiples of 10^-`places`.
    private struct FixedPoint {
        let places: Int
        let one: BigInteger

        init(places: Int) {
            self.places = places
            one = BigInteger(1).timesPowerOfTen(places)
        }

        /// The number `digits` × 10^`exponent`, cut to the places.
        func number(_ digits: [UInt8], exponent: Int, isNegative: Bool) -> BigInteger {
            let shift: Int = places + exponent
            return BigInteger(digits: digits.dropLast(max(-shift, 0)), isNegative: isNegative).timesPowerOfTen(max(shift, 0))
        }

        func product(_ a: BigInteger, _ b: BigInteger) -> BigInteger { (a * b).dividedWithRemainder(by: one).quotient }

        /// The natural logarithm of `a / b`, as 2 artanh((a - b) / (a + b)), which converges quickly for quotients near 1.
        func logarithm(_ a: BigInteger, over b: BigInteger) -> BigInteger {
            var power: BigInteger = ((a - b) * one).dividedWithRemainder(by: a + b).quotient
            let square: BigInteger = product(power, power)
            var sum: BigInteger = .zero
            var divisor: UInt64 = 1
            while !power.isZero {
                sum = sum + power.divided(by: divisor).quotient
                power = product(power, square)
                divisor += 2
            }
            return sum + sum
        }

        /// The natural logarithm of 10, which is 2³ × 5/4.
        var logarithmOfTen: BigInteger {
            logarithm(BigInteger(2), over: BigInteger(1)) * BigInteger(3) + logarithm(BigInteger(5), over: BigInteger(4))
        }

        /// The Taylor series of e^x, for a small x.
        func exponential(_ x: BigInteger) -> BigInteger {
            var (sum, term) = (BigInteger.zero, one)
            var divisor: UInt64 = 1
            while !term.isZero {
                sum = sum + term
                term = product(term, x).divided(by: divisor).quotient
                divisor += 1
            }
            return sum
        }
    }

    /// The number e to the power of `x`; nil if no decimal holds it.
    package static func exponential(_ x: CQLDecimal) -> CQLDecimal? {
        if x.unscaled.isZero { return CQLDecimal(unscaled: BigInteger(1), scale: 0) }
        let digits: [UInt8] = x.unscaled.digits
        guard digits.count - Int(x.scale) <= 10 else { return nil }
        let precision: Int = precision(of: digits)
        let fixed: FixedPoint = FixedPoint(places: precision + guardDigits)
        // e^x = 10^tens × e^rest
        let (tens, rest) = fixed.number(digits, exponent: -Int(x.scale), isNegative: x.unscaled.isNegative)
            .dividedWithRemainder(by: fixed.logarithmOfTen)
        return rounded(fixed.exponential(rest), scale: fixed.places - Int(tens.int64 ?? 0), to: precision)
    }

    /// The natural logarithm, or that to the base of 10; nil unless `x` is positive.
    package static func logarithm(_ x: CQLDecimal, isBaseTen: Bool) -> CQLDecimal? {
        guard !x.unscaled.isZero, !x.unscaled.isNegative else { return nil }
        let digits: [UInt8] = x.unscaled.digits
        // x = mantissa × 10^tens, with a mantissa from 0.3 to 3.
        let tens: Int = digits.count - Int(x.scale) - (digits[0] < 3 ? 1 : 0)
        let isPowerOfTen: Bool = digits[0] == 1 && CQLDecimal.trailingZeros(digits) == digits.count - 1
        if isPowerOfTen, isBaseTen || tens == 0 { return CQLDecimal(unscaled: BigInteger(Int64(tens)), scale: 0) }
        let precision: Int = precision(of: digits)
        // Near 1, the logarithm begins with as many zeros as follow the 1, or as there are nines.
        let zeros: Int = tens != 0 ? 0 : (digits[0] == 1 ? digits.dropFirst().prefix { $0 == 0 } : digits.prefix { $0 == 9 }).count
        let fixed: FixedPoint = FixedPoint(places: precision + zeros + guardDigits)
        let mantissa: BigInteger = fixed.number(digits, exponent: -Int(x.scale) - tens, isNegative: false)
        // Dividing by the logarithm of 10 needs no more places than the result has digits.
        let short: FixedPoint = FixedPoint(places: precision + guardDigits)
        let ten: BigInteger = short.logarithmOfTen
        var result: BigInteger = fixed.logarithm(mantissa, over: fixed.one) + ten * BigInteger(Int64(tens))
        if isBaseTen { result = (result * short.one).dividedWithRemainder(by: ten).quotient }
        return rounded(result, scale: fixed.places, to: precision)
    }

    private static func precision(of digits: [UInt8]) -> Int { min(max(digits.count, precisionMin), precisionMax) }

    /// No result is exactly between two others, so the first dropped digit decides.
    private static func rounded(_ number: BigInteger, scale: Int, to precision: Int) -> CQLDecimal? {
        let digits: [UInt8] = number.digits
        var dropped: Int = max(digits.count - precision, 0)
        var kept: BigInteger = BigInteger(digits: digits.dropLast(dropped), isNegative: false)
        if dropped > 0, digits[precision] >= 5 { kept = kept + BigInteger(1) }
        if kept.digits.count > precision {
            kept = kept.divided(by: 10).quotient
            dropped += 1
        }
        return Int32(exactly: scale - dropped).map { CQLDecimal(unscaled: number.isNegative ? kept.negated : kept, scale: $0) }
    }
}
