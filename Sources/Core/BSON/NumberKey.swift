// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// A number of any type in one form, so that equal numbers are equal and all are ordered exactly.
struct NumberKey {
    /// The number rounded toward zero to a double, as bits in ascending order; 0 for NaN.
    private let ordered: UInt64
    /// For a number that is no double: its decimal exponent and its digits, filled up to 34.
    ///
    /// Both are 0 otherwise.
    private var exponent: UInt16 = 0
    private var digits: UInt128 = 0

    /// Nil for a value that is no number.
    init?(_ value: Value) {
        switch value {
        case .int32(let number): self.init(exactly: Double(number))
        case .double(let number): self.init(exactly: number)
        case .int64(let number):
            if let exact = Double(exactly: number) { self.init(exactly: exact) } else { self.init(Decimal128(number)) }
        case .decimal(let number): self.init(number)
        default: return nil
        }
    }

    private init(exactly number: Double) { ordered = number.isNaN ? 0 : Self.orderedBits(number == 0 ? 0 : number) }

    private init(_ number: Decimal128) {
        let (double, isExact) = number.double(.towardZero)
        guard !isExact, number.isFinite, !number.isZero else {
            self.init(exactly: double)
            return
        }
        self.init(inexact: number, near: double)
    }

    private init(inexact number: Decimal128, near double: Double) {
        ordered = Self.orderedBits(double)
        var biased = number.exponent + Decimal128.exponentBias + Decimal128.digitsMax
        digits = number.coefficient
        while digits * 10 < Decimal128.coefficientLimit {
            digits *= 10
            biased -= 1
        }
        exponent = UInt16(biased)
    }

    private static func orderedBits(_ number: Double) -> UInt64 {
        number.sign == .minus ? ~number.bitPattern : number.bitPattern | 1 << 63
    }

    private var isNegative: Bool { ordered >> 63 == 0 }

    func compare(_ other: NumberKey) -> Int {
        if ordered != other.ordered { return ordered < other.ordered ? -1 : 1 }
        if (exponent, digits) == (other.exponent, other.digits) { return 0 }
        return ((exponent, digits) < (other.exponent, other.digits)) != isNegative ? -1 : 1
    }

    /// Appends the whole key of a double, with its rank.
    @inline(__always)
    static func append(_ number: Double, to key: inout ByteWriter) {
        let exact = NumberKey(exactly: number)
        key.append(BSONType.double.rank)
        key.appendBigEndian(exact.ordered)
        key.append(exact.isNegative ? 0xFF : 0)
    }

    func append(to key: inout [UInt8]) {
        key.append(integer: ordered.bigEndian)
        let start = key.count
        key.append(digits == 0 ? 0 : 1)
        if digits != 0 {
            key.append(integer: exponent.bigEndian)
            key.append(integer: digits.bigEndian)
        }
        if isNegative { OrderedKey.invert(&key, from: start) }
    }
}
