// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
import Bytes
import Model
internal import Node

/// `restoresnapshot --replace`: the first and last step of `restore --replace`, between which the nodes load their snapshots.
struct SnapshotReplacement: Sendable {
    /// Its `begin` checks for conflicts, and creates the staging tables.
    let staging: BackupRestore
    private let finished: BackupRestore

    /// - Parameter definitions: the encoded tables of all nodes' snapshots.
    init(_ definitions: [[UInt8]], mark: String, _ context: AdminContext) throws(AdminFailure) {
        let present = context.node.schema
        var saved = Schema()
        for definition in definitions {
            guard let table = try? definition.decodeAll(TableSchema.decode).first else {
                throw AdminFailure(.failed, "a node sent an unreadable definition of a table")
            }
            if let known = saved.table(table.keyspace, table.name) {
                if known.id == table.id, known.columns == table.columns { continue }
                throw AdminFailure(.conflicts(["the nodes' snapshots have different definitions of \(table.qualifiedName)"]))
            }
            guard let keyspace = present.visibleKeyspaces[table.keyspace] else {
                throw AdminFailure(.conflicts(["the keyspace \(table.keyspace) does not exist; create it first"]))
            }
            var edits: [SchemaEdit] = [
                .putKeyspace(name: keyspace.name, replication: keyspace.replication, durableWrites: keyspace.durableWrites)
            ]
            edits += table.userTypes.map(SchemaEdit.putType)
            edits += ([table] + Self.views(for: table, in: keyspace)).map(SchemaEdit.putTable)
            for edit in edits { saved.apply(edit, version: saved.version) }
        }
        finished = try BackupRestore(saved, mark: mark, replaces: true, context)
        // One node's tombstones must outlast the arrival of the rows that they hide in another node's snapshot.
        for table in saved.tables where table.view == nil {
            var options = table.options
            options.tombstoneGC = ["mode": "disabled"]
            saved.apply(.putTable(table.changing(options: options)), version: saved.version)
        }
        staging = try BackupRestore(saved, mark: mark, replaces: true, context)
    }

    /// Snapshots hold no materialized views, so the present ones are built again if the columns are still the same.
    private static func views(for table: TableSchema, in keyspace: KeyspaceSchema) -> [TableSchema] {
        guard let old = keyspace.tables[table.name], old.columns == table.columns else { return [] }
        return keyspace.views(of: old).map { $0.moved(to: $0.keyspace, name: $0.name, id: $0.id, base: table.id) }
    }

    /// Swaps the tables, and returns warnings.
    func finish() async throws(AdminFailure) -> [String] {
        let step = try await finished.finish()
        try SnapshotRestore.requireNo(violations: step.warnings)
        return step.buildWarnings
    }
}
