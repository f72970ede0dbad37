// SPDX-License-Identifier: Apache-2.0

package import Bytes
internal import Cluster
internal import Environment
package import Model
package import Storage

/// The proxy's write of one partition for callers on one shard: it borrows the mutation, and answers on that shard.
///
/// On a lone node it allocates nothing, and counts no references that other shards count too.
package final class ShardWriter: @unchecked Sendable {  // Owner: the shard's executor.
    package typealias Written = @Sendable (WriteError?) -> Void
    package typealias Refused = @Sendable (ProxyError) -> Void

    private let node: Node
    private let originShard: Shard
    private let store: ShardStore
    /// Made on the shard's own thread, so that it shares no cache line with those of other shards.
    private lazy var returned: ReturnedWrites = ReturnedWrites(shardCount: node.shards.count)

    package init(on originShard: Shard, of node: Node) {
        self.node = node
        self.originShard = originShard
        store = originShard.store
    }

    /// - Parameters:
    ///   - written: called when the write is durable, or this node's store has refused it.
    ///   - refused: makes what is called instead if replicas do not confirm the write. Only a member of a cluster needs it.
    package func write(
        _ mutation: ByteView,
        token: Token,
        of table: TableSchema,
        at level: Consistency,
        written: @escaping Written,
        refused: () -> Refused
    ) {
        let index: Int = node.shardMap.shard(of: token)
        guard index == originShard.index else {
            let returned: ReturnedWrites = returned
            let trip: WriteTrip = returned.take(to: index) ?? WriteTrip(from: originShard, to: node.shards[index])
            // The shard that has the partition finds out where it goes: a lone node may have been joined by then.
            if let coordinator = node.coordinator {
                trip.replicate(by: coordinator, token: token, in: table.keyspace, at: level, refused: refused())
            }
            return trip.start(mutation, returned, written)
        }
        guard let coordinator = node.coordinator,
            let route = coordinator.route(to: token, in: table.keyspace, level, owner: originShard)
        else { return store.write(mutation, completion: written) }
        coordinator.write(mutation, over: route, token: token, in: table.keyspace, owner: originShard) {
            [refused = refused()] outcome in
            if case .success = outcome { written(nil) } else { refused(.replicaWrite(outcome)) }
        }
    }
}

/// The trips that are back on the shard from which they came, by the shard that they go to.
final class ReturnedWrites: @unchecked Sendable {  // Owner: the shard's executor.
    /// No more than this are kept for all shards together.
    private static let countMax: Int = 512

    @ShardOwned private var trips: [[WriteTrip]]

    init(shardCount: Int) { trips = (0..<shardCount).map { _ in [] } }

    func take(to shard: Int) -> WriteTrip? { trips[shard].popLast() }

    func keep(_ trip: WriteTrip, to shard: Int) {
        if trips[shard].count < Self.countMax / trips.count { trips[shard].append(trip) }
    }
}
