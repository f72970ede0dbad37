// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import Environment
internal import Model

/// Sends a `ClockMessage` to all replicas of a keyspace, and ends when those that have answered meet every majority of Paxos.
final class ClockRound: @unchecked Sendable {  // Owner: the shard's executor.
    enum Outcome: Sendable {
        /// With the latest clock. This node has caught up with the epochs of the answers.
        case answered(clock: Int64)
        /// The replicas have changed, and this node has caught up.
        case moved
        case failed(ReplicaOutcome)
    }

    private let sets: Set<ReplicaSet>
    private let view: ClusterView
    private let coordinator: Coordinator
    private let owner: Shard
    private var done: (@Sendable (Outcome) -> Void)?
    private var waiting: Set<NodeID> = []
    private var answered: Set<NodeID> = []
    private var clock: Int64 = 0
    /// The answer with the latest epoch, if that is later than this node's.
    private var ahead: Round.Answer?

    init(_ sets: Set<ReplicaSet>, _ view: ClusterView, _ coordinator: Coordinator, done: @escaping @Sendable (Outcome) -> Void) {
        self.sets = sets
        owner = coordinator.node.shards.first { $0.executor.isCurrent } ?? coordinator.node.shards[0]
        (self.view, self.coordinator, self.done) = (view, coordinator, done)
    }

    /// - Parameter timeout: in nanoseconds.
    func ask(_ message: ClockMessage, timeout: UInt64) {
        owner.run { [self] _ in
            waiting = Set(sets.flatMap { $0.natural + $0.pending }).filter(coordinator.isReachable)
            if let lack = lack(among: waiting) { return end(.failed(.unavailable(required: lack.required, alive: lack.found))) }
            for id in waiting.sorted() {
                Round(of: [id], view, coordinator, owner: owner) { [self] in take($0[id], from: id) }
                    .ask(.clock, message.bytes, timeout: timeout)
            }
        }
    }

    private func take(_ answer: Round.Answer?, from id: NodeID) {
        guard done != nil else { return }
        waiting.remove(id)
        if var answer, answer.message.kind == .clockAnswer, let body = try? ClockAnswer(decoding: answer.message.body) {
            answered.insert(id)
            clock = max(clock, body.clock)
            answer.message.epoch = body.epoch
            if body.epoch > ahead?.message.epoch ?? view.epoch { ahead = answer }
        } else if let answer, RequestFailure(answer: answer.message).reason == .staleEpoch {
            ahead = answer
            return end(.moved)
        }
        guard let lack = lack(among: answered) else { return end(.answered(clock: clock)) }
        guard self.lack(among: answered.union(waiting)) != nil else { return }
        end(.failed(.timeout(received: lack.found, required: lack.required, hasData: false)))
    }

    /// The worst shortfall of some nodes against the majorities of the ranges; nil if there is none.
    private func lack(among nodes: Set<NodeID>) -> (found: Int, required: Int)? {
        let needs: [(found: Int, required: Int)] = sets.flatMap(\.groups).map { ($0.count(where: nodes.contains), $0.count / 2 + 1) }
        return needs.filter { $0.found < $0.required }.min { $0 < $1 }
    }

    private func end(_ outcome: Outcome) {
        guard let done = done.take() else { return }
        guard let ahead else { return done(outcome) }
        coordinator.retry(ahead.message, from: ahead.address, owner: owner) { done(outcome) }
    }
}
