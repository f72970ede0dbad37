// SPDX-License-Identifier: Apache-2.0

package import BSON
internal import Cluster
internal import Model
internal import Node
internal import Storage

/// Turns the history of a database on and off (docs/internals/documents.md).
extension DocumentService {
    /// Starts the history of a database, which is created if it does not exist.
    package func enableHistory(of database: String) async throws(DocumentError) {
        try Namespace.validate(database: database)
        _ = try await History.start(database, Operation(self))
        try await catalog.markWatched(database)
    }

    /// Deletes the history of a database, whose writes then add none until its next transaction or change stream.
    package func disableHistory(of database: String) async throws(DocumentError) {
        let name = ExtendedJSON.quoted(database)
        guard !settings.keepsAllHistories else {
            throw DocumentError(.illegalOperation, "document_history is always; set it to on_demand on all nodes first")
        }
        guard node.schema.hasKeyspace(database) else {
            throw DocumentError(.namespaceNotFound, "there is no database \(name)")
        }
        let stopping = try await catalog.commit { (schema) throws(DocumentError) in
            guard let history = TrackedKeyspace(database, in: schema)?.history else { return [] }
            try Self.requireNoUser(ofHistoryOf: database, in: schema)
            return [.putTable(history.changing(collection: CollectionTables.stoppingHistoryDefinition))]
                + Catalog.fencingWrites(to: database, in: schema) + History.losingEvents(of: database, in: schema)
        }
        guard TrackedKeyspace(database, in: stopping) != nil else { return }
        // No value that Paxos may yet commit must have a row of the history, and no lock may be left.
        let tables = stopping.tables(in: database).filter { $0.needsHistory }
        try await DocumentError.translating { () throws(ProxyError) in
            try await node.proxy.settleWrites(to: tables)
            // A group's home is written after its locks, so the first drain may have missed it.
            for _ in 0..<2 { try await node.proxy.drain(database) }
        }
        try await CatalogEvents.finish(in: database, catalog)
        try await catalog.commit { (schema) throws(DocumentError) in
            guard let history = TrackedKeyspace(database, in: schema)?.history else { return [] }
            guard history.isStoppingHistory, Self.hasSameFences(tables, schema) else {
                throw DocumentError(
                    .conflictingOperationInProgress,
                    "a transaction or change stream has started the history of \(name) again"
                )
            }
            try Self.requireNoUser(ofHistoryOf: database, in: schema)
            let dropped = schema.tables(in: database).filter { $0.isDroppedCollection }
            return dropped.flatMap { Catalog.dropping($0, in: schema) }
                + [TrackedKeyspace.locksName, TrackedKeyspace.historyName].map { .dropTable(keyspace: database, name: $0) }
        }
    }

    /// Whether no history was started since some tables were fenced, which would have fenced them again.
    private static func hasSameFences(_ tables: [TableSchema], _ schema: Schema) -> Bool {
        tables.allSatisfy { schema.liveTable(id: $0.id)?.nextIndexID ?? $0.nextIndexID == $0.nextIndexID }
    }

    private static func requireNoUser(ofHistoryOf database: String, in schema: Schema) throws(DocumentError) {
        let tables = schema.tables(in: database).filter { $0.needsHistory }
        guard let user = tables.first(where: { $0.isCapped || $0.collection == nil }) else { return }
        let reason = user.collection == nil ? "has cdc or transactional_mode" : "is capped"
        throw DocumentError(.illegalOperation, "\(ExtendedJSON.quoted(user.qualifiedName)) \(reason), and so needs the history")
    }
}

extension CollectionTables {
    /// Of a history that is being turned off. It has no horizon, and writes add no rows to it.
    static let stoppingHistoryDefinition: [UInt8] = (["v": version, "stopping": true] as Document).array
}

extension TableSchema {
    /// Whether it is a history that has no horizon, and to which writes add no rows.
    var isStoppingHistory: Bool { collection == CollectionTables.stoppingHistoryDefinition }
}
