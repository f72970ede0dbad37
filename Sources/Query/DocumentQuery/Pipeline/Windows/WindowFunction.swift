// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// An output of `$setWindowFields`: an accumulator over a window, or a function of the whole partition.
struct WindowFunction: Sendable {
    /// Gives the value for the document at an index.
    ///
    /// It is called for each index in order, and again with the same one after it has thrown.
    typealias Evaluator = (Int) throws -> Value?

    let start: @Sendable (WindowPartition) -> Evaluator
    /// Whether it sums up a window that values leave again, where rounding depends on the method.
    var slidesSum: Bool = false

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

    static var names: [String] { Array(table.keys) }

    private static let table: [String: @Sendable (Specification) throws -> WindowFunction] = [
        "$rank": rank, "$denseRank": rank, "$documentNumber": rank, "$shift": shift, "$locf": carryForward,
        "$covariancePop": covariance, "$covarianceSamp": covariance, "$expMovingAvg": WindowSeries.movingAverage,
        "$linearFill": WindowSeries.interpolation, "$derivative": WindowSeries.derivative, "$integral": WindowSeries.integral,
    ]

    private static func folding(
        _ argument: ExpressionNode,
        over bounds: WindowBounds,
        _ make: @escaping @Sendable () throws -> some SlidingAccumulator
    ) -> WindowFunction {
        WindowFunction { partition in
            let range = bounds.ranges(in: partition)
            let fold = WindowFold(partition, slides: bounds.slides, make: make) { try partition.value(of: argument, at: $0) }
            return { try fold.result(over: range($0)) }
        }
    }

    private static func accumulating(_ definition: AccumulatorDefinition, _ given: Specification) throws -> WindowFunction {
        let (name, bounds) = (given.name, try given.bounds())
        switch name {
        case "$sum" where bounds.slides, "$avg" where bounds.slides, "$count" where bounds.slides:
            return folding(definition.argument, over: bounds) { SlidingSum(isAverage: name == "$avg") }
        case "$stdDevPop" where bounds.slides, "$stdDevSamp" where bounds.slides:
            return folding(definition.argument, over: bounds) { SlidingDeviation(isSample: name == "$stdDevSamp") }
        case "$first", "$last":
            return WindowFunction { partition in
                let range = bounds.ranges(in: partition)
                return { index in
                    guard let end = try name == "$first" ? range(index).first : range(index).last else { return .null }
                    return try partition.value(of: definition.argument, at: end) ?? .null
                }
            }
        case "$median" where !bounds.isWhole, "$percentile" where !bounds.isWhole, "$addToSet" where bounds.slides,
            _ where bounds.slides && (try? definition.make(.null)) is any SelectingAccumulator:
            let collator = given.parser.context.collator
            return folding(definition.argument, over: bounds) { try SlidingSelection(definition, collator: collator) }
        default: return folding(definition.argument, over: bounds) { GrowingAccumulator(accumulator: try definition.make(.null)) }
        }
    }

    private static func rank(_ given: Specification) throws -> WindowFunction {
        try given.requireNoWindow(5_371_601)
        guard given.operand.asDocument?.isEmpty == true else { throw given.invalid("{} as its argument", 5_371_603) }
        let (isNumber, isDense) = (given.name == "$documentNumber", given.name == "$denseRank")
        try given.requireSort(ofOneField: true, 5_371_602)
        return WindowFunction { partition in
            var rank = 0
            return { index in
                if isNumber { return .integer(index + 1) }
                let isTied =
                    try index > 0 && partition.order.key(of: partition[index]) == partition.order.key(of: partition[index - 1])
                try charge(document: partition[index])
                if !isTied { rank = isDense ? rank + 1 : index + 1 }
                return .integer(rank)
            }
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
            {
                (0..<partition.count).contains($0 + distance)
                    ? try partition.value(of: output, at: $0 + distance) ?? .null : fallback
            }
        }
    }

    private static func carryForward(_ given: Specification) throws -> WindowFunction {
        try given.requireNoWindow()
        let input = try given.parser.parse(given.operand)
        return WindowFunction { partition in
            var last = Value.null
            return { index in
                last = try partition.value(of: input, at: index).nonNull?.detached ?? last
                return last
            }
        }
    }

    private static func covariance(_ given: Specification) throws -> WindowFunction {
        let isSample: Bool = given.name == "$covarianceSamp"
        return try folding(given.parser.parse(given.operand), over: given.bounds()) { SlidingCovariance(isSample: isSample) }
    }
}

extension WindowFunction {
    init(_ specification: Value, sortBy: Document, _ context: QueryContext) throws {
        let calls = Array(specification.asDocument?.settingField("window", to: nil) ?? Document())
        guard calls.count == 1 else {
            let isRank: Bool = ["$rank", "$denseRank", "$documentNumber"].contains(calls.first?.name)
            throw DocumentError(
                isRank ? 5_371_601 : .failedToParse,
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
        if name == "$count", given.operand.asDocument?.isEmpty != true { throw given.invalid("{} as its argument") }
        if name.hasSuffix("N"), let count = given.operand.asDocument?["n"] {
            _ = try SummaryOperators.count(given.parser.parse(count).constant, of: name)
        }
        if let parse = Self.table[name] {
            self = try parse(given)
        } else if let definition = try AccumulatorDefinition.parse(name, given.operand, given.parser) {
            self = try Self.accumulating(definition, given)
        } else {
            throw DocumentError(.failedToParse, "unknown window function \(name.excerpt)")
        }
        if ["$sum", "$avg", "$stdDevPop", "$stdDevSamp", "$covariancePop", "$covarianceSamp", "$integral"].contains(name) {
            slidesSum = try given.bounds().slides
        }
    }
}
