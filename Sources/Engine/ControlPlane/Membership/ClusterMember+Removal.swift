// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import Environment
package import Model
internal import Node

/// Removes nodes that are down for good. The others get their rows from each other, and go on with that also without this node.
extension ClusterMember {
    /// `done` is called on the control executor with nil when all of them are gone. Nothing changes if one of them is refused.
    ///
    /// Each removal may need the rows of the others' nodes, so all are given up before any is waited for.
    ///
    /// - Parameters:
    ///   - keepsLastCopies: whether former owners' rows may count again in ranges that have no other replica.
    ///   - prepare: runs just before their rows are given up.
    package func removeNodes(
        _ ids: [NodeID],
        keepsLastCopies: Bool = false,
        prepare: (@Sendable () async -> Void)? = nil,
        done: @escaping @Sendable (String?) -> Void
    ) {
        control.execute { [self] in
            if let refusal = ids.lazy.compactMap(refusal(toRemove:)).first ?? refusal(toOrphanKeyspacesOf: ids) {
                return done(refusal)
            }
            let owners = ids.filter { !hasNeverOwned($0) }
            guard keepsLastCopies || owners.allSatisfy({ lastCopyObstacle(toRemoving: $0) == nil }) else {
                // Gossip may not have spread the news of a cleanup yet.
                return control.schedule(after: 3_000_000_000) { [self] in
                    if let obstacle = owners.lazy.compactMap(lastCopyObstacle(toRemoving:)).first { return done(obstacle) }
                    removeNodes(ids, prepare: prepare, done: done)
                }
            }
            guard let prepare, owners.contains(where: { isLegalButForDroppedDatabases(.giveUp($0)) }) else {
                return giveUp(ids[...], of: ids, done)
            }
            Task(executorPreference: control) { [self] in
                await prepare()
                control.execute { [self] in giveUp(ids[...], of: ids, done) }
            }
        }
    }

    package func removeNode(_ id: NodeID, keepsLastCopies: Bool = false, done: @escaping @Sendable (String?) -> Void) {
        removeNodes([id], keepsLastCopies: keepsLastCopies, done: done)
    }

    /// Proposes a change by which a lost node goes; `done` is called with nil when it is gone, or with what stands against it.
    func remove(_ lost: NodeID, by change: MetadataChange, _ done: @escaping @Sendable (String?) -> Void) {
        carryOut(change) { [self] failure in
            if let failure { done(failure) } else { awaitRemoval(of: [lost], done) }
        }
    }

    private func giveUp(_ rest: ArraySlice<NodeID>, of all: [NodeID], _ done: @escaping @Sendable (String?) -> Void) {
        guard let next = rest.first else { return awaitRemoval(of: all, done) }
        carryOut(hasNeverOwned(next) ? .remove(next) : .giveUp(next)) { [self] failure in
            if let failure { done(failure) } else { giveUp(rest.dropFirst(), of: all, done) }
        }
    }

    private func awaitRemoval(of ids: [NodeID], _ done: @escaping @Sendable (String?) -> Void) {
        let removals = Countdown<String>(ids.count, done: done)
        for id in ids { membership.onRemoved.append((id, { removals.finish($0) })) }
        // They may be over by now.
        endMovements()
        tickMembership()
    }

    /// Whether a node can go at once, since no other needs its rows.
    private func hasNeverOwned(_ other: NodeID) -> Bool {
        guard let record = group.metadata.node(other) else { return true }
        return record.state == .registered || record.state == .left || record.state == .joining && !record.isHandedOver
    }

    private func refusal(toRemove other: NodeID) -> String? {
        guard group.metadata.node(other) != nil else { return "there is no node \(other)" }
        guard other != id else { return "a node cannot remove itself; use decommission" }
        guard !gossip.gossiper.isAlive(other) else {
            return coordinator.peers.fitness(of: other) == .diskFailing
                ? "node \(other) is still running, with a failing disk; stop it, then try again"
                : "node \(other) is up, or not marked down yet; run decommission on it, or try again if it has stopped"
        }
        return gossip.hasSettled(self) ? nil : Self.hasYetToHear
    }

    /// A removal may empty a data center, but must leave every keyspace a replica in another.
    private func refusal(toOrphanKeyspacesOf ids: [NodeID]) -> String? {
        let metadata = group.metadata
        let owners = metadata.nodes.filter(\.state.ownsTokens)
        let staying = Set(owners.filter { !$0.isLost && !ids.contains($0.id) }.map(\.location.dataCenter))
        let emptied = Set(owners.filter { ids.contains($0.id) }.map(\.location.dataCenter)).subtracting(staying)
        guard !emptied.isEmpty else { return nil }
        for name in metadata.schema.keyspaceNames where metadata.schema.hasKeyspace(name) {
            guard let keyspace = metadata.schema.keyspaces[name], !keyspace.tables.isEmpty,
                let strategy = ReplicationStrategy(options: keyspace.replication),
                !staying.contains(where: { strategy.factor(in: $0) > 0 }),
                let center = emptied.filter({ strategy.factor(in: $0) > 0 }).min()
            else { continue }
            // Rows that were only on their way there stay where they are, and their change waits for a new node.
            let present = ReplicationStrategy(options: metadata.effectiveReplication(of: keyspace))
            if staying.contains(where: { present?.factor(in: $0) ?? 0 > 0 }) { continue }
            return
                "no node would be left for keyspace '\(name)', which has replicas only in data center '\(center)'. If its rows are"
                + " lost for good, start the new node with replace_address_first_boot, or first alter or drop the keyspace"
        }
        return nil
    }
}
