// SPDX-License-Identifier: Apache-2.0

internal import Bytes
package import Model
import Synchronization

/// Gives new definitions of CQL tables their `TableLineage`, and remembers the latest dropped definitions.
///
/// Prepared statements outlive a restart, so those are kept in a file (docs/internals/formats/node.md).
package final class Predecessors: Sendable {
    static let droppedMax: Int = 1024

    /// A table, and the cluster's epoch when this node dropped it or one of its columns.
    package typealias Dropped = (table: TableSchema, epoch: UInt64)

    private let dropped: Mutex<[Dropped]> = Mutex([])

    func note(_ gone: [TableSchema], epoch: UInt64) {
        dropped.withLock { tables in
            tables += gone.map { ($0, epoch) }
            tables.removeFirst(max(tables.count - Self.droppedMax, 0))
        }
    }

    /// Forgets each dropped view on which somebody gains a privilege, and returns whether there was one.
    ///
    /// A node that was away gets many changes as one, so the privilege may be meant for a definition that it never saw.
    func forgetViews(grantedIn new: Roles, after old: Roles) -> Bool {
        guard new.all != old.all, !views.isEmpty else { return false }
        var names: Set<String> = []
        for role in new.all {
            let earlier = old[role.name].flatMap { $0.id == role.id && $0.canLogin == role.canLogin ? $0 : nil }
            let had = earlier.map(old.inherited)?.flatMap(\.actionGrants) ?? []
            for grant in new.inherited(by: role).flatMap(\.actionGrants) where !had.contains(grant) {
                if case .collections(let database, let name) = grant.scope { names.insert("\(database).\(name)") }
            }
        }
        names.formIntersection(views.keys)
        dropped.withLock { $0.removeAll { $0.table.isDocumentView && names.contains($0.table.qualifiedName) } }
        return !names.isEmpty
    }

    /// Among the CQL tables.
    package func last(where isWanted: (TableSchema) -> Bool) -> Dropped? {
        dropped.withLock { $0 }.last { $0.table.collection == nil && isWanted($0.table) }
    }

    /// The last definitions of dropped views of documents, by qualified name.
    package var views: [String: TableSchema] {
        Dictionary(dropped.withLock { $0 }.map { ($0.table.qualifiedName, $0.table) }) { $1 }.filter(\.value.isDocumentView)
    }

    package func lastDropped(namedAs table: TableSchema) -> Dropped? {
        last { $0.keyspace == table.keyspace && $0.name == table.name }
    }

    /// The oldest first.
    package func all(namedAs table: TableSchema) -> [TableSchema] {
        dropped.withLock { $0 }.map(\.table).filter { $0.keyspace == table.keyspace && $0.name == table.name }
    }

    func encode(to writer: inout ByteWriter) {
        writer.append(UInt8(1))
        for (table, epoch) in dropped.withLock({ $0 }) {
            writer.appendBigEndian(epoch)
            var definition = ByteWriter()
            table.encode(to: &definition)
            writer.appendLengthPrefixed(definition.view)
        }
    }

    func read(from reader: inout ByteReader) throws(MalformedBytes) {
        guard try reader.readByte() == 1 else { throw MalformedBytes(offset: 0, expected: "format 1") }
        while !reader.isAtEnd {
            let epoch: UInt64 = try reader.readBigEndian()
            var definition = ByteReader(try reader.readLengthPrefixed())
            note([try TableSchema.decode(from: &definition)], epoch: epoch)
        }
    }

    /// The first type of a column whose fields may once have had another order; nil for other columns.
    ///
    /// A lineage keeps no field names, so it cannot tell that the first order is back, and its entry stays.
    private func typeBeforeReordering(of column: ColumnSchema, in table: TableSchema, current: TableSchema?) -> CQLType? {
        if let current, current.column(column.name) != nil { return current.options.lineage.firstTypes[column.name] }
        let drop = last { $0.keyspace == table.keyspace && $0.name == table.name && $0.column(column.name) != nil }
        guard let earlier = drop?.table, let type = earlier.column(column.name)?.type else { return nil }
        return earlier.options.lineage.firstTypes[column.name] ?? (column.type.movesFields(of: type) ? type.withoutUserTypes : nil)
    }

    func completing(_ edits: [SchemaEdit], of schema: Schema) -> [SchemaEdit] {
        let tables = edits.compactMap { edit -> TableSchema? in if case .putTable(let table) = edit { table } else { nil } }
        return edits.map { edit in
            guard case .putTable(let table) = edit, table.collection == nil else { return edit }
            let isNew = schema.table(storageID: table.storageID) == nil
            let current = schema.table(table.keyspace, table.name)
            let predecessor = current ?? lastDropped(namedAs: table)?.table
            let completed = table.changingLineage { lineage in
                if isNew { lineage = TableLineage() }
                if let predecessor { lineage.inheritTypes(of: predecessor, for: table) }
                for column in table.columns where column.type.hasUserType && lineage.firstTypes[column.name] == nil {
                    lineage.firstTypes[column.name] = typeBeforeReordering(of: column, in: table, current: current)
                }
                guard isNew, let id = table.view?.base,
                    let base = tables.last(where: { $0.id == id }) ?? schema.table(id: id)
                else { return }
                lineage.padsKeys = table.partitionKey.contains(where: \.type.hasUserType)
                lineage.ranksTies = ViewProjection(base: base, view: table)?.needsRanks == true
            }
            return .putTable(completed)
        }
    }
}
