// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Cluster
internal import Environment
internal import Model
internal import Node
internal import Storage

/// Makes logged batches over several shards or nodes happen as a whole: the batch is durable in `system.batches`
/// (`BatchTable`), of two other nodes where there are some, before anybody has a part of it, and is removed when all
/// have.
///
/// What a crash or a failure leaves there is applied by whoever keeps it (`BatchReplayer`); doing so again changes
/// nothing, since the cells keep their timestamps.
package struct BatchLog: Sendable {
    /// How long both keepers are waited for, in nanoseconds. One that has just been lost counts as up for a while yet, and
    /// batches mustn't all take as long as a write may.
    private static let patience: UInt64 = 200_000_000

    /// Writes a batch: first the log, then every part, then the log's end.
    func write(
        _ mutations: [ShardMutation],
        _ execution: WriteExecution
    ) {
        let processor = execution.processor
        let completion = execution.completion
        let node = processor.node
        // What is in the log will be written: that too few replicas are alive has to be told before.
        if let error = BatchLog.obstacle(to: mutations, execution) {
            return completion(StatementOutcome(.failure(error)))
        }
        let timestamp = processor.clock.next()
        let id = TimeUUID.make(
            microseconds: timestamp,
            clockAndNode: node.environment.random.next()
        )
        let keepers = node.coordinator?.batchKeepers() ?? []
        BatchLog.keep(BatchTable.entry(id, mutations.flatMap(\.bytes), timestamp), keepers, node) { error in
            if let error { return completion(StatementOutcome(.failure(error))) }
            let finish: QueryProcessor.Completion = { outcome in
                if case .success = outcome.result { BatchLog.remove(id, timestamp, keepers, node) }
                completion(outcome)
            }
            execution.completing(with: finish).write(mutations)
        }
    }

    /// Why a batch isn't begun, if too few replicas of a part are alive.
    private static func obstacle(to mutations: [ShardMutation], _ execution: WriteExecution) -> CQLError? {
        guard let coordinator = execution.processor.node.coordinator else { return nil }
        let level = execution.consistency
        for target in mutations.map(\.target) where !target.keyspace.isEmpty {
            if let outcome = coordinator.obstacle(to: target.token, in: target.keyspace, level) {
                return CQLError(outcome, level, execution.type, execution.processor.proxy)
            }
        }
        return nil
    }

    /// Makes an entry durable on the keepers, so that it outlives this node and one of them; here, if there are none. One
    /// is enough if the other can't, or says nothing for a while: it has just been lost, and batches go on.
    private static func keep(
        _ entry: (token: Model.Token, mutation: [UInt8]),
        _ keepers: [NodeID],
        _ node: Node,
        done: @escaping @Sendable (CQLError?) -> Void
    ) {
        guard !node.environment.planted.contains(.skipBatchLog) else { return done(nil) }
        write(entry, keepers, node, done: done)
    }

    /// Writes to the logs of all keepers; `done` is called when they have answered. Here, if there are none.
    private static func write(
        _ entry: (token: Model.Token, mutation: [UInt8]),
        _ keepers: [NodeID],
        _ node: Node,
        done: @escaping @Sendable (CQLError?) -> Void
    ) {
        guard !keepers.isEmpty else {
            return node.proxy.write(entry.mutation, to: WriteTarget(shard: node.shardMap.shard(of: entry.token)), at: .one) {
                done($0.map { CQLError($0, .one, writing: .batchLog, node.proxy) })
            }
        }
        node.proxy.write(entry.mutation, token: entry.token, toNodes: keepers, patience: patience) { count, failure in
            guard count == 0, let failure else { return done(nil) }
            let text = "the batch was not begun: no node that was to keep it until it is written has confirmed that"
                + " (\(failure.text)); it may still be written, and can be sent again"
            done(CQLError(.writeTimeout(CQLError.Answers(.one, 0, 1), .batchLog), text))
        }
    }

    /// Takes a batch out of the log when this node's parts of it are durable. Nobody waits for it: what is applied twice does
    /// no harm.
    static func remove(_ id: UUID, _ timestamp: Int64, _ keepers: [NodeID], _ node: Node) {
        let now = node.environment.clock.secondsSinceEpoch()
        writeAfterParts(BatchTable.removal(id, timestamp, now: now), keepers, node)
    }

    /// Leaves of a batch that this node keeps only what couldn't be written, when the rest is durable.
    ///
    /// - Parameter timestamp: of the entry as it is: the new one takes its place by a later one.
    static func reduce(_ id: UUID, to rest: [UInt8], _ timestamp: Int64, _ node: Node) {
        // Another node may have left one that nothing is later than: it stays whole.
        guard timestamp < .max else { return }
        writeAfterParts(BatchTable.entry(id, rest, timestamp + 1), [], node)
    }

    /// Changes the log when this node's parts of a batch are durable.
    private static func writeAfterParts(
        _ change: (token: Model.Token, mutation: [UInt8]),
        _ keepers: [NodeID],
        _ node: Node
    ) {
        guard node.options.commitLog.sync != .group else { return write(change, keepers, node) { _ in } }
        // With periodic syncs the parts may be in memory yet, each for another log.
        node.onEachShard({ shard, finish in shard.store.beforeTelling(finish) }) { error in
            // What stays in the log is applied again.
            if error == nil { write(change, keepers, node) { _ in } }
        }
    }
}
