// SPDX-License-Identifier: Apache-2.0

/// Conversions and arithmetic of the four number types. Each gives nil for a value that is no number.
extension Value {
    package var isNumber: Bool { type.isNumber }

    package var isNaN: Bool {
        switch self {
        case .double(let number): number.isNaN
        case .decimal(let number): number.isNaN
        default: false
        }
    }

    /// The nearest double.
    package var asDouble: Double? {
        switch self {
        case .double(let number): number
        case .int32(let number): Double(number)
        case .int64(let number): Double(number)
        case .decimal(let number): number.double
        default: nil
        }
    }

    /// The number as a decimal; a double keeps 15 digits, as in MongoDB.
    package var asDecimal: Decimal128? {
        switch self {
        case .double(let number): Decimal128(number)
        case .int32(let number): Decimal128(Int64(number))
        case .int64(let number): Decimal128(number)
        case .decimal(let number): number
        default: nil
        }
    }

    /// The number if it is whole and fits.
    package var asExactInt64: Int64? {
        switch self {
        case .double(let number): Int64(exactly: number)
        case .int32(let number): Int64(number)
        case .int64(let number): number
        case .decimal(let number): number.exactInt64
        default: nil
        }
    }

    /// The number without its fraction, clamped to the range; 0 for NaN.
    package var asClampedInt64: Int64? {
        if let exact = asExactInt64 { return exact }
        if case .decimal(let number) = self, let whole = number.rounded(.towardZero).exactInt64 { return whole }
        return asDouble.map { $0.isNaN ? 0 : Int64(exactly: $0.rounded(.towardZero)) ?? ($0 < 0 ? .min : .max) }
    }

    /// The sum in the wider type.
    ///
    /// An int32 that overflows becomes an int64; nil if an int64 overflows.
    package func adding(_ other: Value) -> Value? { combine(other, { $0.addingReportingOverflow($1) }, +, +) }

    /// The difference, with the types of `adding`.
    package func subtracting(_ other: Value) -> Value? { combine(other, { $0.subtractingReportingOverflow($1) }, -, -) }

    /// The product, with the types of `adding`.
    package func multiplied(by other: Value) -> Value? { combine(other, { $0.multipliedReportingOverflow(by: $1) }, *, *) }

    private func combine(
        _ other: Value,
        _ integers: (Int64, Int64) -> (partialValue: Int64, overflow: Bool),
        _ doubles: (Double, Double) -> Double,
        _ decimals: (Decimal128, Decimal128) -> Decimal128
    ) -> Value? {
        if type == .decimal || other.type == .decimal {
            guard let a = asDecimal, let b = other.asDecimal else { return nil }
            return .decimal(decimals(a, b))
        }
        if type == .double || other.type == .double {
            guard let a = asDouble, let b = other.asDouble else { return nil }
            return .double(doubles(a, b))
        }
        guard let a = asExactInt64, let b = other.asExactInt64 else { return nil }
        let (result, overflow) = integers(a, b)
        if overflow { return nil }
        return type == .int32 && other.type == .int32 ? .integer(Int(result)) : .int64(result)
    }
}
