// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Glibc

/// Powers, logarithms and trigonometry.
///
/// They compute in decimals if an argument is one, otherwise in doubles.
enum MathOperators {
    static let table: ExpressionOperator.Table = [
        "$pow": ExpressionOperator(2, power),
        "$log": ExpressionOperator(2, logarithm),
        "$exp": function(Glibc.exp, .exp),
        "$ln": function(Glibc.log, .log, .positive, else: 28766),
        "$log10": function(Glibc.log10, .log10, .positive, else: 28761),
        "$sqrt": function(Glibc.sqrt, .sqrt, .notNegative, else: 28714),
        "$sin": function(Glibc.sin, .sin, .finite),
        "$cos": function(Glibc.cos, .cos, .finite),
        "$tan": function(Glibc.tan, .tan, .finite),
        "$asin": function(Glibc.asin, .asin, .unitInterval),
        "$acos": function(Glibc.acos, .acos, .unitInterval),
        "$atan": function(Glibc.atan, .atan),
        "$sinh": function(Glibc.sinh, .sinh),
        "$cosh": function(Glibc.cosh, .cosh),
        "$tanh": function(Glibc.tanh, .tanh),
        "$asinh": function(Glibc.asinh, .asinh),
        "$acosh": function(Glibc.acosh, .acosh, .atLeastOne),
        "$atanh": function(Glibc.atanh, .atanh, .unitInterval),
        "$atan2": ExpressionOperator(2, angle),
        "$degreesToRadians": scale(Double.pi / 180, "0.01745329251994329576923690768488613"),
        "$radiansToDegrees": scale(180 / Double.pi, "57.29577951308232087679815481410517"),
        "$sigmoid": ExpressionOperator(parse: { try $2.call($0, [$2.parse($1)], sigmoid) }),
        "$rand": ExpressionOperator(parse: parseRandom),
    ]

    /// The units of `Work` for an elementary function or a remainder of decimals.
    static let decimalCost: Int = 1024

    private enum Domain: String {
        case all = "a number"
        case positive = "a positive number"
        case notNegative = "a number that is not negative"
        case finite = "a finite number"
        case unitInterval = "a number from -1 to 1"
        case atLeastOne = "a number of at least 1"

        func contains(_ number: Value) -> Bool {
            if number.isNaN { return true }
            return switch self {
            case .all: true
            case .positive: number.compare(.int32(0)) > 0
            case .notNegative: number.compare(.int32(0)) >= 0
            case .finite: number.compare(.double(.infinity)) < 0 && number.compare(.double(-.infinity)) > 0
            case .unitInterval: number.compare(.int32(-1)) >= 0 && number.compare(.int32(1)) <= 0
            case .atLeastOne: number.compare(.int32(1)) >= 0
            }
        }
    }

    private static func function(
        _ double: @escaping @Sendable (Double) -> Double,
        _ decimal: Decimal128.Function,
        _ domain: Domain = .all,
        else code: ErrorCode = 50989
    ) -> ExpressionOperator {
        ExpressionOperator(1) { call in
            guard let value = try call[0].nonNull else { return .null }
            let number = try call.double(value, else: 28765)
            guard domain.contains(value) else { throw call.error(code, domain.rawValue, got: value) }
            // MongoDB's logarithm of a decimal NaN is a double.
            guard case .decimal(let exact) = value, !(exact.isNaN && domain == .positive) else { return .double(double(number)) }
            try charge(decimalCost)
            return .decimal(exact.applying(decimal))
        }
    }

    private static func scale(_ factor: Double, _ digits: String) -> ExpressionOperator {
        let exactFactor = Decimal128(digits) ?? Decimal128(factor)
        return ExpressionOperator(1) { call in
            guard let value = try call[0].nonNull else { return .null }
            if case .decimal(let number) = value { return .decimal(number * exactFactor) }
            return .double(try call.double(value, else: 28765) * factor)
        }
    }

    private static func power(_ call: Call) throws -> Value? {
        guard case (let a?, let b?) = try (call[0].nonNull, call[1].nonNull) else { return .null }
        let (base, exponent) = try (call.double(a, else: 28762), call.double(b, else: 28763))
        guard base != 0 || !(exponent < 0) else { throw DocumentError(28764, "$pow cannot raise 0 to a negative exponent") }
        if let (x, y) = ArithmeticOperators.decimals(a, b) {
            try charge(decimalCost)
            let result = x.exactInt64 == 10 ? y.applying(.exp10) : x.exactInt64 == 2 ? y.applying(.exp2) : x.raised(to: y)
            return .decimal(result.padded)
        }
        guard a.type != .double, b.type != .double, let x = a.asExactInt64, let y = b.asExactInt64, let result = integerPower(x, y)
        else { return .double(pow(base, exponent)) }
        return ArithmeticOperators.narrowed(.int64(result), if: a.type == .int32 && b.type == .int32)
    }

    /// Nil if the result is no int64.
    private static func integerPower(_ base: Int64, _ exponent: Int64) -> Int64? {
        if exponent == 0 { return 1 }
        if base.magnitude <= 1 { return exponent % 2 == 0 ? abs(base) : base }
        guard exponent > 0 else { return nil }
        var result: Int64 = 1
        for _ in 0..<exponent {
            let (product, overflow) = result.multipliedReportingOverflow(by: base)
            if overflow { return nil }
            result = product
        }
        return result
    }

    private static func logarithm(_ call: Call) throws -> Value? {
        guard case (let a?, let b?) = try (call[0].nonNull, call[1].nonNull) else { return .null }
        let (number, base) = try (call.double(a, else: 28756), call.double(b, else: 28757))
        guard Domain.positive.contains(a) else { throw call.error(28758, Domain.positive.rawValue, got: a) }
        guard Domain.positive.contains(b), b.compare(.int32(1)) != 0 else {
            throw call.error(28759, "a positive base other than 1", got: b)
        }
        guard !a.isNaN, !b.isNaN, let (x, y) = ArithmeticOperators.decimals(a, b) else { return .double(log(number) / log(base)) }
        try charge(decimalCost)
        return .decimal(x.applying(.log) / y.applying(.log))
    }

    private static func angle(_ call: Call) throws -> Value? {
        guard case (let a?, let b?) = try (call[0].nonNull, call[1].nonNull) else { return .null }
        let (y, x) = try (call.double(a, else: 51044), call.double(b, else: 51045))
        guard let (rise, run) = ArithmeticOperators.decimals(a, b) else { return .double(atan2(y, x)) }
        try charge(decimalCost)
        return .decimal(rise.atan2(run))
    }

    private static func sigmoid(_ call: Call) throws -> Value? {
        guard let value = try call[0].nonNull else { return .null }
        guard case .decimal(let number) = value else {
            return .double(1 / (1 + exp(-(try call.double(value, else: .typeMismatch)))))
        }
        try charge(decimalCost)
        let one = Decimal128(Int64(1))
        return .decimal(one / (one + number.negated.applying(.exp)))
    }

    private static func parseRandom(_ name: String, _ operand: Value, _ parser: ExpressionParser) throws -> ExpressionNode {
        guard let isEmpty = operand.asDocument?.isEmpty ?? operand.asArray?.isEmpty else {
            throw DocumentError(10065, name, needs: "{}", got: operand)
        }
        guard isEmpty else { throw DocumentError(3_040_501, name, needs: "{}", got: operand) }
        // Not through `parser.call`, which would fold it into a constant.
        return .call(CallSite(name, [], parser.context) { .double(Double($0.site.context.randomBits() >> 11) * 0x1p-53) })
    }
}
