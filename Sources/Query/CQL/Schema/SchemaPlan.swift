// SPDX-License-Identifier: Apache-2.0

package import CQLProtocol
package import Model

/// What a schema statement does: the edits, and what clients are told of them.
package struct SchemaPlan: Sendable {
    /// What goes to the metadata log; nothing when `IF [NOT] EXISTS` had nothing to do.
    package let edits: [SchemaEdit]
    /// What the statement is answered with; nil when that is nothing (`TRUNCATE`, or no edits).
    package let change: SchemaNotice?
    /// Sentences for the client, sent with the answer.
    package var warnings: [String] = []
    /// The table to which the statement gives `cdc` or `transactional_mode`, even if it has them already.
    var trackedTable: TableSchema?

    /// All that clients hear that registered for changes: also of the views of a table, and of the types and tables that are
    /// made of a type. A driver reads again only what is named.
    package var notices: [SchemaNotice] {
        guard let change else { return [] }
        var notices = [change]
        // The first edit is the change itself.
        for edit in edits.dropFirst() {
            switch edit {
            case .putTable(let table) where table.isHiddenFromCQL: break
            case .putTable(let table):
                notices.append(SchemaNotice(.updated, keyspace: table.keyspace, target: .table(table.name)))
            case .putType(let type):
                notices.append(SchemaNotice(.updated, keyspace: type.keyspace, target: .type(type.name)))
            case .putKeyspace, .dropKeyspace, .dropTable, .dropType, .putLabels, .putRole, .dropRole, .setting: break
            }
        }
        return notices
    }

    /// Nothing to do.
    static let nothing = SchemaPlan(edits: [], change: nil)

    /// A table or view is made or changed, and what follows from that.
    static func put(
        _ table: TableSchema,
        _ kind: SchemaNotice.Kind,
        following edits: [SchemaEdit] = [],
        warnings: [String] = []
    ) -> SchemaPlan {
        SchemaPlan(
            edits: [.putTable(table)] + edits,
            change: SchemaNotice(kind, keyspace: table.keyspace, target: .table(table.name)),
            warnings: warnings
        )
    }

    /// A table or view is dropped.
    static func drop(_ table: TableSchema) -> SchemaPlan {
        SchemaPlan(
            edits: [.dropTable(keyspace: table.keyspace, name: table.name)],
            change: SchemaNotice(.dropped, keyspace: table.keyspace, target: .table(table.name))
        )
    }
}
