// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
package import Model
package import Storage

/// Where SSTables come from that this node has not written by a flush or a compaction.
package enum SSTableArrival: Sendable {
    /// From another replica, in a join or another movement.
    case transfer
    /// From an import or a restore, for these tokens.
    case load([TokenRange])
    /// From one of this node's snapshots.
    case snapshot

    /// For these tokens, other replicas may have later totals of this node's counters than the files have.
    fileprivate var outdatedRanges: [TokenRange] {
        switch self {
        case .transfer: []
        case .load(let ranges): ranges
        case .snapshot: [.all]
        }
    }
}

/// The one way by which such SSTables become live: `expectSSTables`, then receiving them, and then `makeLive` once.
extension NodeContext {
    /// Keeps all tombstones of a table until `makeLive`, since what they hide may be in the files that are still to come.
    package func expectSSTables(of table: TableSchema, done: @escaping @Sendable () -> Void) {
        mapShards({ $0.store.awaitSSTables(of: table.storageID) }, done: { _ in done() })
    }

    /// Makes files live in one record of the manifest, and has all shards read them. Without any, it only ends the wait for them.
    ///
    /// - Parameter done: gets the error of `received` or of the manifest. After the latter the files stay, since they may be live
    ///   after a restart.
    package func makeLive(
        _ received: Result<[ReceivedSSTable], StorageError>,
        of table: TableSchema,
        as arrival: SSTableArrival,
        done: @escaping @Sendable (StorageError?) -> Void
    ) {
        environment.background.execute { [self] in
            let published = Result { () throws(StorageError) in try publish(received.get(), of: table, as: arrival) }
            let (live, eras): ([ReceivedSSTable], CounterEras) = (try? published.get()) ?? ([], CounterEras())
            let isLoad: Bool = if case .load = arrival { true } else { false }
            let endsBase: Bool = table.collection != nil && !live.isEmpty
            if endsBase { ownReplicas.endBases(of: table.keyspace) }
            mapShards {
                $0.store.take(live, of: table, beginning: eras, isLoad: isLoad)
            } done: { [self] _ in
                if endsBase { ownReplicas.endBases(of: table.keyspace) }
                if case .failure(let error) = published { done(error) } else { done(nil) }
            }
        }
    }

    private func publish(
        _ received: [ReceivedSSTable],
        of table: TableSchema,
        as arrival: SSTableArrival
    ) throws(StorageError) -> ([ReceivedSSTable], CounterEras) {
        // A shard that knows nothing of a file would never take its tokens from it.
        assert(received.allSatisfy { $0.live()?.ranges == $0.ranges }, "a file is live only between its first and last key")
        if case .load(let ranges) = arrival {
            assert(received.allSatisfy { TokenRange.subtract($0.ranges, ranges).isEmpty }, "a replica takes only its own tokens")
            if received.isEmpty { return ([], CounterEras()) }
        }
        let eras: CounterEras = files.nextEra(of: table, in: arrival.outdatedRanges)
        try files.publish(received, of: table, beginning: eras)
        return (received, eras)
    }
}
