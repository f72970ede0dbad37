// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Model

/// `CREATE TABLE … LIKE`.
extension SchemaPlanner {
    func create(_ statement: CopyTableStatement, newID: () -> UUID) throws(CQLError) -> SchemaPlan {
        let sourceKeyspace: String = try keyspaceName(of: statement.source)
        guard let source = schema.table(sourceKeyspace, statement.source.name.name), !source.isHiddenFromCQL else {
            throw .missing(table: statement.source.name.name, of: sourceKeyspace)
        }
        try source.refuseIfCollection()
        guard source.view == nil else {
            throw .invalid("Cannot use CREATE TABLE LIKE on a materialized view '\(source.qualifiedName)'.")
        }
        guard var keyspace = try keyspace(ofNew: statement.table, statement.ifNotExists) else { return .nothing }
        let name: String = statement.table.name.name
        try Self.checkName(name) { "\(keyspace.name).\(name): Table name" }
        let properties: PropertyList = try PropertyList(statement.properties)
        let id: UUID? = try TableDefinition.id(properties)
        if let id { try checkFree(id) }
        var masks: ColumnMasks = source.masks
        if !masks.isEmpty { masks.secret = newID().bytes + newID().bytes }
        var table: TableSchema = TableSchema(
            id: id ?? newID(),
            storageID: id == nil ? nil : newID(),
            keyspace: keyspace.name,
            name: name,
            columns: try Self.columns(of: source, in: keyspace),
            nextColumnID: source.nextColumnID,
            options: try Self.options(of: source, with: properties),
            isCompact: source.isCompact,
            masks: masks
        )
        .copyingLabels(statement.copiedLabels, of: source)
        for index in statement.copiesIndexes ? source.declaredIndexes : [] {
            guard let column = table.column(of: index) else { continue }
            let copy: IndexSchema = IndexSchema(
                id: table.nextIndexID,
                name: keyspace.tableOfIndex(index.name) == nil ? index.name : keyspace.freeIndexName(table, column),
                column: index.column,
                part: index.part,
                implementation: index.implementation,
                options: index.options
            )
            table = table.changing(indexes: table.indexes + [copy], nextIndexID: copy.id + 1)
            // The next index must not get this one's name.
            keyspace.tables[name] = table
        }
        return creation(of: table)
    }

    /// What a statement could have set, without what the source records about its own rows and past.
    private static func options(of source: TableSchema, with properties: PropertyList) throws(CQLError) -> TableOptions {
        var copied: TableOptions = TableOptions()
        for (name, value) in source.options.all where name != "extensions" { _ = copied.set(name, value) }
        copied.constraints = source.options.constraints
        let options: TableOptions = try TableOptions(properties, previous: copied)
        if source.isCounter, options.defaultTimeToLive > 0 { throw .invalid(TableDefinition.countersDontExpire) }
        if source.isCounter { try options.refuseTracking(on: "a table with counters") }
        return options
    }

    /// The columns with the user-defined types of another keyspace, which must have the same ones.
    private static func columns(of source: TableSchema, in keyspace: KeyspaceSchema) throws(CQLError) -> [ColumnSchema] {
        let fields: (UserType) -> [[String]] = { $0.fields.map { [$0.name, $0.type.description] } }
        for type in source.userTypes where keyspace.types[type.name].map(fields) != fields(type) {
            throw .invalid(
                "The keyspace \(keyspace.name) has no type \(type.name) with the fields of \(type.title); create that first"
            )
        }
        return source.columns.map { $0.changing(type: CQLType(parsing: $0.type.description, types: keyspace.types)) }
    }
}
