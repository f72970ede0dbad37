// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// `$sum` and `$avg`.
final class SumAccumulator: Accumulator {
    let isAverage: Bool
    var summation = Summation()
    var size: Int { 0 }

    private init(isAverage: Bool) { self.isAverage = isAverage }

    static func sum(_: QueryContext) -> any Accumulator { SumAccumulator(isAverage: false) }
    static func average(_: QueryContext) -> any Accumulator { SumAccumulator(isAverage: true) }

    func add(_ value: Value?) { summation.add(value) }

    func state() -> [Value] { summation.state }

    func merge(_ state: [Value]) throws { try summation.merge(state) }

    func result() -> Value { isAverage ? summation.mean ?? .null : summation.total }
}

/// `$stdDevPop` and `$stdDevSamp`, by Welford's method.
final class DeviationAccumulator: Accumulator {
    /// 1 for a sample, whose mean is an estimate.
    private let correction: Double
    private var count = 0.0
    private var mean = 0.0
    private var squares = 0.0
    var size: Int { 0 }

    private init(correction: Double) { self.correction = correction }

    static func population(_: QueryContext) -> any Accumulator { DeviationAccumulator(correction: 0) }
    static func sample(_: QueryContext) -> any Accumulator { DeviationAccumulator(correction: 1) }

    func add(_ value: Value?) {
        guard let number = value?.asDouble else { return }
        count += 1
        let distance = number - mean
        mean += distance / count
        squares += distance * (number - mean)
    }

    func state() -> [Value] { [.double(count), .double(mean), .double(squares)] }

    /// By the formula of Chan, Golub and LeVeque.
    func merge(_ state: [Value]) throws {
        let other = state.compactMap(\.asDouble)
        guard other.count == 3 else { throw DocumentError.malformedPartial }
        guard other[0] > 0 else { return }
        let (total, distance) = (count + other[0], other[1] - mean)
        squares += other[2] + (count == 0 ? 0 : distance * distance * count * other[0] / total)
        mean += distance * (other[0] / total)
        count = total
    }

    func result() -> Value { count > correction ? .double((squares / (count - correction)).squareRoot()) : .null }
}

/// `$percentile` and `$median`.
///
/// The result is exact, although the method is named "approximate".
final class PercentileAccumulator: Accumulator {
    /// From 0 to 1; nil for the median.
    private let ranks: [Double]?
    private var numbers: [Double] = []
    /// With room for the array's growth, and for its `state`.
    var size: Int { numbers.count * 3 * MemoryLayout<Double>.stride }

    init(_ ranks: [Double]?) { self.ranks = ranks }

    static func parse(
        _ name: String,
        _ operand: Value,
        _ parser: ExpressionParser
    ) throws -> (input: ExpressionNode, ranks: [Double]?) {
        let isMedian = name == "$median"
        let fields: KeyValuePairs<String, ErrorCode?> =
            isMedian ? ["input": 40414, "method": 40414] : ["input": 40414, "method": 40414, "p": 40414]
        let given = try Parameters(fields, notDocument: isMedian ? 7_436_100 : 7_429_703, unknown: .unknownField).read(
            operand,
            of: name
        )
        guard given[1]?.asString == "approximate" else {
            let code: ErrorCode = given[1]?.type == .string ? .badValue : .typeMismatch
            throw DocumentError(code, name, needs: "the method \"approximate\"", got: given[1])
        }
        let input = try parser.parse(given[0] ?? .null)
        if isMedian { return (input, nil) }
        func invalid(_ code: ErrorCode) -> DocumentError {
            DocumentError(code, name, needs: "a constant array of numbers from 0 to 1 as p", got: given[2])
        }
        guard let constant = try parser.parse(given[2] ?? .null).constant else { throw invalid(7_750_300) }
        guard let elements = constant.asArray, !elements.isEmpty else { throw invalid(7_750_301) }
        let ranks = try elements.map { element in
            guard let rank = element.asDouble else { throw invalid(7_750_302) }
            guard rank >= 0, rank <= 1 else { throw invalid(7_750_303) }
            return rank
        }
        return (input, ranks)
    }

    func add(_ value: Value?) {
        if let number = value?.asDouble, !number.isNaN { numbers.append(number) }
    }

    func state() -> [Value] { numbers.map(Value.double) }

    func result() throws -> Value {
        try numbers.interruptibleSort(by: <)
        return try result(count: numbers.count) { .double(numbers[$0]) }
    }

    /// The result for `count` numbers, which `number` gives by their place in ascending order.
    func result(count: Int, _ number: (Int) throws -> Value) throws -> Value {
        try charge(4 * (ranks?.count ?? 1))
        let values = try (ranks ?? [0.5]).map {
            count == 0 ? .null : try number(max(0, Int(($0 * Double(count)).rounded(.up)) - 1))
        }
        return ranks == nil ? values[0] : .array(values)
    }
}
