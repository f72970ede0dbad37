// SPDX-License-Identifier: Apache-2.0

internal import Bytes
package import Model

/// Takes a record to its end, for its coordinator or for a voter that *resolves* it in the coordinator's place. A machine without I/O.
///
///     coordinator:  vote ------> accept --+--> commit at the voters, write to the other replicas --> release, end
///     resolver:     prepare ---> accept --'
///
/// A *vote* is a replica's promise to apply its share of the record if that is committed. Until then it keeps other writers out.
///
/// 1. Only the coordinator proposes a commit, and only once all voters have voted durably. Its own vote is durable with its acceptance,
///    so it accepts before any other decider is asked.
/// 2. Before its proposal, the coordinator may withdraw. After it, only the deciders tell the outcome, and they forget a finished
///    commit. So the coordinator never learns of an abort: its outcome is then unknown.
/// 3. Rows are applied only once the commit is decided. A decider whose acceptance decides it may apply in the same step.
/// 4. A vote is *released* only when its voter and a majority of each of its parts have applied durably. Closes and reads wait for that.
/// 5. The deciders may forget the decision only when all voters have applied durably, since the others would resolve it as aborted.
package struct RecordMachine: Hashable, Sendable {
    package enum Step: Hashable, Sendable {
        case vote
        case prepare(Ballot)
        /// - Parameter concludes: whether this acceptance decides the record, so that the voter applies it too.
        case accept(Ballot, RecordDecision, concludes: Bool)
        /// A voter applies its share.
        case commit(RecordDecision)
        /// Any other replica gets its share.
        case write(RecordDecision, isAwaited: Bool)
    }

    package enum Reply: Hashable, Sendable {
        /// The record's timestamps must be at least `floor`.
        case voted(floor: Int64)
        /// The replica has not voted, and holds nothing.
        case refused
        case promised(RecordAcceptor.Acceptance?)
        case accepted
        /// The share is applied durably. In reply to `accept`, the decision is accepted too.
        case applied
        /// The step has been rejected, has failed or has timed out. It may still take effect.
        case failed
    }

    package enum Notice: UInt8, Hashable, Sendable {
        /// The record will never be committed.
        case withdraw
        case release
        /// A release that also lets deciders forget.
        case end
    }

    package enum Outcome: Hashable, Sendable {
        /// Nothing was or will be applied.
        case aborted
        /// Without `isConfirmed`, fewer replicas than wanted have applied it so far.
        case committed(RecordDecision, isConfirmed: Bool)
        case unknown
    }

    package enum Action: Hashable, Sendable {
        case send(Step, to: NodeID)
        /// Asks for a call of `propose`, with timestamps from `floor` on.
        case decide(floor: Int64)
        case notify(Notice, to: NodeID)
        case hint(RecordDecision, for: NodeID)
        /// It comes once. The machine may go on afterwards.
        case finish(Outcome)
    }

    /// Groups of replicas, of each of which a majority is needed.
    package struct Quorum: Hashable, Sendable {
        private let groups: [[NodeID]]
        private let gone: [NodeID]
        /// In ascending order, without those that are gone.
        package let members: [NodeID]

        /// - Parameter gone: the nodes that will never answer again. Where no majority is left, all others count as one.
        package init(_ groups: [[NodeID]], gone: [NodeID] = []) {
            self.groups = groups
            self.gone = gone
            members = (groups.count == 1 ? groups[0] : Array(Set(groups.joined()))).filter { !gone.contains($0) }.sorted()
        }

        package func isMet(by ids: [NodeID]) -> Bool {
            groups.allSatisfy { group in
                group.count(where: ids.contains) > group.count / 2 || group.allSatisfy { ids.contains($0) || gone.contains($0) }
            }
        }
    }

    private enum Phase: Hashable {
        case voting
        case deciding
        case preparing(Ballot)
        case proposing(Ballot, RecordDecision)
        case applying(RecordDecision)
        case over
    }

    private let local: NodeID
    private let isCoordinator: Bool
    /// Whether it only tests rows, and so ends with the votes.
    private let isCheck: Bool
    private let needsAll: Bool
    /// A resolver knows only its own share, so it sees to no other voter.
    private let voters: [NodeID]
    private let deciders: Quorum
    private let replicas: Quorum
    private var phase: Phase
    /// Of the current phase: who has been asked, who has yet to answer, and who has agreed.
    private var asked: [NodeID] = []
    private var waiting: [NodeID] = []
    private var agreed: [NodeID] = []
    private var refusers: [NodeID] = []
    private var floor: Int64 = 0
    private var adopted: RecordAcceptor.Acceptance?
    private var acceptors: [NodeID] = []
    private var applied: [NodeID] = []
    private var released: [NodeID] = []
    private var hasFinished: Bool = false
    private var actions: [Action] = []

    /// The coordinator's machine. Only one may ever exist for a header.
    ///
    /// - Parameters:
    ///   - replicas: those of all parts.
    ///   - needsAll: whether the outcome waits for every replica, and not just for majorities.
    package init(committing header: RecordHeader, on replicas: Quorum, isCheck: Bool, needsAll: Bool) {
        local = header.coordinator
        isCoordinator = true
        self.isCheck = isCheck
        self.needsAll = needsAll
        self.replicas = replicas
        voters = header.voters
        deciders = Quorum(header.deciders)
        phase = .voting
        invariant(replicas.isMet(by: voters) && deciders.isMet(by: voters), "the voters are a majority of each part")
        invariant(!voters.contains(local) || deciders.members.contains(local), "invariant 1: a coordinator that votes is a decider")
    }

    /// The machine of a voter whose coordinator has stopped.
    ///
    /// - Parameters:
    ///   - replicas: the present ones of the voter's share.
    ///   - known: the decision, if the voter has applied it.
    package init(
        resolving header: RecordHeader,
        at local: NodeID,
        on replicas: Quorum,
        gone: [NodeID],
        ballot: Ballot,
        known: RecordDecision?
    ) {
        invariant(ballot > RecordAcceptor.firstBallot, "the first ballot is the coordinator's")
        self.local = local
        isCoordinator = false
        isCheck = false
        needsAll = false
        self.replicas = replicas
        voters = [local]
        deciders = Quorum(header.deciders, gone: gone)
        phase = known.map { .applying($0) } ?? .preparing(ballot)
        if known != nil { applied = [local] }
    }

    package var isOver: Bool { phase == .over }

    /// Whether voters should leave the record to this machine.
    package var isDriving: Bool { !isOver && released.isEmpty }

    /// How many replicas have applied the record, and how many the outcome waits for.
    package var progress: (received: Int, required: Int) { (applied.count, needsAll ? replicas.members.count : voters.count) }

    package mutating func start() -> [Action] {
        switch phase {
        // A conflict on this node then costs no message.
        case .voting: ask(voters.contains(local) && !isCheck ? [local] : voters) { _ in .vote }
        case .preparing(let ballot):
            ask(deciders.members) { _ in .prepare(ballot) }
            advancePrepare(ballot)
        case .applying(let decision): apply(decision)
        case .deciding, .proposing, .over: invariantFailure("a record is started once")
        }
        return takeActions()
    }

    /// Takes the only reply to a step. One to a step of an earlier phase is ignored.
    package mutating func take(_ reply: Reply, to step: Step, from id: NodeID) -> [Action] {
        guard isCurrent(step), let index = waiting.firstIndex(of: id) else { return [] }
        waiting.remove(at: index)
        switch phase {
        case .voting: take(vote: reply, from: id)
        case .preparing(let ballot):
            if case .promised(let acceptance) = reply {
                agreed.append(id)
                if let acceptance, adopted.map({ $0.ballot < acceptance.ballot }) ?? true { adopted = acceptance }
            }
            advancePrepare(ballot)
        case .proposing(let ballot, let decision):
            if reply == .accepted || reply == .applied { agreed.append(id) }
            if reply == .applied { applied.append(id) }
            advanceProposal(ballot, decision, widens: !agreed.contains(id))
        case .applying(let decision):
            if reply == .applied { applied.append(id) }
            advanceApply(decision)
        case .deciding, .over: break
        }
        return takeActions()
    }

    /// A node takes so long over a step that others should be tried.
    package mutating func noteSlow(_ step: Step) -> [Action] {
        guard isCurrent(step), isCoordinator else { return [] }
        if phase == .voting { withdraw() }
        if case .proposing(let ballot, let decision) = phase { advanceProposal(ballot, decision, widens: true) }
        return takeActions()
    }

    /// The caller cannot wait any longer. A record that is proposed goes on without it.
    package mutating func expire() -> [Action] {
        switch phase {
        case .voting, .deciding: withdraw()
        case .preparing, .proposing: finish(.unknown)
        case .applying(let decision): finish(.committed(decision, isConfirmed: false))
        case .over: break
        }
        return takeActions()
    }

    /// Answers `Action.decide`.
    package mutating func propose(_ decision: RecordDecision) -> [Action] {
        invariant(phase == .deciding && decision != .abort, "invariant 1: the coordinator proposes a commit after all votes")
        begin(.proposing(RecordAcceptor.firstBallot, decision))
        advanceProposal(RecordAcceptor.firstBallot, decision, widens: false)
        return takeActions()
    }

    // MARK: Phases

    private mutating func take(vote reply: Reply, from id: NodeID) {
        switch reply {
        case .voted(let least):
            agreed.append(id)
            floor = max(floor, least)
        // The other voters' refusals are worth waiting for, since they may have newer rows too.
        case .refused: refusers.append(id)
        default: return withdraw()
        }
        guard waiting.isEmpty else { return }
        guard refusers.isEmpty else { return withdraw() }
        guard agreed.count == voters.count else { return ask(voters) { _ in .vote } }
        guard !isCheck else { return end(.committed(.commit(shift: 0, latest: 0), isConfirmed: true)) }
        begin(.deciding)
        actions.append(.decide(floor: floor))
    }

    private mutating func withdraw() {
        assert(isCoordinator && acceptors.isEmpty, "invariant 2: only a record that was not proposed is withdrawn")
        for id in phase == .deciding ? voters : asked where !isCheck && !refusers.contains(id) {
            actions.append(.notify(.withdraw, to: id))
        }
        end(.aborted)
    }

    private mutating func advancePrepare(_ ballot: Ballot) {
        guard deciders.isMet(by: agreed) else { return deciders.isMet(by: agreed + waiting) ? () : end(.unknown) }
        let decision: RecordDecision = adopted?.decision ?? .abort
        begin(.proposing(ballot, decision))
        advanceProposal(ballot, decision, widens: true)
    }

    /// - Parameter widens: whether the deciders that are no voters are needed too.
    private mutating func advanceProposal(_ ballot: Ballot, _ decision: RecordDecision, widens: Bool) {
        if deciders.isMet(by: agreed) { return apply(decision) }
        var wanted: [NodeID] = deciders.members.filter { widens || voters.contains($0) }
        if isCoordinator, voters.contains(local), !agreed.contains(local) {
            guard !widens else { return end(.unknown) }
            wanted = [local]
        }
        ask(wanted) { [isCoordinator, voters, deciders, agreed] id in
            .accept(ballot, decision, concludes: isCoordinator && voters.contains(id) && deciders.isMet(by: agreed + [id]))
        }
        acceptors = asked
        if waiting.isEmpty || widens && !deciders.isMet(by: agreed + waiting) { end(.unknown) }
    }

    private mutating func apply(_ decision: RecordDecision) {
        guard decision != .abort else {
            assert(!isCoordinator, "invariant 2: the coordinator never learns of an abort")
            actions.append(.notify(.withdraw, to: local))
            return end(.aborted)
        }
        // A voter that has left its acceptance open may have failed, and the other replicas then take its place.
        let isAwaited: Bool = needsAll || !isCoordinator || asked.contains { !agreed.contains($0) }
        begin(.applying(decision))
        asked = applied
        ask(voters) { _ in .commit(decision) }
        ask(replicas.members) { _ in .write(decision, isAwaited: isAwaited) }
        advanceApply(decision)
    }

    private mutating func advanceApply(_ decision: RecordDecision) {
        let isAtMajority: Bool = replicas.isMet(by: applied)
        if isAtMajority {
            let isEnded: Bool = isCoordinator && voters.allSatisfy(applied.contains)
            if isEnded, released.count < voters.count {
                for id in voters + acceptors.filter({ !voters.contains($0) }) { actions.append(.notify(.end, to: id)) }
                released = voters
            }
            for id in voters where applied.contains(id) && !released.contains(id) {
                actions.append(.notify(.release, to: id))
                released.append(id)
            }
            if !needsAll || replicas.members.allSatisfy(applied.contains) { finish(.committed(decision, isConfirmed: true)) }
        }
        guard waiting.isEmpty else { return }
        // A resolver that lacks a majority tries again, and would leave the same hints each time.
        for id in replicas.members where !applied.contains(id) && (isCoordinator || !released.isEmpty) {
            actions.append(.hint(decision, for: id))
        }
        end(.committed(decision, isConfirmed: false))
    }

    // MARK: Bookkeeping

    private func isCurrent(_ step: Step) -> Bool {
        switch (phase, step) {
        case (.voting, .vote), (.preparing, .prepare), (.proposing, .accept), (.applying, .commit), (.applying, .write): true
        default: false
        }
    }

    private mutating func begin(_ next: Phase) {
        phase = next
        asked = []
        waiting = []
        agreed = []
    }

    /// Sends a step to those of some nodes that have not had one in this phase.
    private mutating func ask(_ ids: [NodeID], _ step: (NodeID) -> Step) {
        for id in ids where !asked.contains(id) {
            asked.append(id)
            waiting.append(id)
            actions.append(.send(step(id), to: id))
        }
    }

    private mutating func finish(_ outcome: Outcome) {
        if !hasFinished { actions.append(.finish(outcome)) }
        hasFinished = true
    }

    private mutating func end(_ outcome: Outcome) {
        finish(outcome)
        begin(.over)
    }

    private mutating func takeActions() -> [Action] {
        defer { actions = [] }
        return actions
    }
}
