// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Model

/// Finds the indexes with which a SELECT would not need `ALLOW FILTERING`.
///
/// The advice is tried before it is given: the indexes are planned on a copy of the schema, and the SELECT is planned with them.
enum IndexAdvice {
    /// Each candidate copies a part of the schema.
    private static let relationsMax: Int = 16

    /// Plans a statement.
    ///
    /// If it is a SELECT that is refused until indexes are created, they are named after the error's text.
    static func plan(_ parsed: ParsedStatement, _ schema: Schema, keyspace: String?) throws(CQLError) -> Planner.Output {
        do throws(CQLError) {
            return try Planner.plan(parsed, schema, keyspace: keyspace)
        } catch {
            guard case .select(let select) = parsed.statement, !select.allowsFiltering, asksForFiltering(error),
                let table = try? schema.resolve(select.table, keyspace)
            else { throw error }
            let statements: [String] = statements(for: select, on: table, in: schema)
            guard !statements.isEmpty else { throw error }
            let subject: String = statements.count == 1 ? "This index" : "These indexes"
            throw .invalid("\(error.message). \(subject) would serve the query: \(statements.joined(separator: " "))")
        }
    }

    private static func asksForFiltering(_ error: CQLError) -> Bool {
        error.message.split(separator: " ").contains { $0.hasPrefix("FILTERING") }
    }

    /// The `CREATE INDEX` statements that are needed; none if indexes do not suffice, or the table has them already.
    static func statements(for select: SelectStatement, on table: TableSchema, in schema: Schema) -> [String] {
        guard select.relations.count <= relationsMax, !isServed(select, table, schema) else { return [] }
        var needed: [String] = select.relations.compactMap { definition(for: $0, on: table) }
        guard let all = create(needed, on: table, in: schema), isServed(select, all.table, schema) else { return [] }
        // Key columns may need none.
        for index in needed.indices.reversed() {
            var others: [String] = needed
            others.remove(at: index)
            if let fewer = create(others, on: table, in: schema), isServed(select, fewer.table, schema) { needed = others }
        }
        return create(needed, on: table, in: schema)?.statements ?? []
    }

    private static func isServed(_ select: SelectStatement, _ table: TableSchema, _ schema: Schema) -> Bool {
        var select: SelectStatement = select
        select.allowsFiltering = false
        var planner: SelectPlanner = SelectPlanner(table: table, types: UserTypes(of: table.keyspace, in: schema))
        return (try? planner.plan(select)) != nil
    }

    /// What follows the table's name in the `CREATE INDEX` for a relation.
    private static func definition(for relation: Relation, on table: TableSchema) -> String? {
        switch relation.subject {
        case .element(let name, _): return "(entries(\(CQLIdentifier.quotedIfNeeded(name.name)))) USING 'sai'"
        case .column(let identifier):
            guard let column = table.column(identifier.name) else { return nil }
            let name: String = RestrictionText.name(column)
            switch relation.operator {
            case .like: return textIndex(for: relation.operand).map { "(\(name)) USING \($0)" }
            case .containsKey: return "(keys(\(name))) USING 'sai'"
            case .contains: return "(values(\(name))) USING 'sai'"
            default: return column.type.isCollection ? "(full(\(name))) USING 'sai'" : "(\(name)) USING 'sai'"
            }
        default: return nil
        }
    }

    /// The kind of index for a LIKE pattern; nil if it has wildcards that an index would read as plain characters.
    private static func textIndex(for pattern: Relation.Operand) -> String? {
        let substrings: String = "'org.apache.cassandra.index.sasi.SASIIndex' WITH OPTIONS = {'mode': 'CONTAINS'}"
        guard case .term(let term) = pattern, case .literal(let literal) = term.form else { return substrings }
        guard let (shape, _) = LikePattern(Array(literal.text.utf8), .sql).plain else { return nil }
        return shape == .whole || shape == .prefix ? "'sai'" : substrings
    }

    /// The table with those of the indexes that can be created, and their statements; nil if there are none.
    private static func create(
        _ definitions: [String],
        on table: TableSchema,
        in schema: Schema
    ) -> (table: TableSchema, statements: [String])? {
        var schema: Schema = schema
        var result: (table: TableSchema, statements: [String]) = (table, [])
        for definition in definitions {
            let rest: String = "ON \(SchemaText.qualifiedName(table)) \(definition);"
            let planner: SchemaPlanner = SchemaPlanner(schema: schema, currentKeyspace: nil, nodeCounts: [:], now: 0)
            guard case .createIndex(let create)? = try? CQLParser.parse("CREATE CUSTOM INDEX \(rest)").statement,
                case .putTable(let changed)? = try? planner.create(create).edits.first, let index = changed.indexes.last
            else { continue }
            schema.apply(.putTable(changed), version: schema.version)
            result.table = changed
            result.statements.append("CREATE CUSTOM INDEX \(CQLIdentifier.quotedIfNeeded(index.name)) \(rest)")
        }
        return result.statements.isEmpty ? nil : result
    }
}
