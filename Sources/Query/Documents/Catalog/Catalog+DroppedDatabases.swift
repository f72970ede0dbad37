// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Environment
internal import Model
internal import Node
internal import Storage

extension KeyspaceSchema {
    /// The key in the `extensions` of its receipts.
    fileprivate static let dropMark: String = "dropped"

    /// When its database was dropped, in seconds since 1970; nil if either language has used the keyspace since.
    var dropTime: Int64? {
        guard tables.count == 1, types.isEmpty, let options = tables[TableSchema.receiptsName]?.options,
            options.comment == TableSchema.placeholderComment
        else { return nil }
        return options.extensions[Self.dropMark].flatMap { Int64($0) }
    }
}

extension Catalog {
    /// The edits that drop a database.
    ///
    /// In a cluster its receipts stay as long as they live, unless a new database of that name would get other replicas.
    /// `CatalogEvents` keeps those of a tracked database.
    func dropping(database keyspace: KeyspaceSchema, in schema: Schema) -> [SchemaEdit] {
        guard DocumentService.needsReceipts(on: node), isDefault(keyspace), TrackedKeyspace(keyspace.name, in: schema) == nil,
            let receipts = keyspace.tables[CollectionTables.receiptsName]
        else { return [.dropKeyspace(name: keyspace.name)] }
        let edits: [SchemaEdit] = CatalogEvents.emptying(keyspace.name, in: schema)
        guard keyspace.dropTime == nil else { return edits }
        return edits + [.putTable(Self.marking(receipts, dropTime: Int64(node.environment.clock.secondsSinceEpoch())))]
    }

    /// Either way the keyspace is a placeholder, which `CREATE KEYSPACE` may define while it is empty.
    ///
    /// - Parameter dropTime: nil when the database is created again.
    static func marking(_ receipts: TableSchema, dropTime: Int64?) -> TableSchema {
        var options: TableOptions = receipts.options
        options.extensions[KeyspaceSchema.dropMark] = dropTime?.description
        options.comment = TableSchema.placeholderComment
        return receipts.changing(options: options)
    }

    private func isDefault(_ keyspace: KeyspaceSchema) -> Bool { keyspace.replication == newReplication && keyspace.durableWrites }

    /// Removes the keyspaces of dropped databases that are of no more use, or else all of them.
    fileprivate func removeDroppedDatabases(all: Bool) async throws(DocumentError) {
        let expiry: Int64 = all ? .max : Int64(node.environment.clock.secondsSinceEpoch()) - Int64(Attempt.lifetime)
        let names: @Sendable (Schema) -> [String] = { [self] schema in
            schema.keyspaces.values.filter { keyspace in keyspace.dropTime.map { $0 < expiry || !isDefault(keyspace) } == true }
                .map(\.name).sorted()
        }
        guard !names(node.schema).isEmpty else { return }
        try await commit { schema in
            let due: [String] = names(schema)
            // Grants that were made since the drop stay.
            let holders: [RoleSchema] = schema.roles.all.filter {
                $0.grants.keys.contains { $0.keyspace.map(due.contains) == true }
            }
            return due.map { SchemaEdit.dropKeyspace(name: $0) } + holders.map { SchemaEdit.putRole($0) }
        }
    }
}

extension DocumentService {
    /// Removes the keyspaces that `dropDatabase` has left for their receipts. If that fails, `IndexMaintenance` tries again.
    ///
    /// - Parameter all: also those whose receipts have not expired, since their replication would keep a node from leaving.
    package func removeDroppedDatabases(all: Bool) async { try? await catalog.removeDroppedDatabases(all: all) }
}
