// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// The ways in which selected functions and operators have given Cassandra's value, which is not that of SQL.
struct FunctionWarnings: OptionSet {
    let rawValue: UInt8

    /// Drivers get only this one.
    static let wrappedSum: Self = Self(rawValue: 1)
    static let truncatedAverage: Self = Self(rawValue: 2)
    static let wrappedOperation: Self = Self(rawValue: 4)
    static let truncatedQuotient: Self = Self(rawValue: 8)
    static let roundedHalf: Self = Self(rawValue: 16)
    static let truncatedFunction: Self = Self(rawValue: 32)
    static let truncatedCast: Self = Self(rawValue: 64)
    static let naturalLogarithm: Self = Self(rawValue: 128)

    var texts: [String] {
        guard !isEmpty else { return [] }
        let remark = AggregateWarning.remarkPrefix
        let all: [(warning: Self, text: String)] = [
            (.wrappedSum, "collection_sum overflowed the type of the elements and wrapped around; select the elements instead"),
            (.truncatedAverage, remark + "collection_avg keeps the type of the elements, and has dropped a fraction"),
            (.wrappedOperation, remark + "integer arithmetic overflowed and wrapped around; use cast(… AS varint) on an operand"),
            (.truncatedQuotient, remark + "a division of integers has dropped a fraction; use cast(… AS double) on an operand"),
            (.roundedHalf, remark + "round has taken a negative half towards zero; use round(cast(… AS decimal))"),
            (.truncatedFunction, remark + "log, log10 or exp of an integer has dropped a fraction; use cast(… AS double) inside"),
            (
                .truncatedCast,
                remark + "a cast to an integer has cut off a half or more, or has overflowed; SQL would round or fail"
            ),
            (.naturalLogarithm, remark + "log is the natural logarithm, where SQL's has the base 10; log10 has it in both"),
        ]
        return all.filter { contains($0.warning) }.map(\.text)
    }

    /// Compares the result of an operator on integers of up to 64 bits with the exact one.
    mutating func check(_ sign: ArithmeticOperator, _ left: [UInt8], _ right: [UInt8], result: [UInt8], type: CQLType) {
        switch type {
        case .tinyint, .smallint, .int, .bigint, .varint: break
        default: return
        }
        func integer(_ value: [UInt8]) -> Int128? { value.withView { Int64(twosComplement: $0) }.map { Int128($0) } }
        guard let left = integer(left), let right = integer(right), let result = integer(result) else { return }
        switch sign {
        case .add: if result != left + right { insert(.wrappedOperation) }
        case .subtract: if result != left - right { insert(.wrappedOperation) }
        case .multiply: if result != left * right { insert(.wrappedOperation) }
        case .divide: if result * right != left { insert(right == -1 ? .wrappedOperation : .truncatedQuotient) }
        case .remainder: break
        }
    }

    /// Compares the result of a cast to an integer with the nearest one.
    mutating func check(castOf value: [UInt8], from: CQLType, result: [UInt8]?, to: CQLType) {
        guard [.tinyint, .smallint, .int, .bigint, .varint].contains(to), from != to, let result else { return }
        func number(_ bytes: [UInt8], _ type: CQLType) -> Double? {
            (try? Cast.convert(bytes, from: type, to: .double)).flatMap { Arithmetic.floating($0, .double) }
        }
        if let exact = number(value, from), let given = number(result, to), !(abs(exact - given) < 0.5) { insert(.truncatedCast) }
    }

    /// Checks a function of one number, whose result has that number's type.
    mutating func check(_ function: GenericFunction, of value: [UInt8], type: CQLType) {
        switch function {
        case .rounding: if Arithmetic.floating(value, type)?.truncatingRemainder(dividingBy: 1) == -0.5 { insert(.roundedHalf) }
        case .exponential, .logarithm, .decimalLogarithm:
            if function == .logarithm { insert(.naturalLogarithm) }
            guard !value.isEmpty, type != .float, type != .double, type != .decimal else { return }
            // Only exp(0), log(1) and the log10 of a power of ten are whole.
            var number = value.withView { Int64(twosComplement: $0) } ?? .max
            while function == .decimalLogarithm, number > 1, number.isMultiple(of: 10) { number /= 10 }
            if number != (function == .exponential ? 0 : 1) { insert(.truncatedFunction) }
        default: break
        }
    }
}
