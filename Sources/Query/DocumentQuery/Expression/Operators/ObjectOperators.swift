// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes

/// Operators on documents and on values of any type.
enum ObjectOperators {
    static let table: ExpressionOperator.Table = [
        "$literal": ExpressionOperator(parse: parseLiteral),
        "$const": ExpressionOperator(parse: parseLiteral),
        "$getField": ExpressionOperator(parse: parseGetField),
        "$setField": setField(["field": 4_161_102, "value": 4_161_103, "input": 4_161_109]),
        "$unsetField": setField(["field": 4_161_102, "input": 4_161_109]),
        "$objectToArray": ExpressionOperator(1, toArray),
        "$arrayToObject": ExpressionOperator(1, fromArray),
        "$bsonSize": ExpressionOperator(1, documentSize),
        "$binarySize": ExpressionOperator(1, binarySize),
        "$toHashedIndexKey": ExpressionOperator(parse: HashedKey.parse),
        "$type": ExpressionOperator(1, typeName),
        "$isNumber": ExpressionOperator(1, isNumber),
        "$meta": ExpressionOperator(parse: Metadata.parse),
        "$function": ExpressionOperator(parse: refuseJavaScript),
    ]

    static func javaScriptError(_ name: String) -> DocumentError {
        DocumentError(31264, "\(name) is not supported: Tholos runs no JavaScript; use aggregation operators")
    }

    private static func refuseJavaScript(_ name: String, _: Value, _: ExpressionParser) throws -> ExpressionNode {
        throw javaScriptError(name)
    }

    private static func parseLiteral(_: String, _ operand: Value, _: ExpressionParser) throws -> ExpressionNode {
        try ValueLimits.checkLiteral(operand)
        return .literal(operand)
    }

    private static func parseGetField(_ name: String, _ operand: Value, _ parser: ExpressionParser) throws -> ExpressionNode {
        let isShort = operand.asDocument.map { $0.first?.name.startsWithDollar == true } ?? true
        let parameters = Parameters(["field": 3_041_702, "input": 3_041_703], notDocument: 3_041_702, unknown: 3_041_701)
        return try ExpressionOperator(parameters, getField).parse(
            name,
            isShort ? ["field": operand, "input": "$$CURRENT"] : operand,
            parser
        )
    }

    private static func getField(_ call: Call) throws -> Value? {
        let name = try call.string(call[0], else: 3_041_704)
        guard let input = try call[1] else { return nil }
        return input.isNullish ? .null : input.asDocument?[name]
    }

    private static func setField(_ fields: KeyValuePairs<String, ErrorCode?>) -> ExpressionOperator {
        let parameters = Parameters(fields, notDocument: 4_161_100, unknown: 4_161_101)
        return ExpressionOperator(parse: { name, operand, parser in
            let given = try parameters.read(operand, of: name)
            let field = try fieldName(given[0] ?? .null, of: name)
            return try parser.call(name, given.dropFirst().reversed().map { try $0.map(parser.parse) }) { call in
                guard let input = try call[0].nonNull else { return .null }
                return .document(try ValueLimits.checked(call.document(input, else: 4_161_105).settingField(field, to: call[1])))
            }
        })
    }

    private static func fieldName(_ given: Value, of name: String) throws -> String {
        func invalid(_ code: ErrorCode) -> DocumentError {
            DocumentError(code, name, needs: "a constant string without NUL as its field", got: given)
        }
        if given.asString?.startsWithDollar == true { throw invalid(4_161_108) }
        let literal = given.asDocument.flatMap { $0["$literal"] ?? $0["$const"] }
        if literal == nil, given.asDocument?.isEmpty == false || given.type == .array { throw invalid(4_161_106) }
        guard let field = (literal ?? given).asString else { throw invalid(4_161_107) }
        guard !field.utf8.contains(0) else { throw invalid(9_534_700) }
        return field
    }

    private static func toArray(_ call: Call) throws -> Value? {
        guard let input = try call[0].nonNull else { return .null }
        var pairs = BoundedArray()
        for field in try call.document(input, else: 40390) { try pairs.append(["k": .string(field.name), "v": field.value]) }
        return pairs.value
    }

    private static func fromArray(_ call: Call) throws -> Value? {
        guard let input = try call[0].nonNull else { return .null }
        let elements = try call.array(input, else: 40386)
        let hasPairs = elements.first?.type == .array
        if let first = elements.first, !hasPairs, first.type != .document { throw call.error(40398, "pairs or {k, v}", got: first) }
        try allocate(160 * elements.count)
        var merged = MergedDocument()
        for element in elements {
            let (key, value) = try hasPairs ? pair(element, call) : keyAndValue(element, call)
            let name = try call.string(key, else: hasPairs ? 40395 : 40394)
            if name.utf8.contains(0) { throw call.error(hasPairs ? 4_940_400 : 4_940_401, "keys without NUL", got: key) }
            try merged.set(name, to: value)
        }
        try allocate(merged.size)
        return .document(try merged.document())
    }

    private static func pair(_ element: Value, _ call: Call) throws -> (Value, Value) {
        let pair = try call.array(element, else: 40396)
        guard pair.count == 2 else { throw call.error(40397, "arrays of two elements", got: element) }
        return (pair[0], pair[1])
    }

    private static func keyAndValue(_ element: Value, _ call: Call) throws -> (Value, Value) {
        let fields = try call.document(element, else: 40391)
        guard fields.count(where: { _ in true }) == 2 else { throw call.error(40392, "documents of two fields", got: element) }
        guard let key = fields["k"], let value = fields["v"] else { throw call.error(40393, "the fields k and v", got: element) }
        return (key, value)
    }

    private static func documentSize(_ call: Call) throws -> Value? {
        try call[0].nonNull.map { .integer(try call.document($0, else: 31393).size) } ?? .null
    }

    private static func binarySize(_ call: Call) throws -> Value? {
        guard let input = try call[0].nonNull else { return .null }
        if case .binary(_, let bytes) = input { return .integer(bytes.count) }
        return .integer(try input.asIllFormedString?.count ?? call.string(input, else: 51276).utf8.count)
    }

    private static func typeName(_ call: Call) throws -> Value? { .string(try call[0]?.type.name ?? "missing") }

    private static func isNumber(_ call: Call) throws -> Value? { .bool(try call[0]?.isNumber == true) }
}

/// Builds a document in which a later value of a field replaces the earlier one in its place.
struct MergedDocument {
    private var positions: [[UInt8]: Int] = [:]
    private var fields: [(name: String, value: Value, size: Int)] = []
    private(set) var size = 0

    mutating func set(_ name: String, to value: Value) throws {
        let field = (name: name, value: value, size: name.utf8.count + (try ValueLimits.size(of: value)))
        try charge(32 + field.size / 16)
        if let index = positions[Array(name.utf8)] {
            size -= fields[index].size
            fields[index] = field
        } else {
            positions[Array(name.utf8)] = fields.count
            fields.append(field)
        }
        size += field.size
        try ValueLimits.checkTotalSize(size)
    }

    func document() throws -> Document { try ValueLimits.checked(Document(fields.lazy.map { ($0.name, $0.value) })) }
}
