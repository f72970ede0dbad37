// SPDX-License-Identifier: Apache-2.0

package import Bytes
internal import Environment
internal import Model

/// Keeps a partition as it is for a read that goes on within it in a later turn, and would otherwise see half of a batch.
///
/// Use it on the shard's executor. Any thread may drop it, which releases the partition.
package final class PartitionPin: @unchecked Sendable {
    /// What a reader reads next instead of the table.
    package struct Window {
        package let table: TableStore
        package let lower: [UInt8]
        package let upper: [UInt8]
        /// The key behind which the read goes on; nil if the window has all that was asked for.
        package let horizon: [UInt8]?
        /// The rows that were looked at to make it.
        package let work: Int
    }

    private let pinned: PinnedPartition
    private let table: TableStore
    private let executor: any Executor

    fileprivate init(_ partition: ByteView, of table: TableStore, on executor: any Executor) {
        pinned = PinnedPartition(partition.array)
        self.table = table
        self.executor = executor
        table.pins[partition.leadingWord(), default: []].append(pinned)
    }

    deinit {
        guard executor.isCurrent else { return executor.execute { [table, pinned] in table.unpin(pinned) } }
        table.unpin(pinned)
    }

    /// Whether a key is of the pinned partition.
    package func holds(_ key: ByteView) -> Bool { pinned.holds(key) }

    /// The table from which to get a static row; nil if the table itself will do.
    package func table(forStaticRow key: ByteView) -> TableStore? { holds(key) ? pinned.view(of: table) : nil }

    /// The first part of [lower, upper) in the order of the read; nil if the table itself will do.
    package func window(lower: [UInt8], upper: [UInt8], isReversed: Bool = false) throws(StorageError) -> Window? {
        guard pinned.isFrozen, lower.withView({ holds($0) }) else { return nil }
        let end = pinned.partition + [Key.clustered + 1]
        guard lower.lexicographicallyPrecedes(end), let view = pinned.view(of: table) else { return nil }
        let token = lower.withView { Key.token(of: $0) }
        try table.checkServed(TokenRange(token, token))
        let isCut = upper.isEmpty || end.lexicographicallyPrecedes(upper)
        let upper = isCut ? end : upper
        let chunk = pinned.copyRows(lower: lower, upper: upper, isReversed: isReversed)
        view.show(pinned.memtables + (chunk.rows.map { [$0] } ?? []))
        guard let last = chunk.lastKey else {
            return Window(table: view, lower: lower, upper: upper, horizon: isCut ? end : nil, work: chunk.work)
        }
        let bounds = isReversed ? (last, upper) : (lower, last + [0])
        return Window(table: view, lower: bounds.0, upper: bounds.1, horizon: last, work: chunk.work)
    }
}

extension ShardStore {
    /// Pins the partition of a key, unless `pin` has done so already.
    package func pin(partitionOf key: ByteView, in table: TableStore, keeping pin: PartitionPin?) -> PartitionPin? {
        // A bare token is between partitions.
        guard key.count > 8 else { return nil }
        if let pin, pin.holds(key) { return pin }
        return PartitionPin(Key.partition(of: key), of: table, on: executor)
    }
}
