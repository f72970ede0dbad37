// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// A sum of numbers of any type.
///
/// Integers are added exactly, and doubles with twice their precision.
struct Summation {
    private var integers: Int128 = 0
    private var doubles = 0.0
    /// What rounding has dropped from `doubles`.
    private var compensation = 0.0
    private var decimals: Decimal128?
    private var hasInt64 = false
    private var hasDouble = false
    private(set) var count = 0

    /// Ignores what is no number.
    mutating func add(_ value: Value?) {
        switch value {
        case .int32(let number): integers += Int128(number)
        case .int64(let number):
            integers += Int128(number)
            hasInt64 = true
        case .double(let number):
            add(double: number)
            hasDouble = true
        case .decimal(let number): decimals = (decimals ?? Decimal128(Int64(0))) + number
        default: return
        }
        count += 1
    }

    private mutating func add(double number: Double) {
        let sum = doubles + number
        if sum.isFinite { compensation += abs(doubles) >= abs(number) ? (doubles - sum) + number : (number - sum) + doubles }
        doubles = sum
    }

    var mean: Value? { count == 0 ? nil : ArithmeticOperators.quotient(total, .integer(count)) }

    /// The total in the widest type that was added; a double if integers overflow.
    var total: Value {
        if decimals == nil, !hasDouble, let exact = Int64(exactly: integers) {
            return hasInt64 ? .int64(exact) : .integer(Int(exact))
        }
        var all = self
        let high = Double(integers)
        all.add(double: high)
        all.add(double: Double(integers - Int128(high)))
        guard let decimals else { return .double(all.doubles + all.compensation) }
        return .decimal(decimals + (Decimal128(precisely: all.doubles) + Decimal128(precisely: all.compensation)))
    }
}
