// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Model
internal import Node
internal import Storage

/// User-defined types.
extension SchemaPlanner {
    func create(_ statement: CreateTypeStatement) throws(CQLError) -> SchemaPlan {
        let keyspace = try keyspaceName(of: statement.name)
        let name = statement.name.name.name
        try protect(keyspace, "CREATE", "<keyspace \(keyspace)>")
        guard let existing = schema.usableKeyspace(keyspace) else { throw .missing(keyspace: keyspace) }
        if existing.types[name] != nil {
            if statement.ifNotExists { return .nothing }
            throw .invalid("A user type with name '\(name)' already exists")
        }
        var fields: [UserType.Field] = []
        var seen: Set<String> = []
        for field in statement.fields {
            guard seen.insert(field.name.name).inserted else {
                throw .invalid("Duplicate field name '\(field.name.name)' in type '\(name)'")
            }
            fields.append(try resolved(field, keyspace))
        }
        let type = UserType(keyspace: keyspace, name: name, fields: fields)
        try Self.checkSize(of: type)
        return SchemaPlan(edits: [.putType(type)], change: SchemaNotice(.created, keyspace: keyspace, target: .type(name)))
    }

    func alter(_ statement: AlterTypeStatement) throws(CQLError) -> SchemaPlan {
        let keyspace = try keyspaceName(of: statement.name)
        try protect(keyspace, "ALTER", "<keyspace \(keyspace)>")
        guard let type = try type(statement.name, of: keyspace, mayLack: statement.ifExists) else { return .nothing }
        let fields: [UserType.Field]
        switch statement.change {
        case .addField(let field, let ifNotExists):
            if type.place(of: field.name.name) != nil {
                if ifNotExists { return .nothing }
                throw .invalid("Cannot add field \(field.name.name) to type \(type.title): a field with name"
                    + " \(field.name.name) already exists")
            }
            let added = try added(field, to: type)
            fields = type.fields + [added]
        case .alterField: throw .invalid("Altering field types is no longer supported")
        case .renameFields(let renamings, let ifExists): fields = try renamed(type, renamings, ifExists)
        }
        guard fields != type.fields else { return .nothing }
        return try put(UserType(keyspace: keyspace, name: type.name, fields: fields))
    }

    func dropType(_ statement: DropStatement) throws(CQLError) -> SchemaPlan {
        let keyspace = try keyspaceName(of: statement.name)
        try protect(keyspace, "DROP", "<keyspace \(keyspace)>")
        guard let type = try type(statement.name, of: keyspace, mayLack: statement.ifExists) else { return .nothing }
        let existing = schema.keyspaces[keyspace]
        let types = existing?.typesInOrder.filter { other in
            !other.hasName(of: type) && other.types.contains { $0.mentions(type) }
        }
        let tables = existing?.tables.values.filter { table in
            table.view == nil && !table.isHiddenFromCQL && table.columns.contains { $0.type.mentions(type) }
        }
        for (users, names) in [("user types", types?.map(\.name)), ("tables", tables?.map(\.name))] {
            guard let names, !names.isEmpty else { continue }
            throw .invalid("Cannot drop user type '\(keyspace).\(type.name)' as it is still used by \(users)"
                + " \(names.sorted().joined(separator: ", "))")
        }
        return SchemaPlan(
            edits: [.dropType(keyspace: keyspace, name: type.name)],
            change: SchemaNotice(.dropped, keyspace: keyspace, target: .type(type.name))
        )
    }

    /// The type that a statement names; nil if there is none and the statement allows for that.
    func type(_ name: QualifiedName, of keyspace: String, mayLack: Bool) throws(CQLError) -> UserType? {
        if let type = schema.keyspaces[keyspace]?.types[name.name.name] { return type }
        if mayLack { return nil }
        throw .invalid("Type '\(keyspace).\(name.name.name)' doesn't exist")
    }

    // MARK: Fields

    /// A field with its type, as a type may have it.
    private func resolved(
        _ field: CreateTypeStatement.Field,
        _ keyspace: String
    ) throws(CQLError) -> UserType.Field {
        let type = try field.type.resolved(UserTypes(of: keyspace, in: schema))
        if type == .counter { throw .invalid("A user type cannot contain counters") }
        if type.isUserDefined, type.isMultiCell { throw .invalid("A user type cannot contain non-frozen UDTs") }
        try ColumnDefinition.checkElements(of: type)
        return UserType.Field(field.name.name, type)
    }

    private func added(
        _ definition: CreateTypeStatement.Field,
        to type: UserType
    ) throws(CQLError) -> UserType.Field {
        let field = try resolved(definition, type.keyspace)
        let what = "Cannot add new field \(field.name) of type \(field.type) to user type \(type.title) as"
        if field.type.mentions(type) { throw .invalid("\(what) it would create a circular reference") }
        for table in schema.keyspaces[type.keyspace]?.tables.values.sorted(by: { $0.name < $1.name }) ?? []
        where field.type.containsDuration && !table.isHiddenFromCQL && table.clustering.contains(where: { $0.type.mentions(type) }) {
            throw .invalid("\(what) durations have no order, and the type is in the primary key of \(SchemaText.qualifiedName(table))")
        }
        // A value with the field would be another partition than the same one without it.
        let tables = schema.keyspaces[type.keyspace]?.tables.values.filter { table in
            !table.isHiddenFromCQL && table.partitionKey.contains { $0.type.mentions(type) }
        }
        guard let tables, !tables.isEmpty else { return field }
        let names = tables.map { SchemaText.qualifiedName($0) }.sorted().joined(separator: ", ")
        throw .invalid("\(what) the type is being used in partition key by the following tables: \(names)")
    }

    private func renamed(
        _ type: UserType,
        _ renamings: [AlterTableStatement.Renaming],
        _ ifExists: Bool
    ) throws(CQLError) -> [UserType.Field] {
        try SchemaPlanner.checkNames(renamings.count, in: "RENAME")
        var fields = type.fields
        for renaming in renamings {
            guard let place = type.place(of: renaming.from.name) else {
                if ifExists { continue }
                throw .invalid("Unknown field \(renaming.from.name) in user type \(type.title)")
            }
            fields[place] = UserType.Field(renaming.to.name, fields[place].type)
        }
        var seen: Set<String> = []
        for field in fields where !seen.insert(field.name).inserted {
            throw .invalid("Duplicate field name \(field.name) in type \(type.title)")
        }
        return fields
    }

    // MARK: Changes

    /// Puts a new definition in the place of the old one, also in the types and tables that are made of it.
    private func put(_ type: UserType) throws(CQLError) -> SchemaPlan {
        guard let keyspace = schema.keyspaces[type.keyspace] else { throw .missing(keyspace: type.keyspace) }
        var changed = [type]
        for other in keyspace.typesInOrder where !other.hasName(of: type) {
            let replaced = changed.reduce(other) { $0.replacing($1) }
            if replaced !== other { changed.append(replaced) }
        }
        for type in changed { try Self.checkSize(of: type) }
        let tables = keyspace.tables.values.sorted { $0.name < $1.name }.filter { table in
            !table.isHiddenFromCQL && table.columns.contains { $0.type.mentions(type) }
        }.map { $0.replacing(changed) }
        for table in tables where table.columns.contains(where: \.type.hasTooManyValues) {
            throw .invalid("Values of table \(table.name) would have more than \(CQLType.valuesMax) elements, with those of the"
                + " vectors inside of them")
        }
        return SchemaPlan(
            edits: changed.map { SchemaEdit.putType($0) } + tables.map { SchemaEdit.putTable($0) },
            change: SchemaNotice(.updated, keyspace: type.keyspace, target: .type(type.name))
        )
    }

    private static func checkSize(of type: UserType) throws(CQLError) {
        guard type.isTooLarge else { return }
        throw .invalid("User type \(type.title) would have more than \(UserType.countMax) fields with those of the types inside"
            + " of it, or types more than \(UserType.depthMax) levels deep in each other")
    }
}
