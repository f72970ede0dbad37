// SPDX-License-Identifier: Apache-2.0

package import Bytes
internal import Environment
package import Model
package import Storage

/// Why nothing was counted.
package enum CounterError: Error, Sendable {
    case storage(StorageError)
    case write(WriteError)
    /// Writes wait for memory, and this one must follow its read at once.
    case noRoom
    case malformed(MalformedBytes)
}

/// How counters count.
///
/// A counter is stored as a cell for each node that has counted, whose path is the node's id and whose value is what that
/// node has counted in all; the counter's value is the sum. Only the node itself writes its cell, each time with a later
/// timestamp. So cells of counters merge, are repaired, hinted and moved like all others: the latest of each node wins,
/// and what is written twice counts once.
///
/// Where the node may have lost its cell, a new era has begun (`CounterEras`): the number of the era follows the id in the path,
/// and the node counts from nothing in a cell beside those of before, which others have. These are never added to, nor made
/// one: what this node gets of them may not be the latest.
///
/// An increment on its way is a cell without a path. The replica that takes it (the leader, chosen by the coordinator)
/// reads its own cell, and writes it anew. It tells the others only when that is durable: else it could forget, after a
/// crash, what the others know, and count on from less under a later timestamp.
package enum CounterIncrements {
    /// Counts, and calls `done` with what was written here when it is durable. On the shard's executor.
    ///
    /// - Parameters:
    ///   - increments: a mutation of increments, and deletions beside them, which apply first.
    ///   - host: this node.
    ///   - now: microseconds since 1970.
    ///   - state: what the other replicas have, which this one may have missed or lost.
    package static func apply(
        _ increments: [UInt8],
        host: UUID,
        now: Int64,
        state: CounterState = CounterState(),
        on shard: Shard,
        done: @escaping @Sendable (Result<[UInt8], CounterError>) -> Void
    ) {
        let movement = shard.store.movementCount
        shard.store.read { () throws(CounterError) in
            // Where the row had to come from the disk, others may own it since.
            guard movement == shard.store.movementCount else { throw .write(.rowsMoved) }
            guard shard.store.hasRoom else { throw .noRoom }
            return try counted(increments, host.bytes, now, state, on: shard)
        } done: { result in
            // The same turn: nothing comes between what was read and what is written.
            switch result {
            case .failure(let error): done(.failure(error))
            case .success(let mutation):
                mutation.withView { view in
                    shard.store.writeInThisTurn(view) { error in
                        done(error.map { .failure(.write($0)) } ?? .success(mutation))
                    }
                }
            }
        }
    }

    /// The rows that a mutation increments, and its deletions.
    static func parts(of mutation: [UInt8]) throws(MalformedBytes) -> (rows: [Row], deletions: CounterDeletions) {
        var rest = MutationWriter(capacity: 64)
        let rows = try takeApart(mutation, &rest)
        return (rows, try CounterDeletions(rest.bytes.array))
    }

    /// The increments of one row, by column.
    package typealias Sums = [UInt32: Int64]

    /// What is to be added to the counters of a row.
    package struct Row {
        package let table: UUID
        package let key: [UInt8]
        package var sums: Sums
        /// Decimal clustering values as they were written, by column.
        var originalKeys: [UInt32: [UInt8]] = [:]

        package var id: CounterState.RowID { CounterState.RowID(table: table, key: key) }
    }

    private static func counted(
        _ increments: [UInt8],
        _ host: [UInt8],
        _ now: Int64,
        _ state: CounterState,
        on shard: Shard
    ) throws(CounterError) -> [UInt8] {
        func read<Value>(_ table: UUID, _ body: (TableStore) throws(StorageError) -> Value) throws(CounterError) -> Value {
            guard let store = shard.store.table(storageID: table) else { throw .write(.unknownTable(table)) }
            do throws(StorageError) { return try body(store) } catch { throw .storage(error) }
        }
        let rows: [Row]
        let deletions: CounterDeletions
        do throws(MalformedBytes) { (rows, deletions) = try parts(of: increments) } catch { throw .malformed(error) }
        var deletedAt = max(deletions.timestamp, state.latestDeleted)
        let fence = state.planted.contains(.outrunCounterDeletion) ? nil : state.fence
        for (table, bounds) in deletions.spans {
            deletedAt = try read(table) { (store) throws(StorageError) in try store.timestampBound(from: deletedAt, in: bounds) }
            guard let fence else { continue }
            let token = bounds.lower.withView { Key.token(of: $0) }
            deletedAt = fence.beginDeletion(of: token, latest: deletedAt)
        }
        if fence != nil { deletedAt = CounterFence.endOfMillisecond(deletedAt) }
        if state.planted.contains(.deleteCounterByClock) { deletedAt = deletions.timestamp }
        var writer = MutationWriter(capacity: increments.count + 64)
        do throws(MalformedBytes) { try deletions.append(at: deletedAt, to: &writer) } catch { throw .malformed(error) }
        for row in rows {
            var known = state.rows[row.id] ?? CounterState.Row()
            let token = row.key.withView { Key.token(of: $0) }
            known.limit = fence.map { min(known.limit, $0.limit(of: token, latest: .max)) } ?? .max
            for column in row.sums.keys where deletions.covers(column, of: row.id) {
                if !state.planted.contains(.keepTotalInBatch) { known.delete(column, at: deletedAt) }
            }
            let value = try read(row.table) { (store) throws(StorageError) in try fragment(row, host, now, &known, state.doubt, store) }
            writer.begin(table: row.table)
            row.key.withView { key in value.withView { writer.add(key: key, value: $0) } }
        }
        return writer.bytes.array
    }

    /// The increments of a mutation by row, each row once; what else is in it goes to `rest`.
    package static func takeApart(
        _ mutation: [UInt8],
        _ rest: inout MutationWriter
    ) throws(MalformedBytes) -> [Row] {
        var rows: [Row] = []
        var indices: [UUID: [[UInt8]: Int]] = [:]
        try mutation.withView { (view) throws(MalformedBytes) in
            var reader = MutationReader(view)
            while let group = try reader.nextGroup() {
                rest.begin(table: group.storageID)
                for _ in 0..<group.count {
                    let (key, value) = try reader.nextEntry()
                    let (sums, originalKeys) = try increments(value)
                    if sums.isEmpty { rest.add(key: key, value: value) }
                    guard !sums.isEmpty else { continue }
                    if let index = indices[group.storageID]?[key.array] {
                        rows[index].sums.merge(sums, uniquingKeysWith: &+)
                        rows[index].originalKeys.merge(originalKeys) { $1 }
                    } else {
                        indices[group.storageID, default: [:]][key.array] = rows.count
                        rows.append(Row(table: group.storageID, key: key.array, sums: sums, originalKeys: originalKeys))
                    }
                }
                rest.dropEmptyGroup()
            }
        }
        return rows
    }

    /// The increments of an entry; none if it is something else.
    private static func increments(_ value: ByteView) throws(MalformedBytes) -> (Sums, originalKeys: [UInt32: [UInt8]]) {
        var sums: Sums = [:]
        var originalKeys: [UInt32: [UInt8]] = [:]
        guard value.count > 0, value[0] & 0xF0 == 0 else { return (sums, originalKeys) }
        var row = try RowFragment(value)
        while let cell = try row.nextCell() {
            if cell.isOriginalKey { originalKeys[cell.column] = cell.path.array }
            guard cell.flags.contains(.path), cell.path.isEmpty, cell.flags.hasValue else { continue }
            guard let number = Int64(cql: cell.value) else {
                throw MalformedBytes(offset: 0, expected: "an increment of 8 bytes")
            }
            sums[cell.column, default: 0] &+= number
        }
        return (sums, originalKeys)
    }

    /// This node's cells of a row, with the increments, under later timestamps than they and all deletions have.
    private static func fragment(
        _ row: Row,
        _ host: [UInt8],
        _ now: Int64,
        _ known: inout CounterState.Row,
        _ doubt: CounterState.Doubt,
        _ store: TableStore
    ) throws(StorageError) -> [UInt8] {
        return try row.key.withView { (key) throws(StorageError) in
            let era = store.eras.number(of: Key.token(of: key))
            // A deletion of the partition or a range that comes from a clock ahead of this one would hide what is counted.
            var shadow: Deletion?
            let existing = try store.get(key, partitionLength: Key.partitionLength(of: key), shadow: &shadow)
            if let shadow { known.delete(at: shadow.timestamp) }
            do throws(MalformedBytes) {
                if let existing, !existing.isEmpty { try known.add(key: key, value: existing, host: host) }
            } catch {
                throw .corruption(
                    CorruptionError(
                        path: "the table with the data \(row.table)",
                        offset: error.offset,
                        expected: error.expected,
                        found: "another row"
                    )
                )
            }
            return encode(row) { column, number in
                var totals = OwnTotals(of: column, in: known, host: host, era: era, now: now)
                return totals.add(number, doubt: doubt)
            }
        }
    }

    /// Adds a row's increments to the last total of each column, and returns those as a fragment.
    package static func add(_ row: Row, to totals: inout [UInt32: [CounterTotal]], horizon: Int64) -> [UInt8] {
        encode(row) { column, number in
            guard var total = totals[column]?.popLast() else { invariantFailure("an increment without a total") }
            total.value &+= number
            total.timestamp = max(horizon, total.timestamp &+ 1)
            totals[column]?.append(total)
            return [total]
        }
    }

    /// A fragment of the cells that `count` returns for each column's increment.
    private static func encode(_ row: Row, count: (UInt32, Int64) -> [CounterTotal]) -> [UInt8] {
        let cells = row.sums.sorted { $0.key < $1.key }.flatMap { column, number in count(column, number).map { (column, $0) } }
        let base = cells.reduce(Int64.min) { max($0, $1.1.timestamp) }
        var writer = ByteWriter(capacity: 64)
        RowEncoder.begin(liveness: nil, base: base, to: &writer)
        for (column, total) in cells {
            total.path.withView { path in
                ValueCoding.int64(total.value).withView { value in
                    let cell = Cell(column: column, flags: .path, timestamp: total.timestamp, path: path, value: value)
                    RowEncoder.append(cell, base: base, to: &writer)
                }
            }
        }
        OriginalKey.add(row.originalKeys, timestamp: base, to: &writer)
        return writer.array
    }
}
