// SPDX-License-Identifier: Apache-2.0

import Cluster
import Model

/// One partition on three replicas, compare-and-sets by Paxos, and a close at replicas 1 and 2.
///
/// Once both have answered the close, a majority has every write up to its time, and no other appears. A step takes one round of a
/// proposer to some replicas and brings their answers back. Releases arrive at once, which is the worst case for a close.
struct CloseWorld: ExplorableWorld {
    enum Bug: CaseIterable {
        /// A timestamp ignores the clocks of the promises.
        case promiseWithoutClock
        /// A timestamp ignores the rows that were read.
        case timestampBelowVersion
        /// A write is open from its acceptance, not from its promise.
        case closeVotesOnly
        /// A restart loses the open writes.
        case forgetOpenWrite
        /// A restart loses the clock.
        case forgetClosedTime
        /// A write is released when it is decided.
        case releaseBeforeConfirmed
        /// A partition is settled by a serial read.
        case settleBySerialRead
        /// A write releases up to the ballot that learned its outcome.
        case releaseLatestBallot
        /// A write that meets a lock releases.
        case releaseWithLock
        /// The answers to a close carry the data.
        case readWithClose
        /// A lock ends with its row, also if the last decision that is known has written it.
        case plainUnlock
        /// A fence refuses proposals, but no prepares.
        case fenceProposalsOnly
        /// A drain waits only for the open writes below a time.
        case drainByTime
    }

    /// `settle` applies a lock if it finds one, as if its group had committed just above it. `group` locks, and applies by a follow-up.
    enum Operation: UInt8 { case write, lock, settle, group }

    enum Step {
        /// A round reaches some replicas. If they are too few it waits for more, and otherwise the rest is lost.
        case deliver(Int, to: [Int])
        /// A round reaches one replica and times out.
        case lose(Int, reaching: Int)
        case retry(Int)
        case close(Int)
        case restart(Int)
        /// A repair copies the deletion of the lock, and nothing else of its write.
        case repairLock(Int)
    }

    /// It follows from a replica's rows and from the promises that the proposers have, so it needs no hash.
    private struct Recent: Hashable {
        var proposals: RecentProposals = RecentProposals()

        static func == (a: Recent, b: Recent) -> Bool { true }

        func hash(into hasher: inout Hasher) {}
    }

    private struct Replica: Hashable {
        var recent: Recent = Recent()
        var state: PaxosState = PaxosState()
        /// The values that are applied, in their order: each is an operation and a timestamp.
        var rows: [[UInt8]] = []
        var hasLockDeletion: Bool = false
        var clock: Int64 = 0
        var open: OpenWrites = OpenWrites()
        var isClosing: Bool = false
        /// Its rows when it answered the close.
        var answer: [[UInt8]]?
    }

    private struct Coordinator: Hashable {
        let operation: Operation
        var proposer: PaxosProposer?
        /// The hash of the proposer's inputs, which determine its state.
        var inputs: Int = 0
        var now: Int64 = 0
        var request: PaxosRequest?
        var unreached: [Int] = [0, 1, 2]
        /// The ballots of the attempts that have read the rows and left no lock.
        var releasable: [Ballot] = []
        var committed: PaxosVote?
        var prepared: [Ballot] = []

        static func == (a: Coordinator, b: Coordinator) -> Bool { (a.inputs, a.unreached) == (b.inputs, b.unreached) }

        func hash(into hasher: inout Hasher) {
            hasher.combine(inputs)
            hasher.combine(unreached)
        }
    }

    private static let closedTime: Int64 = 100
    /// The version of a restored row, which is above all ballots.
    private static let firstVersion: UInt8 = 50
    private static let nodes: [NodeID] = (0..<3).map { NodeID(UUID(high: 0, low: $0)) }
    private static let partition: TablePartition = TablePartition(nodes[0].uuid, [])
    private static let group: GroupHeader = GroupHeader(id: [], homeKeyspace: "", coordinator: nodes[0], start: 0, age: 0, epoch: 0)
    /// Stands in a read for the deletion of the lock.
    private static let lockDeletion: [UInt8] = [9, 0]

    private let bug: Bug?
    private let hasGroup: Bool
    /// Whether the close is a drain: its replicas refuse new writes, and none may appear afterwards, at any time.
    private let isDrain: Bool
    /// The sets of replicas that a round may reach without a fault.
    private let quorums: [[Int]]
    private var replicas: [Replica] = Array(repeating: Replica(), count: 3)
    private var coordinators: [Coordinator]
    /// The replicas that the close may reach next. It only matters which promises it follows, so it arrives right after one.
    private var closable: [Int] = [1, 2]
    /// Ballots are drawn from a counter.
    private var lastBallot: UInt64 = 0
    /// The writes up to the closed time, as a reader found them when it was closed.
    private var closed: [[UInt8]]?
    private(set) var violation: String?

    /// - Parameter quorumCount: how many of the three majorities a round may reach. Fewer make a much smaller world.
    init(_ operations: [Operation], quorumCount: Int, isDrain: Bool = false, bug: Bug? = nil) {
        (self.bug, self.isDrain, quorums) = (bug, isDrain, Array([[0, 1], [1, 2], [0, 2]].prefix(quorumCount)))
        hasGroup = operations.contains(.group)
        coordinators = operations.map { Coordinator(operation: $0) }
        if isDrain { replicas[2].clock = Self.closedTime + 20 }
    }

    var isIdle: Bool { coordinators.allSatisfy { $0.unreached.isEmpty } }

    var steps: [(step: Step, isFault: Bool)] {
        var steps: [(step: Step, isFault: Bool)] = []
        for (index, coordinator) in coordinators.enumerated() {
            if coordinator.unreached.count == replicas.count {
                // Operations start in their order, and an overlap counts as a fault.
                let overlaps: Bool = coordinator.proposer == nil && coordinators[..<index].contains { !$0.unreached.isEmpty }
                steps += quorums.map { (.deliver(index, to: $0), overlaps) }
                if !overlaps {
                    steps += (0..<3).flatMap { [(.deliver(index, to: [$0]), true), (.lose(index, reaching: $0), true)] }
                }
                if coordinator.proposer == nil { break }
            } else if coordinator.unreached.isEmpty {
                if coordinator.proposer != nil { steps.append((.retry(index), true)) }
            } else {
                steps += coordinator.unreached.map { (.deliver(index, to: [$0]), false) }
            }
        }
        steps += closable.map { (.close($0), false) }
        // All of a replica's state is durable, so only these bugs give a restart an effect.
        if bug == .forgetOpenWrite || bug == .forgetClosedTime { steps += [1, 2].map { (.restart($0), true) } }
        if replicas.contains(where: { $0.rows.contains { $0[0] == Operation.settle.rawValue } }), hasGroup {
            steps += replicas.indices.filter { !replicas[$0].hasLockDeletion }.map { (.repairLock($0), true) }
        }
        return steps
    }

    mutating func take(_ step: Step) {
        switch step {
        case .deliver(let index, let targets): deliver(index, to: targets, losingRest: targets.count > 1)
        case .lose(let index, let target): deliver(index, to: [target], losingRest: true)
        case .retry(let index):
            while coordinators[index].unreached.isEmpty, let wake = coordinators[index].proposer?.wakeTime {
                coordinators[index].now = wake
                input(wake, to: index) { $0.tick(at: $1) }
            }
        case .close(let index):
            closable.removeAll { $0 <= index }
            (replicas[index].isClosing, replicas[index].clock) = (true, max(replicas[index].clock, Self.closedTime))
        case .restart(let index):
            if bug == .forgetOpenWrite { replicas[index].open = OpenWrites() } else { replicas[index].clock = 0 }
        case .repairLock(let index): replicas[index].hasLockDeletion = true
        }
        checkClose()
    }

    mutating func recover() {
        for index in [1, 2] { take(.close(index)) }
        // Also without an open write, since a later write would finish what this finishes.
        coordinators = [Coordinator(operation: .settle)]
        for _ in 0..<20 where !isIdle || coordinators[0].proposer != nil { take(isIdle ? .retry(0) : .deliver(0, to: [0, 1, 2])) }
        if closed == nil || replicas.contains(where: { !$0.open.partitions.isEmpty }) {
            violate("a write is still open after recovery")
        }
    }

    private mutating func violate(_ text: String) { violation = violation ?? text }

    private mutating func checkClose() {
        let limit: Int64 = isDrain ? .max : Self.closedTime
        for index in [1, 2] where replicas[index].isClosing && replicas[index].answer == nil {
            guard replicas[index].open.count(blocking: bug == .drainByTime ? Self.closedTime : limit) == 0 else { continue }
            replicas[index].answer = bug == .readWithClose ? replicas[index].rows : []
        }
        guard let first = replicas[1].answer, let second = replicas[2].answer else { return }
        let writes: ([[UInt8]]) -> [[UInt8]] = {
            Self.merged($0.filter { $0[0] != Operation.lock.rawValue && $0[1] <= limit })
        }
        closed = closed ?? writes(bug == .readWithClose ? first + second : replicas[1].rows + replicas[2].rows)
        for (a, b) in [(0, 1), (0, 2), (1, 2)] where writes(replicas[a].rows + replicas[b].rows) != closed {
            violate("replicas \(a) and \(b) have other writes up to the closed time than a reader has found")
        }
    }

    private static func merged(_ rows: [[UInt8]]) -> [[UInt8]] { Set(rows).sorted { $0.lexicographicallyPrecedes($1) } }

    // MARK: Replicas

    private mutating func deliver(_ index: Int, to targets: [Int], losingRest: Bool) {
        if coordinators[index].proposer == nil { start(index) }
        guard let request = coordinators[index].request else { return }
        closable = if case .prepare = request { targets.filter { $0 > 0 && !replicas[$0].isClosing } } else { [] }
        coordinators[index].unreached.removeAll { losingRest || targets.contains($0) }
        let serving: [Int] = targets.filter { coordinators[index].operation == .settle || !isFenced(request, at: $0) }
        for (target, answer) in serving.map({ ($0, serve(request, at: $0)) }) {
            input(answer, target, to: index) { $0.receive(answer, from: Self.nodes[target], at: $1) }
        }
    }

    /// A value from an earlier attempt may be decided already, so no fence refuses it.
    private func isFenced(_ request: PaxosRequest, at index: Int) -> Bool {
        guard isDrain, replicas[index].isClosing else { return false }
        switch request {
        case .prepare: return bug != .fenceProposalsOnly
        case .propose(let vote): return vote.value.origin == vote.ballot && !vote.value.isEmpty
        default: return false
        }
    }

    private mutating func serve(_ request: PaxosRequest, at index: Int) -> PaxosAnswer {
        var replica: Replica = replicas[index]
        let transition: PaxosTransition = replica.recent.proposals.answer(request, state: replica.state)
        defer { replicas[index] = replica }
        replica.state = transition.state ?? replica.state
        if let mutation = transition.mutation { replica.rows = Self.merged(replica.rows + [mutation]) }
        // Other replicas may still name the lock, until the next proposer brings it to this one.
        if replica.state.committed?.value.bytes.first == Operation.lock.rawValue,
            replica.rows.contains(where: { $0[0] == Operation.settle.rawValue })
        {
            violate("a lock outlasts its follow-up at replica \(index)")
        }
        switch (request, transition.answer) {
        case (.prepare(_, let isRead), .promised(let ballot, var promise)):
            (promise.read, promise.clock) = (
                replica.rows.flatMap { $0 } + (replica.hasLockDeletion ? Self.lockDeletion : []), replica.clock
            )
            if !isRead, bug != .closeVotesOnly {
                replica.open.open(.init(ballot: ballot, clock: replica.clock), in: Self.partition)
            }
            return .promised(ballot, promise)
        case (.propose(let vote), .accepted) where bug == .closeVotesOnly:
            replica.open.open(.init(ballot: vote.ballot, clock: 0), in: Self.partition)
        case (.propose(let vote), _), (.commit(let vote), _): replica.clock = max(replica.clock, Int64(vote.value.bytes.last ?? 0))
        default: break
        }
        return transition.answer
    }

    private mutating func release(_ ballots: ClosedRange<Ballot>) {
        for index in replicas.indices { replicas[index].open.release(Self.partition, ballots) }
    }

    // MARK: Coordinators

    private mutating func start(_ index: Int, with followUp: PaxosVote? = nil) {
        let isRead: Bool = bug == .settleBySerialRead && coordinators[index].operation == .settle
        let request: PaxosProposer.Request = PaxosProposer.Request(
            participants: Self.nodes,
            alive: Self.nodes,
            commitTargets: Self.nodes,
            commitNeeds: [Quorum(replicas: Self.nodes, count: 2)],
            isRead: isRead,
            deadline: 60_000_000
        )
        coordinators[index].proposer = PaxosProposer(request, seed: UInt64(index))
        guard let followUp else { return input(0, to: index) { $0.start(at: $1) } }
        input(followUp, to: index) { $0.start(with: followUp, at: $1) }
    }

    /// Calls a proposer, with arguments that `values` identify, and performs its actions.
    private mutating func input(
        _ values: any Hashable...,
        to index: Int,
        _ call: (inout PaxosProposer, PaxosMoment) -> [PaxosAction]
    ) {
        guard var proposer = coordinators[index].proposer else { return }
        let actions: [PaxosAction] = call(&proposer, PaxosMoment(now: coordinators[index].now, wall: lastBallot + 1))
        var hasher: Hasher = Hasher()
        hasher.combine(coordinators[index].inputs)
        hasher.combine(proposer.currentBallot)
        for value in values { hasher.combine(value) }
        (coordinators[index].proposer, coordinators[index].inputs) = (proposer, hasher.finalize())
        lastBallot = max(lastBallot, proposer.currentBallot.micros)
        for action in actions {
            switch action {
            case .send(let request, _):
                (coordinators[index].request, coordinators[index].unreached) = (request, [0, 1, 2])
                if case .prepare(let ballot, _) = request { coordinators[index].prepared.append(ballot) }
                guard case .commit(let vote) = request else { break }
                coordinators[index].committed = vote
                if bug == .releaseBeforeConfirmed { release(vote.ballot.andEarlier) }
            case .decide(let reads): decide(index, reads, proposer)
            case .finish(let outcome): finish(index, outcome, proposer.currentBallot)
            }
        }
    }

    private mutating func decide(_ index: Int, _ reads: [PaxosRead], _ proposer: PaxosProposer) {
        let bytes: [UInt8] = reads.flatMap(\.bytes)
        let rows: [[UInt8]] = stride(from: 0, to: bytes.count, by: 2).map { Array(bytes[$0..<$0 + 2]) }
        let isApplied: Bool = rows.contains { $0[0] == Operation.settle.rawValue }
        var lock: [UInt8]? = isApplied || rows.contains(Self.lockDeletion) ? nil : rows.first { $0[0] == Operation.lock.rawValue }
        if bug != .plainUnlock, proposer.lastDecision.first == Operation.lock.rawValue { lock = proposer.lastDecision }
        if lock == nil, !isApplied, rows.contains(Self.lockDeletion) { violate("a lock has ended, and its write is not seen") }
        let found: LockRecord? = lock.map { .part(Self.group, mutation: $0) }
        let version: Int64 = bug == .timestampBelowVersion ? 0 : Int64(rows.reduce(Self.firstVersion) { max($0, $1[1]) })
        let clock: Int64 = bug == .promiseWithoutClock ? 0 : proposer.promisedClock
        // The ballot does not count, since the limit on wall clocks may put a timestamp below it.
        var time: Int64 = max(clock + 1, version + 1)
        let effect: GroupRules.Effect
        switch coordinators[index].operation {
        case .write: effect = found == nil ? .apply([], time: time) : .keep
        case .lock, .group:
            effect = GroupRules.lock(Self.group, mutation: [], holds: !isApplied, found: found, timestamp: time).effect
        case .settle: effect = GroupRules.apply(Self.group.id, time: Int64(lock?[1] ?? 0) + 1, found: found).effect
        }
        if case .apply(_, let commitTime) = effect { time = commitTime }
        if !effect.leavesLock(after: found) || (bug == .releaseWithLock && effect == .keep) {
            coordinators[index].releasable.append(proposer.currentBallot)
        }
        let operation: Operation = coordinators[index].operation == .group ? .lock : coordinators[index].operation
        let decision: PaxosDecision = effect == .keep ? .keep : .propose([operation.rawValue, UInt8(time)])
        input(decision, to: index) { $0.decide(decision, at: $1) }
    }

    private mutating func finish(_ index: Int, _ outcome: PaxosOutcome, _ ballot: Ballot) {
        let coordinator: Coordinator = coordinators[index]
        coordinators[index] = Coordinator(operation: coordinator.operation, unreached: [])
        switch outcome {
        case .applied:
            guard let vote = coordinator.committed else { return violate("a write is acknowledged without a commit") }
            let value: PaxosValue = vote.value
            if value.bytes[1] <= Self.firstVersion { violate("an acknowledged write is hidden by an older one") }
            if coordinator.releasable.contains(value.origin) {
                release((bug == .releaseLatestBallot ? ballot : value.origin).andEarlier)
            }
            guard coordinator.operation == .group else { break }
            let followUp: PaxosVote = PaxosVote(following: vote.ballot, with: [Operation.settle.rawValue, value.bytes[1] + 1])
            coordinators[index] = Coordinator(operation: .settle, releasable: [followUp.ballot])
            start(index, with: followUp)
        case .notApplied where coordinator.releasable.contains(ballot): release(ballot.andEarlier)
        case .notApplied where coordinator.proposer?.hasProposed == false:
            for ballot in coordinator.prepared { release(ballot...ballot) }
        case .read: release(ballot.andEarlier)
        default: break
        }
    }
}
