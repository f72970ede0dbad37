// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Cluster
package import Model
package import Storage

/// Where a write that reads first finds the rows that it depends on.
package enum RowLookup: Sendable {
    /// In the store of the shard on whose executor the call is.
    case shard(Shard)
    /// In what replicas have answered to reads of one key each, in the order of the keys.
    case answers([MergedAnswers], to: [ReadRequest])
    /// In rows of one table that were read before, by their keys.
    case fragments([[UInt8]: [UInt8]])
    /// In a few rows that were read before.
    case rows([RowKey], [[UInt8]?])
    /// In another lookup, as earlier updates of the same round leave its rows.
    indirect case overlay(RowLookup, WrittenRows)

    /// Calls `body` with the merged fragment of a row, tombstones included, or with nil if there is none.
    ///
    /// - Parameter wanted: if given, other columns may be out of date.
    package func withRow<Output>(
        _ key: [UInt8],
        partitionLength: Int,
        of table: TableSchema,
        wanted: WantedColumns? = nil,
        _ body: (ByteView?) throws(StorageError) -> Output
    ) throws(StorageError) -> Output {
        switch self {
        case .shard(let shard):
            let store = try shard.store.requireTable(storageID: table.storageID)
            return try key.withView { (view) throws(StorageError) in
                try body(store.get(view, partitionLength: partitionLength, wanted: wanted))
            }
        case .overlay(let base, let written):
            return try base.withRow(key, partitionLength: partitionLength, of: table) { (stored) throws(StorageError) in
                guard let fragment = try written.fragment(at: key, of: table, stored: stored) else { return try body(stored) }
                return try fragment.withView { (view) throws(StorageError) in try body(view) }
            }
        case .fragments(let fragments):
            guard let fragment = fragments[key] else { return try body(nil) }
            return try fragment.withView { (view) throws(StorageError) in try body(view) }
        case .rows(let rows, let fragments):
            guard let place = rows.firstIndex(where: { $0.table.storageID == table.storageID && $0.key == key }),
                let fragment = fragments[place]
            else { return try body(nil) }
            return try fragment.withView { (view) throws(StorageError) in try body(view) }
        case .answers(let answers, let reads):
            guard let place = Self.place(of: key, in: table, among: reads), place < answers.count else { return try body(nil) }
            return try answers[place].withRow(key, body)
        }
    }

    /// What is unknown of a row because of its `RowKey.omittedColumns`.
    package func omission(at key: [UInt8], of table: TableSchema) -> MergedAnswers.Omission {
        switch self {
        case .shard, .fragments, .rows: return .nothing
        case .overlay(let base, let written):
            let stored = base.omission(at: key, of: table)
            // An earlier update may have deleted the cell that stands for the omitted ones.
            return stored == .columns && written.contains(key, of: table) ? .existence : stored
        case .answers(let answers, let reads):
            guard let place = Self.place(of: key, in: table, among: reads), place < answers.count else { return .nothing }
            return answers[place].omission
        }
    }

    /// The index of a row's read.
    static func place(of key: [UInt8], in table: TableSchema, among reads: [ReadRequest]) -> Int? {
        // There may be thousands: no row is looked for in the answers for others.
        let first = reads.prefixCount { $0.bounds.lower.lexicographicallyPrecedes(key) }
        return reads[first...].prefix { $0.bounds.lower == key }.firstIndex { $0.storageID == table.storageID }
    }

    /// The bytes of a row's merged fragment.
    func size(of row: RowKey) throws(StorageError) -> Int {
        try withRow(row.key, partitionLength: row.key.withView { Key.partitionLength(of: $0) }, of: row.table) { $0?.count ?? 0 }
    }
}

extension MergedAnswers {
    /// Calls `body` with the fragment in the answers to a read of one row.
    func withRow<Output>(_ key: [UInt8], _ body: (ByteView?) throws(StorageError) -> Output) throws(StorageError) -> Output {
        if let output = try key.withView({ (view) throws(StorageError) in try onlyRow(view, body) }) { return output }
        let memtable = try memtable
        let sources: [SourceCursor] = [.memtable(MemtableCursor(memtable), memtable)]
        let cursor = MergeCursor(sources: sources, lower: key, upper: key + [0], emitsDeletions: true)
        let output = try body(try cursor.next() ? cursor.value : nil)
        withExtendedLifetime(cursor) {}
        return output
    }
}

extension ReadRequest {
    /// A read of one row by its whole key.
    ///
    /// - Parameter timeout: in nanoseconds.
    package init(row key: [UInt8], of table: TableSchema, now: Int64, timeout: UInt64) {
        let bounds = KeyBounds(lower: key, upper: key + [0])
        self.init(storageID: table.storageID, bounds: bounds, rowsMax: 1, now: now, timeout: timeout / 1000)
    }
}
