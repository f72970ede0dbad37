// SPDX-License-Identifier: Apache-2.0

package import Model

extension TableSchema {
    /// The resource whose permissions apply to the table's rows: the base table for a materialized view.
    package func governing(in schema: @autoclosure () -> Schema) -> Resource {
        .table(keyspace: keyspace, name: (view.flatMap { schema().table(id: $0.base) } ?? self).name)
    }

    /// A dropped table that is kept for the history takes no grants. Whatever reads its rows checks its masks itself.
    fileprivate var hasLiveMasks: Bool { !masks.isEmpty && !name.hasPrefix("$dropped.") }
}

extension Privileges {
    /// Whether it has the role `backup`. A backup holds the stored values, so masks do not apply to it.
    package var takesBackups: Bool { roles.contains { $0.builtInRoles.contains { $0.kind == .backup } } }

    /// Whether the table has masks that apply to this principal.
    package func seesMasks(of table: TableSchema, in schema: @autoclosure () -> Schema) -> Bool {
        !table.masks.isEmpty && !allows(.unmask, on: table.governing(in: schema()))
    }

    /// Whether it may see a table's keys and values as they are stored.
    package func readsStoredRows(of table: TableSchema, in schema: Schema) -> Bool {
        allows(.select, on: table.governing(in: schema)) && !seesMasks(of: table, in: schema)
    }

    /// The same for all tables: for what may quote any of them, such as the log.
    package func readsAllStoredRows(in schema: Schema) -> Bool {
        allows(.select, on: .allKeyspaces) && !schema.tables.contains { $0.hasLiveMasks && seesMasks(of: $0, in: schema) }
    }

    /// Throws unless it has UNMASK on every table with masks in the resource's keyspace, or in all: for access to stored rows.
    package func requireUnmask(in resource: Resource, _ schema: Schema) throws(AccessDenied) {
        for table in schema.tables where table.hasLiveMasks && resource.keyspace ?? table.keyspace == table.keyspace {
            try require(.unmask, on: table.governing(in: schema))
        }
    }
}
