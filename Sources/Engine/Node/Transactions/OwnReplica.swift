// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
package import Model
import Synchronization

/// Lets one snapshot read this node's replica alone, since that has every write up to the snapshot's time, and perhaps later ones.
///
/// Ask whether it `isUsable` after each read. Once it is not, the snapshot repeats that read at a quorum, and stays there.
package final class OwnReplica: Sendable {
    /// How many nanoseconds a snapshot waits for the records that are on their way.
    private static let patience: UInt64 = 20_000_000
    /// One snapshot in so many reads quorums all the same, which repairs rows that were lost unnoticed.
    private static let sampleInterval: UInt64 = 64

    private let base: ReplicaBase
    private let repaired: [UUID: TableSchema]
    private let time: Int64
    private let epoch: UInt64
    private let node: Node
    private let isGivenUp: Atomic<Bool> = Atomic(false)

    /// Nil if the snapshot must read quorums. Such calls make the node get a base, if there are many.
    ///
    /// - Parameters:
    ///   - time: one that `closePresent` has just returned.
    ///   - horizon: that of the keyspace's history. It becomes later than any base when writes may have been lost.
    package init?(of keyspace: String, at time: Int64, horizon: Int64, on node: Node) async {
        guard let view = node.coordinator?.view, view.closesWithOnePartner(keyspace), node.proxy.isEnabled(.records),
            node.control?.repairsBySchedule == true, view.placement(of: keyspace)?.groups.first?.count != 1,
            let tracked = TrackedKeyspace(keyspace, in: node.schema)
        else { return nil }
        let now: UInt64 = node.environment.clock.monotonicNanoseconds()
        guard let base = node.ownReplicas.base(of: keyspace) else {
            if let new = node.ownReplicas.noteDemand(for: tracked, placementEpoch: view.placementEpoch, now: now) {
                BaseKeeper(new, node).start()
            }
            return nil
        }
        guard let start = base.span?.start else { return nil }
        if !base.holds(in: view, tracked) || horizon >= start { base.end() }
        guard !base.isEnded, node.environment.random.next() % Self.sampleInterval != 0 else { return nil }
        if base.span?.end ?? .min < time { await Self.wait(for: time, of: base, now: now, node) }
        let repaired: [UUID: TableSchema]? = base.state.withLock { state in
            state.useTime = now
            state.forgetChangedTables(on: node)
            return state.progress.span?.end ?? .min >= time || node.environment.planted.contains(.ignoreGap) ? state.repaired : nil
        }
        guard let repaired else { return nil }
        self.base = base
        self.repaired = repaired
        self.time = time
        self.node = node
        epoch = view.epoch
    }

    private static func wait(for time: Int64, of base: ReplicaBase, now: UInt64, _ node: Node) async {
        guard !node.environment.planted.contains(.ignoreGap) else { return }
        await completion { (done: @escaping @Sendable (()) -> Void) in
            let once: Once<Void> = Once(done)
            let waits: Bool = base.state.withLock { state in
                guard state.progress.expects(time), now < (state.stallTime ?? now) + patience else { return false }
                state.waiters.append((time, once))
                return true
            }
            if waits { node.homeShard.executor.schedule(after: patience) { once.call(()) } } else { once.call(()) }
        }
    }

    /// A change of the schema or of the replicas ends it.
    package var isUsable: Bool { !isGivenUp.load(ordering: .relaxed) && !base.isEnded && node.coordinator?.view.epoch == epoch }

    package func giveUp() { isGivenUp.store(true, ordering: .relaxed) }

    /// Whether a table may be read here. If not for want of a repair, it gets one for later snapshots.
    package func has(_ table: TableSchema) -> Bool {
        guard repaired[table.storageID] == nil else { return isUsable }
        base.state.withLock { state in
            guard state.repaired[table.storageID] == nil, !state.wanted.contains(where: { $0.storageID == table.storageID })
            else { return }
            state.wanted.append(table)
        }
        return false
    }

    /// Whether this replica's rows of a table show no write with one of some keys since the snapshot. Ask after the read.
    package func isUnchanged(by keys: [WriteKey], _ table: TableSchema) -> Bool {
        let isOrderly: Bool =
            node.ownReplicas.skipTime(of: table.storageID) <= time || node.environment.planted.contains(.ignoreSkippedVersion)
        return isOrderly && keys.allSatisfy { !hasApplied($0) } && isUsable
    }

    /// Whether this replica may have applied a record with a key since the snapshot.
    package func hasApplied(_ key: WriteKey) -> Bool { node.writeTimes.time(of: key, on: node) > time }
}

extension ReplicaBase {
    func holds(in view: ClusterView, _ tracked: TrackedKeyspace?) -> Bool {
        view.placementEpoch == placementEpoch && tracked?.locks.storageID == locksID
    }
}
