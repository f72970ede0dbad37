// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Environment
internal import Model
internal import Node
internal import Storage

extension Catalog {
    /// The edits of `dropDatabase`. `CatalogEvents` keeps the history and the receipts of a tracked database.
    func dropping(database keyspace: KeyspaceSchema, in schema: Schema) -> [SchemaEdit] {
        TrackedKeyspace(keyspace.name, in: schema) == nil
            ? dropping(keyspace: keyspace, in: schema) : [.dropKeyspace(name: keyspace.name)]
    }

    /// The edits that drop everything in a keyspace but its receipts, which late attempts of writes must still find.
    func dropping(keyspace: KeyspaceSchema, in schema: Schema) -> [SchemaEdit] {
        let name = keyspace.name
        guard let receipts = keyspace.tables[CollectionTables.receiptsName], isReusable(keyspace) else {
            return [.dropKeyspace(name: name)]
        }
        var edits = CatalogEvents.revokingGrants(on: name, in: schema)
        guard keyspace.dropTime == nil else { return edits }
        // Views go before their tables.
        let tables = keyspace.tables.values.sorted { ($0.view == nil ? 1 : 0, $0.name) < ($1.view == nil ? 1 : 0, $1.name) }
        for table in tables where table !== receipts { edits.append(.dropTable(keyspace: name, name: table.name)) }
        for type in keyspace.types.keys.sorted() { edits.append(.dropType(keyspace: name, name: type)) }
        return edits + [.putTable(Self.marking(receipts, dropTime: node.environment.clock.secondsSinceEpoch()))]
    }

    /// Either way the keyspace is a placeholder, which `CREATE KEYSPACE` may define while it is empty.
    ///
    /// - Parameter dropTime: nil when the database is created again.
    static func marking(_ receipts: TableSchema, dropTime: Int64?) -> TableSchema {
        var options: TableOptions = receipts.options
        options.extensions[TableSchema.dropMark] = dropTime?.description
        options.comment = TableSchema.placeholderComment
        return receipts.changing(options: options)
    }

    /// Whether a new database could take the keyspace over. Moving its receipts to other replicas would wait for a node that is down.
    private func isReusable(_ keyspace: KeyspaceSchema) -> Bool {
        if keyspace.replication == newReplication { return true }
        let owners = node.proxy.otherOwners
        let replicaCount = node.proxy.replicaCount(of: keyspace.name) ?? 1
        return (1...owners.count + 1).contains(replicaCount) && owners.allSatisfy(node.proxy.isAlive)
    }

    /// Removes the keyspaces of dropped databases that are of no more use, or else all of them.
    fileprivate func removeDroppedDatabases(all: Bool) async throws(DocumentError) {
        let expiry: Int64 = all ? .max : node.environment.expiryClock.seconds(.short) - Int64(Attempt.lifetime)
        let names: @Sendable (Schema) -> [String] = { [self] schema in
            schema.keyspaces.values.filter { keyspace in keyspace.dropTime.map { $0 < expiry || !isReusable(keyspace) } == true }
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
    /// Removes the keyspaces that drops have left for their receipts. If that fails, `IndexMaintenance` tries again.
    ///
    /// - Parameter all: also those whose receipts have not expired, since their replication would keep a node from leaving.
    package func removeDroppedDatabases(all: Bool) async { try? await catalog.removeDroppedDatabases(all: all) }
}
