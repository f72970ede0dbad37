// SPDX-License-Identifier: Apache-2.0

internal import Bytes
import Environment
import Model

/// How the rows that a restore writes differ from those that a table has. TTLs count, and timestamps do not.
struct RowComparison: Encodable {
    private struct Value: Hashable {
        let column: String
        let path: [UInt8]
        let bytes: [UInt8]
        let expiry: Int64?
    }

    private enum CodingKeys: CodingKey {
        case table, inserts, updates, deletes
    }

    let table: String
    /// Whether the table is the one that was saved, and not a successor or a restored copy.
    let isOriginal: Bool
    /// The rows that the table lacks, has with other values, and has in addition.
    private(set) var inserts: Int = 0
    private(set) var updates: Int = 0
    private(set) var deletes: Int = 0
    /// The saved rows of which the table lacks some value, or all.
    private(set) var hidden: Int = 0
    private(set) var savedCount: Int = 0
    /// The earliest and latest timestamp of the table's writes that the saved rows lack.
    private(set) var firstUnsavedWrite: Int64 = .max
    private(set) var lastUnsavedWrite: Int64 = .min

    /// `present` is nil if there is no such table.
    init(_ name: String, saved: (table: TableSchema, rows: Blocks), present: (table: TableSchema, rows: Blocks)?) async throws {
        table = name
        isOriginal = present?.table.id == saved.table.id
        let now = SystemClock().secondsSinceEpoch()
        let savedRows = EntryReader(Entry.entries(of: saved.rows))
        let presentRows = present.map { EntryReader(Entry.entries(of: $0.rows)) }
        let hasSameColumns = present?.table.columns == saved.table.columns
        var other = try await presentRows?.nextRow(liveAt: now)
        while true {
            let row = try await savedRows.nextRow(liveAt: now)
            while let extra = other, row.map({ Entry.order(extra.key, $0.key) < 0 }) ?? true {
                try noteUnsaved(extra, after: nil)
                deletes += 1
                other = try await presentRows?.nextRow(liveAt: now)
            }
            guard let row else { return }
            if !row.isStatic { savedCount += 1 }
            guard let same = other, same.key == row.key, let present else {
                inserts += 1
                hidden += 1
                continue
            }
            other = try await presentRows?.nextRow(liveAt: now)
            if hasSameColumns, same == row { continue }
            let wanted = try Self.values(of: row, saved.table, at: now)
            let found = try Self.values(of: same, present.table, at: now)
            if wanted != found {
                try noteUnsaved(same, after: row)
                updates += 1
            }
            if !wanted.isSubset(of: found) { hidden += 1 }
        }
    }

    private mutating func noteUnsaved(_ row: Entry, after saved: Entry?) throws {
        let known = try saved.flatMap { try Self.timestamps(in: $0).max() } ?? .min
        for time in try Self.timestamps(in: row) where time > known {
            firstUnsavedWrite = min(firstUnsavedWrite, time)
            lastUnsavedWrite = max(lastUnsavedWrite, time)
        }
    }

    private static func timestamps(in row: Entry) throws -> [Int64] {
        try row.value.withView { view in
            var fragment = try RowFragment(view)
            var times = fragment.liveness == nil ? [] : [fragment.base]
            while let cell = try fragment.nextCell() { times.append(cell.timestamp) }
            return times
        }
    }

    private static func values(of row: Entry, _ table: TableSchema, at now: Int64) throws -> Set<Value> {
        try row.value.withView { view in
            var fragment = try RowFragment(view)
            var values: Set<Value> = []
            if let liveness = fragment.liveness, liveness.isLive(at: now), liveness.expiry != 0 {
                values.insert(Value(column: "", path: [], bytes: [], expiry: liveness.expiry))
            }
            while let cell = try fragment.nextCell() {
                guard cell.isLive(at: now), let name = table.column(id: cell.column)?.name, table.collection == nil || name == "doc"
                else { continue }
                // A restore adds the id of the saved table to a counter's host id (`RowTranslation`). A spare cell has one byte more.
                var path = cell.path.array
                if table.isCounter, (16...17).contains(path.count) { path.insert(contentsOf: table.id.bytes.suffix(8), at: 16) }
                let expiry = cell.flags.contains(.expiring) ? cell.localTime : nil
                values.insert(Value(column: name, path: path, bytes: cell.value.array, expiry: expiry))
            }
            return values
        }
    }
}
