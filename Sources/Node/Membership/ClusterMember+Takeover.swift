// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import Environment
internal import Model

/// Lets a node that has restarted with an empty data folder replace the member that it was.
extension ClusterMember {
    /// How long the former member must look down, in microseconds: it may be starting at another address.
    private static let takeoverDelay: Int64 = 6_000_000

    /// Declares the member at this node's address lost, if that loses nothing that a quorum acknowledged.
    ///
    /// The others then take its ranges over, and this node joins as a new one.
    func takeOver(from former: NodeRecord) {
        guard !former.isLost else {
            return tell(ofWaiting: "node \(former.id), which was at this address, is being removed; then this node joins")
        }
        guard settings.replaces != settings.address else { return step(.giveUp(former.id)) }
        let since: Int64 = membership.formerDownSince ?? now
        membership.formerDownSince = since
        if now - since <= Self.takeoverDelay / 2 {
            for state in gossip.gossiper.states { membership.knownHeartbeats[state.id] = state.heartbeat }
        }
        guard now - since >= Self.takeoverDelay else { return }
        let problem: String = "this node has no data, but its address belongs to node \(former.id)"
        guard voters.count(where: coordinator.isAlive) * 2 > voters.count else {
            return tell(
                ofWaiting: "\(problem), and most voters are down. Start them, or restore the data folder; if they are lost for"
                    + " good, run 'tholos admin resetvoters' on a remaining node",
                .warning
            )
        }
        if let risk = risk(ofLosing: former) {
            return tell(
                ofWaiting: "\(problem), which is not replaced automatically because \(risk). Restore the data folder; if it is"
                    + " lost for good, run 'tholos admin removenode' on another node, or set replace_address_first_boot",
                .warning
            )
        }
        tell(ofWaiting: "\(problem); replacing it from the other replicas", .warning)
        step(.giveUp(former.id))
    }

    /// Why giving a member up may lose data, which may still be on a volume that is merely not mounted; nil if it cannot.
    private func risk(ofLosing former: NodeRecord) -> String? {
        let view: ClusterView = coordinator.view
        let center: String = former.location.dataCenter
        guard center == settings.location.dataCenter else { return "it was in data center \(center)" }
        let sound: Set<NodeID> = Set(view.nodes.filter(isSound).map(\.id))
        let used: Set<String> = Set(group.metadata.schema.tables.map(\.keyspace))
        for (keyspace, placement) in view.replicated where used.contains(keyspace) {
            // So many replicas include one of every quorum. Clients may use one data center alone.
            let needed: Int = (placement.map.strategy.factor(in: center) + 1) / 2
            for part in placement.map.ranges where part.replicas.natural.contains(former.id) {
                let others: [NodeID] = part.replicas.natural.filter { other in
                    other != former.id && (placement.factors.byDataCenter.isEmpty || view.dataCenter(of: other) == center)
                }
                guard others.count >= needed else { return "keyspace \(keyspace) has too few other replicas" }
                let live: Int = others.count(where: sound.contains)
                guard live >= needed else { return "other replicas of keyspace \(keyspace) are down" }
            }
        }
        return nil
    }

    /// Whether a member is up with its data.
    ///
    /// That gossip calls it alive is not enough: a new node takes old heartbeats of a dead member for signs of life.
    private func isSound(_ member: NodeRecord) -> Bool {
        let gossiper: Gossiper = gossip.gossiper
        let hasSuccessor: Bool = gossiper.states.contains { other in
            other.address == member.address && other.id != member.id && gossiper.isAlive(other.id)
        }
        let isHeard: Bool = gossiper.state(of: member.id)?.heartbeat != membership.knownHeartbeats[member.id]
        return !member.isLost && gossiper.isAlive(member.id) && isHeard && !hasSuccessor
    }
}
