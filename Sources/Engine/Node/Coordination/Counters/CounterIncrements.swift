// SPDX-License-Identifier: Apache-2.0

package import Bytes
internal import Environment
package import Model
package import Storage

/// Why nothing was counted.
package enum CounterError: Error, Sendable {
    case storage(StorageError)
    case write(WriteError)
    /// The memtables have stayed full for too long.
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
package final class CounterIncrements: @unchecked Sendable {  // Owner: the shard's executor, until the totals are in the log.
    package typealias Completion = @Sendable (Result<[UInt8], CounterError>) -> Void

    private let mutation: CounterMutation
    private let host: UUID
    private let now: Int64
    private let state: CounterState
    private let shard: Shard
    private let done: Completion
    private var totals: [UInt8] = []

    /// - Parameter state: what the other replicas have, which this one may have missed or lost.
    init(_ mutation: CounterMutation, host: UUID, now: Int64, state: CounterState, on shard: Shard, done: @escaping Completion) {
        self.mutation = mutation
        self.host = host
        self.now = now
        self.state = state
        self.shard = shard
        self.done = done
    }

    /// Counts, and calls `done` with what was written here when it is durable. On the shard's executor.
    ///
    /// - Parameters:
    ///   - increments: a mutation of increments, and deletions beside them, which apply first.
    ///   - host: this node.
    ///   - now: microseconds since 1970.
    ///   - home: another shard, on which the commit log may call `done`.
    package static func apply(
        _ increments: [UInt8],
        host: UUID,
        now: Int64,
        on shard: Shard,
        for home: Int? = nil,
        done: @escaping Completion
    ) {
        do throws(MalformedBytes) {
            let mutation = try CounterMutation(increments)
            CounterIncrements(mutation, host: host, now: now, state: CounterState(), on: shard, done: done).start(for: home)
        } catch {
            done(.failure(.malformed(error)))
        }
    }

    func start(for home: Int? = nil) {
        if shard.store.readAtOnce({ try count() }) != nil { return write(for: home) }
        countAndWrite(for: home, since: shard.store.movementCount, patience: .short)
    }

    private func countAndWrite(for home: Int?, since movement: Int, patience: RoomPatience) {
        shard.store.read { [self] () throws(CounterError) in
            // Where the row had to come from the disk, others may own it since.
            guard movement == shard.store.movementCount else { throw .write(.rowsMoved) }
            try count()
        } done: { [self] result in
            switch result {
            case .success: write(for: home)
            case .failure(.noRoom):
                shard.store.whenAdmitted(within: patience) { [self] left in
                    if let left { countAndWrite(for: home, since: movement, patience: left) } else { done(.failure(.noRoom)) }
                }
            case .failure(let error): done(.failure(error))
            }
        }
    }

    /// The same turn: nothing comes between what was read and what is written.
    private func write(for home: Int?) {
        totals.withView { view in
            shard.store.writeInThisTurn(view, for: home) { [self] error in
                if let error { done(.failure(.write(error))) } else { done(.success(totals)) }
            }
        }
    }

    private var fence: CounterFence? { state.planted.contains(.outrunCounterDeletion) ? nil : state.fence }

    private func store(of table: UUID) throws(CounterError) -> TableStore {
        guard let store = shard.store.table(storageID: table) else { throw .write(.unknownTable(table)) }
        return store
    }

    /// Sets `totals`. It runs again after each wait for the disk.
    private func count() throws(CounterError) {
        guard shard.store.hasRoom else { throw .noRoom }
        let writer = shard.totalsWriter
        defer { writer.reset() }
        var deletedAt = Int64.min
        if let deletions = mutation.deletions {
            deletedAt = try timestamp(of: deletions)
            do throws(MalformedBytes) { try deletions.append(at: deletedAt, to: &writer.mutation) } catch { throw .malformed(error) }
        }
        var previous: CounterMutation.Row?
        while let row = mutation.row(after: previous) {
            try mutation.withKey(of: row) { (key) throws(CounterError) in try count(row, key, deletedAt: deletedAt, into: writer) }
            writer.endRow(row, of: mutation, host: host)
            previous = row
        }
        totals = writer.bytes
    }

    private func timestamp(of deletions: CounterDeletions) throws(CounterError) -> Int64 {
        var deletedAt = max(deletions.timestamp, state.latestDeleted)
        for (table, bounds) in deletions.spans {
            let store = try store(of: table)
            do throws(StorageError) { deletedAt = try store.timestampBound(from: deletedAt, in: bounds) } catch { throw .storage(error) }
            guard let fence else { continue }
            let token = bounds.lower.withView { Key.token(of: $0) }
            deletedAt = fence.beginDeletion(of: token, latest: deletedAt)
        }
        if state.planted.contains(.deleteCounterByClock) { return deletions.timestamp }
        return fence == nil ? deletedAt : CounterFence.endOfMillisecond(deletedAt)
    }

    /// Adds this node's cells of a row, with the increments, under later timestamps than they and all deletions have.
    ///
    /// - Parameter deletedAt: the timestamp of the mutation's own deletions.
    private func count(_ row: CounterMutation.Row, _ key: ByteView, deletedAt: Int64, into writer: TotalsWriter) throws(CounterError) {
        let store = try store(of: mutation.table(of: row))
        let token = Key.token(of: key)
        let limit = fence.map { min($0.limit(of: token, latest: .max), state.counters[row.lowerBound].limit) } ?? .max
        let era = store.eras.number(of: token)
        // A deletion of the partition or a range that comes from a clock ahead of this one would hide what is counted.
        var shadow: Deletion?
        let existing: ByteView?
        do throws(StorageError) {
            existing = try store.get(key, partitionLength: Key.partitionLength(of: key), shadow: &shadow)
        } catch {
            throw .storage(error)
        }
        do throws(MalformedBytes) {
            var stored = try CounterCells(key: key, value: existing ?? .empty)
            for index in row {
                let column = mutation.increments[index].column
                var own = OwnTotals(era: era, now: now, limit: limit)
                if !state.counters.isEmpty { own.merge(state.counters[index]) }
                let storedDeletion = try stored.read(column, of: host) { own.merge($0) }
                own.delete(at: max(storedDeletion, shadow?.timestamp ?? .min))
                if mutation.deletions?.covers(column, of: mutation.id(of: row)) == true, !state.planted.contains(.keepTotalInBatch) {
                    own.delete(at: deletedAt)
                }
                let cells = own.add(mutation.increments[index].amount, doubt: state.doubt)
                if let total = cells.first { writer.add(total, column: column) }
                if let total = cells.second { writer.add(total, column: column) }
            }
        } catch {
            let path = "the table with the data \(mutation.table(of: row))"
            throw .storage(.corruption(CorruptionError(path: path, offset: error.offset, expected: error.expected, found: "another row")))
        }
    }
}
