// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes

/// The operators that compute a value from the whole document: `$expr` and `$sampleRate`.
enum ExpressionFilter {
    static func parse(_ parser: FilterParser, _ operand: Field) throws(DocumentError) -> FilterNode {
        try parser.require(.expressions, for: operand)
        let expression = try Expression(operand.value, context: parser.context)
        let test = DocumentTest(source: operand, implied: equalities(in: operand.value, parser.context)) {
            document throws(DocumentError) in try expression.evaluate(document)?.isTruthy ?? false
        }
        return .document(test)
    }

    static func parseSampleRate(_ parser: FilterParser, _ operand: Field) throws(DocumentError) -> FilterNode {
        try parser.require(.expressions, for: operand)
        guard let rate = operand.value.asDouble, rate >= 0, rate <= 1 else { throw operand.unexpected("a number from 0 to 1") }
        return .document(
            DocumentTest(source: operand) { [random = parser.context.randomBits] _ in Double(random() >> 11) * 0x1p-53 < rate }
        )
    }

    /// Where `{$eq: ["$path", scalar]}` holds, so does the filter `{path: scalar}`, which an index can serve.
    private static func equalities(in expression: Value, _ context: QueryContext) -> [FilterNode] {
        guard let call = expression.asDocument?.first, let arguments = call.value.asArray else { return [] }
        if call.name == "$and" { return arguments.flatMap { equalities(in: $0, context) } }
        guard call.name == "$eq", arguments.count == 2 else { return [] }
        for (reference, other) in [(arguments[0], arguments[1]), (arguments[1], arguments[0])] {
            guard let text = reference.asString?.utf8, text.starts(with: "$".utf8), !text.starts(with: "$$".utf8),
                let value = (try? Expression(other, context: context))?.constant, value.type != .array, !value.isNullish
            else { continue }
            let operand = Field.wrapping(value)
            guard let condition = try? ComparisonCondition(.equal, operand, collator: context.collator) else { continue }
            return [.field(FieldTest(Array(text.dropFirst()).withView(QueryPath.init), condition, "$eq", operand))]
        }
        return []
    }
}
