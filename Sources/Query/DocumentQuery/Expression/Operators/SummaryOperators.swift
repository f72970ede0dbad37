// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// Accumulators used as expressions: over the elements of one array, or over several arguments.
enum SummaryOperators {
    static let table: ExpressionOperator.Table = [
        "$sum": summary(SumAccumulator.sum),
        "$avg": summary(SumAccumulator.average),
        "$min": summary(ExtremeAccumulator.minimum),
        "$max": summary(ExtremeAccumulator.maximum),
        "$stdDevPop": summary(DeviationAccumulator.population),
        "$stdDevSamp": summary(DeviationAccumulator.sample),
        "$mergeObjects": summary(MergeAccumulator.expression),
        "$firstN": selection(.first),
        "$lastN": selection(.last),
        "$minN": selection(.least),
        "$maxN": selection(.greatest),
        "$median": ExpressionOperator(parse: parsePercentile),
        "$percentile": ExpressionOperator(parse: parsePercentile),
    ]

    private static func summary(_ make: @escaping @Sendable (QueryContext) -> any Accumulator) -> ExpressionOperator {
        ExpressionOperator(variadic: { try summarize($0, make($0.site.context)) })
    }

    private static func summarize(_ call: Call, _ accumulator: any Accumulator) throws -> Value? {
        for index in 0..<call.count {
            let value = try call[index]
            if call.count == 1, let elements = value?.asArray {
                try add(elements, to: accumulator)
            } else {
                try accumulator.add(value)
            }
        }
        return try accumulator.result()
    }

    private static func add(_ elements: [Value], to accumulator: any Accumulator) throws {
        for element in elements {
            try charge(4 + ValueLimits.shallowSize(of: element) / 16)
            try accumulator.add(element)
        }
    }

    /// The `n` of `$firstN` and its siblings.
    static func count(_ number: Value?, of name: String) throws -> Int {
        if let count = number?.asExactInt64, count > 0 { return Int(count) }
        let fits: Bool = number?.asDouble.map { abs($0) < 0x1p63 } ?? false
        let code: ErrorCode =
            number?.isNumber != true ? 5_787_902 : number?.asExactInt64 != nil ? 5_787_908 : fits ? 5_787_903 : 31109
        throw DocumentError(code, name, needs: "a positive whole number as n", got: number)
    }

    private static func selection(_ kind: SelectionAccumulator.Kind) -> ExpressionOperator {
        ExpressionOperator(kind.parameters) { call in
            let accumulator = SelectionAccumulator(kind, count: try count(call[1], of: call.name), collator: call.collator)
            try add(call.array(call[0], else: 5_788_200), to: accumulator)
            return try accumulator.result()
        }
    }

    private static func parsePercentile(_ name: String, _ operand: Value, _ parser: ExpressionParser) throws -> ExpressionNode {
        guard operand.type == .document else {
            throw DocumentError(name == "$median" ? 7_436_201 : 7_436_200, name, needs: "a document", got: operand)
        }
        let (input, ranks) = try PercentileAccumulator.parse(name, operand, parser)
        return try parser.call(name, [input]) { try summarize($0, PercentileAccumulator(ranks)) }
    }
}
