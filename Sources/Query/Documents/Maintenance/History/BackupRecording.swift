// SPDX-License-Identifier: Apache-2.0

internal import AdminProtocol
package import BSON
internal import Cluster
internal import Model
internal import Node

/// Makes the tables with `transactional_mode` record their writes while a backup needs them (docs/internals/storage.md).
///
/// Backups may overlap or be killed, so none ends the recording. Each renews a lease of the keyspace, which `HistoryTrim` lets expire.
/// A start and an end are both gaps in a table's history, so a wrong clock can only cost a backup a second copy.
extension DocumentService {
    /// The key in the `extensions` of `$locks` of the lease's last renewal, on the hybrid clock.
    private static let renewalKey: String = "recordedForBackups"

    /// In microseconds. A backup reads the history several times within the retention anyway.
    private var leaseTime: Int64 { Int64(min(settings.historyRetention, 180_000_000_000) / 1000) }

    /// Starts or continues the recording in some keyspaces, or in all if none is named.
    package func recordTables(of keyspaces: [String]) async throws(DocumentError) {
        guard node.proxy.isEnabled(.backupRecording) else { return }
        // A restore leaves the start of a history to the first transaction, or to the next trim.
        for keyspace in historyTables.map(\.keyspace) where keyspaces.isEmpty || keyspaces.contains(keyspace) {
            guard History(keyspace, in: node.schema) == nil,
                node.schema.tables(in: keyspace).contains(where: \.options.isTransactional)
            else { continue }
            _ = try await History.start(keyspace, Operation(self))
        }
        for keyspace in databasesWithHistory(among: keyspaces) where !Self.recordable(in: keyspace, node.schema).isEmpty {
            if leaseAge(of: keyspace, in: node.schema) > leaseTime / 4 { try await renewLease(of: keyspace) }
            guard Self.recordable(in: keyspace, node.schema).contains(where: { !$0.options.isRecordedForBackups }) else { continue }
            try await setRecording(true, in: keyspace) { Self.recordable(in: keyspace, $0) }
        }
    }

    /// Ends the recording wherever no backup has renewed the lease.
    func endUnusedRecordings() async throws(DocumentError) {
        for keyspace in historyTables.map(\.keyspace) {
            let unused: @Sendable (Schema) -> [TableSchema] = { [self] schema in
                guard leaseAge(of: keyspace, in: schema) > leaseTime else { return [] }
                return schema.tables(in: keyspace).filter { $0.options.isRecordedForBackups && !$0.isDroppedCollection }
            }
            if !unused(node.schema).isEmpty { try await setRecording(false, in: keyspace, of: unused) }
        }
    }

    private static func recordable(in keyspace: String, _ schema: Schema) -> [TableSchema] {
        schema.tables(in: keyspace).filter {
            $0.options.isTransactional && !$0.options.cdc && !TableSchema.isStaging(name: $0.name)
        }
    }

    private func leaseAge(of keyspace: String, in schema: Schema) -> Int64 {
        let renewal: Int64? = TrackedKeyspace(keyspace, in: schema)?.locks.options.extensions[Self.renewalKey].flatMap { Int64($0) }
        return renewal.map { abs(node.clock.now() - $0) } ?? .max
    }

    private func renewLease(of keyspace: String) async throws(DocumentError) {
        try await catalog.commit { [node] schema in
            guard let locks = TrackedKeyspace(keyspace, in: schema)?.locks else { return [] }
            var options: TableOptions = locks.options
            options.extensions[Self.renewalKey] = String(node.clock.now())
            return [.putTable(locks.changing(options: options))]
        }
    }

    /// The change fences the writes that were planned before it, and its events follow those that were accepted.
    private func setRecording(
        _ isRecorded: Bool,
        in keyspace: String,
        of tables: @escaping @Sendable (Schema) -> [TableSchema]
    ) async throws(DocumentError) {
        try await catalog.commit { [catalog] schema in
            let edits: [SchemaEdit] = tables(schema).filter { $0.options.isRecordedForBackups != isRecorded }.map { table in
                var options: TableOptions = table.options
                options.isRecordedForBackups = isRecorded
                return .putTable(table.changing(options: options))
            }
            return CatalogEvents.addingTableEvents(to: edits, in: schema, catalog)
        }
        try await CatalogEvents.finish(in: keyspace, catalog)
    }
}
