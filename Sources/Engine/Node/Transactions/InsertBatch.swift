// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Model
internal import Storage

/// Writes rows of different partitions, each only if it is new: it has no row, tombstone, lock or receipt.
///
/// They are one record, without an allocation for each. In a cluster that is held at the previous feature level, each is a compare-and-set.
package final class InsertBatch: LargeRowGate, @unchecked Sendable {  // Owner: whoever adds the keys; read-only once it runs.
    /// Makes the rows, on any shard. A position counts the keys in the order in which they were added.
    package protocol Source: AnyObject, Sendable {
        /// The table in which an earlier attempt may have left receipts; nil if there is none.
        var receipts: TableSchema? { get }
        func appendReceiptKey(at position: Int, to key: inout ByteWriter)
        /// About the bytes of their mutation.
        func size(of positions: [Int]) -> Int
        func mutation(of positions: [Int], timestamp: (_ position: Int) -> Int64) -> [UInt8]
    }

    package struct Outcome: Sendable {
        /// For some leading rows, whether each is known to be inserted.
        package fileprivate(set) var isInserted: [Bool]
        package fileprivate(set) var failures: [ProxyError] = []
        /// As in `UpdateResult`.
        package fileprivate(set) var unconfirmed: ProxyError?
        /// The last timestamp of a record.
        package fileprivate(set) var time: Int64?

        fileprivate init(count: Int) { isInserted = Array(repeating: false, count: count) }

        package var mayHaveWritten: Bool { isInserted.contains(true) || failures.contains(where: \.mayHaveWritten) }
    }

    /// Leading rows of the batch, which are written as one record.
    private final class Rows: CommitSource {
        private static let rowsPerTurn: Int = 64

        let count: Int
        let keyspaces: Set<String>
        let tracked: [TrackedKeyspace]
        private let batch: InsertBatch
        private let source: any Source

        init(_ count: Int, of batch: InsertBatch, from source: any Source, in schema: Schema) {
            self.count = count
            self.batch = batch
            self.source = source
            keyspaces = [batch.table.keyspace]
            tracked = TrackedKeyspace(batch.table.keyspace, in: schema).map { [$0] } ?? []
        }

        var writtenTables: Set<UUID> { [batch.table.storageID] }

        func table(at position: Int) -> TableSchema { batch.table }
        func turnLength(of positions: ArraySlice<Int>) -> Int { min(positions.count, Self.rowsPerTurn) }
        func prerequisites(of position: Int) -> Range<Int>? { 0..<0 }

        func latch(at position: Int) -> Latches.Name {
            Latches.Name(table: batch.table.storageID, token: Key.token(of: batch.key(at: position)))
        }

        var needsAbsence: Bool { true }

        func forEachRow(at position: Int, scratch: inout ByteWriter, _ body: (TableSchema, ByteView) -> Void) {
            body(batch.table, batch.key(at: position))
            guard let receipts = source.receipts else { return }
            scratch.removeAll()
            source.appendReceiptKey(at: position, to: &scratch)
            body(receipts, scratch.view)
        }

        func holds(at position: Int, _ fragments: [[UInt8]?]) -> Bool { fragments.allSatisfy { $0 == nil } }

        func test(_ positions: ArraySlice<Int>, on shard: Shard) throws(ProxyError) -> CommitFindings {
            let new = try findNew(positions, on: shard)
            let failures = new.count == positions.count ? [] : positions.filter { !new.contains($0) }
            return CommitFindings(firstFailure: failures.first ?? .max, failures: failures, size: source.size(of: new))
        }

        func mutation(of positions: ArraySlice<Int>, timestamp: (Int) -> Int64) -> [UInt8] {
            source.mutation(of: Array(positions), timestamp: timestamp)
        }

        private func findNew(_ positions: ArraySlice<Int>, on shard: Shard) throws(ProxyError) -> [Int] {
            let store: ShardStore = shard.store
            let table: TableSchema = batch.table
            let rows: TableStore? = store.table(storageID: table.storageID)
            let receipts: TableStore? = source.receipts.flatMap { store.table(storageID: $0.storageID) }
            let locks: TableStore? = shard.tracking(of: table).flatMap { store.table(storageID: $0.locks.storageID) }
            for position in positions { rows?.prefetch(new: batch.key(at: position), forWrite: false) }
            if let receipts { for position in positions { receipts.prefetch(new: batch.key(at: position), forWrite: false) } }
            var otherKey = ByteWriter(capacity: 128)
            var failure: StorageError?
            var new: [Int] = []
            new.reserveCapacity(positions.count)
            for position in positions {
                let key: ByteView = batch.key(at: position)
                let partition: ByteView = Key.partition(of: key)
                // It goes on after a lookup that must wait for the disk, so that the blocks are read together.
                do throws(StorageError) {
                    if let rows, rows.mayHold(partition), try rows.get(key, partitionLength: partition.count) != nil { continue }
                    if let locks, try TrackedKeyspace.isLocked(partition, of: table, in: locks, key: &otherKey) { continue }
                    if let receipts, receipts.mayHold(partition) {
                        otherKey.removeAll()
                        source.appendReceiptKey(at: position, to: &otherKey)
                        if try receipts.get(otherKey.view, partitionLength: partition.count) != nil { continue }
                    }
                    new.append(position)
                } catch {
                    failure = failure ?? error
                }
            }
            if let failure { throw .storage(failure) }
            return new
        }
    }

    /// Fewer rows are cheap enough one by one.
    package static let countMin: Int = 8

    private let table: TableSchema
    /// The keys, one behind the other, and where each begins and ends.
    private var keys: ByteWriter = ByteWriter(capacity: 4096)
    private var keyBounds: [Int] = [0]
    private var tokens: TokenSet

    /// - Parameter capacity: the most keys that will be added.
    package init(into table: TableSchema, capacity: Int) {
        self.table = table
        tokens = TokenSet(capacity: capacity)
        keyBounds.reserveCapacity(capacity + 1)
    }

    /// Returns false, and adds nothing, if an earlier key has the same token.
    package func add(_ key: ByteView) -> Bool {
        guard tokens.insertIfNew(Key.token(of: key), of: table) else { return false }
        keys.append(key)
        keyBounds.append(keys.count)
        return true
    }

    /// Valid until the next `add`.
    package func key(at position: Int) -> ByteView { keys.view[keyBounds[position]..<keyBounds[position + 1]] }

    /// Any row means that a key is not new, so a large one is not worth a copy.
    package func admits(rowsOf size: Int) -> Bool { false }

    fileprivate func commit(
        count: Int,
        _ source: any Source,
        as kind: CommitKind,
        _ options: UpdateOptions,
        _ proxy: StorageProxy
    ) async -> Outcome {
        var outcome = Outcome(count: 0)
        guard count > 0 else { return outcome }
        switch await proxy.commit(Rows(count, of: self, from: source, in: proxy.node.schema), as: kind, options: options) {
        case .committed(let written):
            outcome.isInserted = Array(repeating: true, count: written.count)
            for position in written.skipped { outcome.isInserted[position] = false }
            (outcome.time, outcome.unconfirmed) = (written.time, written.unconfirmed)
        case .unknown(let error): outcome.failures = [error]
        case .conflict, .busy, .failed, .declined: break
        }
        return outcome
    }

    fileprivate func compareAndSet(
        count: Int,
        _ source: any Source,
        _ options: UpdateOptions,
        _ proxy: StorageProxy
    ) async -> Outcome {
        guard count > 0 else { return Outcome(count: 0) }
        var receiptKey = ByteWriter(capacity: 128)
        let updates: [CompareAndSet<StorageProxy.Boxed>] = (0..<count).map { position in
            let row = RowKey(table, key(at: position).array)
            receiptKey.removeAll()
            source.appendReceiptKey(at: position, to: &receiptKey)
            let rows: [RowKey] = source.receipts.map { [row, RowKey($0, receiptKey.array)] } ?? [row]
            var update = CompareAndSet<StorageProxy.Boxed>(rows) { [self] fragments, timestamp in
                fragments.allSatisfy { $0 == nil } ? .write(source.mutation(of: [position]) { _ in timestamp }, self) : .keep(self)
            }
            update.gate = self
            return update
        }
        var outcome = Outcome(count: count)
        for (position, result) in await proxy.compareAndSet(boxed: updates, options: options).enumerated() {
            switch result {
            case .success(let update):
                outcome.isInserted[position] = update.isApplied
                outcome.unconfirmed = outcome.unconfirmed ?? update.unconfirmed
            case .failure(.largeRow): break
            case .failure(let error): outcome.failures.append(error)
            }
        }
        return outcome
    }
}

extension StorageProxy {
    /// Inserts the first `count` rows of a batch, as far as they are new.
    ///
    /// - Parameter stopsAtExisting: whether it ends before the first row that exists. That needs `writesTogether`.
    package func insert(
        _ batch: InsertBatch,
        count: Int,
        from source: any InsertBatch.Source,
        stopsAtExisting: Bool,
        options: UpdateOptions
    ) async -> InsertBatch.Outcome {
        if writesTogether || stopsAtExisting {
            let kind: CommitKind = stopsAtExisting ? .leading(isDeletion: false) : .each(isDeletion: false)
            return await batch.commit(count: count, source, as: kind, options, self)
        }
        return await batch.compareAndSet(count: count, source, options, self)
    }
}
