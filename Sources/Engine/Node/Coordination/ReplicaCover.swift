// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import Model

/// The nodes to ask so that each token is read from enough replicas: near ones first, and of those the ones that are asked anyway.
struct ReplicaCover: Sendable {
    /// Each with its tokens in ascending order.
    private(set) var nodes: [(id: NodeID, tokens: [TokenRange])] = []
    /// For each of `nodes`, those of its tokens for which another node is the first choice.
    private(set) var secondaryTokens: [[TokenRange]] = []
    /// How many of them are asked for each token.
    let required: Int

    /// - Parameters:
    ///   - slow: nodes that are asked only if there is no other.
    ///   - isWanted: whether a range of the ring is read at all. If it is nil all are, and neighbors with the same replicas are joined.
    init(
        _ table: TableSchema,
        at level: Consistency,
        _ view: ClusterView,
        _ coordinator: Coordinator,
        _ owner: Shard,
        excluded: [NodeID],
        slow: [NodeID],
        preference: ReplicaPreference?,
        isWanted: ((TokenRange) -> Bool)?
    ) throws(ProxyError) {
        guard let placement = view.placement(of: table.keyspace) else { throw .tableDropped }
        let rule: ConsistencyRule = ConsistencyRule(level, placement.factors, localDataCenter: view.localDataCenter)
        required = rule.required
        let slow: [NodeID] = slow + coordinator.peers.silentNodes
        for range in isWanted.map({ placement.map.ranges.map(\.range).filter($0) }) ?? placement.map.readRanges(in: .all) {
            let replicas = coordinator.replicas(of: range.last, placement, in: view, coordinator.statistics[owner.index])
            let usable = replicas.filter { $0.isAlive && !$0.isPending && rule.counts($0.dataCenter) && !excluded.contains($0.id) }
            func cost(_ replica: Replica) -> (isSlow: Int, rank: Int, distance: Int) {
                let isAsked: Bool = replica.id == view.local || nodes.contains { $0.id == replica.id }
                let distance = (replica.dataCenter == view.localDataCenter ? 0 : 2) + (isAsked ? 0 : 1)
                return (slow.contains(replica.id) ? 1 : 0, preference?.rank(of: replica.id) ?? 0, distance)
            }
            var ranked: [Replica] = usable.sorted { cost($0) < cost($1) }
            coordinator.avoidUnfit(&ranked, rule)
            let chosen: [Replica] =
                rule.requiredByDataCenter.isEmpty
                ? Array(ranked.prefix(rule.required))
                : rule.requiredByDataCenter.flatMap { name, count in ranked.filter { $0.dataCenter == name }.prefix(count) }
            guard chosen.count == rule.required else {
                throw .replicaRead(.outcome(.unavailable(required: rule.required, alive: chosen.count)))
            }
            for replica in chosen {
                let place: Int = nodes.firstIndex { $0.id == replica.id } ?? nodes.count
                if place == nodes.count {
                    nodes.append((replica.id, []))
                    secondaryTokens.append([])
                }
                nodes[place].tokens.append(range)
                if replica.id != chosen[0].id { secondaryTokens[place].append(range) }
            }
        }
    }

    /// The part of the cover that some of its nodes have.
    func limited(to isKept: (NodeID) -> Bool) -> ReplicaCover {
        var part: ReplicaCover = self
        let places: [Int] = nodes.indices.filter { isKept(nodes[$0].id) }
        (part.nodes, part.secondaryTokens) = (places.map { nodes[$0] }, places.map { secondaryTokens[$0] })
        return part
    }

    /// The nodes that are asked for a token, with the first choice in front.
    func replicas(of token: Token) -> [NodeID] {
        var ids: [NodeID] = []
        for (node, secondary) in zip(nodes, secondaryTokens) where node.tokens.holds(token) {
            ids.insert(node.id, at: secondary.holds(token) ? ids.count : 0)
        }
        return ids
    }

    /// Whether each token is read from the same nodes.
    func hasSameReplicas(as other: ReplicaCover) -> Bool {
        nodes.count == other.nodes.count && nodes.allSatisfy { own in other.nodes.contains { $0 == own } }
    }
}
