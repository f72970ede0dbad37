// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// An output of `$setWindowFields`: an accumulator over a window, or a function of the whole partition.
struct WindowFunction: Sendable {
    /// One value for each document.
    let values: @Sendable (WindowPartition) throws -> [Value?]

    /// What was given for a function.
    struct Specification {
        let name: String
        let operand: Value
        let window: Value?
        let sortBy: Document
        let parser: ExpressionParser

        func invalid(_ expected: String, _ code: ErrorCode = .failedToParse) -> DocumentError {
            DocumentError(code, "\(name) needs \(expected)")
        }

        func read(_ fields: KeyValuePairs<String, ErrorCode?>) throws -> [Value?] {
            try Parameters(fields, notDocument: .failedToParse, unknown: .failedToParse).read(operand, of: name)
        }

        func bounds() throws -> WindowBounds { try WindowBounds(window, sortBy: sortBy, parser) }

        func requireNoWindow(_ code: ErrorCode = .failedToParse) throws { if window != nil { throw invalid("no window", code) } }

        func requireSort(ofOneField: Bool, _ code: ErrorCode = .failedToParse) throws {
            guard ofOneField ? Array(sortBy).count == 1 : !sortBy.isEmpty else {
                throw invalid(ofOneField ? "a sortBy of one field" : "a sortBy", code)
            }
        }
    }

    private static let table: [String: @Sendable (Specification) throws -> WindowFunction] = [
        "$rank": rank, "$denseRank": rank, "$documentNumber": rank, "$shift": shift, "$locf": carryForward,
        "$covariancePop": covariance, "$covarianceSamp": covariance, "$expMovingAvg": WindowSeries.movingAverage,
        "$linearFill": WindowSeries.interpolation, "$derivative": WindowSeries.derivative, "$integral": WindowSeries.integral,
    ]

    static func accumulating(_ definition: AccumulatorDefinition, over bounds: WindowBounds) -> WindowFunction {
        WindowFunction { partition in
            let arguments = try partition.values(of: definition.argument)
            var accumulator = try definition.make(.null)
            var added = 0..<0
            var results: [Value?] = []
            var size = 0
            for range in try bounds.ranges(in: partition) {
                try partition.context.checkDeadline()
                // A window that only grows keeps its accumulator.
                if range.lowerBound != added.lowerBound { (accumulator, added) = (try definition.make(.null), range.prefix(0)) }
                for argument in arguments[added.upperBound..<range.upperBound] { try accumulator.add(argument) }
                results.append(range == added && !range.isEmpty ? results[results.count - 1] : try accumulator.result())
                added = range
                size += try ValueLimits.size(of: results[results.count - 1])
                try partition.context.checkMemory(size, of: "$setWindowFields")
            }
            return results
        }
    }

    private static func rank(_ given: Specification) throws -> WindowFunction {
        try given.requireNoWindow(5_371_601)
        guard given.operand.asDocument?.isEmpty == true else { throw given.invalid("{} as its argument", 5_371_603) }
        let (isNumber, isDense) = (given.name == "$documentNumber", given.name == "$denseRank")
        try given.requireSort(ofOneField: true, 5_371_602)
        return WindowFunction { partition in
            if isNumber { return partition.documents.indices.map { .integer($0 + 1) } }
            var ranks: [Value?] = []
            for (index, ties) in try partition.documents.runs(by: partition.order.key).enumerated() {
                ranks += repeatElement(.integer(1 + (isDense ? index : ranks.count)), count: ties.count)
            }
            return ranks
        }
    }

    private static func shift(_ given: Specification) throws -> WindowFunction {
        try given.requireNoWindow()
        try given.requireSort(ofOneField: false)
        let arguments = try given.read(["output": .failedToParse, "by": .failedToParse, "default": nil])
        let output = try given.parser.parse(arguments[0] ?? .null)
        guard let distance = arguments[1].asExactInt32, let fallback = try given.parser.parse(arguments[2] ?? .null).constant else {
            throw given.invalid("a whole number as by, and a constant as default")
        }
        return WindowFunction { partition in
            let values = try partition.values(of: output)
            return values.indices.map { values.indices.contains($0 + distance) ? values[$0 + distance] ?? .null : fallback }
        }
    }

    private static func carryForward(_ given: Specification) throws -> WindowFunction {
        try given.requireNoWindow()
        let input = try given.parser.parse(given.operand)
        return WindowFunction { partition in
            var last = Value.null
            return try partition.values(of: input).map { value in
                last = value.nonNull ?? last
                return last
            }
        }
    }

    private static func covariance(_ given: Specification) throws -> WindowFunction {
        let correction = given.name == "$covarianceSamp" ? 1 : 0
        let definition = AccumulatorDefinition(argument: try given.parser.parse(given.operand), needsOrder: true) { _ in
            CovarianceAccumulator(correction: correction)
        }
        return accumulating(definition, over: try given.bounds())
    }
}

extension WindowFunction {
    init(_ specification: Value, sortBy: Document, _ context: QueryContext) throws {
        let calls = Array(specification.asDocument?.settingField("window", to: nil) ?? Document())
        guard calls.count == 1 else {
            throw DocumentError(
                .failedToParse,
                "an output field",
                needs: "one window function and perhaps a window",
                got: specification
            )
        }
        let (name, window) = (calls[0].name, specification.asDocument?["window"])
        let given = Specification(
            name: name,
            operand: calls[0].value,
            window: window,
            sortBy: sortBy,
            parser: ExpressionParser(context)
        )
        if let parse = Self.table[name] {
            self = try parse(given)
        } else if let definition = try AccumulatorDefinition.parse(name, given.operand, given.parser) {
            self = Self.accumulating(definition, over: try given.bounds())
        } else {
            throw DocumentError(.failedToParse, "unknown window function \(name.excerpt)")
        }
    }
}

/// `$covariancePop` and `$covarianceSamp`.
///
/// Each value is a pair of numbers; others are ignored.
private final class CovarianceAccumulator: Accumulator {
    private let correction: Int
    private var (xs, ys, products) = (Summation(), Summation(), Summation())
    /// The sum of all infinities and NaNs, which then is the result.
    private var nonFinite: Value?
    var size: Int { 0 }

    init(correction: Int) { self.correction = correction }

    func add(_ value: Value?) {
        guard let pair = value?.asArray, pair.count == 2, pair.allSatisfy(\.isNumber) else { return }
        // Zero times a number is NaN unless the number is finite.
        let special = pair.filter { ArithmeticOperators.product($0, .int32(0)).isNaN }
        guard special.isEmpty else {
            nonFinite = special.reduce(nonFinite ?? .int32(0), ArithmeticOperators.sum)
            return
        }
        let distance = ArithmeticOperators.difference(pair[0], xs.mean ?? pair[0])
        xs.add(pair[0])
        ys.add(pair[1])
        products.add(ArithmeticOperators.product(distance, ArithmeticOperators.difference(pair[1], ys.mean ?? pair[1])))
    }

    func result() -> Value {
        guard xs.count > correction else { return .null }
        if xs.count == 1, nonFinite != nil { return .double(0) }
        return nonFinite ?? ArithmeticOperators.quotient(products.total, .integer(xs.count - correction))
    }
}
