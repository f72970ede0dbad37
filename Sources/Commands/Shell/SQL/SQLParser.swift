// SPDX-License-Identifier: Apache-2.0

/// Parses the part of SQL that `SQLTranslation` knows. Names and strings are quoted as in CQL.
struct SQLParser {
    /// Keeps the stack small, and the filter within the nesting that a document may have.
    private static let depthMax: Int = 16

    private var words: ArraySlice<StatementWord>

    static func parse(_ words: [StatementWord]) throws -> SQLSelect {
        var parser = SQLParser(words: words[...])
        return try parser.select()
    }

    private mutating func select() throws -> SQLSelect {
        var select = SQLSelect()
        try expect("SELECT")
        select.isDistinct = take("DISTINCT")
        if !take("*") { select.selectors = try list(",") { (try $0.term(), try $0.alias()) } }
        try expect("FROM")
        select.table = try list(".") { try $0.name() }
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

    private mutating func term() throws -> SQLSelect.Term {
        let first = try name()
        guard take("(") else { return .name(first) }
        guard let function = SQLSelect.Function(rawValue: first) else { throw SQLSelect.Unsupported() }
        if function == .count, take("*", ")") || take("1", ")") { return .countRows }
        let isDistinct = function == .count && take("DISTINCT")
        let column = try name()
        try expect(")")
        return isDistinct ? .countDistinct(column) : .aggregate(function, column)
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
        .any(try list("OR") { .all(try $0.list("AND") { try $0.factor(depth: depth) }) })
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
        if take("<", ">") || take("!", "=") { return .not(.test(subject, .oneOf([try literal()]))) }
        if take("=") { return .test(subject, .oneOf([try literal()])) }
        if take("<") { return .test(subject, .compare(take("=") ? .lessOrEqual : .less, try literal())) }
        if take(">") { return .test(subject, .compare(take("=") ? .greaterOrEqual : .greater, try literal())) }
        guard take("NOT") else { return try membership(of: subject) ?? .test(subject, .oneOf([.boolean(true)])) }
        guard let inner = try membership(of: subject) else { throw SQLSelect.Unsupported() }
        return .not(inner)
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

    private mutating func name() throws -> String {
        guard let word = words.popFirst(), word.isName else { throw SQLSelect.Unsupported() }
        let isLiteral = word.text.first?.isNumber == true || ["NULL", "TRUE", "FALSE"].contains(where: word.matches)
        guard word.kind == .quotedName || !isLiteral else { throw SQLSelect.Unsupported() }
        return word.name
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
