// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
import Synchronization

/// Keeps a `ReplicaBase` in step while no snapshot does, repairs the tables that snapshots want, and removes the base at its end.
final class BaseKeeper: @unchecked Sendable {  // Owner: the shard's executor.
    /// In nanoseconds: between two looks, how long a gap may last, and how long a base is kept without a snapshot.
    private static let interval: UInt64 = 500_000_000
    private static let stallTimeMax: UInt64 = 3_000_000_000
    private static let idleTimeMax: UInt64 = 600_000_000_000
    /// The next base waits for this long, and for so many times as long as the repairs of this one took.
    private static let pauseMin: UInt64 = 1_000_000_000
    private static let pauseFactor: UInt64 = 4

    private let base: ReplicaBase
    private let node: Node
    private let shard: Shard
    /// The end of the base's span at the last look.
    private var lastEnd: Int64?
    private var isClosing: Bool = false
    private var isRepairing: Bool = false
    private var repairDuration: UInt64 = 0

    init(_ base: ReplicaBase, _ node: Node) {
        self.base = base
        self.node = node
        shard = node.homeShard
    }

    private var now: UInt64 { node.environment.clock.monotonicNanoseconds() }

    func start() { shard.executor.execute { [self] in look() } }

    private func look() {
        guard !node.transactions.isStopped, let coordinator = node.coordinator else { return base.end() }
        let (view, now): (ClusterView, UInt64) = (coordinator.view, now)
        let isDue: Bool = base.state.withLock {
            now > $0.useTime + Self.idleTimeMax || now > ($0.stallTime ?? now) + Self.stallTimeMax
        }
        if isDue || !base.holds(in: view, TrackedKeyspace(base.keyspace, in: node.schema)) { base.end() }
        if base.isEnded, !isRepairing {
            return node.ownReplicas.remove(base, nextAfter: now + Self.pauseMin + Self.pauseFactor * repairDuration)
        }
        shard.executor.schedule(after: lastEnd == nil ? Self.interval / 8 : Self.interval) { [self] in look() }
        guard !base.isEnded else { return }
        let partners: [NodeID] = node.proxy.replicaGroups(of: base.keyspace).joined().filter {
            $0 != view.local && coordinator.peers.isReachable($0)
        }
        // Either partner may answer the next close.
        let question: ClockMessage.MissedQuestion = ClockMessage.MissedQuestion(asker: view.local, after: lastEnd ?? 0)
        let body: [UInt8] = ClockMessage.keepMissed(question, keyspace: base.keyspace).bytes
        for id in partners { coordinator.messenger.send(InternodeMessage(.clock, epoch: 0, body: body), to: id, view) }
        if let lastEnd { base.state.withLock { $0.progress.forget(upTo: lastEnd) } }
        let end: Int64? = base.span?.end
        if exchange(&lastEnd, with: end) == end { close() }
        let partner: NodeID? = partners.filter { !coordinator.peers.silentNodes.contains($0) }.min {
            view.dataCenter(of: $0) == view.localDataCenter && view.dataCenter(of: $1) != view.localDataCenter
        }
        if let partner, lastEnd != nil { repair(among: [view.local, partner]) }
    }

    private func close() {
        guard !exchange(&isClosing, with: true) else { return }
        Task(executorPreference: shard.executor) { [self] in
            _ = try? await node.proxy.closePresent(in: base.keyspace)
            shard.run { [self] _ in isClosing = false }
        }
    }

    /// All writes up to the base's start are at a majority, and so at one of these two.
    private func repair(among ids: Set<NodeID>) {
        guard !isRepairing, !base.isEnded, let control = node.control, let table = base.state.withLock({ $0.wanted.first }) else {
            return
        }
        isRepairing = true
        let start: UInt64 = now
        let end: @Sendable (String?) -> Void = { [self] failure in
            shard.executor.execute { [self] in
                isRepairing = false
                repairDuration += now - start
                // A repair goes by names.
                guard failure == nil, node.schema.table(table.keyspace, table.name)?.storageID == table.storageID else {
                    return base.end()
                }
                base.state.withLock { state in
                    state.wanted.removeFirst()
                    state.repaired[table.storageID] = table
                    state.checkedEpoch = nil
                }
                repair(among: ids)
            }
        }
        if node.environment.planted.contains(.skipBaseRepair) { end(nil) } else { control.repair(table, among: ids, done: end) }
    }
}
