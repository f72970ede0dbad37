// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Model
internal import Storage

/// Materialized views.
extension SchemaPlanner {
    func create(_ statement: CreateViewStatement, newID: () -> UUID) throws(CQLError) -> SchemaPlan {
        let keyspace = try keyspaceName(of: statement.name)
        let name = statement.name.name.name
        try protect(keyspace, "CREATE", "<keyspace \(keyspace)>")
        if let other = statement.select.table.keyspace?.name, other != keyspace {
            throw .invalid("Cannot create a materialized view on a table in a different keyspace")
        }
        guard let existing = schema.keyspaces[keyspace], existing.dropTime == nil else { throw .missing(keyspace: keyspace) }
        let baseName = statement.select.table.name.name
        guard let base = existing.tables[baseName] else {
            throw .invalid("Base table '\(baseName)' doesn't exist")
        }
        try base.refuseIfCollection()
        if let other = existing.tables[name] {
            guard other.view != nil else {
                throw .invalid(
                    "Cannot create materialized view '\(name)' - a table with the same name already exists"
                )
            }
            if statement.ifNotExists { return .nothing }
            throw .existing(table: name, of: keyspace)
        }
        try Self.checkName(name) { "\(keyspace).\(name): Table name" }
        let properties = try PropertyList(statement.options.properties)
        let id = try TableDefinition.id(properties)
        if let id { try checkFree(id) }
        let view = try ViewPlan(statement, base).view(id: id ?? newID(), storageID: newID(), properties)
        return .put(view, .created)
    }

    func alter(_ statement: AlterViewStatement) throws(CQLError) -> SchemaPlan {
        guard let view = try view(statement.name, "ALTER", mayLack: statement.ifExists) else { return .nothing }
        let change = AlterTableStatement.Change.setProperties(statement.properties)
        guard let changed = try TableAlteration(view, now: now).apply(change) else { return .nothing }
        try ViewPlan.check(changed.options)
        return .put(changed, .updated)
    }

    func dropView(_ statement: DropStatement) throws(CQLError) -> SchemaPlan {
        guard let view = try view(statement.name, "DROP", mayLack: statement.ifExists) else { return .nothing }
        return .drop(view)
    }

    /// The view that a statement names; nil if there is none and the statement allows for that.
    private func view(_ qualified: QualifiedName, _ action: String, mayLack: Bool) throws(CQLError) -> TableSchema? {
        let (keyspace, name) = try place(of: qualified, for: action)
        if let view = schema.table(keyspace, name), view.view != nil { return view }
        if mayLack { return nil }
        throw .invalid("Materialized view '\(keyspace).\(name)' doesn't exist")
    }

    /// What becomes of a table's views when it is changed.
    func viewEdits(_ table: TableSchema, becoming changed: TableSchema) throws(CQLError) -> [SchemaEdit] {
        let views = schema.keyspaces[table.keyspace]?.views(of: table) ?? []
        guard !views.isEmpty else { return [] }
        if let gone = table.columns.first(where: { changed.column(id: $0.id) == nil }) {
            throw .invalid(
                "Cannot drop column \(gone.name) on base table \(table.name) with materialized views"
            )
        }
        if changed.options.gcGraceSeconds == 0 {
            throw .invalid(
                "Cannot alter gc_grace_seconds of the base table of a materialized view to 0, since a late write"
                    + " could resurrect deleted data"
            )
        }
        try ViewPlan.checkPurging(changed.options, "the base table of a materialized view")
        // Drivers would read a view again that stays as it is.
        return views.compactMap { view -> SchemaEdit? in
            let next = view.following(changed)
            if next.columns == view.columns, next.nextColumnID == view.nextColumnID, next.masks == view.masks { return nil }
            return .putTable(next)
        }
    }
}

/// A view as `CREATE MATERIALIZED VIEW` defines it, checked against its base table.
private struct ViewPlan {
    private let name: String
    private let base: TableSchema
    private let statement: CreateViewStatement
    private let selected: [ColumnSchema]
    private let key: [ColumnSchema]

    init(_ statement: CreateViewStatement, _ base: TableSchema) throws(CQLError) {
        name = statement.name.name.name
        self.base = base
        self.statement = statement
        if base.isCounter { throw .invalid("Materialized views are not supported on counter tables") }
        if base.view != nil {
            throw .invalid("Materialized views cannot be created against other materialized views")
        }
        if base.options.gcGraceSeconds == 0 {
            throw .invalid(
                "Cannot create materialized view '\(name)' for base table '\(base.name)' with gc_grace_seconds of 0,"
                    + " since a late write could resurrect deleted data"
            )
        }
        try Self.checkPurging(base.options, "the base table '\(base.name)' of materialized view '\(name)'")
        selected = try Self.selected(statement, base)
        if let column = selected.first(where: { $0.kind == .static }) {
            throw .invalid("Cannot include static column '\(column.name)' in materialized view '\(name)'")
        }
        key = try Self.key(statement, base, selected)
    }

    private static func selected(
        _ statement: CreateViewStatement,
        _ base: TableSchema
    ) throws(CQLError) -> [ColumnSchema] {
        if statement.select.selectors.isEmpty { return base.columns }
        var columns: [ColumnSchema] = []
        for selector in statement.select.selectors {
            if let alias = selector.alias {
                throw .invalid("Cannot use aliases when defining a materialized view (got \(alias.name))")
            }
            guard case .column(let column) = selector.term.form else {
                throw .invalid("Can only select columns by name when defining a materialized view")
            }
            columns.append(try base.resolve(column))
        }
        return columns
    }

    /// The columns of the view's key, as the base table has them.
    private static func key(
        _ statement: CreateViewStatement,
        _ base: TableSchema,
        _ selected: [ColumnSchema]
    ) throws(CQLError) -> [ColumnSchema] {
        let view = statement.name.name.name
        var key: [ColumnSchema] = []
        let names = (statement.primaryKey.partitionKey + statement.primaryKey.clusteringColumns).map(\.name)
        try SchemaPlanner.checkNames(names.count, in: "PRIMARY KEY")
        for name in names {
            guard let column = base.column(name) else {
                throw .invalid(
                    "Unknown column '\(name)' referenced in PRIMARY KEY for materialized view '\(view)'"
                )
            }
            guard !key.contains(column) else {
                throw .invalid("Duplicate column '\(name)' in PRIMARY KEY clause for materialized view '\(view)'")
            }
            if column.kind == .static {
                throw .invalid("Cannot include static column '\(name)' in materialized view '\(view)'")
            }
            guard selected.contains(column) else {
                throw .invalid(
                    "Primary key column '\(name)' must be selected by materialized view '\(view)'"
                )
            }
            if column.type.isMultiCell {
                let kind = column.type.isUserDefined ? "user-defined" : "collection"
                throw .invalid("Invalid non-frozen \(kind) type '\(column.type)' for PRIMARY KEY column '\(name)'")
            }
            if column.type.containsDuration {
                throw .invalid("duration type is not supported for PRIMARY KEY column '\(name)'")
            }
            key.append(column)
        }
        let missing = (base.partitionKey + base.clustering).filter { !key.contains($0) }.map(\.name)
        guard missing.isEmpty else {
            throw .invalid(
                "Cannot create materialized view '\(view)' without primary key columns"
                    + " \(missing.joined(separator: ", ")) from base table '\(base.name)'"
            )
        }
        let regulars = key.filter { $0.kind == .regular }.map(\.name)
        guard regulars.count <= 1 else {
            throw .invalid(
                "Cannot include more than one non-primary key column in materialized view primary key (got"
                    + " \(regulars.joined(separator: ", ")))"
            )
        }
        return key
    }

    /// The view as a table.
    func view(id: UUID, storageID: UUID, _ properties: PropertyList) throws(CQLError) -> TableSchema {
        let conditions = try conditions()
        let descending = try descending()
        let options = try TableOptions(properties, previous: nil)
        try Self.check(options)
        if statement.options.compactStorage != nil { throw .property("COMPACT STORAGE is not allowed for materialized views") }
        let partitionCount = statement.primaryKey.partitionKey.count
        var columns = key.enumerated().map { index, column in
            let isPartition = index < partitionCount
            return ColumnSchema(
                id: column.id,
                name: column.name,
                type: column.type,
                kind: isPartition ? .partitionKey : .clustering,
                position: isPartition ? index : index - partitionCount,
                isDescending: !isPartition && descending.contains(column.name)
            )
        }
        var ids = Set(columns.map(\.id))
        columns += selected.filter { ids.insert($0.id).inserted }
        return TableSchema(
            id: id,
            storageID: storageID,
            keyspace: base.keyspace,
            name: name,
            columns: columns,
            nextColumnID: base.nextColumnID,
            options: options,
            view: ViewDefinition(
                base: base.id,
                hasAllColumns: statement.select.selectors.isEmpty,
                conditions: conditions
            ),
            masks: base.masks
        )
    }

    /// Refuses to purge deletions at once, which is what no grace means.
    static func checkPurging(_ options: TableOptions, _ table: String) throws(CQLError) {
        guard options.tombstoneGC["mode"] == "immediate" else { return }
        throw .invalid(
            "tombstone_gc can't be 'immediate' for \(table), since a late write could resurrect deleted data"
        )
    }

    /// Refuses options that a view can't have.
    static func check(_ options: TableOptions) throws(CQLError) {
        try checkPurging(options, "a materialized view")
        try options.refuseTracking(on: "a materialized view; set it on the base table")
        if options.defaultTimeToLive != 0 {
            throw .invalid(
                "Cannot set or alter default_time_to_live for a materialized view. Data in a materialized view always"
                    + " expire at the same time than the corresponding data in the parent table."
            )
        }
        if options.gcGraceSeconds == 0 {
            throw .invalid(
                "Cannot set gc_grace_seconds of a materialized view to 0, since a late write could resurrect"
                    + " deleted data"
            )
        }
    }

    /// The clustering columns that sort descending: if the view doesn't say it, those that do so in the table.
    private func descending() throws(CQLError) -> Set<String> {
        let order = statement.options.clusteringOrder
        if order.isEmpty { return Set(base.clustering.filter(\.isDescending).map(\.name)) }
        guard order.map(\.column.name) == statement.primaryKey.clusteringColumns.map(\.name) else {
            throw .invalid("Clustering key columns must exactly match columns in CLUSTERING ORDER BY directive")
        }
        return Set(order.filter(\.isDescending).map(\.column.name))
    }

    // MARK: Conditions

    private func conditions() throws(CQLError) -> [ViewCondition] {
        var conditions: [ViewCondition] = []
        for relation in statement.select.relations {
            switch relation.subject {
            case .column(let name): conditions += try self.conditions(relation, try base.resolve(name))
            case .token: throw .invalid("Cannot use token relation when defining a materialized view")
            case .score:
                throw .invalid("BM25() cannot be used in the materialized view '\(name)'; search its base table instead")
            case .index:
                throw .invalid(
                    "WHERE clause for materialized view '\(name)' cannot contain custom index expressions"
                )
            case .element, .field, .columns:
                throw .notYet("a condition on anything but a single column in a materialized view")
            }
        }
        let free = key.filter { column in !conditions.contains { $0.column == column.id } }.map(\.name)
        guard free.isEmpty else {
            throw .invalid(
                "Primary key columns \(free.joined(separator: ", ")) must be restricted with 'IS NOT NULL' or otherwise"
            )
        }
        return conditions
    }

    private func conditions(_ relation: Relation, _ column: ColumnSchema) throws(CQLError) -> [ViewCondition] {
        let isInKey = key.contains(column)
        if column.kind == .static || !isInKey && relation.operator != .isNotNull {
            throw .invalid(
                "Non-primary key columns can only be restricted with 'IS NOT NULL' (got: \(column.name) restricted in"
                    + " materialized view '\(name)')"
            )
        }
        if column.type.isMultiCell {
            throw .notYet("a condition on the collection \(column.name) in a materialized view")
        }
        let make = { (test: ViewCondition.Test, terms: [Term]) throws(CQLError) in
            ViewCondition(column: column.id, test: test, values: try constants(terms, test.operandType(for: column.type), column))
        }
        switch (relation.operator, relation.operand) {
        case (.isNotNull, _): return [try make(.isNotNull, [])]
        case (.equal, .term(let term)): return [try make(.equal, [term])]
        case (.less, .term(let term)): return [try make(.less, [term])]
        case (.lessOrEqual, .term(let term)): return [try make(.lessOrEqual, [term])]
        case (.greater, .term(let term)): return [try make(.greater, [term])]
        case (.greaterOrEqual, .term(let term)): return [try make(.greaterOrEqual, [term])]
        case (.in, .list(let terms)): return [try make(.isIn, terms)]
        case (.notEqual, .term(let term)): return [try make(.isNotIn, [term])]
        case (.notIn, .list(let terms)): return [try make(.isNotIn, terms)]
        case (.contains, .term(let term)), (.notContains, .term(let term)):
            _ = try column.type.containedType(relation.position, column.name)
            return [try make(relation.operator == .contains ? .contains : .notContains, [term])]
        case (.containsKey, .term(let term)), (.notContainsKey, .term(let term)):
            guard case .map = column.type else { throw .invalid("Cannot use CONTAINS KEY on non-map column \(column.name)") }
            return [try make(relation.operator == .containsKey ? .containsKey : .notContainsKey, [term])]
        case (.between, .range(let low, let high)):
            return [try make(.greaterOrEqual, [low]), try make(.lessOrEqual, [high])]
        default: throw .notYet("the relation \(relation.operator.rawValue) in a materialized view")
        }
    }

    private func constants(_ terms: [Term], _ type: CQLType, _ column: ColumnSchema) throws(CQLError) -> [[UInt8]] {
        var compiler = ExpressionCompiler(keyspace: base.keyspace, table: base.name)
        var values: [[UInt8]] = []
        for term in terms {
            guard let constant = try compiler.compile(term, as: type, for: column.name).constantValue() else {
                throw .invalid(
                    "The condition on \(column.name) in a materialized view must not depend on bind markers, the time or random values"
                )
            }
            guard let value = constant.array else { throw .invalid("Invalid null value in condition for column \(column.name)") }
            values.append(value)
        }
        return values
    }
}
