// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Model

/// Writes restrictions as CQL, with the values of a request in place of markers and calls.
struct RestrictionText {
    /// The longest value that is shown whole, in Unicode scalars.
    private static let valueLengthMax: Int = 100

    let bindings: Bindings

    /// A value as a literal.
    static func literal(_ value: [UInt8]?, _ type: CQLType) -> String {
        let text: String = value?.withView { type.literal($0) } ?? "null"
        return text.unicodeScalars.count > valueLengthMax ? String(text.unicodeScalars.prefix(valueLengthMax)) + "…" : text
    }

    static func name(_ column: ColumnSchema) -> String { CQLIdentifier.quotedIfNeeded(column.name) }

    /// The restrictions on clustering columns that select rows by key.
    func clustering(_ restrictions: Restrictions) throws(CQLError) -> String {
        var parts: [String] = []
        for choice in restrictions.clustering { parts.append(try text(choice.choice, of: choice.columns, signs: ("=", "IN"))) }
        for slice in restrictions.slices {
            switch slice.test {
            case .noneOf(let choice): parts.append(try text(choice, of: slice.columns, signs: ("!=", "NOT IN")))
            case .compare(let comparison, let expressions):
                var values: [String] = []
                for (expression, column) in zip(expressions, slice.columns) { values.append(try value(expression, column.type)) }
                parts.append("\(Self.tuple(slice.columns.map(Self.name))) \(comparison.sign) \(Self.tuple(values))")
            }
        }
        return parts.joined(separator: " AND ")
    }

    private func text(
        _ choice: ValueChoice,
        of columns: [ColumnSchema],
        signs: (one: String, many: String)
    ) throws(CQLError) -> String {
        let values: [[[UInt8]]] = try choice.values(columns, bindings)
        let texts: [String] = values.prefix(PlanStep.listedMax).map { value in
            Self.tuple(zip(value, columns).map { Self.literal($0, $1.type) })
        }
        let operand: String = texts.count == 1 ? "\(signs.one) \(texts[0])" : "\(signs.many) \(Self.list(texts, of: values.count))"
        return "\(Self.tuple(columns.map(Self.name))) \(operand)"
    }

    func text(of filters: [Filter]) throws(CQLError) -> String { try filters.map(text).joined(separator: " AND ") }

    func value(_ expression: Expression, _ type: CQLType) throws(CQLError) -> String {
        let evaluated: Evaluated = try expression.evaluate(bindings)
        return evaluated.isUnset ? "unset" : Self.literal(evaluated.array, type)
    }

    private func text(_ filter: Filter) throws(CQLError) -> String {
        let (name, type): (String, CQLType) = (Self.name(filter.column), filter.column.type)
        switch filter.test {
        case .equal(let operand): return "\(name) = \(try value(operand, type))"
        case .notEqual(let operand): return "\(name) != \(try value(operand, type))"
        case .compare(let comparison, let operand): return "\(name) \(comparison.sign) \(try value(operand, type))"
        case .in(let operands): return "\(name) IN \(try values(operands, type))"
        case .notIn(let operands) where operands.count == 1: return "\(name) != \(try value(operands[0], type))"
        case .notInList(let list): return "\(name) NOT IN \(try value(list, .list(type, frozen: true)))"
        case .notContains(let operand): return "\(name) NOT CONTAINS \(try value(operand, type.indexedType(.values)))"
        case .notContainsKey(let operand): return "\(name) NOT CONTAINS KEY \(try value(operand, type.indexedType(.keys)))"
        case .notIn(let operands): return "\(name) NOT IN \(try values(operands, type))"
        case .inList(let list): return "\(name) IN \(try value(list, .list(type, frozen: true)))"
        case .contains(let operand): return "\(name) CONTAINS \(try value(operand, type.indexedType(.values)))"
        case .containsKey(let operand): return "\(name) CONTAINS KEY \(try value(operand, type.indexedType(.keys)))"
        case .like(let pattern): return "\(name) LIKE \(try value(pattern, .text))"
        case .words(let words, _): return "\(name) : \(try value(words, .text))"
        case .element(let key, let comparison, let operand):
            let (part, partType): (String, CQLType) = try self.part(key, of: filter.column)
            return "\(part) \(comparison?.sign ?? "=") \(try value(operand, partType))"
        case .elementIn(let key, let operands, let isNegated):
            let (part, partType): (String, CQLType) = try self.part(key, of: filter.column)
            if isNegated, operands.count == 1 { return "\(part) != \(try value(operands[0], partType))" }
            return "\(part) \(isNegated ? "NOT IN" : "IN") \(try values(operands, partType))"
        case .elementInList(let key, let list):
            let (part, partType): (String, CQLType) = try self.part(key, of: filter.column)
            return "\(part) IN \(try value(list, .list(partType, frozen: true)))"
        }
    }

    /// `m[k]`, `l[i]` or `u.f`, and its type.
    private func part(_ key: Expression, of column: ColumnSchema) throws(CQLError) -> (String, CQLType) {
        let name: String = Self.name(column)
        switch column.type {
        case .userDefined(let type, _):
            let path: [UInt8]? = try key.evaluate(bindings).array
            guard let place = type.fields.indices.first(where: { UserType.path(ofField: $0) == path }) else { return (name, .blob) }
            return ("\(name).\(CQLIdentifier.quotedIfNeeded(type.fields[place].name))", type.fields[place].type)
        case .map(let keyType, let valueType, _): return ("\(name)[\(try value(key, keyType))]", valueType)
        default: return ("\(name)[\(try value(key, .int))]", column.type.indexedType(.values))
        }
    }

    private func values(_ expressions: [Expression], _ type: CQLType) throws(CQLError) -> String {
        var texts: [String] = []
        for expression in expressions.prefix(PlanStep.listedMax) { texts.append(try value(expression, type)) }
        return Self.list(texts, of: expressions.count)
    }

    private static func list(_ shown: [String], of count: Int) -> String {
        "(" + (shown + (count > shown.count ? ["… \(count - shown.count) more"] : [])).joined(separator: ", ") + ")"
    }

    private static func tuple(_ texts: [String]) -> String { texts.count == 1 ? texts[0] : list(texts, of: texts.count) }
}
