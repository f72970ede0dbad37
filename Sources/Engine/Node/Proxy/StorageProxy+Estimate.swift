// SPDX-License-Identifier: Apache-2.0

internal import Environment
package import Model
package import Storage

extension StorageProxy {
    /// Estimates what a scan of a few bounded ranges of an index would read on this node; nil if it cannot tell.
    ///
    /// Rows are spread by hash, so the caller's shard is a fair sample, and asking it costs no message.
    package func estimate(_ ranges: [KeyBounds], of index: UInt32, in table: TableSchema) async -> IndexEstimate? {
        let owner: Shard = node.homeShard
        let now: Int64 = node.environment.clock.secondsSinceEpoch()
        var sample: IndexEstimate? = await withUnsafeContinuation { continuation in
            owner.run { shard in
                shard.store.read { () throws(StorageError) -> IndexEstimate? in
                    try shard.store.table(storageID: table.storageID)?.estimate(ranges, of: index, now: now)
                } done: {
                    // The scan reports a failure, if it meets it too.
                    continuation.resume(returning: try? $0.get())
                }
            }
        }
        sample?.postingCount *= Double(node.shards.count)
        sample?.rowCount *= Double(node.shards.count)
        return sample
    }

    /// About how many rows of a whole CQL table the narrowest of some conditions names, and how many it has; nil if this node cannot tell.
    package func estimate(_ conditions: [IndexCondition], in table: TableSchema) async -> (named: Double, total: Double)? {
        let sample: (named: Int, total: Int)? = await completion { done in
            node.homeShard.run { shard in
                shard.store.read { () throws(StorageError) -> (named: Int, total: Int)? in
                    guard let store = shard.store.table(storageID: table.storageID), store.fragmentCount > 0 else { return nil }
                    let built: [IndexCondition] = conditions.filter { store.covers($0.index) }
                    return try built.map { (condition) throws(StorageError) in try store.estimatedRows(condition) }.min()
                        .map { ($0, store.fragmentCount) }
                } done: {
                    done(try? $0.get())
                }
            }
        }
        let scale: Double = Double(node.shards.count) / meanOwnership(of: table.keyspace)
        return sample.map { (Double($0.named) * scale, Double($0.total) * scale) }
    }

    /// The fraction of a keyspace's rows that a node has on average. It is above 0.
    package func meanOwnership(of keyspace: String) -> Double {
        guard let factor = node.placement(of: keyspace)?.factors.total, factor > 0 else { return 1 }
        return min(Double(factor) / Double(otherOwners.count + 1), 1)
    }
}
