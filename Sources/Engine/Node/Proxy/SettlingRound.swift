// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import Environment
internal import Model

/// A round of Paxos that reads no row, and leaves a majority with the last commit of a partition and nothing unfinished.
///
/// Many requests may settle one partition at once, such as all first transactions of a database. Their rounds would abort each
/// other and the writes without end. So a round waits in the partition's queue, and serves all callers that came before it began.
final class SettlingRound: QueuedUpdate, @unchecked Sendable {  // Owner: the shard's executor.
    private let partition: TablePartition
    private let coordinator: Coordinator
    private let shard: Shard
    @ShardOwned private var callers: [Once<ProxyError?>] = []

    private init(_ partition: TablePartition, _ coordinator: Coordinator, _ shard: Shard) {
        self.partition = partition
        self.coordinator = coordinator
        self.shard = shard
    }

    /// Call it on the partition's shard.
    static func settle(_ partition: TablePartition, for caller: Once<ProxyError?>, _ coordinator: Coordinator, _ shard: Shard) {
        if let waiting = shard.paxos.firstWaiting(SettlingRound.self, in: partition) { return waiting.callers.append(caller) }
        let round = SettlingRound(partition, coordinator, shard)
        round.callers = [caller]
        if shard.paxos.enter(partition, round) { round.takeTurn() }
    }

    func takeTurn() {
        guard callers.contains(where: { !$0.isOver }), let table = shard.schema.table(storageID: partition.storageID) else {
            return finish(nil)
        }
        var operation = PaxosOperation(
            table: table,
            partition: partition.key,
            reads: [],
            serial: .serial,
            level: .quorum,
            timeout: 5 * coordinator.options.casTimeout,
            decide: nil
        )
        operation.confirmsLastCommit = true
        operation.lossesBeforeTurn = 1
        coordinator.perform(operation, in: table.keyspace, owner: shard) { [self] result in
            if case .finished(.read, _) = result { finish(nil) } else { finish(ProxyError(result)) }
        }
    }

    private func finish(_ error: ProxyError?) {
        shard.leaveQueue(of: partition)
        for caller in callers { caller.call(error) }
    }
}
