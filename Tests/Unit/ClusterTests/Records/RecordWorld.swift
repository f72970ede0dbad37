// SPDX-License-Identifier: Apache-2.0

import Cluster
import Environment
import Model

/// One record with its coordinator, replicas and resolvers, under a random scheduler.
///
/// The machines and acceptors are the real ones. The replicas follow `VoteStep`, `DecisionStep` and `RecordResolver`.
final class RecordWorld {
    /// Bugs that the checks must find.
    enum Plant: CaseIterable, Sendable { case resolverIgnoresAcceptance, dropOverdueVote, applyBeforeDecided }

    private struct Vote {
        /// The coordinator's own vote is logged only with its acceptance.
        var isDurable: Bool
        /// Set once it is applied, and lost in a crash.
        var decision: RecordDecision?
    }

    private struct Replica {
        var vote: Vote?
        var acceptor: RecordAcceptor = RecordAcceptor()
        /// The indices of the parts whose rows it has.
        var parts: Set<Int> = []
    }

    private final class Driver {
        let node: NodeID
        /// The indices of the parts whose rows it can send.
        let parts: [Int]
        let isCoordinator: Bool
        var machine: RecordMachine
        var hasCrashed: Bool = false
        var finishCount: Int = 0

        init(_ machine: RecordMachine, at node: NodeID, parts: [Int], isCoordinator: Bool) {
            self.machine = machine
            self.node = node
            self.parts = parts
            self.isCoordinator = isCoordinator
        }

        var isRunning: Bool { !hasCrashed && !machine.isOver }
    }

    private final class Request {
        let driver: Driver
        let step: RecordMachine.Step
        let target: NodeID

        init(_ step: RecordMachine.Step, of driver: Driver, to target: NodeID) {
            self.step = step
            self.driver = driver
            self.target = target
        }

        var isLocal: Bool { driver.node == target }
    }

    private enum Message {
        case request(Request)
        case reply(RecordMachine.Reply, Request)
        case notice(RecordMachine.Notice, NodeID)
    }

    private let plant: Plant?
    private let ids: [NodeID]
    /// The replicas of each part.
    private let parts: [[NodeID]]
    private let header: RecordHeader
    private let needsAll: Bool
    private var random: SplitMix64
    private var replicas: [NodeID: Replica] = [:]
    private var drivers: [Driver] = []
    private var messages: [Message] = []
    /// The requests whose driver has not had a reply.
    private var unanswered: [Request] = []
    private var faultPercent: Int = 0
    private var proposal: RecordDecision?
    private var isReportedCommitted: Bool = false
    private var isReportedAborted: Bool = false
    private var violations: [String] = []
    /// What the coordinator has reported.
    private(set) var outcome: String = "nothing"

    init(seed: UInt64, nodeCount: Int, plant: Plant? = nil) {
        var random: SplitMix64 = SplitMix64(seed: seed)
        let ids: [NodeID] = (1...nodeCount).map { MetadataFixture.id($0) }
        let (first, last): ([NodeID], [NodeID]) = (Array(ids.prefix(3)), Array(ids.suffix(3)))
        let layouts: [[[NodeID]]] = nodeCount == 3 ? [[ids]] : [[ids], [first], [first, last], [first, Array(ids[1...3])]]
        let parts: [[NodeID]] = layouts[Int.random(in: layouts.indices, using: &random)]
        let local: NodeID = ids[Int.random(in: ids.indices, using: &random)]
        var candidates: [VoterScores.Candidate] = []
        for id in RecordMachine.Quorum(parts).members {
            candidates.append(VoterScores.Candidate(id, isNear: true, isSuspect: random.next() % 4 == 0))
        }
        let voters: [NodeID] = VoterScores().voters(of: parts, among: candidates, local: local, at: 0) ?? []
        // During a movement, two groups decide.
        let isMoving: Bool = random.next() % 3 == 0
        let home: [NodeID] = parts.first { $0.contains(local) } ?? parts[0]
        header = RecordHeader(
            unique: UUID(high: 0, low: seed),
            home: [1, 2, 3, 4, 5, 6, 7, 8, 9, 0],
            coordinator: local,
            time: 1,
            age: 1,
            isTransaction: false,
            deciders: isMoving ? parts : [home],
            voters: voters,
            tables: []
        )
        needsAll = random.next() % 4 == 0
        self.plant = plant
        self.ids = ids
        self.parts = parts
        self.random = random
    }

    /// Runs the record with faults, then without until all is at rest, and returns the violations.
    func run(faultPercent: Int) -> [String] {
        self.faultPercent = faultPercent
        let quorum: RecordMachine.Quorum = RecordMachine.Quorum(parts)
        let machine: RecordMachine = RecordMachine(committing: header, on: quorum, isCheck: false, needsAll: needsAll)
        start(Driver(machine, at: header.coordinator, parts: Array(parts.indices), isCoordinator: true))
        for _ in 0..<60 where !messages.isEmpty || !unanswered.isEmpty {
            if messages.isEmpty || chance(faultPercent) { disturb() } else { deliver() }
        }
        self.faultPercent = 0
        settle()
        for id in ids {
            resolve(at: id)
            settle()
        }
        checkEnd()
        return violations
    }

    private subscript(id: NodeID) -> Replica {
        get { replicas[id] ?? Replica() }
        set { replicas[id] = newValue }
    }

    private func draw(_ count: Int) -> Int { Int(random.next() % UInt64(count)) }

    private func chance(_ percent: Int) -> Bool { draw(100) < percent }

    private func share(of id: NodeID) -> [Int] { parts.indices.filter { parts[$0].contains(id) } }

    // MARK: The scheduler

    private func deliver() {
        let index: Int = draw(messages.count)
        switch messages.remove(at: index) {
        case .request(let request):
            if request.isLocal, request.driver.hasCrashed { return }
            let reply: RecordMachine.Reply = serve(request)
            messages.append(.reply(reply, request))
            if !request.isLocal, chance(faultPercent / 2) { messages.append(.request(request)) }
        case .reply(let reply, let request): answer(request, reply)
        case .notice(let notice, let id):
            take(notice, at: id)
            if chance(faultPercent / 2) { messages.append(.notice(notice, id)) }
        }
    }

    private func disturb() {
        let node: NodeID = ids[draw(ids.count)]
        let request: Request? = unanswered.isEmpty ? nil : unanswered[draw(unanswered.count)]
        switch draw(10) {
        case 0:
            let index: Int = draw(max(messages.count, 1))
            if !messages.isEmpty { messages.remove(at: index) }
        // The step stays on its way, and may still take effect.
        case 1, 2: if let request { answer(request, .failed) }
        case 3: if let request { drive(request.driver) { $0.noteSlow(request.step) } }
        case 4: drive(drivers[0]) { $0.expire() }
        case 5: crash(chance(50) ? header.coordinator : node)
        case 6: forgetDecision(at: node)
        default: resolve(at: header.voters[draw(header.voters.count)])
        }
    }

    /// Delivers all messages, and lets the requests time out that have lost theirs.
    private func settle() {
        while !messages.isEmpty || !unanswered.isEmpty {
            if messages.isEmpty { answer(unanswered[0], .failed) } else { deliver() }
        }
    }

    private func crash(_ id: NodeID) {
        for driver in drivers where driver.node == id { driver.hasCrashed = true }
        let isKept: Bool = self[id].vote?.isDurable == true
        self[id].vote = isKept ? Vote(isDurable: true) : nil
    }

    // MARK: Drivers

    private func start(_ driver: Driver) {
        drivers.append(driver)
        drive(driver) { $0.start() }
    }

    private func resolve(at id: NodeID) {
        guard let vote = self[id].vote, !drivers.contains(where: { $0.node == id && !$0.isCoordinator && $0.isRunning }) else {
            return
        }
        if plant == .dropOverdueVote { return take(.withdraw, at: id) }
        // A resolver with a slow clock is outbid.
        let lag: Int = chance(faultPercent) ? draw(drivers.count) : 0
        let own: [Int] = share(of: id)
        let machine: RecordMachine = RecordMachine(
            resolving: header,
            at: id,
            on: RecordMachine.Quorum(own.map { parts[$0] }),
            gone: [],
            ballot: Ballot(micros: UInt64(drivers.count - lag), tag: UInt64(drivers.count)),
            known: vote.decision
        )
        start(Driver(machine, at: id, parts: own, isCoordinator: false))
    }

    private func answer(_ request: Request, _ reply: RecordMachine.Reply) {
        guard let index = unanswered.firstIndex(where: { $0 === request }) else { return }
        unanswered.remove(at: index)
        drive(request.driver) { $0.take(reply, to: request.step, from: request.target) }
    }

    private func drive(_ driver: Driver, _ event: (inout RecordMachine) -> [RecordMachine.Action]) {
        guard !driver.hasCrashed else { return }
        var actions: [RecordMachine.Action] = event(&driver.machine)
        while !actions.isEmpty {
            switch actions.removeFirst() {
            case .send(let step, let id):
                let request: Request = Request(step, of: driver, to: id)
                unanswered.append(request)
                messages.append(.request(request))
            case .decide(let floor):
                require(floor == header.voters.map { self.floor(of: $0) }.max(), "the timestamps are below a voter's floor")
                let decision: RecordDecision = .commit(shift: floor, latest: floor + 1)
                proposal = decision
                actions += driver.machine.propose(decision)
            case .notify(let notice, let id):
                if notice != .withdraw { require(isAtMajority(share(of: id)), "a vote is released before a majority has the rows") }
                if notice == .end { require(header.voters.allSatisfy { hasShare($0) }, "a record ends before a voter has applied") }
                if id == driver.node { take(notice, at: id) } else { messages.append(.notice(notice, id)) }
            case .hint(let decision, let id): write(decision, driver.parts, at: id)
            case .finish(let outcome): check(outcome, of: driver)
            }
        }
    }

    // MARK: Replicas

    private func floor(of id: NodeID) -> Int64 { Int64(id.uuid.low) }

    private func serve(_ request: Request) -> RecordMachine.Reply {
        let id: NodeID = request.target
        if chance(faultPercent / 4) { return .failed }
        switch request.step {
        case .vote:
            guard self[id].vote == nil else { return .failed }
            if chance(faultPercent / 4) { return .refused }
            self[id].vote = Vote(isDurable: !request.isLocal)
            return .voted(floor: floor(of: id))
        case .prepare(let ballot):
            guard self[id].acceptor.prepare(ballot) else { return .failed }
            return .promised(plant == .resolverIgnoresAcceptance ? nil : self[id].acceptor.accepted)
        case .accept(let ballot, let decision, let concludes):
            let isOwn: Bool = request.isLocal && request.driver.isCoordinator && header.voters.contains(id)
            guard !isOwn || self[id].vote != nil, self[id].acceptor.accept(decision, under: ballot) else { return .failed }
            guard let vote = self[id].vote else { return .accepted }
            self[id].vote = Vote(isDurable: true, decision: vote.decision)
            let applies: Bool = concludes || plant == .applyBeforeDecided && decision != .abort
            return applies && vote.decision == nil ? commit(decision, at: id) : .accepted
        case .commit(let decision): return commit(decision, at: id)
        case .write(let decision, _):
            write(decision, request.driver.parts, at: id)
            return .applied
        }
    }

    private func commit(_ decision: RecordDecision, at id: NodeID) -> RecordMachine.Reply {
        guard self[id].vote != nil else { return .failed }
        self[id].vote = Vote(isDurable: true, decision: decision)
        write(decision, share(of: id), at: id)
        return .applied
    }

    private func write(_ decision: RecordDecision, _ sent: [Int], at id: NodeID) {
        require(decision == proposal, "a replica applies another decision than the coordinator's")
        let own: [Int] = sent.filter { parts[$0].contains(id) }
        self[id].parts.formUnion(own)
    }

    private func isUndecided(_ id: NodeID) -> Bool { self[id].vote.map { $0.decision == nil } ?? false }

    private func take(_ notice: RecordMachine.Notice, at id: NodeID) {
        guard notice == .withdraw || !isUndecided(id) else { return }
        self[id].vote = nil
        if notice == .end { self[id].acceptor = RecordAcceptor() }
    }

    /// A promise to a resolver outlasts every coordinator, so here it stays for good.
    private func forgetDecision(at id: NodeID) {
        guard self[id].acceptor.accepted != nil, !self[id].acceptor.hasMetResolver else { return }
        if !header.voters.contains(where: { isUndecided($0) }) { take(.end, at: id) }
    }

    // MARK: Checks

    private func require(_ holds: Bool, _ violation: String) { if !holds { violations.append(violation) } }

    private func hasShare(_ id: NodeID) -> Bool { self[id].parts.isSuperset(of: share(of: id)) }

    private func isAtMajority(_ indices: [Int]) -> Bool {
        indices.allSatisfy { part in
            let holders: [NodeID] = parts[part].filter { self[$0].parts.contains(part) }
            return 2 * holders.count > parts[part].count
        }
    }

    private func check(_ reported: RecordMachine.Outcome, of driver: Driver) {
        driver.finishCount += 1
        var name: String = "unknown"
        switch reported {
        case .unknown: break
        case .aborted:
            name = "aborted"
            // Deciders forget a commit that all voters have applied, so a late resolver may take it for aborted.
            if driver.isCoordinator || !hasShare(driver.node) { isReportedAborted = true }
        case .committed(let decision, let isConfirmed):
            name = isConfirmed ? "confirmed" : "unconfirmed"
            isReportedCommitted = true
            require(decision == proposal, "another decision is reported than the coordinator's")
            guard isConfirmed else { break }
            require(isAtMajority(driver.parts), "a commit is confirmed before a majority has it")
            if needsAll, driver.isCoordinator { require(ids.allSatisfy { hasShare($0) }, "a replica lacks a commit for all") }
        }
        if driver.isCoordinator { outcome = name }
    }

    private func checkEnd() {
        require(ids.allSatisfy { self[$0].vote == nil }, "a vote never ends")
        for driver in drivers where !driver.hasCrashed {
            require(driver.machine.isOver && driver.finishCount == 1, "a machine does not end with one outcome")
        }
        guard isReportedCommitted || ids.contains(where: { !self[$0].parts.isEmpty }) else { return }
        require(!isReportedAborted, "an aborted record is applied")
        require(header.voters.allSatisfy { hasShare($0) }, "a voter lacks a committed record")
        require(isAtMajority(Array(parts.indices)), "a committed record is not at a majority of each part")
    }
}
