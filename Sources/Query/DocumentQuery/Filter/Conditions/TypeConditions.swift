// SPDX-License-Identifier: Apache-2.0

internal import BSON

/// `$exists`.
struct ExistsCondition: FieldCondition {
    static func parse(_ clause: FilterParser.Clause) -> FilterNode {
        let node = FilterNode.field(FieldTest(clause.path, ExistsCondition(), "$exists", .wrapping(true)))
        return clause.operand.value.isTruthy ? node : .not(node)
    }

    func matches(_ field: Field) -> Bool { true }
}

/// `$type`.
struct TypeCondition: FieldCondition {
    let types: [BSONType]

    static func parse(_ clause: FilterParser.Clause) throws(DocumentError) -> FilterNode {
        try charge(16 * clause.operand.bytes.count)
        var types: [BSONType] = []
        for item in clause.operand.value.asArray ?? [clause.operand.value] {
            guard item.isNumber || item.type == .string else {
                throw clause.operand.unexpected("the name or number of a type", code: .typeMismatch)
            }
            let found = item.asString.map(Self.types(named:)) ?? BSONType.allCases.filter { item.asExactInt64 == number(of: $0) }
            guard !found.isEmpty else { throw clause.operand.unexpected("a BSON type such as \"string\" or 2") }
            types += found.filter { !types.contains($0) }
        }
        guard !types.isEmpty else { throw clause.operand.unexpected("at least one type", code: .failedToParse) }
        return clause.node(TypeCondition(types: types))
    }

    /// None for an unknown name.
    static func types(named name: String) -> [BSONType] {
        BSONType.allCases.filter { name == "number" ? $0.isNumber : $0.name == name }
    }

    private static func number(of type: BSONType) -> Int64 { Int64(Int8(bitPattern: type.rawValue)) }

    func matches(_ field: Field) -> Bool { types.contains(field.type) }

    var bounds: ValueBounds? {
        let coversBrackets = BSONType.allCases.allSatisfy { type in types.contains(type) || !types.contains { $0.rank == type.rank }
        }
        // In bounds, null also stands for a missing field, which has no type.
        return ValueBounds(types.map(ValueInterval.init(bracket:)), isExact: coversBrackets && !types.contains(.null))
    }
}
