// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import Environment
internal import Model

/// Asks the replicas of some ranges, and ends when those that have answered meet every majority of Paxos.
///
/// It first asks only as many as that takes, and the others when one fails or is slow.
final class MajorityRound: @unchecked Sendable {  // Owner: the shard's executor.
    enum Outcome: Sendable {
        case answered([NodeID: Round.Answer])
        /// The replicas have changed, and this node has caught up.
        case moved
        case failed(ReplicaOutcome)
    }

    /// After so many nanoseconds the spares are asked. A close waits for the commits under way, which is no fault of its replicas.
    private static let patience: UInt64 = 40_000_000

    private let groups: [[NodeID]]
    /// Those that count without being asked.
    private let known: [NodeID]
    private let view: ClusterView
    private let coordinator: Coordinator
    private let owner: Shard
    @ShardOwned private var done: (@Sendable (Outcome) -> Void)?
    @ShardOwned private var waiting: Set<NodeID> = []
    @ShardOwned private var answers: [NodeID: Round.Answer] = [:]
    /// Set until the spares are asked: what does that, and its number in `PendingRequests`.
    @ShardOwned private var spares: (ask: @Sendable () -> Void, number: UInt64)?

    init(_ groups: [[NodeID]], known: [NodeID], _ view: ClusterView, _ coordinator: Coordinator) {
        self.known = known
        self.groups = groups
        owner = coordinator.node.homeShard
        self.view = view
        self.coordinator = coordinator
    }

    /// - Parameter timeout: in nanoseconds.
    func ask(_ kind: MessageKind, _ body: [UInt8], timeout: UInt64) async -> Outcome {
        await withUnsafeContinuation { continuation in
            owner.run { [self] _ in
                done = { continuation.resume(returning: $0) }
                if !known.isEmpty, lack(among: []) == nil { return end(.answered([:])) }
                waiting = Set(groups.joined()).filter { !known.contains($0) && coordinator.peers.isReachable($0) }
                if let lack = lack(among: waiting) { return end(.failed(.unavailable(required: lack.required, alive: lack.found))) }
                let ask: @Sendable (Set<NodeID>) -> Void = { [self] ids in
                    for id in ids.sorted() {
                        Round(of: [id], view, coordinator.messenger, owner: owner) { [self] in take($0[id], from: id) }
                            .ask(kind, body, timeout: timeout)
                    }
                }
                let first: Set<NodeID> = timeout > 2 * Self.patience ? smallestMajority() : waiting
                if case let others = waiting.subtracting(first), !others.isEmpty {
                    let number: UInt64 = coordinator.messenger.pending[owner.index].add(timeout: timeout, slow: Self.patience) {
                        [self] _ in
                        takeSpares()?()
                    }
                    spares = ({ ask(others) }, number)
                }
                ask(first)
            }
        }
    }

    /// Leaves out what it can of the silent nodes, and then of the other nodes. Each node begins with another, to spread the load.
    private func smallestMajority() -> Set<NodeID> {
        let (silent, sorted): ([NodeID], [NodeID]) = (coordinator.peers.silentNodes, waiting.sorted())
        var chosen: Set<NodeID> = waiting
        for id in silent + sorted.filter({ $0 > view.local }) + sorted.filter({ $0 < view.local }) where chosen.remove(id) != nil {
            if lack(among: chosen) != nil { chosen.insert(id) }
        }
        return chosen
    }

    private func takeSpares() -> (@Sendable () -> Void)? {
        guard let (ask, number) = spares.take() else { return nil }
        coordinator.messenger.pending[owner.index].remove(number)
        return ask
    }

    private func take(_ answer: Round.Answer?, from id: NodeID) {
        guard done != nil else { return }
        waiting.remove(id)
        if let answer, answer.message.kind != .failure {
            answers[id] = answer
        } else if let answer, RequestFailure(answer: answer.message).reason == .staleEpoch, let done = done.take() {
            _ = takeSpares()
            return coordinator.messenger.retry(answer.message, from: answer.address, owner: owner) { done(.moved) }
        } else {
            takeSpares()?()
        }
        guard let lack = lack(among: Set(answers.keys)) else { return end(.answered(answers)) }
        guard self.lack(among: waiting.union(answers.keys)) != nil else { return }
        end(.failed(.timeout(received: lack.found, required: lack.required, hasData: false)))
    }

    /// The worst shortfall of some nodes against the majorities of the ranges; nil if there is none.
    private func lack(among nodes: Set<NodeID>) -> (found: Int, required: Int)? {
        var worst: (found: Int, required: Int)?
        for group in groups {
            let need = (found: group.count { known.contains($0) || nodes.contains($0) }, required: group.count / 2 + 1)
            if need.found < need.required, worst.map({ need < $0 }) ?? true { worst = need }
        }
        return worst
    }

    private func end(_ outcome: Outcome) {
        _ = takeSpares()
        done.take()?(outcome)
    }
}

extension StorageProxy {
    /// Asks the replicas until a majority of every range has answered; nil on a lone node.
    ///
    /// - Parameters:
    ///   - keyspace: nil for a majority of all nodes.
    ///   - known: the nodes whose answers the caller has. They count as long as the epoch is the same.
    /// - Returns: the answers, and the view by which they are a majority.
    func askMajorities<Answer: MessageBody>(
        _ kind: MessageKind,
        _ body: [UInt8],
        in keyspace: String?,
        known: (ids: [NodeID], epoch: UInt64) = ([], 0),
        timeout: UInt64
    ) async throws(ProxyError) -> (answers: [NodeID: Answer], view: ClusterView)? {
        var restarts: Int = 0
        while let coordinator = node.coordinator, case let view = coordinator.view, !view.isAlone {
            let groups: [[NodeID]]? =
                if let keyspace {
                    view.placement(of: keyspace)?.groups
                } else {
                    [view.nodes.filter(\.state.ownsTokens).map(\.id)]
                }
            guard let groups else { break }
            let round = MajorityRound(groups, known: known.epoch == view.epoch ? known.ids : [], view, coordinator)
            switch await round.ask(kind, body, timeout: limit(timeout)) {
            case .answered(let messages):
                var answers: [NodeID: Answer] = [:]
                for (id, answer) in messages {
                    do { answers[id] = try Answer(decoding: answer.message.body) } catch {
                        throw .replicaRead(.malformed(id, error))
                    }
                }
                return (answers, view)
            case .moved where restarts < Coordinator.restartsMax: restarts += 1
            case .moved: throw .overloaded("the replicas of \(keyspace ?? "the cluster") keep changing; try again")
            case .failed(let outcome): throw .replicaRead(.outcome(outcome))
            }
        }
        return nil
    }
}
