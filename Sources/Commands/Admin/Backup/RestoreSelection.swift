// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
import Model

/// The part of a backup that is restored, under the names that it gets.
struct RestoreSelection {
    /// The keyspace whose name stands for the users and roles, as Cassandra keeps them there.
    static let accounts: String = "system_auth"

    /// The chosen keyspaces and tables as they were saved, without roles.
    let saved: Schema
    /// What the cluster gets.
    private(set) var restored: Schema
    private(set) var warnings: [String] = []
    private var newName: (keyspace: String, table: String?)?

    /// `names` are keyspaces or `KEYSPACE.TABLE`; none stands for all. `source` is what errors call the schema's origin.
    init(_ names: [String], from whole: Schema, source: String) throws(BackupError) {
        var edits = names.isEmpty ? whole.keyspaces.dictionary.values.flatMap(\.edits) : []
        for (name, tableName) in names.map(Self.split) where name != Self.accounts {
            guard let keyspace = whole.keyspaces[name] else {
                throw .wrongFolder("\(source) has no keyspace \"\(name)\"; it has: \(AnswerText.list(whole.keyspaceNames))")
            }
            guard let tableName else {
                edits += keyspace.edits
                continue
            }
            guard let table = keyspace.tables[tableName] else {
                let known: String = AnswerText.list(keyspace.tables.keys.sorted())
                throw .wrongFolder("\(source) of \(name) has no table or collection \"\(tableName)\"; it has: \(known)")
            }
            if let base = table.view.flatMap({ whole.table(id: $0.base) }) {
                throw .wrongFolder("\(table.title) is a materialized view; it is restored with its table, so name \(base.title)")
            }
            edits.append(.putKeyspace(name: name, replication: keyspace.replication, durableWrites: keyspace.durableWrites))
            edits += table.userTypes.compactMap { keyspace.types[$0.name] }.map(SchemaEdit.putType)
            edits += ([table] + keyspace.views(of: table)).map(SchemaEdit.putTable)
        }
        saved = Schema(edits)
        restored = saved
    }

    /// Splits at the first dot, since only the name of a collection can have one.
    static func split(_ name: String) -> (keyspace: String, table: String?) {
        let parts = name.unicodeScalars.split(separator: ".", maxSplits: 1, omittingEmptySubsequences: false).map(String.init)
        return (parts[0], parts.dropFirst().first)
    }

    /// Gives the one chosen keyspace or table another name.
    ///
    /// The tables get new ids, so that nothing takes them for the originals.
    mutating func rename(to name: String, newID: () -> UUID) {
        guard let old = saved.keyspaces.dictionary.values.first else { return }
        let (keyspace, tableName): (String, String?) = Self.split(name)
        newName = (keyspace, tableName)
        var new: KeyspaceSchema = KeyspaceSchema(name: keyspace, replication: old.replication, durableWrites: old.durableWrites)
        new.types = old.types.mapValues { $0.moved(to: keyspace) }
        for table in saved.baseTables {
            let copy: TableSchema = table.moved(to: keyspace, name: tableName ?? table.name, id: newID())
            new.tables[copy.name] = copy
            for view in old.views(of: table) {
                if copy.name == table.name {
                    new.tables[view.name] = view.moved(to: keyspace, name: view.name, id: newID(), base: copy.id)
                } else {
                    warnings.append("the materialized view \(view.title) is not restored, because its table gets another name")
                }
            }
        }
        restored = Schema(edits: new.edits, epoch: 0, version: saved.version)
    }

    /// A saved table under its new name.
    ///
    /// It keeps its id, which tells its counter cells from those of the table that they are restored into.
    func source(of table: TableSchema) -> TableSchema {
        newName.map { table.moved(to: $0.keyspace, name: $0.table ?? table.name, id: table.id) } ?? table
    }
}
