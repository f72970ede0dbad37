// SPDX-License-Identifier: Apache-2.0

internal import AdminProtocol
internal import BSON
internal import Bytes
internal import Cluster
internal import Model
internal import Node

/// The records from which `restore --at` learns how a collection, a table with `cdc`, a view or a type was defined before a change.
///
/// Change streams do not show them.
enum FormerDefinitions {
    /// Those that some edits cause in a database.
    static func events(of edits: [SchemaEdit], in database: String, _ schema: Schema) -> [Value] {
        let types = schema.keyspaces[database]?.types ?? [:]
        return edits.compactMap { edit in
            switch edit {
            case .putType(let type) where type.keyspace == database:
                return event(edit, before: types[type.name].map(SchemaEdit.putType))
            case .dropType(database, let name):
                return types[name].map { event(.putType($0), before: .putType($0)) }
            case .putTable(let table) where table.keyspace == database:
                guard let old = schema.liveTable(id: table.id) else {
                    return isView(table, in: schema) ? event(edit, before: nil) : nil
                }
                return isRedefined(old, as: table, in: schema) ? event(edit, before: .putTable(old)) : nil
            case .dropTable(database, let name):
                // A dropped table that has a history keeps its definition with its rows.
                guard let old = schema.table(database, name), isView(old, in: schema) else { return nil }
                return event(.putTable(old), before: .putTable(old))
            default: return nil
            }
        }
    }

    /// Nil unless the record is one of these.
    static func exported(_ record: HistoryRecord) -> BackupRecord? {
        guard let key = record.details?["definition"]?.asString, case .binary(_, let before)? = record.details?["before"] else {
            return nil
        }
        return BackupRecord(.definition, time: record.time, table: record.table, key: Array(key.utf8), value: before)
    }

    /// Whether it is a view of a collection, or of a table that records its changes.
    private static func isView(_ table: TableSchema, in schema: Schema) -> Bool {
        table.view.map { schema.table(id: $0.base)?.options.recordsChanges == true } ?? table.isDocumentView
    }

    /// Fences and the progress of index builds do not count.
    private static func isRedefined(_ old: TableSchema, as new: TableSchema, in schema: Schema) -> Bool {
        guard old.isVisibleCollection else {
            let unfenced = new.changing(nextIndexID: old.nextIndexID)
            return (old.options.recordsChanges || isView(old, in: schema))
                && (old === new || encoded(.putTable(old)) != encoded(.putTable(unfenced)))
        }
        return old === new || CollectionTables.options(of: old) != CollectionTables.options(of: new)
            || old.indexes.filter { !$0.isImplied }.map(\.definition)
                != new.indexes.filter { !$0.isImplied }.map(\.definition)
    }

    private static func event(_ subject: SchemaEdit, before: SchemaEdit?) -> Value {
        [
            HistoryRecord.silentMark: true, "definition": .string(subject.definitionKey ?? ""),
            "before": .binary(subtype: 0, before.map(encoded) ?? []),
        ]
    }

    private static func encoded(_ edit: SchemaEdit) -> [UInt8] { .encoded(edit.encode) }
}
