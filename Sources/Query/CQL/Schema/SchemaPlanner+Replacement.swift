// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Model

extension AlterTableStatement {
    /// The name in `WITH replaces = 'NAME'`. Other options do not hide it, since some are removed after the authorization.
    var replacedName: String? {
        guard case .setProperties(let list) = change else { return nil }
        return try? PropertyList(list.filter { $0.name.name == "replaces" }).string("replaces")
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
                "cdc or transactional_mode": each.options.isTracked,
            ]
            guard let loss = losses.first(where: { $0.value })?.key else { continue }
            throw .invalid("A replacement of \(each.qualifiedName) would lose \(loss); remove that first, or use TRUNCATE")
        }
        guard name != table.name else { return .nothing }
        var edits: [SchemaEdit] = []
        if let old {
            edits.append(.dropTable(keyspace: old.keyspace, name: name))
            // A drop takes the grants on its table with it.
            edits += schema.roles.all.filter { $0.grants[old.resource] != nil }.map { .putRole($0) }
        }
        edits += [.dropTable(keyspace: table.keyspace, name: table.name), .putTable(table.changing(name: name))]
        return SchemaPlan(edits: edits, change: SchemaNotice(.dropped, keyspace: table.keyspace, target: .table(table.name)))
    }
}
