// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model
internal import ToolSupport

/// Takes back the repair of one row of counters, by the opposite increments. Those of clients thus stay.
struct CounterUndo: Sendable {
    /// A total for each changed column; nil if the counter does not exist.
    typealias Totals = [Int64?]

    enum Verdict {
        case restore
        /// The row needs no write.
        case leave
        /// It is unknown whether an increment was applied.
        case undecidable
    }

    /// That of its record.
    let offset: Int
    let key: ComparedTable.RowKey
    /// The changed columns that have been dropped since.
    let droppedColumns: [String]
    private let table: ComparedTable
    private let isConfirmed: Bool
    private let changes: [(column: ClusterCatalog.Column, before: Int64?, after: Int64?)]

    /// - Parameter columns: those that are still as the repair knew them.
    init(_ row: SavedRow, at offset: Int, isConfirmed: Bool, of table: ComparedTable, columns: Set<String>) {
        (self.offset, key, self.table, self.isConfirmed) = (offset, row.key, table, isConfirmed)
        droppedColumns = row.changes.map(\.column).filter { !columns.contains($0) }
        changes = row.changes.filter { columns.contains($0.column) }.compactMap { change in
            table.columns.first { $0.column.name == change.column }.map {
                ($0.column, Self.total(change.before), Self.total(change.after))
            }
        }
    }

    func totals(in target: ComparedCluster) async throws -> Totals {
        let row = try await RowVersion(at: key, of: table, in: target, isTarget: true)
        return changes.map { change in row.columns.first { $0.column.name == change.column.name }.flatMap { Self.total($0.cells) } }
    }

    /// The totals for `judge`. An unconfirmed increment may be on a single replica, so a row in doubt is read from all.
    ///
    /// - Parameter hasBegun: whether an interrupted undo may have written.
    func totalsToJudge(in target: ComparedCluster, hasBegun: Bool, isForced: Bool) async throws -> Totals {
        guard hasBegun || !isConfirmed else { return try await totals(in: target) }
        var replicas = target
        replicas.consistency = .all
        do {
            return try await totals(in: replicas)
        } catch ImportError.failure(let problem) {
            if isForced { return try await totals(in: target) }
            throw ImportError.failure(
                "\(problem); only all replicas can tell whether an increment of \(table.text(of: key)) was applied. "
                    + "Repeat the command when they are up, or pass --force and check the named rows later"
            )
        }
    }

    /// An increment leaves no trace but its total. So if a crash has hidden its outcome, only the totals can tell.
    ///
    /// - Parameter begun: the totals before an interrupted undo may have written.
    /// - Returns: the verdict, and whether it rests on the totals.
    func judge(_ totals: Totals, begun: Totals?) -> (verdict: Verdict, isInferred: Bool) {
        if let begun { return (totals == begun ? .restore : totals == restored(begun) ? .leave : .undecidable, true) }
        guard !isConfirmed else { return (.restore, false) }
        return (totals == changes.map(\.after) ? .restore : totals == changes.map(\.before) ? .leave : .undecidable, true)
    }

    /// The columns that a client has deleted since the repair. They stay deleted.
    func deletedColumns(_ totals: Totals) -> [String] {
        zip(changes, totals).filter { $1 == nil && $0.before != nil && $0.after != nil }.map(\.0.column.name)
    }

    func deletes(_ totals: Totals) -> Bool { zip(totals, restored(totals)).contains { $0 != nil && $1 == nil } }

    func writes(_ totals: Totals) -> RowWrites {
        var writes = RowWrites(at: key, of: table)
        for (change, (old, new)) in zip(changes, zip(totals, restored(totals))) where old != new {
            if let new { writes.increment(change.column, by: new &- (old ?? 0)) } else { writes.delete(change.column, at: nil) }
        }
        return writes
    }

    /// The repair's changes, for a user who must correct the row.
    var description: String {
        func text(_ total: Int64?) -> String { total.map { "\($0)" } ?? "null" }
        return changes.map { "\($0.column.name) from \(text($0.before)) to \(text($0.after))" }.joined(separator: ", ")
    }

    private func restored(_ totals: Totals) -> Totals {
        zip(changes, totals).map { change, total in
            if total == change.after { return change.before }
            return total.map { $0 &- (change.after ?? 0) &+ (change.before ?? 0) }
        }
    }

    private static func total(_ cells: [ComparedCell]) -> Int64? { cells.first?.value.withView { Int64(cql: $0) } }
}
