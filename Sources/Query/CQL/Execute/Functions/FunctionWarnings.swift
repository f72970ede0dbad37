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

    /// Checks a function of one number, whose result has that number's type.
    mutating func check(_ function: GenericFunction, of value: [UInt8], type: CQLType) {
        switch function {
        case .rounding: if Arithmetic.floating(value, type)?.truncatingRemainder(dividingBy: 1) == -0.5 { insert(.roundedHalf) }
        case .exponential, .logarithm, .decimalLogarithm:
            guard !value.isEmpty, type != .float, type != .double, type != .decimal else { return }
            // Only exp(0), log(1) and the log10 of a power of ten are whole.
            var number = value.withView { Int64(twosComplement: $0) } ?? .max
            while function == .decimalLogarithm, number > 1, number.isMultiple(of: 10) { number /= 10 }
            if number != (function == .exponential ? 0 : 1) { insert(.truncatedFunction) }
        default: break
        }
    }
}
