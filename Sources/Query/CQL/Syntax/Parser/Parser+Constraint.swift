// SPDX-License-Identifier: Apache-2.0

internal import Model

/// What Cassandra 6 attaches to columns and other parts of a schema: constraints, comments and security labels.
extension Parser {
    /// `CHECK a AND b`, or nothing.
    mutating func constraints() throws(SyntaxError) -> [ConstraintDefinition] {
        guard try accept(word: "check") else { return [] }
        var constraints: [ConstraintDefinition] = []
        repeat { constraints.append(try constraint()) } while try accept(.and)
        return constraints
    }

    mutating func constraint() throws(SyntaxError) -> ConstraintDefinition {
        let start: SourcePosition = position
        if try accept(.not) {
            try expect(.null)
            return ConstraintDefinition(
                name: Identifier(ColumnConstraint.Kind.notNull.rawValue, at: start),
                isCall: true,
                comparison: nil
            )
        }
        let name: Identifier = try identifier("a column, a function such as LENGTH(), or NOT NULL")
        let hasParentheses: Bool = try accept(.leftParenthesis)
        if hasParentheses { try expect(.rightParenthesis, ")") }
        guard [.equal, .notEqual, .less, .lessOrEqual, .greater, .greaterOrEqual].contains(token.kind) else {
            return ConstraintDefinition(name: name, isCall: true, comparison: nil)
        }
        return ConstraintDefinition(name: name, isCall: hasParentheses, comparison: (try comparison(), try literal()))
    }

    /// Nil if another statement comes next.
    mutating func labelStatement() throws(SyntaxError) -> LabelStatement? {
        var provider: Identifier?
        let kind: SchemaLabels.Kind
        if try accept(word: "comment") {
            kind = .comment
        } else if try accept(word: "security") {
            try expect(word: "label")
            if try accept(word: "for") { provider = try identifier("the name of a provider") }
            kind = .securityLabel
        } else {
            return nil
        }
        try expect(.on)
        let subject: LabelStatement.Subject = try labelSubject()
        try expect(.is)
        let text: String? = try accept(.null) ? nil : try string("a string or NULL")
        return LabelStatement(kind: kind, subject: subject, provider: provider, text: text)
    }

    private mutating func labelSubject() throws(SyntaxError) -> LabelStatement.Subject {
        if try accept(.keyspace) { return .keyspace(try identifier("a keyspace name")) }
        if try accept(.table) { return .table(try tableName(), column: nil) }
        if try accept(.type) { return .type(try qualifiedName("a type name"), field: nil) }
        let isColumn: Bool = try accept(word: "column")
        if !isColumn, try !accept(word: "field") { throw expected("KEYSPACE, TABLE, COLUMN, TYPE or FIELD") }
        var names: [Identifier] = [try identifier()]
        try expect(.dot, ".")
        names.append(try identifier())
        if try accept(.dot) { names.append(try identifier()) }
        let owner: QualifiedName = QualifiedName(keyspace: names.count == 3 ? names[0] : nil, name: names[names.count - 2])
        return isColumn ? .table(owner, column: names.last) : .type(owner, field: names.last)
    }
}

extension SchemaLabels.Kind {
    /// The first words of its statement.
    var title: String { self == .comment ? "COMMENT" : "SECURITY LABEL" }
}
