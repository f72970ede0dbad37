// SPDX-License-Identifier: Apache-2.0

internal import Bytes

extension BigInteger {
    /// The absolute value.
    package var absolute: BigInteger { isNegative ? negated : self }

    /// The product of two numbers.
    package static func * (a: BigInteger, b: BigInteger) -> BigInteger {
        if a.isZero || b.isZero { return .zero }
        var product = [UInt32](repeating: 0, count: a.limbs.count + b.limbs.count)
        for (index, factor) in a.limbs.enumerated() {
            var carry: UInt64 = 0
            for (offset, other) in b.limbs.enumerated() {
                let sum = UInt64(factor) * UInt64(other) + UInt64(product[index + offset]) + carry
                product[index + offset] = UInt32(truncatingIfNeeded: sum)
                carry = sum >> 32
            }
            product[index + b.limbs.count] = UInt32(carry)
        }
        return BigInteger(limbs: product, isNegative: a.isNegative != b.isNegative)
    }

    /// The quotient, rounded towards zero, and the remainder, which has the sign of this number; `divisor` isn't zero.
    package func dividedWithRemainder(
        by divisor: BigInteger
    ) -> (quotient: BigInteger, remainder: BigInteger) {
        invariant(!divisor.isZero, "division by zero")
        guard limbs.count >= divisor.limbs.count else { return (.zero, self) }
        if divisor.limbs.count <= 2 {
            let high = divisor.limbs.count == 2 ? UInt64(divisor.limbs[1]) << 32 : 0
            let (quotient, remainder) = divided(by: high | UInt64(divisor.limbs[0]))
            return (
                divisor.isNegative ? quotient.negated : quotient,
                BigInteger(magnitude: remainder, isNegative: isNegative)
            )
        }
        let (quotient, remainder) = BigInteger.divideLong(limbs, by: divisor.limbs)
        return (
            BigInteger(limbs: quotient, isNegative: isNegative != divisor.isNegative),
            BigInteger(limbs: remainder, isNegative: isNegative)
        )
    }

    /// Long division of magnitudes (Knuth, volume 2, algorithm D); the divisor has at least two limbs and no more than the
    /// dividend.
    private static func divideLong(
        _ dividend: [UInt32],
        by divisor: [UInt32]
    ) -> (quotient: [UInt32], remainder: [UInt32]) {
        let count = divisor.count
        // With the divisor's highest bit set, a guess from the leading limbs is at most two too high.
        let shift = UInt32(divisor[count - 1].leadingZeroBitCount)
        let divisor = shiftedLeft(divisor, by: shift)
        var rest = shiftedLeft(dividend + [0], by: shift)
        var quotient = [UInt32](repeating: 0, count: dividend.count - count + 1)
        for place in quotient.indices.reversed() {
            var digit = guess(rest, divisor, at: place)
            if subtract(divisor, times: digit, from: &rest, at: place) {
                digit -= 1
                addBack(divisor, to: &rest, at: place)
            }
            quotient[place] = UInt32(truncatingIfNeeded: digit)
        }
        return (quotient, shiftedRight(Array(rest[..<count]), by: shift))
    }

    /// The quotient's limb at `place` or one more.
    private static func guess(_ rest: [UInt32], _ divisor: [UInt32], at place: Int) -> UInt64 {
        let end = place + divisor.count
        let leading = UInt64(divisor[divisor.count - 1])
        let top = UInt64(rest[end]) << 32 | UInt64(rest[end - 1])
        let second = UInt64(divisor[divisor.count - 2])
        let next = UInt64(rest[end - 2])
        var digit = top / leading
        var remainder = top % leading
        while digit > UInt64(UInt32.max) || digit * second > (remainder << 32 | next) {
            digit -= 1
            remainder += leading
            if remainder > UInt64(UInt32.max) { break }
        }
        return digit
    }

    /// Subtracts `factor` times the divisor; whether that was too much.
    private static func subtract(
        _ divisor: [UInt32],
        times factor: UInt64,
        from rest: inout [UInt32],
        at place: Int
    ) -> Bool {
        var carry: UInt64 = 0
        var borrow: Int64 = 0
        for (index, limb) in divisor.enumerated() {
            let product = factor * UInt64(limb) + carry
            carry = product >> 32
            let difference = Int64(rest[place + index]) - Int64(product & 0xFFFF_FFFF) + borrow
            rest[place + index] = UInt32(truncatingIfNeeded: difference)
            borrow = difference >> 32
        }
        let difference = Int64(rest[place + divisor.count]) - Int64(carry) + borrow
        rest[place + divisor.count] = UInt32(truncatingIfNeeded: difference)
        return difference < 0
    }

    private static func addBack(_ divisor: [UInt32], to rest: inout [UInt32], at place: Int) {
        var carry: UInt64 = 0
        for (index, limb) in divisor.enumerated() {
            let sum = UInt64(rest[place + index]) + UInt64(limb) + carry
            rest[place + index] = UInt32(truncatingIfNeeded: sum)
            carry = sum >> 32
        }
        rest[place + divisor.count] &+= UInt32(carry)
    }

    /// The limbs, as many as before, moved by less than 32 bits.
    private static func shiftedLeft(_ limbs: [UInt32], by shift: UInt32) -> [UInt32] {
        var carry: UInt32 = 0
        return limbs.map { limb in
            let moved = limb << shift | carry
            carry = limb >> (32 - shift)
            return moved
        }
    }

    private static func shiftedRight(_ limbs: [UInt32], by shift: UInt32) -> [UInt32] {
        var moved = limbs
        var carry: UInt32 = 0
        for index in limbs.indices.reversed() {
            moved[index] = limbs[index] >> shift | carry
            carry = limbs[index] << (32 - shift)
        }
        return moved
    }
}
