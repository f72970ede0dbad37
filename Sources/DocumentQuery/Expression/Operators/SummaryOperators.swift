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
                for element in elements { try accumulator.add(element) }
            } else {
                try accumulator.add(value)
            }
        }
        return try accumulator.result()
    }

    private static func selection(_ kind: SelectionAccumulator.Kind) -> ExpressionOperator {
        ExpressionOperator(kind.parameters) { call in
            let number = try call[1]
            guard let count = number?.asExactInt64, count > 0 else {
                let code: ErrorCode = number?.isNumber != true ? 5_787_902 : number?.asExactInt64 == nil ? 5_787_903 : 5_787_908
                throw call.error(code, "a positive whole number as n", got: number)
            }
            let accumulator = SelectionAccumulator(kind, count: Int(count), collator: call.collator)
            for element in try call.array(call[0], else: 5_788_200) { try accumulator.add(element) }
            return accumulator.result()
        }
    }

    private static func parsePercentile(_ name: String, _ operand: Value, _ parser: ExpressionParser) throws -> ExpressionNode {
        let (input, ranks) = try PercentileAccumulator.parse(name, operand, parser)
        return try parser.call(name, [input]) { try summarize($0, PercentileAccumulator(ranks)) }
    }
}
