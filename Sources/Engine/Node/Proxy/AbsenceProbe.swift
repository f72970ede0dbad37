// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
import Synchronization

extension StorageProxy {
    /// For each partition of a collection, whether a majority is known to have neither its document nor a tombstone.
    ///
    /// It takes one message for each node. False says nothing, and is the answer wherever the replicas form no chain.
    func areAbsent(_ partitions: [[UInt8]], from table: TableSchema) async -> [Bool] {
        await completion { done in
            node.homeShard.run { probe(partitions, of: table, on: $0, done: done) }
        }
    }

    private func probe(_ partitions: [[UInt8]], of table: TableSchema, on shard: Shard, done: @escaping @Sendable ([Bool]) -> Void)
    {
        guard let coordinator = node.coordinator,
            var finder = ChainFinder(table, coordinator, shard, serial: .serial, commit: .quorum)
        else { return done(partitions.map { _ in false }) }
        let chains = partitions.map { finder.chain(at: $0.withView { Key.token(of: $0) }, of: table) }
        let requests = NodeShare.group(Array(chains.indices)) { chains[$0]?.majority[...] ?? [] }.flatMap { share in
            stride(from: 0, to: share.positions.count, by: PaxosBatch.countMax).map {
                (share.node, share.positions[$0...].prefix(PaxosBatch.countMax))
            }
        }
        let absent = Collected(chains.map { $0 != nil })
        let answered = Countdown<Never>(requests.count + 1) { _ in done(absent.value) }
        let timeout = limit(UInt64(coordinator.batchStatistics.withLock { $0.batchPatience }) * 1000)
        for (id, positions) in requests {
            let items = positions.map {
                PaxosBatch.Item(TablePartition(table.storageID, partitions[$0]), ballot: Ballot(micros: 0, tag: 0))
            }
            coordinator.send(PaxosBatch(.probe, items, timeout: timeout / 1000), to: id, finder.view, owner: shard) { answer in
                let votes = answer.votes?.count == positions.count ? answer.votes : nil
                absent.change {
                    for (offset, position) in positions.enumerated() where votes?[offset] != .accepted { $0[position] = false }
                }
                answered.finish()
            }
        }
        answered.finish()
    }
}
