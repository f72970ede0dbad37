// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Model
internal import Synchronization

/// One partition, or all that a shard has of a table, as it was at one moment (docs/internals/storage.md).
///
/// A read that takes several turns takes one at the end of its first. Use it on the shard's executor; any thread may drop it.
package final class ReadView: @unchecked Sendable {  // Owner: the shard's executor.
    /// What a reader reads next.
    package struct Window {
        package let table: TableStore
        /// Set if `table` is right only below this key, behind which the read goes on.
        package let end: [UInt8]?
    }

    private let state: TableState
    private let tableID: ObjectIdentifier
    /// Nil for all partitions.
    private let partition: [UInt8]?

    fileprivate init(of table: TableStore, partition: ByteView?) {
        state = table.openStates.state(of: partition?.leadingWord(), writeTime: table.lastWriteTime)
        tableID = ObjectIdentifier(table)
        self.partition = partition?.array
        state.userCount.add(1, ordering: .relaxed)
    }

    deinit { state.userCount.subtract(1, ordering: .relaxed) }

    /// Whether it has the partition of a key.
    package func holds(_ key: ByteView, of table: TableStore) -> Bool {
        tableID == ObjectIdentifier(table) && partition?.withView { Key.belongs(key, to: $0) } != false
    }

    /// Whether its `contents` are right for all partitions with the token of a key.
    package func holdsToken(of key: ByteView, in table: TableStore) -> Bool {
        tableID == ObjectIdentifier(table) && partition?.withView { $0.leadingWord() == key.leadingWord() } != false
    }

    /// What to read in this turn instead of `table`.
    ///
    /// - Throws: `.viewLost`.
    package func contents(of table: TableStore) throws(StorageError) -> TableStore { try state.contents(of: table) }

    /// The same for a scan of an index of documents; nil if the view is lost, or will never get all postings of the index.
    package func contents(of table: TableStore, index: UInt32) -> TableStore? {
        state.incompleteIndexes.contains(index) ? nil : try? state.contents(of: table)
    }

    /// Where to read the first keys of [lower, upper); nil if the table itself will do.
    package func window(of table: TableStore, lower: [UInt8], upper: [UInt8]) throws(StorageError) -> Window? {
        let end: [UInt8]? = partition.map { $0 + [Key.clustered + 1] }
        guard lower.withView({ holds($0, of: table) }), end.map(lower.sortsBefore) != false,
            case let past = try contents(of: table), past !== table
        else { return nil }
        return Window(table: past, end: end.flatMap { upper.isEmpty || $0.sortsBefore(upper) ? $0 : nil })
    }
}

extension TableStore {
    /// A view of all partitions: `known` if that is one, or else a new one.
    package func view(keeping known: ReadView? = nil) -> ReadView {
        if let known, known.holds(.empty, of: self) { return known }
        return ReadView(of: self, partition: nil)
    }

    /// A view of the partition of a key: `known` if it has that, or else a new one. Nil for a bare token, which is between partitions.
    package func view(ofPartitionAt key: ByteView, keeping known: ReadView?) -> ReadView? {
        guard key.count > 8 else { return nil }
        if let known, known.holds(key, of: self) { return known }
        return ReadView(of: self, partition: Key.partition(of: key))
    }

    /// A new view that has all keys within some bounds.
    package func view(of bounds: KeyBounds) -> ReadView {
        guard let length = TableStore.commonPartitionLength(bounds.lower, bounds.upper) else { return view() }
        return bounds.lower.withView { ReadView(of: self, partition: $0.prefix(length)) }
    }
}

extension ReplicaRead.Result {
    /// Sets `view` if the run asks for that. Call it in the turn in which it was read.
    ///
    /// - Parameter known: the view that it was read from, if any.
    package mutating func keepView(for run: ReplicaRead.Run, of table: TableStore, known: ReadView? = nil) {
        guard rowCount < run.keepsViewBelow, let horizon else { return }
        view = horizon.withView { table.view(ofPartitionAt: $0, keeping: known) }
    }
}
