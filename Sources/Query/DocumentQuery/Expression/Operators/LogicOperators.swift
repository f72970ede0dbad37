// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// Comparisons, boolean operators and conditions.
enum LogicOperators {
    static let table: ExpressionOperator.Table = [
        "$cmp": ExpressionOperator(2, threeWay),
        "$eq": comparison(holdsFor: 0...0),
        "$ne": ExpressionOperator(2, differs),
        "$gt": comparison(holdsFor: 1...1),
        "$gte": comparison(holdsFor: 0...1),
        "$lt": comparison(holdsFor: -1 ... -1),
        "$lte": comparison(holdsFor: -1...0),
        "$and": connective(decidedBy: false),
        "$or": connective(decidedBy: true),
        "$not": ExpressionOperator(1, not),
        "$cond": ExpressionOperator(parse: parseCondition),
        "$ifNull": ExpressionOperator(2...Int.max, wrongCount: 1_257_300, ifNull),
        "$switch": ExpressionOperator(parse: parseSwitch),
    ]

    /// A missing value sorts as undefined does, below null.
    private static func order(_ call: Call) throws -> Int {
        try (call[0] ?? .undefined).meteredCompare(call[1] ?? .undefined, collator: call.collator).signum()
    }

    private static func comparison(holdsFor orders: ClosedRange<Int>) -> ExpressionOperator {
        ExpressionOperator(2) { .bool(orders.contains(try order($0))) }
    }

    private static func threeWay(_ call: Call) throws -> Value? { .integer(try order(call)) }

    private static func differs(_ call: Call) throws -> Value? { .bool(try order(call) != 0) }

    /// `$and` and `$or`.
    ///
    /// A constant that decides the result spares the other arguments, wherever it stands.
    private static func connective(decidedBy decisive: Bool) -> ExpressionOperator {
        ExpressionOperator(parse: { name, operand, parser in
            let arguments = try (operand.asArray ?? [operand]).map(parser.parse)
            if arguments.contains(where: { $0.isLiteral && $0.constant.isTruthy == decisive }) { return .literal(.bool(decisive)) }
            return try parser.call(name, arguments) { call in
                .bool(try (0..<call.count).contains { try call[$0].isTruthy == decisive } == decisive)
            }
        })
    }

    private static func not(_ call: Call) throws -> Value? { .bool(try !call[0].isTruthy) }

    private static func ifNull(_ call: Call) throws -> Value? {
        for index in 0..<call.count - 1 {
            if let value = try call[index].nonNull { return value }
        }
        return try call[call.count - 1]
    }

    private static func parseCondition(_ name: String, _ operand: Value, _ parser: ExpressionParser) throws -> ExpressionNode {
        let parameters = Parameters(["if": 17080, "then": 17081, "else": 17082], notDocument: 16020, unknown: 17083)
        let form = operand.type == .document ? ExpressionOperator(parameters, choose) : ExpressionOperator(3, choose)
        return try form.parse(name, operand, parser)
    }

    private static func parseSwitch(_ name: String, _ operand: Value, _ parser: ExpressionParser) throws -> ExpressionNode {
        let given = try Parameters(["branches": 40068, "default": nil], notDocument: 40060, unknown: 40067).read(operand, of: name)
        guard let branches = given[0]?.asArray else { throw DocumentError(40061, name, needs: "an array", got: given[0]) }
        guard !branches.isEmpty else { throw DocumentError(40068, "$switch needs at least one branch") }
        let branch = Parameters(["case": 40064, "then": 40065], notDocument: 40062, unknown: 40063)
        let values = try branches.flatMap { try branch.read($0, of: "a branch of $switch") } + [given[1]]
        let arguments = try values.map { try $0.map(parser.parse) }
        let cases = branches.indices.map { arguments[2 * $0] }
        if given[1] == nil, cases.allSatisfy({ $0?.isLiteral == true && $0?.constant?.isTruthy != true }) {
            throw DocumentError(40069, "no branch of $switch can match, and it has no default")
        }
        return try parser.call(name, arguments, choose)
    }

    /// The arguments are pairs of a condition and a result, then the default.
    private static func choose(_ call: Call) throws -> Value? {
        for index in stride(from: 0, to: call.count - 1, by: 2) where try call[index].isTruthy { return try call[index + 1] }
        guard call.has(call.count - 1) else { throw DocumentError(40066, "no branch of $switch matches, and it has no default") }
        return try call[call.count - 1]
    }
}
