// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
internal import Model

/// How a lone node logs an update.
package enum UpdateLogging: Sendable, Equatable {
    case plain
    /// Its write is reported before it is durable. A write that depends on it must be logged `withCopy` of its mutation.
    case unsynced
    case withCopy([UInt8])
}

extension StorageProxy {
    /// `compareAndSet` for one update of a lone node. It waits for locks only if its logging is `plain`.
    ///
    /// With other logging it fails with `staleSchema` if the node has joined a cluster meanwhile.
    package func compareAndSet(
        local update: consuming CompareAndSet<Boxed>,
        options: UpdateOptions,
        logging: UpdateLogging
    ) async -> Result<UpdateResult<Boxed>, ProxyError> {
        let shard: Shard = node.shard(of: update.partition.withView { Key.token(of: $0) })
        let updates: [CompareAndSet<Boxed>] = [update]
        let outcomes: [CompareAndSet<Boxed>.Outcome] = await withUnsafeContinuation { continuation in
            let batch: ShardedBatch<CompareAndSet<Boxed>.Outcome> = ShardedBatch(count: 1) { continuation.resume(returning: $0) }
            let run: ShardUpdates = ShardUpdates(updates, options: options, batch: batch, shard: shard, proxy: self)
            run.logging = logging
            guard !shard.executor.isCurrent else { return run.start([0]) }
            run.home = node.shards.firstIndex { $0.executor.isCurrent }
            shard.executor.execute { run.start([0]) }
        }
        guard outcomes[0].isLocked, logging == .plain else { return outcomes[0] }
        return await waitingForLocks(updates, outcomes, options: options)[0]
    }
}
