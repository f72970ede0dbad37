// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
import CQL
internal import ControlPlane
internal import Documents
import Model
internal import Node

/// The schema edits of `restore --replace`, which fills a staging table for each saved table and then swaps them all at once.
///
/// Until the swap, clients see the old tables as they are, so an interrupted restore harms nothing.
struct Replacement: Sendable {
    let saved: Schema
    let context: AdminContext

    /// The saved schema under the staging names. The rows fill the materialized views too.
    var staged: Schema {
        var schema = saved
        for table in saved.tables { schema.apply(.dropTable(keyspace: table.keyspace, name: table.name), version: saved.version) }
        for table in saved.tables {
            let name = TableSchema.stagingName(for: table.name)
            let indexes = table.indexes.map { $0.definition == nil ? $0.renamed("\(name)_\($0.id)") : $0 }
            let masks = context.node.masks(restoring: table)
            var options = table.options
            // One node's tombstones must outlast the arrival of the rows that they hide in another node's snapshot.
            if table.view == nil { options.tombstoneGC = ["mode": "disabled"] }
            if table.view == nil { options.extensions[table.successorMark.key] = table.successorMark.value }
            let copy = table.changing(name: name, options: options, indexes: indexes, masks: masks)
            schema.apply(.putTable(copy), version: saved.version)
        }
        return schema
    }

    /// The saved types that were altered since; none if anything that stays uses one of them.
    private func revertedTypes(in schema: Schema) -> [UserType] {
        let all = saved.keyspaceNames.flatMap { saved.keyspaces[$0]?.typesInOrder ?? [] }
        let altered = all.filter { schema.keyspaces[$0.keyspace]?.types[$0.name] ?? $0 != $0 }
        let isNeeded = altered.contains { type in
            guard let keyspace = schema.keyspaces[type.keyspace], let own = saved.keyspaces[type.keyspace] else { return false }
            let replaced = Set(own.tables.keys.flatMap { [$0, TableSchema.stagingName(for: $0)] })
            let tables = keyspace.tables.values.filter { !replaced.contains($0.name) && !CollectionTables.isHidden($0) }
            let fields = keyspace.types.values.filter { own.types[$0.name] == nil }.flatMap(\.fields)
            return tables.flatMap(\.columns).contains { $0.type.mentions(type) } || fields.contains { $0.type.mentions(type) }
        }
        return isNeeded ? [] : altered
    }

    /// The schema with the types that the swap will leave. Until then only the staging tables have them, in their columns.
    func revertingTypes(in schema: Schema) -> Schema {
        revertedTypes(in: schema).reduce(into: schema) { $0.apply(.putType($1), version: schema.version) }
    }

    /// Names the reverted types that no table's line of the plan shows.
    func typeWarnings(in schema: Schema) -> [String] {
        revertedTypes(in: schema).filter { type in !saved.tables.contains { $0.userTypes.contains(type) } }
            .map { "the type \($0.keyspace).\($0.name) gets the saved fields in place of its present ones" }
    }

    /// What would make the swap fail, or lose a materialized view.
    func conflicts(in schema: Schema) -> [String] {
        var conflicts: [String] = []
        for table in saved.baseTables {
            guard let old = schema.table(table.keyspace, table.name) else { continue }
            if old.view != nil || (old.collection == nil) != (table.collection == nil) {
                conflicts.append("\(old.qualifiedName) is of another kind than the saved one; drop it")
            }
            for view in schema.views(of: old) where saved.table(view.keyspace, view.name) == nil {
                conflicts.append("the materialized view \(view.qualifiedName) is not among the restored ones; drop it")
            }
        }
        guard conflicts.isEmpty else { return conflicts }
        return context.restorePlan(into: revertingTypes(in: schema)) { plan in
            for edit in droppingOldTables(in: schema) { plan.apply(edit) }
            for name in saved.keyspaceNames { saved.keyspaces[name].map { plan.add($0, cluster: context.replicationFit) } }
        }.conflicts
    }

    /// The edits that put the staging tables in the place of the old ones, and the events that they need.
    ///
    /// `roles` have the grants that stay. `staging` has the finished staging table of each saved base table.
    func swap(_ staging: [TableSchema], in schema: Schema, roles: [RoleSchema]) throws -> ([SchemaEdit], [RestoreEvent]) {
        let conflicts = conflicts(in: schema)
        guard conflicts.isEmpty else { throw RestoreError.conflicts(conflicts) }
        var edits = droppingOldTables(in: schema)
        // A drop takes the grants on its table with it.
        let replaced = saved.tables.map { Resource.table(keyspace: $0.keyspace, name: $0.name) }
        edits += roles.filter { role in role != schema.roles[role.name] || replaced.contains { role.grants[$0] != nil } }
            .map { .putRole($0) }
        edits += revertedTypes(in: schema).map(SchemaEdit.putType)
        let final = revertingTypes(in: schema)
        let types = saved.keyspaceNames.flatMap { final.keyspaces[$0]?.typesInOrder ?? [] }
        var events: [RestoreEvent?] = []
        for (table, filled) in zip(saved.baseTables, staging) {
            let indexes = filled.indexes.map { index in
                index.definition == nil ? index.renamed(table.indexes.first { $0.id == index.id }?.name ?? index.name) : index
            }
            var options = filled.options
            options.tombstoneGC = table.options.tombstoneGC
            options.extensions[table.successorMark.key] = nil
            let renamed = filled.changing(name: table.name, options: options, indexes: indexes).replacing(types)
            // The old table may have got a mask while the rows were loaded.
            let new = renamed.changing(masks: context.node.masks(restoring: renamed))
            edits += [.dropTable(keyspace: filled.keyspace, name: filled.name), .putTable(new)]
            events.append(RestoreEvent(new, schema.table(table.keyspace, table.name) == nil ? .created : .replaced))
            for view in saved.views(of: table) {
                let name = TableSchema.stagingName(for: view.name)
                guard let built = schema.table(view.keyspace, name) else {
                    throw RestoreError("\(view.keyspace).\(name) was dropped")
                }
                edits.append(.dropTable(keyspace: view.keyspace, name: name))
                edits.append(.putTable(built.changing(name: view.name, masks: new.masks).replacing(types)))
            }
        }
        let plan = context.restorePlan(into: schema) { for edit in edits { $0.apply(edit) } }
        return (plan.edits, events.compactMap { $0 })
    }

    /// The edits that drop a table with its materialized views.
    static func dropping(_ table: TableSchema, in schema: Schema) -> [SchemaEdit] {
        (schema.views(of: table) + [table]).flatMap { CollectionTables.dropping($0, in: schema) }
    }

    private func droppingOldTables(in schema: Schema) -> [SchemaEdit] {
        saved.baseTables.compactMap { schema.table($0.keyspace, $0.name) }.flatMap { Self.dropping($0, in: schema) }
    }
}
