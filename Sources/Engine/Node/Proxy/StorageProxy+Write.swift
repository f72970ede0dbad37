// SPDX-License-Identifier: Apache-2.0

internal import Bytes
package import Cluster
internal import Environment
package import Model
internal import Storage

/// Where a mutation goes: to a shard of this node, or to the replicas of a token.
package struct WriteTarget: Hashable, Comparable, Sendable {
    package let shard: Int
    /// The keyspace whose replicas get it; empty when this node's shard alone does.
    package let keyspace: String
    /// The partition's token; of no meaning when a shard of this node gets it.
    package let token: Token

    package init(shard: Int, keyspace: String = "", token: Token = .min) {
        self.shard = shard
        self.keyspace = keyspace
        self.token = token
    }

    package static func < (a: WriteTarget, b: WriteTarget) -> Bool {
        (a.shard, a.keyspace, a.token) < (b.shard, b.keyspace, b.token)
    }
}

/// Unconditional writes of mutations (`MutationWriter`). Take their timestamps from `Node.writeClock`.
extension StorageProxy {
    package typealias WriteCompletion = @Sendable (ProxyError?) -> Void

    /// Where the mutation of a partition goes. Mutations with equal targets can be joined, and are then atomic.
    package func target(of token: Token, keyspace: String) -> WriteTarget {
        let shard: Int = node.shardMap.shard(of: token)
        guard node.placement(of: keyspace) != nil else { return WriteTarget(shard: shard) }
        return WriteTarget(shard: shard, keyspace: keyspace, token: token)
    }

    /// Writes a mutation of one partition key.
    package func write(
        _ mutation: [UInt8],
        token: Token,
        in keyspace: String,
        at level: Consistency,
        completion: @escaping WriteCompletion
    ) {
        write(mutation, to: target(of: token, keyspace: keyspace), at: level) { error in
            guard case .write(.rowsMoved) = error else { return completion(error) }
            write(mutation, token: token, in: keyspace, at: level, completion: completion)
        }
    }

    /// Writes a mutation of all partitions that have this target.
    ///
    /// It fails with `WriteError.rowsMoved` if a lone node has been joined by others since the target was chosen.
    package func write(_ mutation: [UInt8], to target: WriteTarget, at level: Consistency, completion: @escaping WriteCompletion) {
        node.shards[target.shard].run { shard in
            if !target.keyspace.isEmpty, let coordinator = node.coordinator {
                return coordinator.write(mutation, token: target.token, in: target.keyspace, level, owner: shard) {
                    completion($0 == .success ? nil : .replicaWrite($0))
                }
            }
            guard !hasOtherOwners(mutation, on: shard) else { return completion(.write(.rowsMoved)) }
            mutation.withView { shard.store.write($0) { completion($0.map { .write($0) }) } }
        }
    }

    /// Adds a mutation of increments to counters (`CounterIncrements`).
    package func increment(
        _ increments: [UInt8],
        to target: WriteTarget,
        at level: Consistency,
        completion: @escaping WriteCompletion
    ) {
        IncrementTrip(increments, to: target, at: level, on: node, originShard: nil, completion: completion).start()
    }

    /// Adds increments of one partition for a caller on a shard, where a lone node answers if that takes no extra hop.
    package func increment(
        _ increments: [UInt8],
        token: Token,
        in keyspace: String,
        at level: Consistency,
        from originShard: Shard,
        completion: @escaping WriteCompletion
    ) {
        // The partition's shard finds out whether the keyspace has other replicas.
        let target = WriteTarget(shard: node.shardMap.shard(of: token), keyspace: keyspace, token: token)
        IncrementTrip(increments, to: target, at: level, on: node, originShard: originShard.index, completion: completion).start()
    }

    /// Writes a mutation to other nodes' own copies of a system table.
    ///
    /// - Parameters:
    ///   - patience: after so many nanoseconds one node that has it is enough; nil if all are waited for.
    ///   - completion: gets how many nodes have it, and why one of the others has not.
    package func write(
        _ mutation: [UInt8],
        token: Token,
        toNodes ids: [NodeID],
        patience: UInt64? = nil,
        completion: @escaping @Sendable (Int, RequestFailure?) -> Void
    ) {
        guard let coordinator = node.coordinator else { return completion(0, nil) }
        coordinator.deliver(mutation, to: ids, owner: node.shard(of: token), patience: patience, done: completion)
    }

    /// Whether other nodes may own some rows of a mutation. Call it on the shard's executor.
    private func hasOtherOwners(_ mutation: [UInt8], on shard: Shard) -> Bool {
        guard let view = node.coordinator?.view, !view.isAlone else { return false }
        var isShared: Bool = false
        // It was encoded here, and so can be read.
        try? MutationReader.forEachEntry(of: mutation) { (storageID, _, _) in
            // The shard that has planned it may be at another schema.
            guard !isShared, let table = shard.store.table(storageID: storageID) else { return }
            isShared = view.placement(of: table.schema.keyspace) != nil
        }
        return isShared
    }
}
