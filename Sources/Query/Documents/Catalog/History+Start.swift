// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Environment
internal import Model
internal import Node

extension History {
    /// The history of a database, which is started if there is none.
    ///
    /// Any number of nodes may do it at once, and again after a failure.
    static func start(_ database: String, _ operation: Operation) async throws(DocumentError) -> History {
        if let history = operation.catalog.history(of: database) { return history }
        return try await start(database, operation.catalog, operation.proxy)
    }

    static func start(_ database: String, _ catalog: Catalog, _ proxy: StorageProxy) async throws(DocumentError) -> History {
        let node: Node = catalog.node
        if History(database, in: node.schema) == nil, Catalog.needsTrackingFromCreation(database, in: node.schema) {
            try await catalog.trackFromCreation(database)
        }
        if let history = History(database, in: node.schema) { return history }
        let isFirst = Collected(false)
        let tracked: Schema = try await catalog.change { (schema) throws(DocumentError) in
            isFirst.change { $0 = TrackedKeyspace(database, in: schema) == nil }
            return try catalog.tracking(database, in: schema)
        }
        // Writes that were planned without history rows are refused by now. Those that were accepted before get to a majority.
        let tables: [TableSchema] = tracked.tables(in: database).filter { $0.needsHistory }
        for table in tables { try await catalog.endLoad(of: table, for: nil) }
        try await DocumentError.translating { () throws(ProxyError) in try await proxy.settleWrites(to: tables) }
        let present: Int64 = try await DocumentError.translating { () throws(ProxyError) in
            try await proxy.currentTime(in: database)
        }
        // Then every node picks a later time.
        try await DocumentError.translating { () throws(ProxyError) in try await proxy.close(present, in: database) }
        // It is complete since the last write, unless it starts again because writes may have been lost.
        let quiet: Int64? = isFirst.value ? await proxy.lastChange(in: database == History.markDatabase ? nil : database) : nil
        let horizon: Int64 = min(present, quiet ?? .max)
        let started: UUID? = TrackedKeyspace(database, in: tracked)?.history.id
        let schema: Schema = try await catalog.change { schema in
            guard History(database, in: schema) == nil, let table = started.flatMap(schema.table(id:)), !table.isStoppingHistory
            else { return [] }
            return [.putTable(table.changing(collection: CollectionTables.historyDefinition(horizon: horizon)))]
        }
        guard let history = History(database, in: schema) else {
            throw DocumentError(
                .temporarilyUnavailable,
                "the database \(ExtendedJSON.quoted(database)) was dropped, or its history was turned off; try again"
            )
        }
        return history
    }

    /// The edits for a change that deletes a database's history, or drops collections which have none.
    ///
    /// A database without collections counts as complete since the horizon of `admin`, so that horizon must not outlast the change.
    static func losingEvents(of database: String, in schema: Schema) -> [SchemaEdit] {
        guard History(markDatabase, in: schema) != nil, isFollowed(database, in: schema) else { return [] }
        return mayHaveEvents(database, in: schema) ? schema.restartingHistories(of: [markDatabase]) : []
    }

    /// False for a keyspace that has its history only for CQL transactions, or because it was watched.
    private static func mayHaveEvents(_ database: String, in schema: Schema) -> Bool {
        TrackedKeyspace(database, in: schema)?.locks.hasNoCatalogEvents != true
            || schema.keyspaces[database]?.tables.values.contains { $0.isVisibleCollection || $0.options.cdc } == true
    }

    static func isFollowed(_ database: String, in schema: Schema) -> Bool {
        !Namespace.internalDatabases.contains(database)
            && (TrackedKeyspace(database, in: schema) != nil || Catalog.hasCollections(database, in: schema))
    }
}
