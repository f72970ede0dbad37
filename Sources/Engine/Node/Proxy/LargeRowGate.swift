// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Model
internal import Storage

/// Decides whether a request may hold large rows in memory.
///
/// A read or update that is not admitted fails with `ProxyError.largeRow`, and has no effect.
package protocol LargeRowGate: AnyObject, Sendable {
    /// Called before rows of `size` bytes are copied, on any shard, unless they are at most `StorageProxy.smallRowSizeMax`.
    func admits(rowsOf size: Int) -> Bool
}

extension StorageProxy {
    /// Rows of up to this many bytes pass every gate.
    package static var smallRowSizeMax: Int { NodeOptions.smallRowSizeMax }

    /// Nil if rows of `size` bytes may be copied.
    func refusal(ofRows size: Int) -> ProxyError? {
        size <= Self.smallRowSizeMax || gate?.admits(rowsOf: size) != false ? nil : .largeRow(size: size)
    }

    /// Asks the gate before replicas are asked for a page, if the shard's own rows of the table are mostly large.
    func refusal(ofScanning table: TableSchema, on shard: Shard) -> ProxyError? {
        guard gate != nil, let size = shard.store.table(storageID: table.storageID)?.meanRowSize else { return nil }
        return refusal(ofRows: size)
    }

    /// Whether `localSize` is worth a call before replicas are asked for a row, whose answers would take the memory unasked.
    func expectsLargeRows(in table: TableSchema, on shard: Shard) -> Bool {
        gate != nil && shard.store.table(storageID: table.storageID)?.largestRowSize ?? 0 > Self.smallRowSizeMax
    }

    /// Gives the size of this node's own copy of a row; 0 if it has none, or cannot read it.
    ///
    /// Call it on the shard's executor.
    func localSize(of row: RowKey, on shard: Shard, done: @escaping @Sendable (Int) -> Void) {
        shard.store.read { () throws(StorageError) in
            try RowLookup.shard(shard).size(of: row)
        } done: { result in
            done((try? result.get()) ?? 0)
        }
    }
}
