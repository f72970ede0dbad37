// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model

/// A query that `ReplicaFanOut` sends to the replicas of all tokens. Its functions run on the owner's executor.
protocol FanOutQuery: AnyObject, Sendable {
    associatedtype Answer: Sendable

    static var messages: (request: MessageKind, answer: MessageKind) { get }

    /// Why no further attempt is to be made.
    var interruption: ProxyError? { get }

    /// Whether the caller copes with an index that is not built, by another plan or by asking again.
    var acceptsUnbuiltIndex: Bool { get }

    /// Tests whether a range of the ring is read; nil if all are.
    var tokenFilter: ((TokenRange) -> Bool)? { get }

    /// Begins an attempt, and returns the part of its cover that is asked. By default that is all.
    func begin(on cover: ReplicaCover, _ view: ClusterView) -> ReplicaCover

    /// Answers the query when this node alone is asked, or calls `ReplicaFanOut.retry` or `ReplicaFanOut.askByMessages`.
    func readHere(_ view: ClusterView)

    /// Whether the other nodes are asked only when this one has read its part, unless that is slow (`ReplicaFanOut.hasOwnPart`).
    func readsOwnPartFirst(of cover: ReplicaCover, _ view: ClusterView) -> Bool

    /// The request for one node of the cover.
    func request(for place: Int, of cover: ReplicaCover, timeout: UInt64) -> [UInt8]

    /// Reads this node's part without messages. If `done` gets nil, on any thread, the node is asked like the others.
    func readOwnPart(_ place: Int, of cover: ReplicaCover, _ terms: RequestTerms, done: @escaping @Sendable (Answer?) -> Void)

    func decode(_ body: [UInt8]) throws(MalformedBytes) -> ReplicaFanOut.Reply<Answer>

    /// Gets the answers of all nodes of a cover, in which each token has `replicaCount` nodes.
    func take(_ answers: [Answer], replicaCount: Int)

    func fail(_ error: ProxyError)
}

extension FanOutQuery {
    var interruption: ProxyError? { nil }

    var acceptsUnbuiltIndex: Bool { false }

    var tokenFilter: ((TokenRange) -> Bool)? { nil }

    func begin(on cover: ReplicaCover, _ view: ClusterView) -> ReplicaCover { cover }

    func readsOwnPartFirst(of cover: ReplicaCover, _ view: ClusterView) -> Bool { false }

    func readOwnPart(_ place: Int, of cover: ReplicaCover, _ terms: RequestTerms, done: @escaping @Sendable (Answer?) -> Void) {
        done(nil)
    }
}

/// Covers the ring with replicas and sends one request to each. If a node fails or hangs, it starts over with other replicas.
///
/// A node that works long is not replaced at once, since the query would then cost a busy cluster twice (`SilenceWatch`).
final class ReplicaFanOut: @unchecked Sendable {  // Owner: the shard's executor.
    enum Reply<Answer> {
        case answer(Answer)
        /// The node cannot answer. The query fails with this error if too few others are left.
        case unable(ProxyError)
        /// The reply has ended the query.
        case final
    }

    /// How long a node that does not hang is waited for, in nanoseconds. Its request may be lost, or wait for the build of an index.
    static let patience: UInt64 = 2_000_000_000
    /// The same for a query with `pinnedCover`, which does not leave its replicas any earlier if they hang.
    static let pinnedPatience: UInt64 = patience / 2
    /// How often a query turns from nodes that hang to others. Nodes that stall in turn must not keep it from ending.
    private static let replacementsMax: Int = 3
    /// How long a cover is reused, in nanoseconds. The next one follows the replicas' scores again.
    private static let coverLifetime: UInt64 = 100_000_000

    let coordinator: Coordinator
    let owner: Shard
    let deadline: UInt64
    private let table: TableSchema
    private let level: Consistency
    private let preference: ReplicaPreference?
    /// Nodes that are not asked again, and the reason for the last one.
    @ShardOwned private var excluded: [NodeID] = []
    @ShardOwned private var lastFailure: ProxyError?
    /// Nodes that are asked again only if there is no other.
    @ShardOwned private var slow: [NodeID] = []
    @ShardOwned private var restarts: Int = 0
    @ShardOwned private var replacementCount: Int = 0
    /// Set while requests are made that follow the read of this node's part.
    @ShardOwned var hasOwnPart: Bool = false
    /// The replicas that have the query's snapshot. Others are asked only if one of these fails or is slow.
    @ShardOwned var pinnedCover: ReplicaCover?
    /// The nodes that the last attempt has asked.
    @ShardOwned private(set) var lastCover: ReplicaCover?
    @ShardOwned private var hasReturnedToPinned: Bool = false

    /// - Parameter timeout: for all attempts together, in nanoseconds.
    init(
        _ table: TableSchema,
        at level: Consistency,
        preference: ReplicaPreference?,
        _ coordinator: Coordinator,
        owner: Shard,
        timeout: UInt64
    ) {
        self.table = table
        self.level = level
        self.preference = preference
        self.coordinator = coordinator
        self.owner = owner
        deadline = coordinator.node.environment.clock.monotonicNanoseconds() + timeout
    }

    var timeLeft: UInt64 { deadline - min(deadline, coordinator.node.environment.clock.monotonicNanoseconds()) }

    /// Starts an attempt. Call it on the owner's executor.
    func start<Query: FanOutQuery>(_ query: Query, on given: ReplicaCover? = nil) {
        if let refusal = coordinator.refusal(owner) { return query.fail(.replicaRead(.outcome(refusal))) }
        if let failure = query.interruption { return query.fail(failure) }
        let routes: Routes = coordinator.routes(owner)
        let view: ClusterView = routes.view
        var cover: ReplicaCover
        do throws(ProxyError) {
            if let known = given ?? (excluded.isEmpty && slow.isEmpty ? pinnedCover : nil), isUsable(known) {
                cover = known
            } else {
                cover = try self.cover(routes, slow: slow, isWanted: query.tokenFilter)
            }
        } catch {
            return query.fail(lastFailure ?? error)
        }
        cover = query.begin(on: cover, view)
        lastCover = cover
        if cover.nodes.isEmpty { return query.take([], replicaCount: cover.required) }
        if cover.nodes.count == 1, cover.nodes[0].id == view.local { return query.readHere(view) }
        askByMessages(query, view)
    }

    /// Sends the requests of the attempt that has begun.
    func askByMessages<Query: FanOutQuery>(_ query: Query, _ view: ClusterView) {
        guard let cover = lastCover else { invariantFailure("an attempt begins with its cover") }
        let needsSlowNode: Bool = cover.nodes.contains { slow.contains($0.id) }
        // The slow node may hang, and it is needed only because a healthy replica is still building the index.
        if needsSlowNode, query.acceptsUnbuiltIndex, case .staleSchema? = lastFailure { return query.fail(.staleSchema) }
        // A node that was slow before is waited for to the end.
        let timeout: UInt64 = needsSlowNode ? timeLeft : min(timeLeft, pinnedCover == nil ? Self.patience : Self.pinnedPatience)
        FanOutAttempt(query, cover, view, self).start(timeout: timeout)
    }

    /// Whether the query may still turn from nodes that hang to others.
    var mayReplace: Bool { pinnedCover == nil && replacementCount < Self.replacementsMax }

    /// The cover of a next attempt without some nodes that hang; nil if it would need those, or other silent ones.
    func spareCover(replacing hung: [NodeID], for query: some FanOutQuery) -> ReplicaCover? {
        let avoided: [NodeID] = hung + coordinator.peers.silentNodes
        guard let spare = try? cover(coordinator.routes(owner), slow: hung, isWanted: query.tokenFilter),
            !spare.nodes.contains(where: { avoided.contains($0.id) })
        else { return nil }
        slow += hung
        replacementCount += 1
        return spare
    }

    private func isUsable(_ cover: ReplicaCover) -> Bool {
        cover.nodes.allSatisfy { !excluded.contains($0.id) && ($0.id == coordinator.local || coordinator.peers.isReachable($0.id)) }
    }

    /// Whether the last attempt has asked other replicas than those of `pinnedCover`.
    var hasLeftPinned: Bool { lastCover.flatMap { pinnedCover?.hasSameReplicas(as: $0) } == false }

    /// Waits for the pinned replicas after all, since others cannot stand in for them.
    func returnToPinned(_ query: some FanOutQuery) {
        if let pinnedCover, isUsable(pinnedCover), !exchange(&hasReturnedToPinned, with: true) {
            return start(query, on: pinnedCover)
        }
        let required: Int = pinnedCover?.required ?? 1
        query.fail(lastFailure ?? .replicaRead(.outcome(.unavailable(required: required, alive: required - 1))))
    }

    private func cover(_ routes: Routes, slow: [NodeID], isWanted: ((TokenRange) -> Bool)?) throws(ProxyError) -> ReplicaCover {
        let isUsual: Bool =
            isWanted == nil && excluded.isEmpty && slow.isEmpty && preference == nil && coordinator.peers.silentNodes.isEmpty
        let route: ReadRoute? = isUsual ? routes.route(readingFrom: table.keyspace, level) : nil
        let now: UInt64 = coordinator.node.environment.clock.monotonicNanoseconds()
        if let known = route?.cover, now < known.expiry { return known.nodes }
        let cover = try ReplicaCover(
            table,
            at: level,
            routes.view,
            coordinator,
            owner,
            excluded: excluded,
            slow: slow,
            preference: preference,
            isWanted: isWanted
        )
        route?.cover = (cover, now + Self.coverLifetime)
        return cover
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

    /// Ends an attempt.
    func take<Query: FanOutQuery>(_ replies: [FanOutAttempt<Query>.Response], _ cover: ReplicaCover, _ query: Query) {
        var answers: [Query.Answer] = []
        answers.reserveCapacity(replies.count)
        for ((id, _), reply) in zip(cover.nodes, replies) {
            if case .own(let answer) = reply {
                answers.append(answer)
                continue
            }
            guard case .message(let message, let address) = reply else {
                slow.append(id)
                continue
            }
            guard message.kind == Query.messages.answer else {
                let failure: RequestFailure = RequestFailure(answer: message)
                if mayRestart(after: failure) {
                    return coordinator.messenger.retry(message, from: address, owner: owner) { self.start(query) }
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
