// SPDX-License-Identifier: Apache-2.0

/// Arithmetic as Cassandra does it; nil where a result would need more than `BigInteger.digitsMax` digits.
extension CQLDecimal {
    /// The fewest digits behind the point, and the fewest that count, to which a quotient is computed.
    private static let quotientDigits = 32
    private static let quotientScaleMax = 1_000

    /// The number with the other sign.
    package var negated: CQLDecimal { CQLDecimal(unscaled: unscaled.negated, scale: scale) }

    /// The product, with all digits behind the point that the factors have together.
    package static func product(_ a: CQLDecimal, _ b: CQLDecimal) -> CQLDecimal? {
        guard let scale = Int32(exactly: Int64(a.scale) + Int64(b.scale)),
            a.unscaled.limbs.count + b.unscaled.limbs.count <= BigInteger.bytesMax / 4
        else { return nil }
        return CQLDecimal(unscaled: a.unscaled * b.unscaled, scale: scale)
    }

    /// The quotient, rounded half up where it doesn't end, without zeros at its end; `divisor` isn't zero.
    package func quotient(by divisor: CQLDecimal) -> CQLDecimal? {
        let lengths = (unscaled.digits.count, divisor.unscaled.digits.count)
        let firstDigit = (lengths.0 - Int(scale)) - (lengths.1 - Int(divisor.scale))
        let wanted = max(Self.quotientDigits - firstDigit, Int(scale), Int(divisor.scale), Self.quotientDigits)
        let target = min(wanted, Self.quotientScaleMax)
        let shift = target - Int(scale) + Int(divisor.scale)
        // Further down there is nothing but zeros.
        if unscaled.isZero || shift < -lengths.0 - 1 { return .zero }
        guard abs(shift) + max(lengths.0, lengths.1) <= BigInteger.digitsMax else { return nil }
        let dividend = unscaled.timesPowerOfTen(max(shift, 0))
        let whole = divisor.unscaled.timesPowerOfTen(max(-shift, 0))
        let (cut, remainder) = dividend.dividedWithRemainder(by: whole)
        var quotient = cut
        if remainder.absolute + remainder.absolute >= whole.absolute {
            quotient = quotient + BigInteger(dividend.isNegative != whole.isNegative ? -1 : 1)
        }
        return CQLDecimal(unscaled: quotient, scale: Int32(target)).withoutTrailingZeros
    }

    /// What is left when `divisor`, which isn't zero, is taken away as often as it goes whole.
    package func remainder(by divisor: CQLDecimal) -> CQLDecimal? {
        // However far apart the two are.
        if unscaled.isZero || CQLDecimal.compareMagnitude(self, divisor) < 0 { return self }
        let scale = max(scale, divisor.scale)
        guard let left = unscaled(at: scale), let right = divisor.unscaled(at: scale) else { return nil }
        return CQLDecimal(unscaled: left.dividedWithRemainder(by: right).remainder, scale: scale)
    }

    /// The nearest whole number, of two the one further from zero.
    package var rounded: CQLDecimal? {
        guard scale > 0 else { return unscaled(at: 0).map { CQLDecimal(unscaled: $0, scale: 0) } }
        let digits = unscaled.digits
        guard digits.count >= Int(scale) else { return .zero }
        let whole = BigInteger(digits: digits.dropLast(Int(scale)), isNegative: unscaled.isNegative)
        guard digits[digits.count - Int(scale)] >= 5 else { return CQLDecimal(unscaled: whole, scale: 0) }
        return CQLDecimal(unscaled: whole + BigInteger(unscaled.isNegative ? -1 : 1), scale: 0)
    }

    private var withoutTrailingZeros: CQLDecimal {
        if unscaled.isZero { return .zero }
        let digits = unscaled.digits
        let count = CQLDecimal.trailingZeros(digits)
        let kept = BigInteger(digits: digits.dropLast(count), isNegative: unscaled.isNegative)
        return CQLDecimal(unscaled: kept, scale: scale - Int32(count))
    }
}
