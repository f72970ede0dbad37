// SPDX-License-Identifier: Apache-2.0

internal import Bytes
package import Model

/// Decides who waits for a backlog: the writers that have caused it (docs/internals/storage.md).
///
/// The debt of a table's compactions delays the writes of that table. Memtables and derived tables are filled by many, so their
/// backlog delays the *heavy* tables, which have lately taken at least a quarter as many bytes as the heaviest.
extension ShardStore {
    /// A larger write counts as several against the debt of compactions, so a bulk load is slowed before its small neighbours.
    private static let writeUnit: Int = 16 << 10
    /// What a row is taken to weigh while its mutation is not made yet.
    private static let assumedRowSize: Int = 1 << 10

    /// Whether the writes of some table are delayed.
    package var delaysWrites: Bool { backlog.delay > 0 }

    /// By how many nanoseconds a write must be delayed that reads first, and so cannot be held up later.
    ///
    /// - Parameter tables: that of each row.
    package func writeDelay(ofRowsIn tables: [TableSchema]) -> UInt64 {
        guard delaysWrites else { return 0 }
        return writeDelay(size: tables.count * Self.assumedRowSize) { visit in
            var last: TableSchema?
            for schema in tables where schema !== last {
                last = schema
                if let table = table(storageID: schema.storageID) { visit(table) }
            }
        }
    }

    func writeDelay(of mutation: ByteView) -> UInt64 {
        guard delaysWrites else { return 0 }
        return writeDelay(size: mutation.count) { _ = refusal(byTablesOf: mutation, visit: $0) }
    }

    /// A write's receipts and the like do not count, since all writers of a database share their tables.
    private func writeDelay(size: Int, forEachTable: ((TableStore) -> Void) -> Void) -> UInt64 {
        var own: UInt64?
        var derived: UInt64 = 0
        forEachTable { table in
            let delay: UInt64 = writeDelay(of: table, size: size)
            if table.isDerived { derived = max(derived, delay) } else { own = max(own ?? 0, delay) }
        }
        return own ?? derived
    }

    private func writeDelay(of table: TableStore, size: Int) -> UInt64 {
        guard table.shares.isBeyondShare(size, isSmall: size < Self.writeUnit, window: options.memtableSpace) else { return 0 }
        let isHeavy: Bool = table.inflow >= heaviestInflow / 4
        let debt: UInt64 = max(table.backlog.delay, isHeavy ? derivedDelay : 0)
        var memtables: Backlog = Backlog()
        memtables.memory = isHeavy ? backlog.memory : 0
        // Flushes end soon, and a long pause would leave them without work. So their delay does not grow with the size.
        return max(min(debt * UInt64(max(size / Self.writeUnit, 1)), Backlog.delayMax), memtables.delay)
    }

    /// Counts the bytes of an entry. All counts are halved whenever the shard has taken enough to fill its memtables.
    @inline(__always)
    func noteInflow(_ size: Int, to table: TableStore) {
        table.inflow += size
        if table.inflow > heaviestInflow, !table.isDerived { heaviestInflow = table.inflow }
        bytesUntilHalving -= size
        if bytesUntilHalving < 0 { halveInflows() }
    }

    private func halveInflows() {
        for table in tables.values { table.inflow /= 2 }
        heaviestInflow /= 2
        // The walk over all tables must stay cheap beside the writes.
        bytesUntilHalving = max(options.memtableSpace, tables.values.count << 10)
    }
}

/// The bytes of the small and of the large writes that a table has lately been given during a backlog.
///
/// A replica does not know a write's client. But a bulk load sends large writes, and so the small ones beside it can be told apart.
struct WriteShares {
    private var (small, large): (Int, Int) = (0, 0)

    /// Counts a write. A small one is within its share while the large ones have four times as many bytes.
    mutating func isBeyondShare(_ size: Int, isSmall: Bool, window: Int) -> Bool {
        if isSmall { small += size } else { large += size }
        if small + large > window { (small, large) = (small / 2, large / 2) }
        return !isSmall || 4 * small >= large
    }
}

extension TableStore {
    /// Whether its rows follow from writes to other tables.
    var isDerived: Bool { isInternal || schema.view != nil }
}
