// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model

/// A query that `ReplicaFanOut` sends to the replicas of all tokens. Its functions run on the owner's executor.
protocol FanOutQuery: AnyObject, Sendable {
    associatedtype Answer

    static var messages: (request: MessageKind, answer: MessageKind) { get }
    /// How long nodes are waited for that others could replace, in nanoseconds.
    static var patience: UInt64 { get }

    /// Why no further attempt is to be made.
    var interruption: ProxyError? { get }

    func reads(_ tokens: TokenRange) -> Bool

    /// Answers the query when this node alone is asked, or calls `ReplicaFanOut.retry`.
    func readHere(_ view: ClusterView)

    /// The request for each node of the cover.
    func requests(for cover: ReplicaCover, timeout: UInt64) -> [[UInt8]]

    func decode(_ body: [UInt8]) throws(MalformedBytes) -> ReplicaFanOut.Reply<Answer>

    /// Gets the answers of all nodes of a cover, in which each token has `replicaCount` nodes.
    func take(_ answers: [Answer], replicaCount: Int)

    func fail(_ error: ProxyError)
}

extension FanOutQuery {
    var interruption: ProxyError? { nil }

    func reads(_ tokens: TokenRange) -> Bool { true }
}

/// Covers the ring with replicas and sends one request to each. If a node fails or is slow, it starts over with other replicas.
final class ReplicaFanOut: @unchecked Sendable {  // Owner: the shard's executor.
    enum Reply<Answer> {
        case answer(Answer)
        /// The node cannot answer. The query fails with this error if too few others are left.
        case unable(ProxyError)
        /// The reply has ended the query.
        case final
    }

    let coordinator: Coordinator
    let owner: Shard
    let deadline: UInt64
    private let table: TableSchema
    private let level: Consistency
    /// Nodes that are not asked again, and the reason for the last one.
    private var excluded: [NodeID] = []
    private var lastFailure: ProxyError?
    /// Nodes that are asked again only if there is no other.
    private var slow: [NodeID] = []
    private var restarts: Int = 0

    /// - Parameter timeout: for all attempts together, in nanoseconds.
    init(_ table: TableSchema, at level: Consistency, _ coordinator: Coordinator, owner: Shard, timeout: UInt64) {
        self.table = table
        self.level = level
        self.coordinator = coordinator
        self.owner = owner
        deadline = coordinator.node.environment.clock.monotonicNanoseconds() + timeout
    }

    var timeLeft: UInt64 { deadline - min(deadline, coordinator.node.environment.clock.monotonicNanoseconds()) }

    /// Starts an attempt. Call it on the owner's executor.
    func start<Query: FanOutQuery>(_ query: Query) {
        if let refusal = coordinator.refusal(owner) { return query.fail(.replicaRead(.outcome(refusal))) }
        if let failure = query.interruption { return query.fail(failure) }
        let view: ClusterView = coordinator.view
        let cover: ReplicaCover
        do throws(ProxyError) {
            cover = try ReplicaCover(
                table,
                at: level,
                view,
                coordinator,
                owner,
                excluded: excluded,
                slow: slow,
                isWanted: query.reads
            )
        } catch {
            return query.fail(lastFailure ?? error)
        }
        if cover.nodes.isEmpty { return query.take([], replicaCount: cover.required) }
        if cover.nodes.count == 1, cover.nodes[0].id == view.local { return query.readHere(view) }
        // A node that was slow before is waited for to the end.
        let timeout: UInt64 = cover.nodes.contains { slow.contains($0.id) } ? timeLeft : min(timeLeft, Query.patience)
        let replies: Collected<[NodeID: Round.Answer]> = Collected([:])
        let gate: Countdown<Never> = Countdown(cover.nodes.count) { [self] _ in take(replies.value, cover, query) }
        for ((id, _), request) in zip(cover.nodes, query.requests(for: cover, timeout: timeout)) {
            let round: Round = Round(of: [id], view, coordinator, owner: owner) { reply in
                replies.change { $0[id] = reply[id] }
                gate.finish()
            }
            round.ask(Query.messages.request, request, timeout: timeout)
        }
    }

    /// Starts over after `readHere` has failed: without this node, unless it only had an old view of the cluster.
    func retry(_ query: some FanOutQuery, after failure: RequestFailure) {
        guard !mayRestart(after: failure) else { return start(query) }
        retry(query, unable: Self.error(of: coordinator.local, failure, required: 1))
    }

    /// Starts over without this node.
    func retry(_ query: some FanOutQuery, unable error: ProxyError) {
        exclude(coordinator.local, error)
        start(query)
    }

    private func take<Query: FanOutQuery>(_ replies: [NodeID: Round.Answer], _ cover: ReplicaCover, _ query: Query) {
        var answers: [Query.Answer] = []
        for (id, _) in cover.nodes {
            guard let (message, address) = replies[id] else {
                slow.append(id)
                continue
            }
            guard message.kind == Query.messages.answer else {
                let failure: RequestFailure = RequestFailure(answer: message)
                if mayRestart(after: failure) {
                    return coordinator.retry(message, from: address, owner: owner) { self.start(query) }
                }
                exclude(id, Self.error(of: id, failure, required: cover.required))
                continue
            }
            do throws(MalformedBytes) {
                switch try query.decode(message.body) {
                case .answer(let answer): answers.append(answer)
                case .unable(let error): exclude(id, error)
                case .final: return
                }
            } catch {
                exclude(id, .replicaRead(.malformed(id, error)))
            }
        }
        guard answers.count < cover.nodes.count else { return query.take(answers, replicaCount: cover.required) }
        guard timeLeft == 0 else { return start(query) }
        let outcome: ReplicaOutcome = .timeout(received: answers.count, required: cover.nodes.count, hasData: !answers.isEmpty)
        query.fail(query.interruption ?? .replicaRead(.outcome(outcome)))
    }

    private func mayRestart(after failure: RequestFailure) -> Bool {
        guard failure.reason == .staleEpoch, restarts < Coordinator.restartsMax else { return false }
        restarts += 1
        return true
    }

    private func exclude(_ id: NodeID, _ error: ProxyError) {
        excluded.append(id)
        lastFailure = error
    }

    private static func error(of id: NodeID, _ failure: RequestFailure, required: Int) -> ProxyError {
        .replicaRead(.outcome(.failure(received: 0, required: required, failures: [ReplicaFailure(id, failure)], hasData: false)))
    }
}
