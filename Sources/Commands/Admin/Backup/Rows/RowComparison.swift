// SPDX-License-Identifier: Apache-2.0

internal import Bytes
import Environment
import Model

/// How the rows that a restore writes differ from those that a table has. Timestamps do not count.
struct RowComparison: Encodable {
    private struct Value: Hashable {
        let column: String
        let path: [UInt8]
        let bytes: [UInt8]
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
        while let row = try await savedRows.nextRow(liveAt: now) {
            if !row.isStatic { savedCount += 1 }
            while let extra = other, Entry.order(extra.key, row.key) < 0 {
                try noteUnsaved(extra, after: nil)
                deletes += 1
                other = try await presentRows?.nextRow(liveAt: now)
            }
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
        while let extra = other {
            try noteUnsaved(extra, after: nil)
            deletes += 1
            other = try await presentRows?.nextRow(liveAt: now)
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
            while let cell = try fragment.nextCell() {
                guard cell.isLive(at: now), let name = table.column(id: cell.column)?.name, table.collection == nil || name == "doc"
                else { continue }
                values.insert(Value(column: name, path: cell.path.array, bytes: cell.value.array))
            }
            return values
        }
    }
}
