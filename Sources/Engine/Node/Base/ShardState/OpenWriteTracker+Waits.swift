// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage

/// Lets reads wait for open writes. They poll, so that the writes pay nothing for it.
extension OpenWriteTracker {
    private typealias Awaited = (partition: TablePartition, ballot: Ballot)

    /// The first and the longest pause, in nanoseconds.
    private static let pauses: ClosedRange<UInt64> = 250_000...16_000_000

    /// Calls back with true once the writes that are open now are released, or with false after the deadline. On the shard's executor.
    ///
    /// - Parameter partition: nil for the whole table.
    fileprivate func awaitWrites(
        to storageID: UUID,
        partition: [UInt8]?,
        deadline: UInt64,
        _ shard: Shard,
        _ node: NodeContext,
        done: @escaping @Sendable (Bool) -> Void
    ) {
        guard let keyspace = shard.store.table(storageID: storageID)?.schema.keyspace else { return done(true) }
        @Sendable func poll(_ known: ArraySlice<Awaited>?, pause: UInt64) {
            var awaited: ArraySlice<Awaited>? = known
            if let open = writes(in: keyspace, shard, node) {
                awaited = (known ?? Self.list(open, to: storageID, partition: partition)[...]).drop { partition, ballot in
                    open.partitions[partition]?.contains { $0.ballot == ballot } != true
                }
            }
            if awaited?.isEmpty == true { return done(true) }
            guard node.environment.clock.monotonicNanoseconds() < deadline, !node.transactions.isStopped else { return done(false) }
            shard.executor.schedule(after: pause) { [awaited] in
                poll(awaited, pause: min(pause + pause / 2, Self.pauses.upperBound))
            }
        }
        poll(nil, pause: Self.pauses.lowerBound)
    }

    private static func list(_ open: OpenWrites, to storageID: UUID, partition: [UInt8]?) -> [Awaited] {
        let partitions: [TablePartition] =
            partition.map { [TablePartition(storageID, $0)] } ?? open.partitions.keys.filter { $0.storageID == storageID }
        return partitions.flatMap { partition in open.partitions[partition]?.map { (partition, $0.ballot) } ?? [] }
    }
}

extension NodeContext {
    /// Calls back on the shard with true once the transactions that may be decided in a table are applied at a majority, whether they
    /// are records or groups. After the deadline it gets false.
    ///
    /// - Parameter partition: nil for the whole table.
    func awaitWrites(
        to storageID: UUID,
        partition: [UInt8]?,
        deadline: UInt64,
        on shard: Shard,
        done: @escaping @Sendable (Bool) -> Void
    ) {
        commits.awaitTransactions(in: storageID, at: partition?.withView { Key.token(of: $0) }, deadline: deadline) {
            [self] error in
            shard.run { [self] shard in
                guard error == nil else { return done(false) }
                shard.openWrites.awaitWrites(to: storageID, partition: partition, deadline: deadline, shard, self, done: done)
            }
        }
    }
}
