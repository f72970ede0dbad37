// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// The ways in which selected functions and operators have given Cassandra's value, which is not that of SQL.
struct FunctionWarnings {
    /// A bit for each `SQLDifference`.
    private var bits: UInt64 = 0

    var texts: [String] { bits == 0 ? [] : SQLDifference.allCases.filter(contains).map { $0.warning() } }

    func contains(_ difference: SQLDifference) -> Bool { bits & 1 << difference.rawValue != 0 }

    mutating func insert(_ difference: SQLDifference) { bits |= 1 << difference.rawValue }

    /// Compares the result of an operator with the exact one.
    mutating func check(
        _ sign: ArithmeticOperator,
        _ operands: ([UInt8], [UInt8]),
        _ types: [CQLType],
        result: [UInt8],
        type: CQLType
    ) {
        if sign == .remainder, type == .decimal, types.contains(where: { $0 == .float || $0 == .double || $0 == .varint }) {
            insert(.exactRemainder)
        }
        if sign == .divide, type == .varint {
            func number(_ value: [UInt8]) -> BigInteger { value.withView { BigInteger(twosComplement: $0) } }
            if number(result) * number(operands.1) != number(operands.0) { insert(.truncatedQuotient) }
        }
        guard Self.isOfFixedWidth(type), let left = Self.integer(operands.0), let right = Self.integer(operands.1),
            let result = Self.integer(result)
        else { return }
        switch sign {
        case .add: if result != left + right { insert(.wrappedOperation) }
        case .subtract: if result != left - right { insert(.wrappedOperation) }
        case .multiply: if result != left * right { insert(.wrappedOperation) }
        case .divide: if result * right != left { insert(right == -1 ? .wrappedOperation : .truncatedQuotient) }
        case .remainder: break
        }
    }

    mutating func check(castOf value: [UInt8], from: CQLType, result: [UInt8]?, to: CQLType) {
        guard let result else { return }
        switch to {
        case .text, .ascii: if !contains(.spelledCast), Self.isSpelledOtherwise(value, from) { insert(.spelledCast) }
        case .tinyint, .smallint, .int, .bigint, .varint:
            guard from != to, let exact = Self.double(value, from), let given = Self.double(result, to) else { return }
            if !(abs(exact - given) < 0.5) { insert(.truncatedCast) }
        default: break
        }
    }

    /// Checks a function of one number, whose result has that number's type.
    mutating func check(_ function: GenericFunction, of value: [UInt8], type: CQLType) {
        switch function {
        case .negation, .absolute:
            guard Self.isOfFixedWidth(type), value.first == 0x80, value.dropFirst().allSatisfy({ $0 == 0 }) else { return }
            insert(.wrappedOperation)
        case .rounding:
            guard let number = Arithmetic.floating(value, type) else { return }
            if number.truncatingRemainder(dividingBy: 1) == -0.5 { insert(.roundedHalf) }
            if !(abs(number) <= (type == .float ? 0x1p31 : 0x1p63)) { insert(.clampedRound) }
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

    private static func isSpelledOtherwise(_ value: [UInt8], _ type: CQLType) -> Bool {
        guard let size = Arithmetic.floating(value, type)?.magnitude else {
            return type == .time || type == .timestamp || (type == .inet && value.count == 16)
        }
        return size != 0 && !(0.001..<1e7).contains(size)
    }

    private static func isOfFixedWidth(_ type: CQLType) -> Bool {
        type == .tinyint || type == .smallint || type == .int || type == .bigint
    }

    private static func integer(_ value: [UInt8]) -> Int128? { value.withView { Int64(twosComplement: $0) }.map { Int128($0) } }

    private static func double(_ value: [UInt8], _ type: CQLType) -> Double? {
        (try? Cast.convert(value, from: type, to: .double)).flatMap { Arithmetic.floating($0, .double) }
    }
}
