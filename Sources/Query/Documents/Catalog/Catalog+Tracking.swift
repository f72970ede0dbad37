// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Model
internal import Node

extension Catalog {
    /// The edits that make a database tracked, and create its keyspace if need be.
    ///
    /// Each collection skips an index id, so that replicas refuse the writes that were planned before.
    func tracking(_ database: String, in schema: Schema) throws(DocumentError) -> [SchemaEdit] {
        // Only the keyspace and its receipts are wanted, and no collection can have that name.
        let name: Namespace = try Namespace(database: database, collection: "tmp.\(newID().digits)")
        let keyspace: [SchemaEdit] = try creating(name, in: schema).edits.dropLast()
        if let history = TrackedKeyspace(database, in: schema)?.history, history.isStoppingHistory {
            let starting = history.changing(collection: CollectionTables.historyDefinition(horizon: nil))
            return keyspace + [.putTable(starting)] + Self.fencingWrites(to: database, in: schema)
        }
        guard TrackedKeyspace(database, in: schema) == nil, !keyspace.contains(where: \.putsLocks) else { return keyspace }
        let history = CollectionTables.keepingDeltas(CollectionTables.history(of: database, id: newID()))
        let locks = CollectionTables.locks(of: database, id: newID()).marking(noCatalogEvents: true)
        return keyspace + [.putTable(history), .putTable(locks)] + Self.fencingWrites(to: database, in: schema)
    }

    /// Migrates stored data: the histories of version 1 go on in version 2.
    func upgradeHistories() async throws(DocumentError) {
        let plan: @Sendable (Schema) -> [SchemaEdit] = { schema in
            let old = schema.keyspaceNames.compactMap { TrackedKeyspace($0, in: schema)?.history }.filter { !$0.keepsDeltas }
            // No record of version 1 may follow one of version 2 for the same document.
            return old.prefix(1).flatMap {
                [.putTable(CollectionTables.keepingDeltas($0))] + Self.fencingWrites(to: $0.keyspace, in: schema)
            }
        }
        while !plan(node.schema).isEmpty { try await commit { plan($0) } }
    }

    /// The edits after which replicas refuse the writes that were planned before.
    static func fencingWrites(to database: String, in schema: Schema) -> [SchemaEdit] {
        schema.tables(in: database).filter { $0.needsHistory }.map {
            .putTable($0.changing(nextIndexID: $0.nextIndexID + 1))
        }
    }

    /// Tracked CQL tables count as collections.
    static func hasCollections(_ database: String, in schema: Schema) -> Bool {
        schema.keyspaces[database]?.tables.values.contains(where: \.needsHistory) == true
    }

    /// Whether a stream over all databases may be open, which must not miss the first writes of a database without collections.
    static func needsTrackingFromCreation(_ database: String, in schema: Schema) -> Bool {
        History(History.markDatabase, in: schema) != nil && !Namespace.internalDatabases.contains(database)
            && !hasCollections(database, in: schema)
    }

    /// Whether a database that has no collection and no history should get one before its first write.
    func wantsHistory(_ database: String) async -> Bool {
        if keepsAllHistories { return true }
        // Only a reader's stream can be open on such a database.
        return node.options.security.requiresLogin ? await node.proxy.isWatched(database) : false
    }

    /// Gives a database without collections a history that is as complete as that of the whole cluster.
    func trackFromCreation(_ database: String) async throws(DocumentError) {
        let schema: Schema = try await commit { [self] (schema) throws(DocumentError) in
            guard Self.needsTrackingFromCreation(database, in: schema), History(database, in: schema) == nil else { return [] }
            let definition: [UInt8] = CollectionTables.historyDefinition(
                horizon: History(History.markDatabase, in: schema)?.horizon
            )
            let started: [SchemaEdit] = TrackedKeyspace(database, in: schema).map { [.putTable($0.history)] } ?? []
            return try (tracking(database, in: schema) + started).map { edit in
                guard case .putTable(let table) = edit, table.name == TrackedKeyspace.historyName else { return edit }
                return .putTable(table.changing(collection: definition))
            }
        }
        guard TrackedKeyspace(database, in: schema) != nil else { return }
        // Its replicas may have slow clocks, and must not write at a time that a stream has closed without them.
        try await DocumentError.translating { () throws(ProxyError) in
            try await node.proxy.close(node.proxy.currentTime(in: History.markDatabase), in: database)
        }
    }

    /// A capped collection once its database is tracked, which its groups need. Unlike a history, that takes only a majority.
    func tracked(_ collection: Collection) async throws(DocumentError) -> Collection {
        guard collection.history == nil else { return collection }
        let id: UUID = collection.table.id
        let schema: Schema = try await change { [self] (schema) throws(DocumentError) in
            schema.liveTable(id: id) == nil ? [] : try tracking(collection.namespace.database, in: schema)
        }
        guard let table = Self.table(collection.namespace, in: schema), table.id == id else {
            throw DocumentError(.queryPlanKilled, "\(collection.namespace) was dropped or renamed")
        }
        return try Collection(table, in: schema)
    }
}

extension SchemaEdit {
    fileprivate var putsLocks: Bool {
        if case .putTable(let table) = self { table.name == TrackedKeyspace.locksName } else { false }
    }
}
