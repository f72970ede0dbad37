// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model

/// Asks the head and the partner of a chain, which are a majority, whether they have rows of many documents.
///
/// It takes one message where reads at `QUORUM` take one for each document.
private struct AbsenceProbe: Sendable {
    /// In nanoseconds. The caller's reads then ask other replicas too.
    private static let timeout: UInt64 = 500_000_000

    let partitions: [[UInt8]]
    let table: TableSchema
    let proxy: StorageProxy

    @Sendable func start(_ indices: [Int], on shard: Shard, _ results: ShardedBatch<Bool>) {
        guard let coordinator = proxy.coordinator(of: table.keyspace, on: shard) else {
            return results.finish(indices[...]) { _ in false }
        }
        let options = UpdateOptions()
        var chains = BatchChains(coordinator, shard, serial: options.serial, commit: options.commit)
        for index in indices { chains.add(index, at: partitions[index].withView { Key.token(of: $0) }, of: table) }
        if !chains.others.isEmpty { results.finish(chains.others[...]) { _ in false } }
        for group in chains.batches { ask(group, coordinator, shard, results) }
    }

    private func ask(_ group: BatchChains.Group, _ coordinator: Coordinator, _ shard: Shard, _ results: ShardedBatch<Bool>) {
        let indices: ArraySlice<Int> = group.indices[...]
        let timeout: UInt64 = proxy.limit(Self.timeout)
        let items: [PaxosBatch.Item] = indices.map {
            PaxosBatch.Item(TablePartition(table.storageID, partitions[$0]), ballot: Ballot(micros: 0, tag: 0))
        }
        let batch: PaxosBatch = PaxosBatch(.probe, items, timeout: timeout / 1000)
        let askPartner: @Sendable ([UInt64]?) -> Void = { first in
            guard let first, first.count == indices.count, first.contains(1) else { return results.finish(indices) { _ in false } }
            coordinator.send(batch, to: group.chain.partner, group.view, owner: shard) { second in
                results.finish(indices) { first[$0] == 1 && second?.count == first.count && second?[$0] == 1 }
            }
        }
        guard group.isRemote else {
            return coordinator.runLocally(batch, group.view, owner: shard, timeout: timeout, done: askPartner)
        }
        coordinator.send(batch, to: group.chain.head, group.view, owner: shard, done: askPartner)
    }
}

extension StorageProxy {
    /// For each partition of a collection, whether a majority is known to have neither its document nor a tombstone.
    ///
    /// False says nothing, and is the answer wherever the replicas form no chain.
    func areAbsent(_ partitions: [[UInt8]], from table: TableSchema) async -> [Bool] {
        await withUnsafeContinuation { continuation in
            ShardedBatch<Bool>(count: partitions.count) { continuation.resume(returning: $0) }
                .start(on: node, keyAt: { partitions[$0] }, AbsenceProbe(partitions: partitions, table: table, proxy: self).start)
        }
    }
}
