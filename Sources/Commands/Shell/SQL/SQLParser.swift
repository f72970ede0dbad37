// SPDX-License-Identifier: Apache-2.0

/// Parses the part of SQL that `SQLTranslation` knows. Names and strings are quoted as in CQL.
struct SQLParser {
    /// Keeps the stack small, and the filter within the nesting that a document may have.
    private static let depthMax: Int = 16
    private static let callDepthMax: Int = 5
    /// The keywords that may follow a table's name, and so are not its alias.
    private static let clauses: [String] = ["WHERE", "GROUP", "HAVING", "ORDER", "LIMIT", "OFFSET", "ALLOW", "JOIN", "UNION"]

    private var words: ArraySlice<StatementWord>
    private let keepsCase: Bool

    /// With `keepsCase`, unquoted columns stay as they were typed, as the fields of a collection need.
    static func parse(_ words: [StatementWord], keepsCase: Bool = false) throws -> SQLSelect {
        var parser = SQLParser(words: words[...], keepsCase: keepsCase)
        return try parser.select()
    }

    private mutating func select() throws -> SQLSelect {
        var select = SQLSelect()
        try expect("SELECT")
        // That is CQL's form, and not a column with an alias.
        guard !take("JSON") else { throw SQLSelect.Unsupported() }
        select.isDistinct = take("DISTINCT")
        if !take("*") { select.selectors = try list(",") { (try $0.term(), try $0.alias()) } }
        try expect("FROM")
        select.table = try list(".") { try $0.name() }
        if let next = words.first, !Self.clauses.contains(where: next.matches) { select.tableAlias = try alias() }
        if take("WHERE") { select.filter = try condition(depth: 0) }
        if take("GROUP", "BY") { select.groupBy = try list(",") { try $0.termOrPosition() } }
        if take("HAVING") { select.having = try condition(depth: 0) }
        if take("ORDER", "BY") { select.orderBy = try list(",") { try $0.ordering() } }
        if take("LIMIT") { select.limit = try integer() }
        if take("OFFSET") { select.offset = try integer() }
        _ = take("ALLOW", "FILTERING")
        guard words.isEmpty, select.limit != 0 else { throw SQLSelect.Unsupported() }
        return select
    }

    private mutating func term(depth: Int = 0) throws -> SQLSelect.Term {
        guard depth < Self.callDepthMax else { throw SQLSelect.Unsupported() }
        let first = try list(".") { try $0.name(keepsCase: $0.keepsCase) }.joined(separator: ".")
        guard take("(") else { return .name(first) }
        let call = try call(of: first.lowercased(), depth: depth + 1)
        try expect(")")
        return call
    }

    /// Parses the arguments of a function.
    private mutating func call(of function: String, depth: Int) throws -> SQLSelect.Term {
        if function == "count", take("*") || take("1") { return .countRows }
        if function == "count", take("DISTINCT") { return .countDistinct(try term(depth: depth)) }
        let argument = try term(depth: depth)
        if function == "round" { return .round(argument, digits: take(",") ? try (take("-") ? -1 : 1) * integer() : 0) }
        if function == "cast", take("AS") { return .cast(argument, type: try name()) }
        guard let aggregate = SQLSelect.Function(rawValue: function) else { throw SQLSelect.Unsupported() }
        return .aggregate(aggregate, argument)
    }

    private mutating func termOrPosition() throws -> SQLSelect.Term { isAtDigits ? .position(try integer()) : try term() }

    private mutating func alias() throws -> String? {
        guard let next = words.first, next.isName, !["FROM", "ISNULL", "NOTNULL"].contains(where: next.matches) else { return nil }
        _ = take("AS")
        return try name()
    }

    private mutating func ordering() throws -> SQLSelect.Ordering {
        SQLSelect.Ordering(
            term: try termOrPosition(),
            isDescending: !take("ASC") && take("DESC"),
            hasNullsFirst: !take("NULLS", "LAST") && take("NULLS", "FIRST")
        )
    }

    // MARK: Conditions

    private mutating func condition(depth: Int) throws -> SQLSelect.Condition {
        .either(try list("OR") { .all(try $0.list("AND") { try $0.factor(depth: depth) }) })
    }

    private mutating func factor(depth: Int) throws -> SQLSelect.Condition {
        guard depth < Self.depthMax else { throw SQLSelect.Unsupported() }
        if take("NOT") { return .not(try factor(depth: depth + 1)) }
        if take("(") {
            let inner = try condition(depth: depth + 1)
            try expect(")")
            return inner
        }
        let subject = try term()
        if take("IS", "NULL") { return .test(subject, .isNull) }
        if take("IS", "NOT", "NULL") { return .not(.test(subject, .isNull)) }
        if let comparison = comparison() {
            var ahead = self
            guard let value = try? ahead.literal() else { return .compare(subject, comparison, try term()) }
            self = ahead
            switch comparison {
            case .equal: return .test(subject, .oneOf([value]))
            case .notEqual: return .not(.test(subject, .oneOf([value])))
            default: return .test(subject, .compare(comparison, value))
            }
        }
        guard take("NOT") else { return try membership(of: subject) ?? .test(subject, .oneOf([.boolean(true)])) }
        guard let inner = try membership(of: subject) else { throw SQLSelect.Unsupported() }
        return .not(inner)
    }

    private mutating func comparison() -> SQLSelect.Comparison? {
        if take("<", ">") || take("!", "=") { return .notEqual }
        if take("<") { return take("=") ? .lessOrEqual : .less }
        if take(">") { return take("=") ? .greaterOrEqual : .greater }
        return take("=") ? .equal : nil
    }

    /// Parses `IN`, `BETWEEN` or `LIKE`, if one of them follows.
    private mutating func membership(of subject: SQLSelect.Term) throws -> SQLSelect.Condition? {
        if take("IN", "(") {
            let values = try list(",") { try $0.literal() }
            try expect(")")
            return .test(subject, .oneOf(values))
        }
        if take("BETWEEN") {
            let lower = try literal()
            try expect("AND")
            return .all([.test(subject, .compare(.greaterOrEqual, lower)), .test(subject, .compare(.lessOrEqual, try literal()))])
        }
        guard take("LIKE") else { return nil }
        guard case .string(let pattern) = try literal() else { throw SQLSelect.Unsupported() }
        return .test(subject, .like(pattern))
    }

    // MARK: Words

    private mutating func literal() throws -> SQLSelect.Literal {
        if words.first?.kind == .string { return .string(words.removeFirst().text) }
        if take("TRUE") { return .boolean(true) }
        if take("FALSE") { return .boolean(false) }
        let sign = take("-") ? "-" : ""
        let whole = try digits()
        return .number(take(".") ? "\(sign)\(whole).\(try digits())" : sign + whole)
    }

    private var isAtDigits: Bool { words.first.map { $0.kind == .bare && $0.text.allSatisfy("0123456789".contains) } ?? false }

    private mutating func digits() throws -> String {
        guard isAtDigits else { throw SQLSelect.Unsupported() }
        return words.removeFirst().text
    }

    private mutating func integer() throws -> Int {
        guard let number = Int(try digits()) else { throw SQLSelect.Unsupported() }
        return number
    }

    private mutating func name(keepsCase: Bool = false) throws -> String {
        guard let word = words.popFirst(), word.isName else { throw SQLSelect.Unsupported() }
        let isLiteral = word.text.first?.isNumber == true || ["NULL", "TRUE", "FALSE"].contains(where: word.matches)
        guard word.kind == .quotedName || !isLiteral else { throw SQLSelect.Unsupported() }
        return keepsCase ? word.text : word.name
    }

    private mutating func list<Item>(_ separator: String, _ item: (inout SQLParser) throws -> Item) throws -> [Item] {
        var items = [try item(&self)]
        while take(separator) { items.append(try item(&self)) }
        return items
    }

    /// Consumes all of these keywords or signs, or none.
    private mutating func take(_ expected: String...) -> Bool {
        guard words.starts(with: expected, by: { $0.matches($1) }) else { return false }
        words.removeFirst(expected.count)
        return true
    }

    private mutating func expect(_ word: String) throws {
        guard take(word) else { throw SQLSelect.Unsupported() }
    }
}
