// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model

/// Lets the coordinators of a contended partition take turns, so that their rounds do not abort each other.
///
/// One replica, the *arbiter*, hands out the turns in order. They are only advice: Paxos is as safe without them, so a turn that
/// does not come, or is not given back, is soon ignored.
final class HotRows: @unchecked Sendable {  // Owner: the shard's executor.
    /// In nanoseconds: how long a partition counts as contended, how long a turn may last, and how long one is waited for.
    private static let memory: UInt64 = 500_000_000
    private static let lease: UInt64 = 100_000_000
    private static let patience: UInt64 = 500_000_000
    private static let countMax: Int = 1024

    /// Gets whether others had to be waited for.
    private typealias Waiter = (turn: UInt64, grant: @Sendable (Bool) -> Void)

    /// As a coordinator: when each partition was last found contended, on the monotonic clock.
    @ShardOwned private var contended: [TablePartition: UInt64] = [:]
    /// As an arbiter: who has the turn, and then who waits for it.
    @ShardOwned private var queues: [TablePartition: [Waiter]] = [:]

    // MARK: Coordinator

    func noteContention(in partition: TablePartition, _ node: Node) {
        if contended.count >= Self.countMax { contended = [:] }
        contended[partition] = node.environment.clock.monotonicNanoseconds()
    }

    func isContended(_ partition: TablePartition, _ node: Node) -> Bool {
        guard !contended.isEmpty, let last = contended[partition] else { return false }
        if node.environment.clock.monotonicNanoseconds() - last < Self.memory { return node.proxy.isEnabled(.turns) }
        contended[partition] = nil
        return false
    }

    /// Calls `body` on the shard's executor when the turn has come. It gets the function that ends the turn.
    ///
    /// - Parameter timeout: how many nanoseconds the caller can wait at most.
    func withTurn(
        at partition: TablePartition,
        of keyspace: String,
        timeout: UInt64,
        _ coordinator: Coordinator,
        _ shard: Shard,
        body: @escaping @Sendable (@escaping @Sendable () -> Void) -> Void
    ) {
        let (view, silent): (ClusterView, [NodeID]) = (coordinator.view, coordinator.silentNodes)
        let replicas: [NodeID] =
            view.placement(of: keyspace)?.map.replicas(of: partition.key.withView { Key.token(of: $0) }).natural ?? []
        guard timeout > Self.patience, let arbiter = replicas.first(where: { coordinator.isReachable($0) && !silent.contains($0) })
        else { return body {} }
        let turn: UInt64 = coordinator.node.environment.random.next()
        let round: Round = Round(of: [arbiter], view, coordinator, owner: shard) { [self] answers in
            if answers[arbiter]?.message.body == [1] { noteContention(in: partition, coordinator.node) }
            body { [self] in
                guard arbiter != view.local else { return end(turn, at: partition, shard) }
                let end: ClockMessage = .turn(partition, turn, isEnd: true)
                coordinator.send(InternodeMessage(.clock, epoch: 0, body: end.bytes), to: arbiter, view)
            }
        }
        round.ask(.clock, ClockMessage.turn(partition, turn, isEnd: false).bytes, timeout: Self.patience, epoch: 0)
    }

    // MARK: Arbiter

    func begin(_ turn: UInt64, at partition: TablePartition, _ shard: Shard, grant: @escaping @Sendable (Bool) -> Void) {
        // Behind more coordinators than this, one could give up before its turn, and take the arbiter for hung.
        guard queues[partition]?.count ?? 0 < Int(Self.patience / Self.lease) else { return grant(true) }
        queues[partition, default: []].append((turn, grant))
        if queues[partition]?.count == 1 { grantFirst(at: partition, hasWaited: false, shard) }
    }

    func end(_ turn: UInt64, at partition: TablePartition, _ shard: Shard) {
        guard let place = queues[partition]?.firstIndex(where: { $0.turn == turn }) else { return }
        queues[partition]?.remove(at: place)
        if place == 0 { grantFirst(at: partition, hasWaited: true, shard) }
    }

    private func grantFirst(at partition: TablePartition, hasWaited: Bool, _ shard: Shard) {
        guard let (turn, grant) = queues[partition]?.first else { return queues[partition] = nil }
        shard.executor.schedule(after: Self.lease) { [self] in end(turn, at: partition, shard) }
        grant(hasWaited)
    }
}
