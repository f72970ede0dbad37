// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage

/// Takes increments to the shard of their partition, which counts them or, in a cluster, coordinates them.
final class IncrementTrip: Sendable {
    private let increments: [UInt8]
    private let target: WriteTarget
    private let level: Consistency
    private let node: Node
    private let shard: Shard
    private let originShard: Int?
    private let completion: StorageProxy.WriteCompletion

    init(
        _ increments: [UInt8],
        to target: WriteTarget,
        at level: Consistency,
        on node: Node,
        originShard: Int?,
        completion: @escaping StorageProxy.WriteCompletion
    ) {
        self.increments = increments
        self.target = target
        self.level = level
        self.node = node
        shard = node.shards[target.shard]
        self.originShard = originShard == target.shard ? nil : originShard
        self.completion = completion
    }

    func start() { shard.executor.isCurrent ? arrive() : shard.executor.execute { self.arrive() } }

    private func arrive() {
        guard !target.keyspace.isEmpty, let coordinator = node.proxy.coordinator(of: target.keyspace, on: shard) else {
            let now = node.environment.clock.microsecondsSinceEpoch()
            return CounterIncrements.apply(increments, host: node.hostID, now: now, on: shard, for: originShard) { self.end($0) }
        }
        let entry = increments.withView { coordinator.journalEntry(for: $0, owner: shard) }
        if entry != nil, let refusal = coordinator.journalRefusal(isOmittable: false) { return completion(.replicaWrite(refusal)) }
        let done = coordinator.journaling(entry, owner: shard) { self.completion($0 == .success ? nil : .replicaWrite($0)) }
        coordinator.increment(increments, token: target.token, in: target.keyspace, level, owner: shard, completion: done)
    }

    private func end(_ result: Result<[UInt8], CounterError>) {
        switch result {
        case .success: completion(nil)
        case .failure(.storage(let error)): completion(.storage(error))
        case .failure(.write(let error)): completion(.write(error))
        case .failure(.malformed(let error)): completion(.caller(error))
        case .failure(.noRoom): completion(.overloaded(RoomPatience.refusal))
        }
    }
}
