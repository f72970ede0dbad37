// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
internal import Cluster
internal import Environment
import Model
internal import Node
import Storage

/// The part of a keyspace for which this node reaches no majority of the replicas.
///
/// Requests for documents and CQL at `QUORUM` fail there. Replicas of all data centers count together.
struct KeyspaceOutage: Encodable, Hashable, Sendable {
    /// Whether every token range lacks a majority.
    let isTotal: Bool
    /// Whether some range has no live replica at all, so that reads at `ONE` fail too.
    let hasUnreadableRanges: Bool
    /// The addresses of the affected ranges' replicas that are down. Empty if the cluster just has too few nodes.
    let downReplicas: [String]

    /// The outages by keyspace. An available keyspace has no entry.
    static func all(seenBy node: Node) -> [String: KeyspaceOutage] { all(seenBy: node, countingAsDown: []) }

    /// The outages for writes. A replica whose disk is full or fails is alive, but cannot acknowledge them.
    static func ofWrites(seenBy node: Node) async -> [String: KeyspaceOutage] {
        guard !node.proxy.isAlone, let peers = node.coordinator?.peers else { return await ofWrites(onLoneNode: node) }
        return all(seenBy: node, countingAsDown: peers.unfitNodes.filter { peers.fitness(of: $0) != .starting })
    }

    /// A node without seeds runs no `DiskWatch`, so its shards are asked.
    private static func ofWrites(onLoneNode node: Node) async -> [String: KeyspaceOutage] {
        let refusals = await node.mapShards { $0.store.isDiskFull || $0.store.logFault() != nil || $0.store.flushFault != nil }
        guard refusals.contains(true) else { return [:] }
        let outage = KeyspaceOutage(ofLoneNodeOnAllShards: !refusals.contains(false))
        return node.schema.visibleKeyspaces.mapValues { _ in outage }
    }

    private static func all(seenBy node: Node, countingAsDown unfit: [NodeID]) -> [String: KeyspaceOutage] {
        guard let coordinator = node.coordinator, case let view = coordinator.view, !view.isAlone else { return [:] }
        return all(in: view, down: Set(view.nodes.map(\.id).filter { !coordinator.peers.isAlive($0) } + unfit))
    }

    /// The outages that there would be if exactly these nodes were down.
    static func all(in view: ClusterView, down: Set<NodeID>) -> [String: KeyspaceOutage] {
        var outages: [String: KeyspaceOutage] = [:]
        // Thousands of keyspaces may share a strategy, whose ranges are examined only once.
        let alike = Dictionary(grouping: view.replicated, by: \.placement.map.strategy).values
        for group in alike.flatMap({ Dictionary(grouping: $0, by: \.placement.factors.total).values }) {
            guard let outage = KeyspaceOutage(group[0].placement, down: down, in: view) else { continue }
            for (keyspace, _) in group { outages[keyspace] = outage }
        }
        return outages
    }

    private init(ofLoneNodeOnAllShards isTotal: Bool) {
        self.isTotal = isTotal
        hasUnreadableRanges = false
        downReplicas = ["this node"]
    }

    private init?(_ placement: ClusterView.Placement, down: Set<NodeID>, in view: ClusterView) {
        let map = placement.map
        let majority = placement.factors.total / 2 + 1
        let affected = map.ranges.map { Set($0.replicas.natural) }.filter { $0.subtracting(down).count < majority }
        guard !affected.isEmpty else { return nil }
        isTotal = affected.count == map.ranges.count
        hasUnreadableRanges = affected.contains { $0.isSubset(of: down) }
        downReplicas = down.intersection(affected.joined()).compactMap { view.node($0)?.address.description }.sorted()
    }
}

extension Doctor {
    private static let keyspacesNamedMax: Int = 5

    private static func list(_ keyspaces: [String]) -> String {
        let unnamed = keyspaces.count - keyspacesNamedMax
        return keyspaces.prefix(keyspacesNamedMax).map { AdminService.quoted($0) }.joined(separator: ", ")
            + (unnamed > 0 ? " and \(unnamed) more" : "")
    }

    /// Names each data center and zone whose loss would stop a database, or changes of the schema.
    ///
    /// These are no problems, since an operator may have chosen them, and two data centers always have one.
    static func notesOfFailureDomains(_ node: Node) -> [String] {
        guard let view = node.coordinator?.view else { return [] }
        let schema = node.schema
        return FailureDomain.all(of: view.nodes).compactMap { domain in
            let stopped = KeyspaceOutage.all(in: view, down: Set(domain.members)).filter { keyspace, outage in
                !outage.downReplicas.isEmpty && schema.tables(in: keyspace).contains(where: \.isWrittenByClients)
            }.keys.sorted()
            let databases = stopped.isEmpty ? [] : ["the database\(stopped.count == 1 ? "" : "s") \(list(stopped))"]
            let effects = databases + (domain.hasHalf(of: view.voters) ? ["changes of the schema"] : [])
            guard !effects.isEmpty else { return nil }
            let zone = domain.rack.map { "zone \(AdminService.quoted($0)) of " } ?? ""
            return
                "Losing \(zone)data center \(AdminService.quoted(domain.dataCenter)) would stop \(effects.joined(separator: ", and "))."
                + " See 'What survives a failure' in docs/cluster.md"
        }
    }

    /// Says which data the nodes that are down make unavailable. Keyspaces with the same outage share a finding.
    mutating func checkAvailability(_ node: Node) {
        let schema = node.schema
        let outages = KeyspaceOutage.all(seenBy: node).filter { keyspace, outage in
            !outage.downReplicas.isEmpty && schema.tables(in: keyspace).contains(where: \.isWrittenByClients)
        }
        let groups = Dictionary(grouping: outages.keys.sorted()) { outages[$0] }
        for case (let outage?, let keyspaces) in groups.sorted(by: { $0.value[0] < $1.value[0] }) {
            let subject = keyspaces.count == 1 ? "Database \(Self.list(keyspaces)) is" : "Databases \(Self.list(keyspaces)) are"
            let extent = outage.isTotal ? "unavailable:" : "partly unavailable: for some keys,"
            let effect =
                outage.hasUnreadableRanges
                ? "no majority of the replicas is up. Some or all keys have no live replica, so even reads at ONE fail."
                : "no majority of the replicas is up, so requests for documents and CQL at QUORUM fail."
            add(
                "keyspace_unavailable",
                .critical,
                "\(subject) \(extent) \(effect)",
                "Start \(outage.downReplicas.joined(separator: ", ")). See 'Replicas and consistency' in docs/cluster.md."
            )
        }
    }
}
