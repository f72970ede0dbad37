// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// How an operator's operand is parsed, and the function that computes it.
///
/// To add an operator, write its function and add one line to the table of its family.
struct ExpressionOperator: Sendable {
    typealias Parse = @Sendable (_ name: String, _ operand: Value, ExpressionParser) throws -> ExpressionNode
    typealias Table = [String: ExpressionOperator]

    static let all: Table = [
        LogicOperators.table, ArithmeticOperators.table, MathOperators.table, StringOperators.table, RegexOperators.table,
        ArrayOperators.table, VariableOperators.table, SetOperators.table, ObjectOperators.table, SummaryOperators.table,
        ConversionOperators.table, DateOperators.table, DateArithmetic.table,
    ].reduce(into: Table()) { $0.merge($1) { first, _ in first } }

    let parse: Parse

    /// An operator with a syntax of its own.
    init(parse: @escaping Parse) { self.parse = parse }

    /// An operator that takes an array of arguments, or one argument without the array.
    init(_ counts: ClosedRange<Int>, wrongCount: ErrorCode? = nil, _ function: @escaping Call.Function) {
        parse = { name, operand, parser in
            let arguments = try (operand.asArray ?? [operand]).map(parser.parse)
            guard counts.contains(arguments.count) else {
                let (low, high) = (counts.lowerBound, counts.upperBound)
                let wanted = low == high ? "\(low)" : high == .max ? "at least \(low)" : "\(low) to \(high)"
                let code = wrongCount ?? (low == high ? 16020 : 28667)
                throw DocumentError(code, "wrong number of arguments for \(name): expected \(wanted), got \(arguments.count)")
            }
            return try parser.call(name, arguments, function)
        }
    }

    init(_ count: Int, _ function: @escaping Call.Function) { self.init(count...count, function) }

    init(variadic function: @escaping Call.Function) { self.init(0...Int.max, function) }

    /// An operator that takes a document.
    ///
    /// The function gets the arguments in the order of `parameters`.
    init(_ parameters: Parameters, _ function: @escaping Call.Function) {
        parse = { name, operand, parser in
            try parser.call(name, parameters.read(operand, of: name).map { try $0.map(parser.parse) }, function)
        }
    }
}

/// The named arguments of an operator or a stage, with MongoDB's error codes for each mistake.
struct Parameters: Sendable {
    private let fields: [(name: String, missing: ErrorCode?)]
    private let notDocument: ErrorCode
    private let unknown: ErrorCode

    /// Each field comes with the code for its absence, or nil if it is optional.
    init(_ fields: KeyValuePairs<String, ErrorCode?>, notDocument: ErrorCode, unknown: ErrorCode) {
        self.fields = fields.map { ($0.key, $0.value) }
        self.notDocument = notDocument
        self.unknown = unknown
    }

    /// The arguments in the order of the fields.
    func read(_ operand: Value, of name: String) throws -> [Value?] {
        guard let document = operand.asDocument else {
            throw DocumentError(notDocument, name, needs: "a document", got: operand)
        }
        var values = [Value?](repeating: nil, count: fields.count)
        for field in document {
            guard let index = fields.firstIndex(where: { $0.name == field.name }) else {
                let known = fields.map(\.name).joined(separator: ", ")
                throw DocumentError(unknown, "\(name) has no argument \(field.name.excerpt); it takes \(known)")
            }
            values[index] = field.value
        }
        for (field, value) in zip(fields, values) where value == nil {
            if let code = field.missing { throw DocumentError(code, "\(name) needs the argument \(field.name)") }
        }
        return values
    }
}
