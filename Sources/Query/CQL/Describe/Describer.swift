// SPDX-License-Identifier: Apache-2.0

package import Model

/// Answers DESCRIBE from the schema at one moment.
package struct Describer {
    /// All keyspaces that can be described, the system's too, by name.
    private let keyspaces: [String: KeyspaceSchema]
    /// The keyspace that the connection uses.
    private let currentKeyspace: String?
    private let cluster: ClusterDescription

    /// A describer of `keyspaces` for a connection that uses `currentKeyspace`.
    package init(
        keyspaces: [String: KeyspaceSchema],
        currentKeyspace: String?,
        cluster: ClusterDescription
    ) {
        self.keyspaces = keyspaces
        self.currentKeyspace = currentKeyspace
        self.cluster = cluster
    }

    /// The answer to `statement`.
    ///
    /// - Throws: `DescribeError` when what it names doesn't exist.
    package func describe(
        _ statement: DescribeStatement
    ) throws(DescribeError) -> DescribeResult {
        let internals = statement.withInternals
        switch statement.target {
        case .cluster: return describeCluster()
        case .schema(let isFull):
            let shown = sortedKeyspaces.filter {
                isFull || !SchemaText.systemKeyspaces.contains($0.name)
            }
            return .statements(shown.flatMap { elements(of: $0, internals) })
        case .keyspaces: return .names(sortedKeyspaces.map { element($0, nil) })
        case .keyspace(let name, let only):
            let keyspace = try keyspace(name?.name)
            if only { return .statements(definition(of: keyspace)) }
            return .statements(elements(of: keyspace, internals))
        case .tables:
            return .names(try shownKeyspaces().flatMap { tables(of: $0).map { element($0, nil) } })
        case .types:
            return .names(try shownKeyspaces().flatMap { types(of: $0).map { element($0, nil) } })
        case .functions, .aggregates:
            if currentKeyspace != nil { _ = try keyspace(nil) }
            return .names([])
        case .table(let name): return try describeTable(name, internals)
        case .anything(let name): return try describeAnything(name, internals)
        case .index(let name): return try describeIndex(name)
        case .materializedView(let name):
            let keyspace = try keyspace(name.keyspace?.name)
            guard let view = keyspace.tables[name.name.name], view.view != nil else {
                throw try missing("Materialized view", name)
            }
            return .statements(elements(of: view, in: keyspace, internals))
        case .type(let name):
            let keyspace = try keyspace(name.keyspace?.name)
            guard let type = keyspace.types[name.name.name] else {
                throw try missing("User defined type", name)
            }
            return .statements([element(type, SchemaText.type(type))] + labels(of: type, in: keyspace))
        case .function(let name): throw try missing("User defined function", name)
        case .aggregate(let name): throw try missing("User defined aggregate", name)
        }
    }

    // MARK: Kinds of statements

    private func describeCluster() -> DescribeResult {
        let isUsers = currentKeyspace.map { !SchemaText.systemKeyspaces.contains($0) } ?? false
        return .cluster(cluster, withRanges: isUsers)
    }

    private func describeTable(
        _ name: QualifiedName, _ internals: Bool
    ) throws(DescribeError) -> DescribeResult {
        let keyspace = try keyspace(name.keyspace?.name)
        guard let table = keyspace.tables[name.name.name], table.view == nil, !table.isHiddenFromCQL else {
            throw DescribeError(
                message: "Table '\(name.name.name)' not found in keyspace '\(keyspace.name)'" + MissingFeatures.note(onTableOf: keyspace.name))
        }
        return .statements(elements(of: table, in: keyspace, internals))
    }

    private func describeIndex(_ name: QualifiedName) throws(DescribeError) -> DescribeResult {
        let keyspace = try keyspace(name.keyspace?.name)
        let table = keyspace.tableOfIndex(name.name.name)
        guard let table, let index = table.index(name.name.name) else {
            throw try missing("Index", name)
        }
        return .statements([element(index, table)])
    }

    /// A bare name is a keyspace, or a table or an index of the current one.
    private func describeAnything(
        _ name: QualifiedName, _ internals: Bool
    ) throws(DescribeError) -> DescribeResult {
        let plain = name.name.name
        if name.keyspace == nil, let keyspace = keyspaces[plain] {
            return .statements(elements(of: keyspace, internals))
        }
        let keyspace = try keyspace(name.keyspace?.name ?? currentKeyspace ?? plain)
        guard let table = keyspace.tables[plain], !table.isHiddenFromCQL else {
            if keyspace.tableOfIndex(plain) != nil { return try describeIndex(name) }
            throw DescribeError(message: "'\(plain)' not found in keyspace '\(keyspace.name)'")
        }
        return .statements(elements(of: table, in: keyspace, internals))
    }

    private func missing(
        _ kind: String, _ name: QualifiedName
    ) throws(DescribeError) -> DescribeError {
        let keyspace = try keyspace(name.keyspace?.name)
        return DescribeError(
            message: "\(kind) '\(name.name.name)' not found in '\(keyspace.name)'")
    }

    // MARK: Elements

    private var sortedKeyspaces: [KeyspaceSchema] {
        keyspaces.values.sorted { $0.name.utf8.lexicographicallyPrecedes($1.name.utf8) }
    }

    private func tables(of keyspace: KeyspaceSchema) -> [TableSchema] {
        keyspace.tables.values.filter { $0.view == nil && !$0.isHiddenFromCQL }
            .sorted { $0.name.utf8.lexicographicallyPrecedes($1.name.utf8) }
    }

    private func types(of keyspace: KeyspaceSchema) -> [UserType] {
        keyspace.types.values.sorted { $0.name.utf8.lexicographicallyPrecedes($1.name.utf8) }
    }

    /// The current keyspace; all if there is none.
    private func shownKeyspaces() throws(DescribeError) -> [KeyspaceSchema] {
        currentKeyspace == nil ? sortedKeyspaces : [try keyspace(nil)]
    }

    /// The keyspace of a name, by default the current one.
    private func keyspace(_ name: String?) throws(DescribeError) -> KeyspaceSchema {
        guard let name = name ?? currentKeyspace else {
            throw DescribeError(message: "No keyspace specified and no current keyspace")
        }
        guard let keyspace = keyspaces[name] else {
            throw DescribeError(message: "'\(name)' not found in keyspaces")
        }
        return keyspace
    }

    private func elements(of keyspace: KeyspaceSchema, _ internals: Bool) -> [DescribedElement] {
        let late = LateFields(tables(of: keyspace))
        let types = keyspace.typesInOrder
        var elements = definition(of: keyspace)
        for type in types { elements.append(element(type, SchemaText.type(late.initial(type)))) }
        for table in late.tables {
            elements += self.elements(of: table, in: keyspace, internals)
            elements += types.compactMap { type in late.additions(to: type, after: table).map { element(type, $0) } }
            for view in keyspace.views(of: table) { elements += self.elements(of: view, in: keyspace, internals) }
        }
        // Only now has each type all of its fields.
        return elements + types.flatMap { labels(of: $0, in: keyspace) }
    }

    private func definition(of keyspace: KeyspaceSchema) -> [DescribedElement] {
        ([SchemaText.keyspace(keyspace)] + Label.all(of: keyspace).map(\.statement)).map { element(keyspace, $0) }
    }

    private func labels(of type: UserType, in keyspace: KeyspaceSchema) -> [DescribedElement] {
        Label.all(of: type, in: keyspace).map { element(type, $0.statement) }
    }

    /// A table with its indexes, or a view.
    private func elements(
        of table: TableSchema,
        in keyspace: KeyspaceSchema,
        _ internals: Bool
    ) -> [DescribedElement] {
        if let base = keyspace.base(of: table) {
            return [element(table, SchemaText.view(table, of: base, withInternals: internals))]
        }
        let indexes = table.declaredIndexes.filter { $0.definition == nil }.sorted { $0.name.utf8.lexicographicallyPrecedes($1.name.utf8) }
        return [element(table, SchemaText.table(table, withInternals: internals))]
            + Label.all(of: table).map { element(table, $0.statement) } + indexes.map { element($0, table) }
    }

    private func element(_ index: IndexSchema, _ table: TableSchema) -> DescribedElement {
        DescribedElement(
            keyspace: CQLIdentifier.quotedIfNeeded(table.keyspace), type: "index",
            name: CQLIdentifier.quotedIfNeeded(index.name),
            createStatement: SchemaText.index(index, of: table))
    }

    private func element(_ keyspace: KeyspaceSchema, _ text: String?) -> DescribedElement {
        let name = CQLIdentifier.quotedIfNeeded(keyspace.name)
        return DescribedElement(
            keyspace: name, type: "keyspace", name: name, createStatement: text)
    }

    private func element(_ type: UserType, _ text: String?) -> DescribedElement {
        DescribedElement(
            keyspace: CQLIdentifier.quotedIfNeeded(type.keyspace), type: "type",
            name: CQLIdentifier.quotedIfNeeded(type.name), createStatement: text)
    }

    private func element(_ table: TableSchema, _ text: String?) -> DescribedElement {
        DescribedElement(
            keyspace: CQLIdentifier.quotedIfNeeded(table.keyspace),
            type: table.view == nil ? "table" : "materialized_view",
            name: CQLIdentifier.quotedIfNeeded(table.name), createStatement: text)
    }
}
