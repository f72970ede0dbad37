// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// Window functions that treat a partition as a series of measurements.
enum WindowSeries {
    private typealias Math = ArithmeticOperators
    private typealias Point = (x: Value, y: Value)

    static func movingAverage(_ given: WindowFunction.Specification) throws -> WindowFunction {
        try given.requireNoWindow()
        try given.requireSort(ofOneField: false)
        let arguments = try given.read(["input": .failedToParse, "N": nil, "alpha": nil])
        let (input, one) = (try given.parser.parse(arguments[0] ?? .null), Decimal128(Int64(1)))
        let weight: Decimal128
        if let count = arguments[1]?.asExactInt64, count > 0, arguments[2] == nil {
            weight = (one + one) / (Decimal128(count) + one)
        } else if let alpha = arguments[2]?.asDecimal, alpha.double > 0, alpha.double < 1, arguments[1] == nil {
            weight = alpha
        } else {
            throw given.invalid("either a positive whole N or an alpha between 0 and 1")
        }
        return WindowFunction { partition in
            var (average, hasDecimal) = (Decimal128?.none, false)
            return { index in
                let value = try partition.value(of: input, at: index)
                try charge(256)
                if let number = value?.asDecimal { average = average.map { number * weight + $0 * (one - weight) } ?? number }
                hasDecimal = hasDecimal || value?.type == .decimal
                return average.map { hasDecimal ? .decimal($0) : .double($0.double) } ?? .null
            }
        }
    }

    static func interpolation(_ given: WindowFunction.Specification) throws -> WindowFunction {
        try given.requireNoWindow()
        try given.requireSort(ofOneField: true, 605_001)
        let input = try given.parser.parse(given.operand)
        return WindowFunction { partition in
            func position(_ index: Int) throws -> Value {
                let position = try partition.position(at: index)
                if case .date(let time) = position { return .int64(time) }
                guard let position, position.isNumber else {
                    throw DocumentError(.typeMismatch, "$linearFill", needs: "numbers or dates to sort by", got: position)
                }
                return position
            }
            // The known points around the current document, and how many documents were searched for them.
            var (before, after, searched) = (Point?.none, Point?.none, 0)
            return { index in
                let x = try position(index)
                if index > 0, try position(index - 1).compare(x) == 0 {
                    throw DocumentError(6_050_106, "$linearFill needs distinct values to sort by")
                }
                while after == nil, searched < partition.count {
                    if let y = try partition.value(of: input, at: searched).nonNull {
                        guard y.isNumber else { throw DocumentError(.typeMismatch, "$linearFill", needs: "numbers", got: y) }
                        after = (try position(searched), y)
                    }
                    searched += 1
                }
                guard let end = after else { return .null }
                if searched == index + 1 {
                    (before, after) = (end, nil)
                    return end.y
                }
                return before.map { Math.sum($0.y, Math.product(slope($0, end), Math.difference(x, $0.x))) } ?? .null
            }
        }
    }

    private static func slope(_ a: Point, _ b: Point) -> Value {
        let run = Math.difference(b.x, a.x)
        return run.isTruthy ? Math.quotient(Math.difference(b.y, a.y), run) : .null
    }

    static func derivative(_ given: WindowFunction.Specification) throws -> WindowFunction {
        guard given.window != nil else { throw given.invalid("a window") }
        return try overPoints(given) { point, unit, _, _ in
            { range in
                guard let first = try range.first.map(point), let last = try range.last.map(point) else { return .null }
                guard let unit else { return slope(first, last) }
                return slope((.int32(0), first.y), (Math.quotient(Math.difference(last.x, first.x), unit), last.y))
            }
        }
    }

    static func integral(_ given: WindowFunction.Specification) throws -> WindowFunction {
        try overPoints(given) { point, unit, bounds, partition in
            // A window has the trapezoid after each of its points but the last.
            let areas = WindowFold(partition, slides: bounds.slides, make: { SlidingSum() }) { index in
                let (a, b) = try (point(index), point(index + 1))
                return Math.quotient(Math.product(Math.sum(a.y, b.y), Math.difference(b.x, a.x)), .int32(2))
            }
            return { range in
                guard !range.isEmpty else { return .null }
                let area = try areas.result(over: range.dropLast())
                return unit.map { Math.quotient(area, $0) } ?? area
            }
        }
    }

    /// Gets the point at each index, with dates as milliseconds, and the length of the unit.
    ///
    /// Gives the result for each window.
    private typealias Start =
        @Sendable (@escaping (Int) throws -> Point, _ unit: Value?, WindowBounds, WindowPartition) -> (Range<Int>) throws -> Value

    private static func overPoints(_ given: WindowFunction.Specification, _ start: @escaping Start) throws -> WindowFunction {
        try given.requireSort(ofOneField: true)
        let arguments = try given.read(["input": .failedToParse, "unit": nil])
        let (name, input, bounds) = (given.name, try given.parser.parse(arguments[0] ?? .null), try given.bounds())
        guard arguments[1]?.type ?? .string == .string else { throw given.invalid("a string as unit") }
        let unit = try arguments[1].map { try DateUnit($0, of: name) }
        guard unit?.months == nil else { throw given.invalid("a unit of a week or less", 5_490_710) }
        let isIntegral = name == "$integral"
        return WindowFunction { partition in
            func point(_ index: Int) throws -> Point {
                let (x, y) = try (partition.position(at: index), partition.value(of: input, at: index))
                guard let x, unit == nil ? x.isNumber : x.type == .date else {
                    let isOrdinal: Bool = x?.isNumber == true || x?.type == .date
                    let integralCode: ErrorCode = !isOrdinal ? 5_423_900 : unit != nil ? 5_423_901 : 5_423_902
                    let code: ErrorCode = isIntegral ? integralCode : unit != nil ? 5_624_900 : isOrdinal ? 5_624_901 : 5_624_902
                    throw DocumentError(code, name, needs: "dates to sort by with a unit, or numbers without one", got: x)
                }
                guard let y, y.isNumber || (y.type == .date && !isIntegral) else {
                    let code: ErrorCode = isIntegral ? 5_423_900 : y.nonNull == nil ? 5_624_903 : .typeMismatch
                    throw DocumentError(code, name, needs: "numbers", got: y)
                }
                return (x.asTime.map(Value.int64) ?? x, y.asTime.map(Value.int64) ?? y)
            }
            let range = bounds.ranges(in: partition)
            let result = start(point, unit.map { .integer($0.milliseconds) }, bounds, partition)
            return { index in
                // A wrong value is an error even if no window has it.
                _ = try point(index)
                return try result(range(index))
            }
        }
    }
}
