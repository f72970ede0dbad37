// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import Environment
internal import Model
internal import Node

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
        // A lost node can never fetch its rows. Neither its removal nor a join into an empty target can run beside the change.
        if nodes.contains(where: { $0.isLost && delta.receivers.contains($0.id) }) || !delta.emptyTargets.isEmpty {
            return change.phase == .waiting ? () : step(.suspendReplication(keyspace: change.keyspace, movement: change.movement))
        }
        if change.phase == .waiting, awaitsReplacement(delta) { return }
        if change.phase == .waiting || node.environment.planted.contains(.skipReplicationStreaming) { return step(next) }
        if askReceivers(of: .replication(change)).missing.isEmpty { return step(next) }
        if let obstacle = obstacle(to: change) { tell(ofWaiting: obstacle) }
    }

    /// Whether a receiver is down, and a new node in its data center wants to join. Starting the change would only shut that node out.
    private func awaitsReplacement(_ delta: ReplicaDelta) -> Bool {
        let newcomers = group.metadata.nodes.filter { $0.state == .registered && coordinator.peers.isAlive($0.id) }
        return newcomers.contains { newcomer in
            delta.receivers.contains {
                !coordinator.peers.isAlive($0) && coordinator.view.dataCenter(of: $0) == newcomer.location.dataCenter
            }
        }
    }

    /// Whether no quorum of a range's old replicas is still unaware of the handover.
    private func isFenced(_ change: ReplicationChange, _ delta: ReplicaDelta) -> Bool {
        node.environment.planted.contains(.endUnfenced) || unawareQuorum(of: change, delta) { _ in true } == nil
    }

    /// Old replicas that could still answer a stale coordinator, overall or in a data center whose replicas change.
    private func unawareQuorum(of change: ReplicationChange, _ delta: ReplicaDelta, among isCounted: (NodeID) -> Bool) -> [NodeID]?
    {
        let view = coordinator.view
        let lost = view.nodes.filter { $0.isLost && !coordinator.peers.isAlive($0.id) }.map(\.id)
        for range in delta.ranges {
            let centers = byDataCenter(range.replicas.natural).filter { !byDataCenter(range.replicas.joint).contains($0) }
            for group in [range.replicas.natural] + centers {
                let unaware = group.filter { !lost.contains($0) && !hasAdopted(change.movement, $0) && isCounted($0) }
                if unaware.count > group.count / 2 { return unaware }
            }
        }
        return nil
    }

    /// Sorted, within each data center and among them.
    private func byDataCenter(_ ids: [NodeID]) -> [[NodeID]] {
        Dictionary(grouping: ids.sorted(), by: coordinator.view.dataCenter(of:)).values.sorted { $0[0] < $1[0] }
    }

    /// Names a node that is down or missing, and holds a change up; nil if there is none.
    func obstacle(to change: ReplicationChange) -> String? {
        guard change.phase == .waiting, let center = ReplicaDelta(change, nodes: group.metadata.nodes).emptyTargets.first else {
            return downNode(awaitedBy: change)
        }
        return "the replication change of keyspace '\(change.keyspace)' waits for a node in data center \(center); start one there,"
            + " or alter the keyspace back"
    }

    private func downNode(awaitedBy change: ReplicationChange) -> String? {
        let nodes = group.metadata.nodes
        let down = Set(nodes.filter { $0.state.ownsTokens && !$0.isLost && !coordinator.peers.isAlive($0.id) }.map(\.id))
        guard !down.isEmpty, gossip.hasSettled(self) else { return nil }
        let delta = ReplicaDelta(change, nodes: nodes)
        let awaited: [NodeID]
        if change.phase == .handedOver {
            awaited = unawareQuorum(of: change, delta, among: down.contains) ?? []
        } else {
            // New replicas read from a quorum of the old ones, in each data center if the replication knows them.
            let sources = delta.ranges.filter { !$0.replicas.pending.isEmpty }.flatMap { range -> [[NodeID]] in
                if case .simple = delta.source { [range.replicas.natural] } else { byDataCenter(range.replicas.natural) }
            }
            awaited = Array(delta.required) + sources.filter { $0.count(where: down.contains) * 2 >= $0.count }.joined()
        }
        return awaited.filter(down.contains).min().map {
            "the replication change of keyspace '\(change.keyspace)' waits for node \($0), which is down; start or remove it"
                + (change.phase == .handedOver ? "" : ", or alter the keyspace back")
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
        // An operator who removes lost nodes one by one must get to name the next, which the first one waits for.
        if !membership.onRemoved.isEmpty,
            let obstacle = group.metadata.replicationChanges.lazy.compactMap(downNode(awaitedBy:)).first
        {
            for (node, done) in membership.onRemoved {
                done("node \(node) is marked as lost, and will be removed later: \(obstacle)")
            }
            membership.onRemoved = []
        }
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
