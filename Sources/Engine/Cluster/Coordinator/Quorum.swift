// SPDX-License-Identifier: Apache-2.0

package import Model

/// A requirement that so many of some replicas answer.
package struct Quorum: Hashable, Sendable {
    package let replicas: [NodeID]
    package let count: Int

    package init(replicas: [NodeID], count: Int) {
        self.replicas = replicas
        self.count = count
    }

    func isMet(by hasAnswered: (NodeID) -> Bool) -> Bool { replicas.count(where: hasAnswered) >= count }

    /// The majorities of a Paxos round while a keyspace's replication changes: one under each replication.
    package static func jointMajorities(of participants: [Replica]) -> [Quorum] {
        let majority = { (replicas: [Replica]) in Quorum(replicas: replicas.map(\.id), count: replicas.count / 2 + 1) }
        let joint = participants.filter(\.isJoint)
        // A data center without replicas under the other replication decides nothing under it.
        return [majority(participants.filter { !$0.isPending })] + (joint.isEmpty ? [] : [majority(joint)])
    }
}

extension ConsistencyRule {
    /// The acknowledgements that a write needs.
    package func quorums(of replicas: [Replica]) -> [Quorum] {
        if level == .any { return [] }
        guard let (strategy, localDataCenter) = joint else { return ownQuorums(of: replicas) { $0.count(where: \.isPending) } }
        // A local level must not leave a write only in a data center that is losing its replicas.
        let spread: Consistency = level == .localOne ? .one : .quorum
        let isDropped = [.localOne, .localQuorum].contains(level) && strategy.factor(in: localDataCenter) == 0
        let other = ConsistencyRule(isDropped ? spread : level, ReplicationFactors(strategy), localDataCenter: localDataCenter)
        // The other replication may have fewer replicas than the level names.
        let others = other.ownQuorums(of: replicas.filter(\.isJoint)) { _ in 0 }
            .map { Quorum(replicas: $0.replicas, count: min($0.count, $0.replicas.count)) }
        return ownQuorums(of: replicas.filter { !$0.isPending }) { _ in 0 } + others
    }

    /// - Parameter extra: how many answers more than the level's are needed of a group.
    private func ownQuorums(of replicas: [Replica], extra: ([Replica]) -> Int) -> [Quorum] {
        let quorum = { (group: [Replica], count: Int, extra: Int) in Quorum(replicas: group.map(\.id), count: count + extra) }
        guard !requiredByDataCenter.isEmpty else {
            let group = replicas.filter { counts($0.dataCenter) }
            return [quorum(group, required, extra(group))]
        }
        return requiredByDataCenter.map { name, count in
            let group = replicas.filter { $0.dataCenter == name }
            return quorum(group, count, extra(group))
        }
    }
}
