// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import Environment
internal import Model

/// Whom the reads of one keyspace at one level ask, as long as the cluster is as it is: found out once for each range of tokens.
///
/// Each shard has its own. Shards that count references to the same objects for each read wait for each other.
final class ReadRoute: @unchecked Sendable {  // Owner: the shard's executor.
    /// The replicas that are alive and whose answers count.
    struct Candidates {
        /// This node first, then those of its data center, then the others.
        let replicas: [Replica]
        /// Where the others of this node's data center begin.
        let nearStart: Int
        /// Where those of other data centers begin.
        let farStart: Int
    }

    let view: ClusterView
    let keyspace: String
    let level: Consistency
    let placement: ClusterView.Placement
    let rule: ConsistencyRule
    /// Whether the rule is one for a `PlainRead`: so many answers, wherever they come from.
    let isPlain: Bool
    /// By the ranges of the placement's map; nil where nobody has asked yet.
    @ShardOwned private var candidates: [Candidates?]
    /// The last cover of the whole ring, and until when it is used, on the monotonic clock.
    @ShardOwned var cover: (nodes: ReplicaCover, expiry: UInt64)?

    init(_ keyspace: String, _ placement: ClusterView.Placement, _ level: Consistency, in view: ClusterView) {
        let rule = ConsistencyRule(level, placement.factors, localDataCenter: view.localDataCenter)
        self.view = view
        self.keyspace = keyspace
        self.level = level
        self.placement = placement
        self.rule = rule
        isPlain = rule.requiredByDataCenter.isEmpty && (1...PlainRead.requiredMax).contains(rule.required)
        candidates = Array(repeating: nil, count: placement.map.ranges.count)
    }

    /// Who may be asked for the rows of a token.
    ///
    /// - Parameter find: finds all replicas of the token, in the order of `Candidates.replicas`.
    func candidates(of token: Token, _ find: () -> [Replica]) -> Candidates {
        let index = placement.map.index(of: token)
        if let known = candidates[index] { return known }
        let replicas = find().filter { $0.isAlive && !$0.isPending && rule.counts($0.dataCenter) }
        let nearStart = replicas.first?.id == view.local ? 1 : 0
        let nearCount = replicas.dropFirst(nearStart).count { $0.dataCenter == view.localDataCenter }
        let found = Candidates(replicas: replicas, nearStart: nearStart, farStart: nearStart + nearCount)
        candidates[index] = found
        return found
    }
}
