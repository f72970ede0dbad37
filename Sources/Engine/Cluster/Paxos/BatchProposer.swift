// SPDX-License-Identifier: Apache-2.0

internal import Bytes
package import Model

/// The proposer of Paxos for many writes at once, as a state machine without I/O.
///
/// Each partition has its own Paxos, but separate rounds would cost messages and syncs for each write. So the writes take each step
/// together, with one request for each node. The driver sends the `requests` of a `step`, and passes the votes to `take`.
/// A write is known by its *position* in `chains`. Its chain names exactly a majority: the *heads*, which accept first, and the *partner*.
/// A *follow-up* is the only value that can come next in its partition, such as the end of a lock. It needs only a commit.
///
/// 1. A write goes on only if its whole majority agrees, and shows the same last commit and rows. So a batch never has to finish
///    another's value or repair a replica. Any other write leaves with an `Outcome`.
/// 2. The partner is asked after all heads have accepted. Its acceptance decides the value, so it may commit at once.
/// 3. A write may be tried again only if no replica can have accepted it, or if it is a follow-up, which is idempotent.
/// 4. Each write gets one outcome, unless it is withdrawn. The requests run out only when no write is open.
package struct BatchProposer: Hashable, Sendable {
    /// In their order. A step that concerns no replica is left out.
    package enum Step: Int, Sendable {
        /// The own replica tells its last commit and rows, and promises nothing.
        case look
        /// The other replicas of the majority promise. Where the own one is not among them, they send their rows.
        case prepare
        /// The coordinator decides on the rows that were sent.
        case decide
        /// The own replica promises, decides and accepts in one turn, if it has the same commit and rows as the others.
        case propose
        /// The other heads accept.
        case accept
        /// The partner accepts, which completes the majority, and commits.
        case conclude
        /// The heads commit. A follow-up begins here.
        case commit
        /// The partner commits a follow-up.
        case complete
    }

    /// If the votes for a write differ, the later case wins.
    package enum Outcome: Comparable, Sendable {
        /// A majority has applied it.
        case applied
        /// A replica has not answered. It can be sent again, like one that is `untouched`.
        case unanswered
        /// It needs rounds of its own. It was not accepted anywhere, and never will be.
        case untouched
        /// A replica may have accepted it, so another proposer may still finish it.
        case unknown
    }

    package let chains: [ReplicaChain]
    package private(set) var step: Step
    /// Empty at the end.
    package private(set) var requests: [NodeShare] = []
    /// The positions of the writes that have no outcome.
    package private(set) var open: [Int]
    /// By position, the hash of the last commit and the rows that the replicas have shown; nil before the first has.
    package private(set) var digests: [UInt64?]
    private let local: NodeID
    private let areFollowUps: Bool

    /// - Parameters:
    ///   - first: `look`, or `prepare`, after which a difference between the replicas shows only at the proposal. `decide` needs the
    ///     `digests` of an earlier prepare. `commit` is for follow-ups (`PaxosVote.init(following:with:)`).
    ///   - open: the positions that take part.
    package init(_ chains: [ReplicaChain], local: NodeID, from first: Step, open: [Int], digests: [UInt64?]? = nil) {
        self.chains = chains
        self.local = local
        self.open = open
        self.digests = digests ?? Array(repeating: nil, count: chains.count)
        step = first
        areFollowUps = first == .commit
        plan()
    }

    /// Whether a majority has applied the values after this step.
    package var isCompleting: Bool {
        step == .complete || step == .commit && (!areFollowUps || open.allSatisfy { chains[$0].partner == nil })
    }

    /// Whether a replica that commits a write in this step completes a majority by itself.
    package func isFinal(_ position: Int) -> Bool {
        step == .complete || step == .commit && chains[position].majority.count <= (areFollowUps ? 1 : 2)
    }

    /// The replicas of an applied write's majority whose commit was not final.
    package func uninformed(_ position: Int) -> ArraySlice<NodeID> {
        let majority = chains[position].majority
        return areFollowUps ? majority.dropLast() : majority.dropFirst(majority.count <= 2 ? 1 : 0)
    }

    /// Takes a write out after its prepare, so that a later batch can use the promises. Returns false if it has ended.
    package mutating func withdraw(_ position: Int) -> Bool {
        guard let index = open.lastIndex(of: position) else { return false }
        open.remove(at: index)
        plan()
        return true
    }

    /// Takes the votes for each request, or nil after a failure or a timeout, and returns the writes that end.
    package mutating func take(_ answers: [[ItemVote]?]) -> [(position: Int, outcome: Outcome)] {
        invariant(answers.count == requests.count, "invariants 1 and 2: a step waits for all its replicas")
        var outcomes = [Outcome?](repeating: isCompleting ? .applied : nil, count: chains.count)
        for (request, votes) in zip(requests, answers) {
            let votes = votes?.count == request.positions.count ? votes : nil
            for (offset, position) in request.positions.enumerated() {
                if let new = outcome(of: votes?[offset], at: position) { outcomes[position] = max(outcomes[position] ?? new, new) }
            }
        }
        var ended: [(position: Int, outcome: Outcome)] = []
        for position in open {
            guard let outcome = outcomes[position] else { continue }
            assert(
                areFollowUps || step.rawValue < Step.conclude.rawValue || outcome == .applied || outcome == .unknown,
                "invariant 3: an accepted write is not repeated"
            )
            if ended.isEmpty { ended.reserveCapacity(open.count) }
            ended.append((position, outcome))
        }
        if !ended.isEmpty { open.removeAll { outcomes[$0] != nil } }
        step = Step(rawValue: step.rawValue + 1) ?? step
        plan()
        // The follow-ups that are left have one replica each.
        guard requests.isEmpty, !open.isEmpty else { return ended }
        return ended + exchange(&open, with: []).map { ($0, .applied) }
    }

    /// Nil if the vote lets the write go on.
    private mutating func outcome(of vote: ItemVote?, at position: Int) -> Outcome? {
        switch step {
        case .look, .prepare:
            guard let vote else { return .unanswered }
            guard case .promised(let digest) = vote else { return .untouched }
            if digests[position] == nil { digests[position] = digest }
            return digest == digests[position] ? nil : .untouched
        case .decide, .propose:
            // The value has not left this node, so a refusal is certain.
            guard let vote else { return .unknown }
            return vote == .accepted ? nil : .untouched
        // Of several heads, another may have accepted.
        case .accept where vote == .declined: return chains[position].heads.count == 1 ? .untouched : .unknown
        case .accept, .conclude: return vote == .accepted ? nil : .unknown
        case .commit, .complete: return vote != nil ? nil : areFollowUps ? .unanswered : .unknown
        }
    }

    /// Sets the requests, and skips the steps that have none.
    private mutating func plan() {
        let own: ArraySlice<NodeID> = [local]
        requests = NodeShare.group(open) { position in
            let chain = chains[position]
            let ownCount = chain.heads[0] == local ? 1 : 0
            return switch step {
            case .look, .propose: own.prefix(ownCount)
            case .prepare: chain.majority.dropFirst(ownCount)
            case .decide: own.dropFirst(ownCount)
            case .accept: chain.heads.dropFirst(ownCount)
            case .commit: chain.heads[...]
            case .conclude, .complete: chain.majority.dropFirst(chain.heads.count)
            }
        }
        guard requests.isEmpty, !open.isEmpty, let next = Step(rawValue: step.rawValue + 1) else { return }
        step = next
        plan()
    }
}
