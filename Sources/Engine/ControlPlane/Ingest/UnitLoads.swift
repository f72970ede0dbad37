// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import Environment
internal import Model
internal import Node
internal import Storage
import Synchronization

/// Fetches the units that other nodes have staged for this one (`Ingest`). Use it on the first shard.
final class UnitLoads: @unchecked Sendable {  // Owner: the first shard's executor.
    private enum State {
        case running(waiting: [Once<Result<Bool, RequestFailure>>])
        case ended(RequestFailure?)
    }

    /// An outcome is kept for so many nanoseconds, in case its answer is lost.
    private static let memory: UInt64 = 60_000_000_000

    @ShardOwned private var loads: [UInt64: State] = [:]

    /// Begins a load if it is new, and answers at its end or after half of `timeout`, which is in microseconds.
    func handle(
        _ load: UnitLoad,
        timeout: UInt64,
        epoch: UInt64,
        _ coordinator: Coordinator,
        answer: @escaping ReplicaService.Answer
    ) {
        let reply = Once<Result<Bool, RequestFailure>> { result in
            switch result {
            case .success(let isLive): answer(.streamAnswer, isLive ? UnitLoad.liveAnswer : [])
            case .failure(let failure): answer(.failure, failure.bytes)
            }
        }
        switch loads[load.id] {
        case .ended(let failure): return reply.call(failure.map { .failure($0) } ?? .success(true))
        case .running(let waiting): loads[load.id] = .running(waiting: waiting.filter { !$0.isOver } + [reply])
        case nil:
            loads[load.id] = .running(waiting: [reply])
            begin(load, epoch: epoch, coordinator)
        }
        coordinator.node.shards[0].executor.schedule(after: min(timeout, 1 << 40) * 1000 / 2) { reply.call(.success(false)) }
    }

    private func begin(_ load: UnitLoad, epoch: UInt64, _ coordinator: Coordinator) {
        if case .ended = loads[load.id] { assertionFailure("a load that has ended is begun again") }
        let node = coordinator.node
        let isStale = { @Sendable in coordinator.view.placementEpoch > epoch }
        // Rule 2 of `Ingest`.
        let end = { @Sendable [self] (failure: RequestFailure?) in
            finish(load.id, isStale() ? RequestFailure(.staleEpoch, "the replicas keep changing") : failure, node)
        }
        guard let table = node.schema.table(storageID: load.table), !isStale() else {
            return end(RequestFailure(.incompatibleSchema, "the table is gone"))
        }
        // Files that became live before the gained ranges are cleared would be deleted with the old rows.
        guard coordinator.replica.clearing.ranges(of: table.keyspace).common(with: load.ranges).isEmpty else {
            return node.shards[0].executor.schedule(after: 100_000_000) { [self] in begin(load, epoch: epoch, coordinator) }
        }
        let link = SourceLink(to: load.source, coordinator, isCancelled: isStale)
        let fetch = SSTableFetch(TransferUnit(ranges: load.ranges, size: 0), of: table, over: link, staged: load.id) { _, _ in
        } done: { outcome in
            if let failure = outcome.failure { return end(RequestFailure(.unknown, failure)) }
            end(outcome.damaged.isEmpty ? nil : RequestFailure(.corruption, "a file was damaged on its way"))
        }
        link.add(fetch)
    }

    private func finish(_ id: UInt64, _ failure: RequestFailure?, _ node: NodeContext) {
        guard case .running(let waiting) = loads.updateValue(.ended(failure), forKey: id) else { return }
        for reply in waiting { reply.call(failure.map { .failure($0) } ?? .success(true)) }
        node.shards[0].executor.schedule(after: Self.memory) { [self] in loads[id] = nil }
    }
}
