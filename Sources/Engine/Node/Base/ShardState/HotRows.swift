// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment

/// Lets the coordinators of a contended partition take turns, so that their rounds do not abort each other.
///
/// One replica, the *arbiter*, hands out the turns in order. They are only advice: Paxos is as safe without them, so a turn that
/// does not come, or is not given back, is soon ignored.
final class HotRows: @unchecked Sendable {  // Owner: the shard's executor.
    /// In nanoseconds: how long a partition counts as contended, how long a turn may last, and how long one is waited for.
    private static let memory: UInt64 = 500_000_000
    private static let lease: UInt64 = 100_000_000
    static let patience: UInt64 = 500_000_000
    private static let countMax: Int = 1024

    /// Gets whether others had to be waited for.
    private typealias Waiter = (turn: UInt64, grant: @Sendable (Bool) -> Void)

    /// As a coordinator: when each partition was last found contended, on the monotonic clock.
    @ShardOwned private var contended: [TablePartition: UInt64] = [:]
    /// As an arbiter: who has the turn, and then who waits for it.
    @ShardOwned private var queues: [TablePartition: [Waiter]] = [:]

    // MARK: Coordinator

    func noteContention(in partition: TablePartition, _ node: NodeContext) {
        if contended.count >= Self.countMax { contended = [:] }
        contended[partition] = node.environment.clock.monotonicNanoseconds()
    }

    func isContended(_ partition: TablePartition, _ node: NodeContext) -> Bool {
        guard !contended.isEmpty, let last = contended[partition] else { return false }
        if node.environment.clock.monotonicNanoseconds() - last < Self.memory { return node.isEnabled(.turns) }
        contended[partition] = nil
        return false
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
