// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model

/// Lets the coordinators of a contended partition take turns, so that their rounds do not abort each other.
///
/// One replica, the *arbiter*, hands out the turns in order. They are only advice: Paxos is as safe without them, so a turn that
/// does not come, or is not given back, is soon ignored.
///
/// Across data centers, the near coordinator wins every round and never notices the distant one. So the replicas tell it in their promises.
final class HotRows: @unchecked Sendable {  // Owner: the shard's executor.
    struct Timing: Sendable {
        static let local: Timing = Timing(isDistant: false, memory: 500_000_000, lease: 100_000_000)
        /// A turn lasts for two round trips between continents.
        static let distant: Timing = Timing(isDistant: true, memory: 1_500_000_000, lease: 600_000_000)

        let isDistant: Bool
        /// In nanoseconds: how long a partition counts as contended, how long a turn may last, and how long one is waited for.
        let memory: UInt64
        let lease: UInt64
        var patience: UInt64 { UInt64(HotRows.queueLengthMax) * lease }

        static func of(_ keyspace: String, on shard: Shard) -> Timing {
            guard let options = shard.schema.keyspaces[keyspace]?.replication, options.count > 2,
                case .networkTopology(let factors, _) = ReplicationStrategy(options: options), factors.count > 1
            else { return .local }
            return .distant
        }
    }

    /// Behind more coordinators than this, one could give up before its turn, and take the arbiter for hung.
    private static let queueLengthMax: Int = 5
    private static let countMax: Int = 1024

    /// `grant` gets whether others had to be waited for.
    private typealias Waiter = (turn: UInt64, lease: UInt64, grant: @Sendable (Bool) -> Void)

    /// As a coordinator: until when each partition counts as contended, on the monotonic clock.
    @ShardOwned private var contended: [TablePartition: UInt64] = [:]
    /// As a coordinator: the partitions whose last conditional write has changed nothing, with the ballot of its promises.
    @ShardOwned private var unmet: [TablePartition: (ballot: Ballot, serial: Consistency, end: UInt64)] = [:]
    /// As a replica: until when its promises say that it is contended.
    @ShardOwned private var refused: [TablePartition: UInt64] = [:]
    /// As an arbiter: who has the turn, and then who waits for it.
    @ShardOwned private var queues: [TablePartition: [Waiter]] = [:]

    private static func note(
        _ partition: TablePartition,
        in ends: inout [TablePartition: UInt64],
        _ timing: Timing,
        _ node: NodeContext
    ) {
        if ends.count >= countMax { ends = [:] }
        ends[partition] = node.environment.clock.monotonicNanoseconds() + timing.memory
    }

    private static func lasts(_ partition: TablePartition, in ends: inout [TablePartition: UInt64], _ node: NodeContext) -> Bool {
        guard !ends.isEmpty, let end = ends[partition] else { return false }
        if node.environment.clock.monotonicNanoseconds() < end { return true }
        ends[partition] = nil
        return false
    }

    // MARK: Coordinator

    func noteContention(in partition: TablePartition, _ timing: Timing, _ node: NodeContext) {
        Self.note(partition, in: &contended, timing, node)
    }

    func isContended(_ partition: TablePartition, _ node: NodeContext) -> Bool {
        Self.lasts(partition, in: &contended, node)
    }

    /// - Parameter ballot: nil if a peek has found that.
    func noteUnmetCondition(in partition: TablePartition, at serial: Consistency, under ballot: Ballot?, _ node: NodeContext) {
        guard let ballot = ballot ?? unmetCondition(in: partition, at: serial, node) else { return }
        if unmet.count >= Self.countMax { unmet = [:] }
        unmet[partition] = (ballot, serial, node.environment.clock.monotonicNanoseconds() + Timing.distant.memory)
    }

    /// Set if the next conditional write will probably change nothing either, as when clients poll a lease.
    func unmetCondition(in partition: TablePartition, at serial: Consistency, _ node: NodeContext) -> Ballot? {
        guard !unmet.isEmpty, let found = unmet[partition], found.serial == serial else { return nil }
        return node.environment.clock.monotonicNanoseconds() < found.end ? found.ballot : nil
    }

    func noteWrite(in partition: TablePartition) { if !unmet.isEmpty { unmet[partition] = nil } }

    // MARK: Replica

    func noteRefusal(in partition: TablePartition, _ timing: Timing, _ node: NodeContext) {
        if timing.isDistant { Self.note(partition, in: &refused, timing, node) }
    }

    var hasRefusals: Bool { !refused.isEmpty }

    func hasRefused(in partition: TablePartition, _ node: NodeContext) -> Bool { Self.lasts(partition, in: &refused, node) }

    // MARK: Arbiter

    func begin(
        _ turn: UInt64,
        at partition: TablePartition,
        _ timing: Timing,
        _ shard: Shard,
        grant: @escaping @Sendable (Bool) -> Void
    ) {
        guard queues[partition]?.count ?? 0 < Self.queueLengthMax else { return grant(true) }
        queues[partition, default: []].append((turn, timing.lease, grant))
        if queues[partition]?.count == 1 { grantFirst(at: partition, hasWaited: false, shard) }
    }

    func end(_ turn: UInt64, at partition: TablePartition, _ shard: Shard) {
        guard let place = queues[partition]?.firstIndex(where: { $0.turn == turn }) else { return }
        queues[partition]?.remove(at: place)
        if place == 0 { grantFirst(at: partition, hasWaited: true, shard) }
    }

    private func grantFirst(at partition: TablePartition, hasWaited: Bool, _ shard: Shard) {
        guard let (turn, lease, grant) = queues[partition]?.first else { return queues[partition] = nil }
        shard.executor.schedule(after: lease) { [self] in end(turn, at: partition, shard) }
        grant(hasWaited)
    }
}
