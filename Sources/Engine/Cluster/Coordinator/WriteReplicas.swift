// SPDX-License-Identifier: Apache-2.0

package import Model

/// The replicas of a write and what its level asks of them: the same for all writes to a run of tokens, as long as nobody comes,
/// goes or is taken for dead.
package final class WriteReplicas: Sendable {
    package let rule: ConsistencyRule
    package let all: [Replica]
    /// Their ids, in the same order: what is searched.
    package let ids: [NodeID]
    /// While the replicas change, what the level asks for before and after the change; else empty.
    let jointQuorums: [Quorum]
    /// Whether the answer of each counts for the level.
    let counted: [Bool]
    /// How many answers the level asks for.
    package let required: Int
    /// Why a write isn't begun, if too few are alive.
    package let unavailable: ReplicaOutcome?
    /// Whether a write begins by being sent to each of them, and by nothing else.
    package let areAllAlive: Bool
    /// What is to be done when the level is met. Made once, since every write comes to it.
    let success = [WriteOperation.Action.complete(.success)]

    package init(_ rule: ConsistencyRule, _ replicas: [Replica]) {
        let jointQuorums = rule.joint == nil && !replicas.contains(where: \.isPending) ? [] : rule.quorumsWithoutHints(of: replicas)
        let required = rule.required
        let alive = replicas.filter(\.isAlive).map(\.dataCenter)
        self.rule = rule
        all = replicas
        ids = replicas.map(\.id)
        counted = replicas.map { rule.counts($0.dataCenter) }
        self.required = required
        self.jointQuorums = jointQuorums
        let isAlive = { (id: NodeID) in replicas.contains { $0.id == id && $0.isAlive } }
        if rule.level != .any, let lack = jointQuorums.first(where: { !$0.isMet(by: isAlive) }) {
            unavailable = .unavailable(required: lack.count, alive: lack.replicas.count(where: isAlive))
        } else if rule.level == .any || rule.isMet(by: alive) {
            unavailable = nil
        } else if let lack = rule.lack(of: alive) {
            // In all there may be enough.
            unavailable = .unavailable(required: lack.required, alive: lack.found)
        } else {
            unavailable = .unavailable(required: required, alive: alive.count(where: rule.counts))
        }
        areAllAlive = unavailable == nil && alive.count == replicas.count
    }
}
