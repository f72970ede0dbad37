// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// Operators that compute with dates in units.
enum DateArithmetic {
    static let table: ExpressionOperator.Table = [
        "$dateAdd": addition(sign: 1),
        "$dateSubtract": addition(sign: -1),
        "$dateDiff": ExpressionOperator(differenceParameters, difference),
        "$dateTrunc": ExpressionOperator(truncationParameters, truncate),
    ]

    private static func addition(sign: Int64) -> ExpressionOperator {
        let parameters = Parameters(
            ["startDate": 5_166_402, "unit": 5_166_402, "amount": 5_166_402, "timezone": nil],
            notDocument: 5_166_400,
            unknown: 5_166_401
        )
        return ExpressionOperator(parameters) { call in
            guard let start = try call[0].nonNull, let unitName = try call[1].nonNull else { return .null }
            let unit = try DateUnit(unitName, of: call.name)
            guard let given = try call[2].nonNull, let zone = try call.timeZone(3) else { return .null }
            let time = try call.time(start, else: 5_166_403)
            guard let amount = given.asExactInt64 else { throw call.error(5_166_405, "a whole amount", got: given) }
            guard sign > 0 || amount != .min else { throw call.error(6_045_000, "an amount that can be negated", got: given) }
            guard unit.spans(amount) else { throw call.error(5_976_500, "an amount within the range of dates", got: given) }
            guard let result = unit.add(sign * amount, to: time, in: zone) else {
                throw call.error(5_166_406, "an amount that keeps the date in range", got: given)
            }
            return .date(result)
        }
    }

    /// Nil if the argument is null.
    ///
    /// It is ignored unless the unit is the week.
    private static func startOfWeek(_ call: Call, _ unit: DateUnit) throws -> Int? {
        guard unit == .week else { return 0 }
        guard let value = try call.argument(4, or: "sunday") else { return nil }
        guard let day = DateUnit.weekday(named: try call.string(value, else: 5_439_015)) else {
            throw call.error(5_439_016, "a day of the week as startOfWeek", got: value)
        }
        return day
    }

    private static let differenceParameters = Parameters(
        ["startDate": 5_166_303, "endDate": 5_166_304, "unit": 5_166_305, "timezone": nil, "startOfWeek": nil],
        notDocument: 5_166_301,
        unknown: 5_166_302
    )

    private static func difference(_ call: Call) throws -> Value? {
        guard let start = try call[0].nonNull, let end = try call[1].nonNull, let unitName = try call[2].nonNull else {
            return .null
        }
        let unit = try DateUnit(unitName, of: call.name)
        guard let startOfWeek = try startOfWeek(call, unit), let zone = try call.timeZone(3) else { return .null }
        let (from, to) = try (call.time(start, else: 5_166_307), call.time(end, else: 5_166_307))
        guard let count = Int64(exactly: unit.boundaries(from: from, to: to, in: zone, startOfWeek: startOfWeek)) else {
            throw DocumentError(5_166_308, "the result of $dateDiff does not fit a long; use a larger unit")
        }
        return .int64(count)
    }

    private static let truncationParameters = Parameters(
        ["date": 5_439_009, "unit": 5_439_010, "binSize": nil, "timezone": nil, "startOfWeek": nil],
        notDocument: 5_439_007,
        unknown: 5_439_008
    )

    private static func truncate(_ call: Call) throws -> Value? {
        guard let date = try call[0].nonNull, let unitName = try call[1].nonNull, let given = try call.argument(2, or: 1)
        else { return .null }
        let unit = try DateUnit(unitName, of: call.name)
        guard let size = given.asExactInt64 else { throw call.error(5_439_017, "a whole binSize", got: given) }
        guard size > 0 else { throw call.error(5_439_018, "a positive binSize", got: given) }
        guard let startOfWeek = try startOfWeek(call, unit), let zone = try call.timeZone(3) else { return .null }
        let time = try call.time(date, else: 5_166_307)
        guard size <= (unit.isFixed ? Int64.max / Int64(unit.milliseconds) : 100_000_000_000) else {
            throw call.error(unit.isFixed ? 5_439_002 : 5_439_006, "a smaller binSize", got: given)
        }
        guard let result = unit.truncate(time, size: Int(size), in: zone, startOfWeek: startOfWeek) else {
            throw call.error(5_166_406, "a binSize that keeps the date in range", got: given)
        }
        return .date(result)
    }
}
