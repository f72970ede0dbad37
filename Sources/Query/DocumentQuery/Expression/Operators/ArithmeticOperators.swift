// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// Basic arithmetic, rounding and bitwise operators.
///
/// A null or missing argument gives null.
enum ArithmeticOperators {
    static let table: ExpressionOperator.Table = [
        "$add": ExpressionOperator(variadic: add),
        "$subtract": ExpressionOperator(2, subtract),
        "$multiply": ExpressionOperator(variadic: multiply),
        "$divide": ExpressionOperator(2, divide),
        "$mod": ExpressionOperator(2, modulo),
        "$abs": ExpressionOperator(1, absolute),
        "$ceil": whole(.up, .up),
        "$floor": whole(.down, .down),
        "$round": rounding(.toNearestOrEven, .nearestEven),
        "$trunc": rounding(.towardZero, .towardZero),
        "$bitAnd": bitwise(from: -1, &),
        "$bitOr": bitwise(from: 0, |),
        "$bitXor": bitwise(from: 0, ^),
        "$bitNot": ExpressionOperator(1, bitNot),
    ]

    /// The sum of two numbers; a double if it overflows 64 bits.
    static func sum(_ a: Value, _ b: Value) -> Value { a.adding(b) ?? .double((a.asDouble ?? 0) + (b.asDouble ?? 0)) }

    static func difference(_ a: Value, _ b: Value) -> Value { a.subtracting(b) ?? .double((a.asDouble ?? 0) - (b.asDouble ?? 0)) }

    static func product(_ a: Value, _ b: Value) -> Value { a.multiplied(by: b) ?? .double((a.asDouble ?? 0) * (b.asDouble ?? 0)) }

    static func quotient(_ a: Value, _ b: Value) -> Value {
        if let (x, y) = decimals(a, b) { return .decimal(x / y) }
        return .double((a.asDouble ?? 0) / (b.asDouble ?? 0))
    }

    /// Both numbers as decimals, if one of them is a decimal.
    static func decimals(_ a: Value, _ b: Value) -> (Decimal128, Decimal128)? {
        guard a.type == .decimal || b.type == .decimal, let x = a.asDecimal, let y = b.asDecimal else { return nil }
        return (x, y)
    }

    /// An int64 result of int32 arguments is an int32 if it fits.
    static func narrowed(_ result: Value, if isNarrow: Bool) -> Value {
        if isNarrow, case .int64(let number) = result { .integer(Int(number)) } else { result }
    }

    private static func add(_ call: Call) throws -> Value? {
        var total = Value.int64(0)
        var isNarrow = true
        for index in 0..<call.count {
            guard let value = try call[index].nonNull else { return .null }
            switch (total, value) {
            case (.date, .date): throw DocumentError(16612, "$add takes at most one date")
            case (.date(let time), let number), (let number, .date(let time)): total = try shift(time, by: number, sign: 1, call)
            default:
                guard value.isNumber else { throw call.error(.typeMismatch, "numbers or a date", got: value) }
                total = sum(total, value)
                isNarrow = isNarrow && value.type == .int32
            }
        }
        return narrowed(total, if: isNarrow)
    }

    private static func shift(_ time: Int64, by number: Value, sign: Int128, _ call: Call) throws -> Value {
        let amount: Int64? =
            switch number {
            case .double(let double): Int64(exactly: double.rounded())
            case .decimal(let decimal): decimal.rounded(.nearestEven).exactInt64
            case .int32, .int64: number.asExactInt64
            default: throw call.error(.typeMismatch, "a number of milliseconds", got: number)
            }
        guard let amount, let result = Int64(exactly: Int128(time) + sign * Int128(amount)) else {
            throw call.error(.overflow, "an amount that keeps the date in range", got: number)
        }
        return .date(result)
    }

    private static func subtract(_ call: Call) throws -> Value? {
        guard case (let a?, let b?) = try (call[0].nonNull, call[1].nonNull) else { return .null }
        switch (a, b) {
        case (.date(let end), .date(let start)): return .int64(end &- start)
        case (.date(let time), _): return try shift(time, by: b, sign: -1, call)
        default:
            guard a.isNumber, b.isNumber else {
                throw call.error(.typeMismatch, "numbers, or a date first", got: a.isNumber ? b : a)
            }
            return difference(a, b)
        }
    }

    private static func multiply(_ call: Call) throws -> Value? {
        var total = Value.int64(1)
        var isNarrow = true
        for index in 0..<call.count {
            guard let value = try call[index].nonNull else { return .null }
            guard value.isNumber else { throw call.error(.typeMismatch, "numbers", got: value) }
            total = product(total, value)
            isNarrow = isNarrow && value.type == .int32
        }
        return narrowed(total, if: isNarrow)
    }

    private static func divide(_ call: Call) throws -> Value? {
        guard case (let a?, let b?) = try (call[0].nonNull, call[1].nonNull) else { return .null }
        guard a.isNumber, b.isNumber else { throw call.error(.typeMismatch, "numbers", got: a.isNumber ? b : a) }
        guard b.isTruthy else { throw divisionByZero(call, .badValue, inGroup: 4_848_401) }
        return quotient(a, b)
    }

    private static func divisionByZero(_ call: Call, _ code: ErrorCode, inGroup: ErrorCode) -> DocumentError {
        let isConstant: Bool = call.site.arguments.allSatisfy { $0?.isConstant == true }
        return DocumentError(call.site.context.isInGroup && !isConstant ? inGroup : code, "\(call.name) cannot divide by zero")
    }

    private static func modulo(_ call: Call) throws -> Value? {
        guard case (let a?, let b?) = try (call[0].nonNull, call[1].nonNull) else { return .null }
        let (dividend, divisor) = try (call.double(a, else: 16611), call.double(b, else: 16611))
        let decimals = decimals(a, b)
        guard b.isTruthy else { throw divisionByZero(call, decimals == nil ? 16610 : 5_733_415, inGroup: 4_848_403) }
        if let (x, y) = decimals {
            try charge(MathOperators.decimalCost)
            return .decimal(x.remainder(dividingBy: y))
        }
        guard a.type != .double, b.type != .double, let x = a.asExactInt64, let y = b.asExactInt64 else {
            return .double(dividend.truncatingRemainder(dividingBy: divisor))
        }
        return narrowed(.int64(y == -1 ? 0 : x % y), if: a.type == .int32 && b.type == .int32)
    }

    private static func absolute(_ call: Call) throws -> Value? {
        switch try call[0].nonNull {
        case nil: .null
        case .double(let number): .double(abs(number))
        case .decimal(let number): .decimal(number.magnitude)
        case .int32(let number): .integer(abs(Int(number)))
        case .int64(Int64.min): throw call.error(28680, "a number above the least long", got: .int64(.min))
        case .int64(let number): .int64(abs(number))
        case let other: throw call.error(28765, "a number", got: other)
        }
    }

    private static func whole(_ rule: FloatingPointRoundingRule, _ mode: Decimal128.Rounding) -> ExpressionOperator {
        ExpressionOperator(1) { call in
            switch try call[0].nonNull {
            case nil: return .null
            case .double(let number): return .double(number.rounded(rule))
            case .decimal(let number): return .decimal(number.quantized(toExponent: 0, mode))
            case let value? where value.isNumber: return value
            case let other: throw call.error(28765, "a number", got: other)
            }
        }
    }

    private static func rounding(_ rule: FloatingPointRoundingRule, _ mode: Decimal128.Rounding) -> ExpressionOperator {
        ExpressionOperator(1...2) { call in
            guard let value = try call[0].nonNull else { return .null }
            guard value.isNumber else { throw call.error(51081, "a number", got: value) }
            guard let place = try call.argument(1, or: .int32(0)) else { return .null }
            if place.type == .double { _ = try call.truncatedInt64(place, notNumber: 16004) }
            let places = try call.int32(place, notNumber: 16004, notWhole: 51082)
            guard (-20...100).contains(places) else { throw call.error(51083, "a place from -20 to 100", got: place) }
            if places == 0, case .double(let number) = value { return .double(number.rounded(rule)) }
            return try round(value, places: places, mode, call)
        }
    }

    private static func round(_ value: Value, places: Int, _ mode: Decimal128.Rounding, _ call: Call) throws -> Value {
        func quantized(_ number: Decimal128) -> Decimal128 {
            guard number.isFinite else { return number }
            let result = number.quantized(toExponent: -places, mode)
            return result.isNaN ? number.padded : result
        }
        switch value {
        case .double(let number): return .double(quantized(Decimal128(precisely: number)).double)
        case .decimal(let number): return .decimal(quantized(number))
        default:
            if places >= 0 { return value }
            guard let result = value.asDecimal.flatMap({ quantized($0).exactInt64 }) else {
                throw call.error(51080, "a number whose rounding fits a long", got: value)
            }
            return narrowed(.int64(result), if: value.type == .int32)
        }
    }

    private static func bitwise(from start: Int64, _ combine: @escaping @Sendable (Int64, Int64) -> Int64) -> ExpressionOperator {
        ExpressionOperator(variadic: { call in
            var bits = start
            var isNarrow = true
            for index in 0..<call.count {
                guard let value = try call[index].nonNull else { return .null }
                guard value.type == .int32 || value.type == .int64, let number = value.asExactInt64 else {
                    throw call.error(.typeMismatch, "ints or longs", got: value)
                }
                bits = combine(bits, number)
                isNarrow = isNarrow && value.type == .int32
            }
            return narrowed(.int64(bits), if: isNarrow)
        })
    }

    private static func bitNot(_ call: Call) throws -> Value? {
        switch try call[0].nonNull {
        case nil: .null
        case .int32(let number): .int32(~number)
        case .int64(let number): .int64(~number)
        case let other?: throw call.error(other.isNumber ? .typeMismatch : 28765, "an int or a long", got: other)
        }
    }
}

extension Call {
    /// A number without its fraction.
    ///
    /// A decimal is rounded instead, as in MongoDB.
    func truncatedInt64(_ value: Value?, notNumber: ErrorCode) throws -> Int64 {
        let number: Int64? =
            switch value {
            case .double(let double): Int64(exactly: double.rounded(.towardZero))
            case .decimal(let decimal): decimal.rounded(.nearestEven).exactInt64
            case .int32, .int64: value?.asExactInt64
            default: throw error(notNumber, "a number", got: value)
            }
        guard let number else { throw error(31109, "a number in the range of a long", got: value) }
        return number
    }
}
