// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Model

extension AlterTableStatement {
    /// The name in `WITH replaces = 'NAME'`. Other options do not hide it, since some are removed after the authorization.
    var replacedName: String? { text(of: "replaces") }
    /// The name in `WITH copies = 'NAME'`.
    var copiedName: String? { text(of: "copies") }

    private func text(of option: String) -> String? {
        guard case .setProperties(let list) = change else { return nil }
        return try? PropertyList(list.filter { $0.name.name == option }).string(option)
    }
}

extension SchemaPlanner {
    /// Renames a table and drops the one that has the name, in one change. With the table's own name, it only runs the checks.
    func replace(_ name: String, by table: TableSchema) throws(CQLError) -> SchemaPlan {
        try Self.checkName(name) { "\(table.keyspace).\(name): Table name" }
        let old = schema.table(table.keyspace, name)
        try old?.refuseIfCollection()
        for each in [table, old].compactMap({ $0 }) {
            let losses: KeyValuePairs<String, Bool> = [
                "a materialized view": each.view != nil || schema.hasViews(of: each), "column masks": !each.masks.byColumn.isEmpty,
                "cdc or transactional_mode": each.options.isTracked, "constraints": each === old && each.hasConstraints,
            ]
            guard let loss = losses.first(where: { $0.value })?.key else { continue }
            throw .invalid("A replacement of \(each.qualifiedName) would lose \(loss); remove that first, or use TRUNCATE")
        }
        guard name != table.name else { return .nothing }
        if table.options.extensions[CopyMark.originalKey] != nil, old?.options.extensions[CopyMark.copyKey] != table.id.digits {
            throw .invalid("\(table.keyspace).\(name) has changed since \(table.name) began to copy it, so it is not replaced")
        }
        let new: TableSchema = table.setting(extension: CopyMark.originalKey, to: nil)
            .copyingLabels(SchemaLabels.Kind.allCases, of: old)
            .changing(name: name, indexes: old.map { Self.indexes(of: table, namedAsIn: $0) })
        var edits: [SchemaEdit] = []
        if let old {
            edits.append(.dropTable(keyspace: old.keyspace, name: name))
            // A drop takes the grants on its table with it.
            edits += schema.roles.all.filter { $0.grants[old.resource] != nil }.map { .putRole($0) }
        }
        edits += [.dropTable(keyspace: table.keyspace, name: table.name), .putTable(new)]
        return SchemaPlan(edits: edits, change: SchemaNotice(.dropped, keyspace: table.keyspace, target: .table(table.name)))
    }

    /// Names are unique in a keyspace, so the indexes of a staging table get those of their predecessors only now.
    private static func indexes(of table: TableSchema, namedAsIn old: TableSchema) -> [IndexSchema] {
        var predecessors: [IndexSchema] = old.declaredIndexes.sorted { $0.name < $1.name }
        return table.indexes.map { index in
            let place: Int? = predecessors.firstIndex {
                old.column(id: $0.column)?.name == table.column(id: index.column)?.name
                    && ($0.part, $0.implementation) == (index.part, index.implementation)
            }
            guard ImportStaging.isName(index.name), let place else { return index }
            return IndexSchema(
                id: index.id,
                name: predecessors.remove(at: place).name,
                column: index.column,
                part: index.part,
                implementation: index.implementation,
                options: index.options
            )
        }
    }

    /// Sets the `CopyMark`, so that `copy` replaces the table only if that stays as it is.
    func beginCopy(of name: String, in copy: TableSchema) throws(CQLError) -> SchemaPlan {
        _ = try replace(name, by: copy.setting(extension: CopyMark.originalKey, to: nil))
        guard let original = schema.table(copy.keyspace, name) else { throw .missing(table: name, of: copy.keyspace) }
        guard original.id != copy.id else { throw .invalid("\(copy.qualifiedName) cannot be a copy of itself") }
        let marked: TableSchema = original.setting(extension: CopyMark.copyKey, to: copy.id.digits)
        return .put(copy.setting(extension: CopyMark.originalKey, to: original.id.digits), .updated, following: [.putTable(marked)])
    }

    /// Removes the `CopyMark` from the tables that a statement changes, and from those whose copy it drops.
    func endingCopies(in edits: [SchemaEdit], of statement: Statement) -> [SchemaEdit] {
        if case .alterTable(let alteration) = statement, case .setProperties(let list) = alteration.change,
            // The import renews its lock in `extensions` while it copies.
            list.allSatisfy({ ["copies", "extensions"].contains($0.name.name) })
        {
            return edits
        }
        if case .dropTable = statement, case .dropTable(let keyspace, let name)? = edits.first,
            let copy = schema.table(keyspace, name), copy.options.extensions[CopyMark.originalKey] != nil,
            let original = schema.keyspaces[keyspace]?.tables.values.first(where: {
                $0.options.extensions[CopyMark.copyKey] == copy.id.digits
            })
        {
            return edits + [.putTable(original.withoutCopyMark)]
        }
        return edits.map { if case .putTable(let table) = $0 { .putTable(table.withoutCopyMark) } else { $0 } }
    }
}
