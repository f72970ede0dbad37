// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Environment
internal import Model
internal import ToolSupport

/// One side's row, or its static columns, taken apart into the cells that have their own write times.
struct RowVersion: Sendable {
    private(set) var exists: Bool = false
    private(set) var columns: [(column: ClusterCatalog.Column, cells: [ComparedCell])] = []
    /// The write time and TTL of the INSERT that keeps the row without values. Only the target tells them.
    private(set) var marker: ComparedCell?

    var cells: [ComparedCell] { columns.flatMap(\.cells) }

    /// Changes with each write, but not as the TTLs count down.
    var digest: Int {
        var hasher = Hasher()
        hasher.combine(exists)
        hasher.combine(marker?.time)
        for (_, cells) in columns {
            hasher.combine(cells.map(\.content))
            hasher.combine(cells.map(\.time))
        }
        return hasher.finalize()
    }

    init(at key: ComparedTable.RowKey, of table: ComparedTable, in cluster: ComparedCluster, isTarget: Bool) async throws {
        let wanted = table.columns.filter { $0.column.kind == (table.isStatic(key) ? .static : .regular) }
            .map { (column: $0, hasTimes: $1 || (isTarget && $0.type != .counter)) }
        let readsMarker = isTarget && !table.isStatic(key) && !table.hasCounters
        var selectors = readsMarker ? ["writetime()", "ttl()"] : [CQLIdentifier.quoted(table.keys[0].name)]
        for (column, hasTimes) in wanted {
            let name = CQLIdentifier.quoted(column.name)
            selectors += hasTimes ? [name, "writetime(\(name))", "ttl(\(name))"] : [name]
        }
        let page = try await cluster.page(
            "SELECT \(selectors.joined(separator: ", ")) FROM \(table.name.cql) WHERE \(table.condition(for: key)) LIMIT 1",
            QueryParameters(consistency: cluster.consistency, values: BoundValues(key))
        )
        var row = page.arrays.first?[...] ?? []
        func next() -> [UInt8]? { row.popFirst() ?? nil }
        exists = !row.isEmpty
        let first = next()
        if readsMarker {
            let lifetime = next()?.withView { Int32(cql: $0) } ?? 0
            marker = first?.withView { Int64(cql: $0) }.map { ComparedCell(time: $0, timeToLive: lifetime) }
        }
        for (column, hasTimes) in wanted {
            let (value, times) = (next(), hasTimes ? (next(), next()) : nil)
            guard let cells = column.cells(of: value, times) else {
                throw ImportError.failure(
                    "\(cluster.name) returned write times that do not fit the value of \(table.name).\(column.name)"
                )
            }
            columns.append((column, cells))
        }
    }

    /// The data of this row in the target that the source neither has nor has replaced; nil if there is none.
    func loss(to source: RowVersion) -> LossGuard.Loss? {
        guard source.exists else {
            return marker == nil && cells.isEmpty
                ? nil : LossGuard.Loss(time: (cells.map(\.time) + [marker?.time]).compactMap(\.self).max())
        }
        let own = zip(columns, source.columns).flatMap { copy, original in
            let shared = Set(original.cells.map(\.content))
            return copy.cells.filter { !shared.contains($0.content) }.compactMap(\.time)
        }
        guard let time = own.max(), time > source.cells.compactMap(\.time).max() ?? .min else { return nil }
        return LossGuard.Loss(time: time)
    }
}
