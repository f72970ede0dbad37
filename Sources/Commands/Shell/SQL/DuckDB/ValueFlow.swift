// SPDX-License-Identifier: Apache-2.0

/// Follows the values of some columns through DuckDB's syntax tree, to find out whether the answer depends on their order.
///
/// It goes by names, without scopes. So it may take other values for theirs, but it loses none.
struct ValueFlow {
    /// What an expression has of those values.
    enum Form: Comparable {
        case none
        /// They are without their keys, perhaps within a list or a struct.
        case plain
        /// It is a record of `OrderKey`.
        case keyed
    }

    /// These return one of their first arguments, by its order or by that of the second.
    private static let extremes: Set<String> = ["min", "max", "arg_min", "arg_max", "argmin", "argmax", "min_by", "max_by"]
    /// These return one of their first arguments, and look at no order.
    private static let choices: Set<String> = [
        "first", "last", "any_value", "arbitrary", "mode", "lag", "lead", "first_value", "last_value", "nth_value",
    ]
    /// A function with one of these in its name orders its arguments.
    private static let orderingParts: [String] = ["sort", "grade", "min", "max", "median", "quantile", "percentile", "histogram"]
    /// A function with one of these in its name may return its arguments, alone or within a composed value.
    private static let passingParts: [String] = ["row", "list", "array", "struct", "map", "nullif", "if"]
    private static let counts: Set<String> = ["count", "approx_count_distinct", "len", "length", "array_length", "cardinality"]

    private(set) var isOrdered: Bool = false
    /// Whether the records can stand for the values throughout.
    private(set) var isExact: Bool = true
    /// The strings that must become records, by their offsets in the query.
    private(set) var constants: [Int: String] = [:]
    /// The offsets of the names and calls whose records must become values again.
    private(set) var operands: Set<Int> = []
    /// The columns, fields and aliases that may have those values, in folded case.
    private(set) var names: [String: Form]
    /// The columns of other types that have one of the names, each after its table's alias.
    private let namesakes: Set<[String]>
    /// That of `*`.
    private let widest: Form
    /// The aliases of tables, which stand for whole rows.
    private var relations: Set<String> = []

    /// - Parameter names: the columns and fields, in folded case.
    init(of names: [String: Form], besides namesakes: Set<[String]> = [], in statement: JSONTree) {
        self.names = names
        self.namesakes = namesakes
        widest = names.values.max() ?? .none
        // An alias may be used before the place that defines it.
        var known: ([String: Form], Set<String>)
        repeat {
            known = (self.names, relations)
            (constants, operands, isExact) = ([:], [], true)
            visit(statement)
        } while known != (self.names, relations)
    }

    @discardableResult
    private mutating func visit(_ node: JSONTree) -> Form {
        guard let kind = node["class"].text else { return visitClause(node) }
        let form = visitExpression(node, of: kind)
        if let alias = node["alias"].text { note(alias, as: form) }
        return form
    }

    private mutating func note(_ name: String, as form: Form) {
        guard form != .none else { return }
        let earlier = names[name.foldingCase] ?? form
        if earlier != form { isExact = false }
        names[name.foldingCase] = max(earlier, form)
    }

    private mutating func visit(all nodes: [JSONTree]) -> [Form] { nodes.map { visit($0) } }

    private mutating func order(by form: Form) {
        if form != .none { isOrdered = true }
        if form == .plain { isExact = false }
    }

    // MARK: Clauses

    private mutating func visitClause(_ node: JSONTree) -> Form {
        if node["type"].text?.hasSuffix("_NODE") == true { return visitQuery(node).max() ?? .none }
        let inner = visit(all: node.children).max() ?? .none
        if !node["null_order"].isNull { order(by: inner) }
        if node["ref_type"].text == "ASOF", let last = node["using_columns"].texts.last {
            order(by: names[last.foldingCase] ?? .none)
        }
        let form = node["type"].text == "BASE_TABLE" ? widest : inner
        for alias in node["column_name_alias"].texts + node["aliases"].texts { note(alias, as: form) }
        if let alias = node["alias"].text ?? node["table_name"].text { relations.insert(alias.foldingCase) }
        if node["type"].text == "PIVOT", widest == .keyed { isExact = false }
        return inner
    }

    /// Returns the form of each selector.
    private mutating func visitQuery(_ node: JSONTree) -> [Form] {
        var forms: [Form] = []
        if node["type"].text == "SELECT_NODE" {
            forms = visit(all: node["select_list"].elements)
        } else {
            let sides = (node["children"].elements + [node["left"], node["right"]]).filter { !$0.isNull }.map { visitQuery($0) }
            forms = sides.first ?? []
            // A union of a record and a text would turn the record into text.
            if sides.contains(where: { $0 != forms }), sides.joined().contains(.keyed) { isExact = false }
            if sides.contains(where: { $0 != forms }) { forms = [sides.joined().max() ?? .none] }
        }
        for member in node.members where !["select_list", "children", "left", "right", "modifiers"].contains(member.name) {
            visit(member.value)
        }
        let selectors = node["select_list"].elements
        let hasPlaces = !selectors.isEmpty && !selectors.contains { $0["class"].text == "STAR" }
        for modifier in node["modifiers"].elements {
            for member in modifier.members where member.name != "orders" { visit(member.value) }
            for key in modifier["orders"].elements.map({ $0["expression"] }) {
                if let place = QuerySyntax.count(key), hasPlaces, forms.indices.contains(place - 1) {
                    order(by: forms[place - 1])
                } else if ["CONSTANT", "STAR", "POSITIONAL_REFERENCE"].contains(key["class"].text) {
                    order(by: forms.max() ?? .none)
                } else {
                    order(by: visit(key))
                }
            }
        }
        return forms
    }

    // MARK: Expressions

    private mutating func visitExpression(_ node: JSONTree, of kind: String) -> Form {
        let type = node["type"].text ?? ""
        switch kind {
        case "CONSTANT": return .none
        case "COLUMN_REF":
            let path = node["column_names"].texts.map(\.foldingCase)
            guard let name = path.last, !namesakes.contains(Array(path.suffix(2))) else { return .none }
            guard names[name] == nil, isAutomatic(name) else { return names[name] ?? .none }
            isExact = false
            return .plain
        case "STAR", "POSITIONAL_REFERENCE":
            visitMembers(of: node, except: ["replace_list"])
            for entry in node["replace_list"].elements { note(entry["key"].text ?? "", as: visit(entry["value"])) }
            for entry in node["rename_list"].elements {
                note(entry["value"].text ?? "", as: names[entry["key"]["column"].text?.foldingCase ?? ""] ?? .none)
            }
            return widest
        case "COMPARISON": compare([node["left"], node["right"]], by: type)
        case "BETWEEN": compare([node["input"], node["lower"], node["upper"]], by: "THAN")
        case "OPERATOR" where type.hasSuffix("_IN"): compare(node["children"].elements, by: type)
        case "OPERATOR" where type.hasSuffix("_NULL"): visitMembers(of: node)
        case "OPERATOR" where type == "OPERATOR_COALESCE": return unite(node["children"].elements)
        case "CASE":
            let checks = node["case_checks"].elements
            for check in checks { visit(check["when_expr"]) }
            return unite(checks.map { $0["then_expr"] } + [node["else_expr"]])
        case "SUBQUERY": return visitSubquery(node)
        case "FUNCTION", "WINDOW": return visitCall(node)
        case "CAST":
            let form = release(node["child"])
            return form == .none || node.json.foldingCase.contains("\"uuid\"") ? form : .none
        default: return node.children.flatMap { $0["class"].isNull ? $0.children : [$0] }.map { release($0) }.max() ?? .none
        }
        return .none
    }

    /// Whether DuckDB may have made this name up for one of the values, as it does with `max(ip)`, `ip_1`, `col0` and `unnest`.
    private func isAutomatic(_ name: String) -> Bool {
        func isNumbered(_ stem: String) -> Bool {
            name.count > stem.count && name.hasPrefix(stem) && name.dropFirst(stem.count).allSatisfy(\.isNumber)
        }
        let words = name.split { !$0.isLetter && !$0.isNumber && $0 != "_" }
        return name == "unnest" || isNumbered("col") || words.contains { names[String($0)] != nil }
            || names.keys.contains { isNumbered($0 + "_") }
    }

    private mutating func visitMembers(of node: JSONTree, except skipped: [String] = []) {
        for member in node.members where !skipped.contains(member.name) { visit(member.value) }
    }

    private mutating func visitSubquery(_ node: JSONTree) -> Form {
        let inner = visit(node["subquery"])
        guard !node["child"].isNull else { return node["subquery_type"].text == "SCALAR" ? inner : .none }
        let outer = inner == .keyed ? unite([node["child"]], with: inner) : release(node["child"])
        if inner == .keyed, outer != .keyed { isExact = false }
        if node["comparison_type"].text?.contains("THAN") == true { order(by: max(inner, outer)) }
        return .none
    }

    private mutating func visitCall(_ node: JSONTree) -> Form {
        let name = node["function_name"].text?.foldingCase ?? ""
        // DuckDB 2 has `arguments`, and DuckDB 1 `children`.
        let arguments = node["children"].elements + node["arguments"].elements.map { $0["expression"] }
        visitMembers(of: node, except: ["children", "arguments"])
        if name == "greatest" || name == "least" {
            let form = unite(arguments)
            order(by: form)
            return form
        }
        if Self.extremes.contains(name) || Self.choices.contains(name) {
            let forms = visit(all: arguments)
            if Self.extremes.contains(name) { order(by: (name.count == 3 ? forms.first : forms.dropFirst().first) ?? .none) }
            // With a count, these return a list.
            if Self.extremes.contains(name), forms.count > (name.count == 3 ? 1 : 2), forms[0] == .keyed { isExact = false }
            return forms.first ?? .none
        }
        let before = visit(all: arguments)
        guard name != "count" else { return .none }
        let form = zip(arguments, before).map { release($0, of: $1) }.max() ?? .none
        if Self.orderingParts.contains(where: { name.contains($0) }) { order(by: form) }
        let passes = before.contains(.plain) || Self.passingParts.contains { name.contains($0) }
        return passes && !Self.counts.contains(name) ? form : .none
    }

    private mutating func compare(_ nodes: [JSONTree], by comparison: String) {
        let form = unite(nodes)
        if comparison.contains("THAN") { order(by: form) }
    }

    /// Gives one form to operands that must have one type. They stay records if the others are constants.
    private mutating func unite(_ nodes: [JSONTree], with other: Form = .none) -> Form {
        let forms = visit(all: nodes)
        guard (forms + [other]).contains(.keyed) else { return forms.max() ?? .none }
        var strings: [Int: String] = [:]
        for (node, form) in zip(nodes, forms) where form != .keyed {
            let constant = node["class"].text == "CAST" ? node["child"] : node
            // In `UUID '…'`, only the type has an offset.
            if case .string(let text) = QuerySyntax.literal(constant),
                let offset = Self.offset(of: constant) ?? Self.offset(of: node)
            {
                strings[offset] = text
            } else if node["class"].text != "CONSTANT" {
                return zip(nodes, forms).map { release($0, of: $1) }.max() ?? .none
            }
        }
        constants.merge(strings) { first, _ in first }
        return .keyed
    }

    private mutating func release(_ node: JSONTree) -> Form { release(node, of: visit(node)) }

    /// Notes that an operand must be the value itself, and no record.
    private mutating func release(_ node: JSONTree, of form: Form) -> Form {
        let path = node["column_names"].texts.map(\.foldingCase)
        if form == .none, widest == .keyed, path.count == 1, relations.contains(path[0]) { isExact = false }
        guard form == .keyed else { return form }
        if ["COLUMN_REF", "FUNCTION"].contains(node["class"].text), let offset = Self.offset(of: node) {
            operands.insert(offset)
        } else {
            isExact = false
        }
        return .plain
    }

    private static func offset(of node: JSONTree) -> Int? { node["query_location"].text.flatMap { Int($0) } }
}
