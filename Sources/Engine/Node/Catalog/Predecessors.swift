// SPDX-License-Identifier: Apache-2.0

internal import Model
import Synchronization

/// Gives new definitions of CQL tables their `TableLineage`, and remembers the latest dropped tables for that.
final class Predecessors: Sendable {
    static let droppedMax: Int = 1024

    /// A table, and the cluster's epoch when this node dropped it.
    typealias Dropped = (table: TableSchema, epoch: UInt64)

    private let dropped: Mutex<[Dropped]> = Mutex([])

    func note(from old: Schema, to new: Schema, epoch: UInt64) {
        let gone = new.changes(since: old).old.filter { $0.collection == nil && new.table($0.keyspace, $0.name) == nil }
        note(gone, epoch: epoch)
    }

    func note(_ gone: [TableSchema], epoch: UInt64) {
        dropped.withLock { tables in
            tables += gone.map { ($0, epoch) }
            tables.removeFirst(max(tables.count - Self.droppedMax, 0))
        }
    }

    func lastDropped(namedAs table: TableSchema) -> Dropped? {
        dropped.withLock { $0.last { $0.table.keyspace == table.keyspace && $0.table.name == table.name } }
    }

    /// - Parameter isEnabled: whether the feature level allows a lineage. A restored definition may bring one along.
    func completing(_ edits: [SchemaEdit], of schema: Schema, isEnabled: Bool) -> [SchemaEdit] {
        let tables = edits.compactMap { edit -> TableSchema? in if case .putTable(let table) = edit { table } else { nil } }
        return edits.map { edit in
            guard case .putTable(let table) = edit, table.collection == nil else { return edit }
            let isNew = schema.table(storageID: table.storageID) == nil
            let current = schema.table(table.keyspace, table.name)
            let predecessor = current ?? lastDropped(namedAs: table)?.table
            let completed = table.changingLineage { lineage in
                if isNew { lineage = TableLineage() }
                guard isEnabled else { return }
                if let predecessor { lineage.inheritTypes(of: predecessor, for: table) }
                guard isNew, let id = table.view?.base, let base = tables.last(where: { $0.id == id }) ?? schema.table(id: id)
                else { return }
                lineage.padsKeys = table.partitionKey.contains(where: \.type.hasUserType)
                lineage.ranksTies = ViewProjection(base: base, view: table)?.needsRanks == true
            }
            return .putTable(completed)
        }
    }
}
