// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import Environment
internal import Model

/// Takes each `ReplicationChange` through its phases.
///
/// The node that looks after the others drives them. Every step is an entry of the metadata log, so another node can take over.
extension ClusterMember {
    /// How long `ALTER KEYSPACE` waits for its rows to move, in nanoseconds.
    ///
    /// The Java driver gives up after 2 s.
    private static let alterWait: UInt64 = 1_500_000_000

    /// Takes the next step of each change, until one needs a proposal.
    func advanceReplicationChanges() {
        for change in group.metadata.replicationChanges where !membership.isBusy { advance(change) }
    }

    private func advance(_ change: ReplicationChange) {
        let nodes = group.metadata.nodes
        let delta = ReplicaDelta(change, nodes: nodes)
        let next = MetadataChange.advanceReplication(keyspace: change.keyspace, movement: change.movement)
        if change.phase == .handedOver { return isFenced(change, delta) ? step(next) : () }
        // A lost node can never fetch its rows, and its removal cannot run beside the change.
        if nodes.contains(where: { $0.isLost && delta.receivers.contains($0.id) }) {
            return change.phase == .waiting ? () : step(.suspendReplication(keyspace: change.keyspace, movement: change.movement))
        }
        if change.phase == .waiting || node.environment.planted.contains(.skipReplicationStreaming) { return step(next) }
        if askReceivers(of: .replication(change)).missing.isEmpty { return step(next) }
        if let obstacle = obstacle(to: change) { tell(ofWaiting: obstacle) }
    }

    /// Whether no quorum of a range's old replicas, overall or in one data center, is still unaware of the handover.
    private func isFenced(_ change: ReplicationChange, _ delta: ReplicaDelta) -> Bool {
        if node.environment.planted.contains(.endUnfenced) { return true }
        let view = coordinator.view
        let lost = coordinator.lostNodes(in: change).filter { !coordinator.isAlive($0) }
        return delta.ranges.allSatisfy { range in
            let owners = range.replicas.natural
            let centers = Dictionary(grouping: owners) { view.dataCenter(of: $0) }.values.filter { center in
                let after = range.replicas.joint.filter { view.dataCenter(of: $0) == view.dataCenter(of: center[0]) }
                return Set(after) != Set(center)
            }
            return ([owners] + centers).allSatisfy { group in
                group.count { !lost.contains($0) && !hasAdopted(change.movement, $0) } <= group.count / 2
            }
        }
    }

    /// Names a node that is down and holds a change up; nil if there is none.
    func obstacle(to change: ReplicationChange) -> String? {
        guard change.phase != .handedOver, gossip.hasSettled(self) else { return nil }
        let required = ReplicaDelta(change, nodes: group.metadata.nodes).required.subtracting(coordinator.lostNodes(in: change))
        return required.sorted().first { !coordinator.isAlive($0) }.map {
            "the replication change of keyspace '\(change.keyspace)' waits for node \($0), which is down; start it, remove it,"
                + " or alter the keyspace back"
        }
    }

    /// Calls `done` on the control executor when the replication of a keyspace, or of all, is what the schema says.
    ///
    /// It gets a reason instead if a node that is down holds the change up.
    package func whenReplicated(_ keyspace: String?, done: @escaping @Sendable (String?) -> Void) {
        control.execute { [self] in
            membership.onReplicated.append((keyspace, done))
            endReplicationWaits()
        }
    }

    func endReplicationWaits() {
        let waiting = membership.onReplicated
        membership.onReplicated = []
        for (keyspace, done) in waiting {
            let changes = coordinator.view.replicationChanges.filter { $0.keyspace == keyspace ?? $0.keyspace }
            let obstacle = changes.lazy.compactMap(obstacle(to:)).first
            if changes.isEmpty || obstacle != nil { done(obstacle) } else { membership.onReplicated.append((keyspace, done)) }
        }
    }

    /// Gives the changes that some edits have started a moment to finish, so that a small keyspace is ready for the next statement.
    func awaitReplicationBriefly(after edits: [SchemaEdit], done: @escaping @Sendable () -> Void) {
        let changing = edits.lazy.compactMap { [group] edit -> String? in
            guard case .putKeyspace(let name, _, _) = edit else { return nil }
            return group.metadata.replicationChange(of: name)?.keyspace
        }
        guard let keyspace = changing.first else { return done() }
        let once = Once<Void> { done() }
        control.schedule(after: Self.alterWait) { once.call(()) }
        whenReplicated(keyspace) { _ in once.call(()) }
    }
}

extension Coordinator {
    /// The nodes that a replication change does without.
    ///
    /// These are the lost ones. A data center that is being dropped counts as lost when all its nodes are down and one is being
    /// removed, so that they can be removed one by one.
    func lostNodes(in change: ReplicationChange) -> [NodeID] {
        let target = ReplicationStrategy(options: change.target)
        return Dictionary(grouping: view.nodes.filter(\.state.ownsTokens), by: \.location.dataCenter).flatMap { name, nodes in
            let isGone = target?.factor(in: name) == 0 && nodes.contains(where: \.isLost) && !nodes.contains { isAlive($0.id) }
            return nodes.filter { isGone || $0.isLost }.map(\.id)
        }.sorted()
    }
}
