// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage

/// Sends the steps of a `RecordMachine`, and tells it what comes of them.
final class RecordDriver: @unchecked Sendable {  // Owner: the shard of the record's token.
    struct Terms: Sendable {
        var options: RecordMessage.Vote.Options = []
        /// When the caller gives up, on the monotonic clock, and for how many nanoseconds it waits once the record is decided.
        var deadline: UInt64 = .max
        var commitTimeout: UInt64?
        /// The last timestamp that the rows were planned with, and whether the coordinator knows one of their tables as tracked.
        var lastTime: Int64 = 0
        var isTracked: Bool = false
        /// When the commit's first attempt began, on the monotonic and on the wall clock.
        var start: (monotonic: UInt64, wall: Int64)?
        /// The groups of which others could vote in a slow replica's place.
        var groups: [[NodeID]] = []
    }

    /// The outcome, and what the replicas have said on the way to it.
    struct Report: Sendable {
        var outcome: RecordMachine.Outcome = .unknown
        var progress: (received: Int, required: Int) = (0, 0)
        /// Their parts are positions of the `RecordShares`.
        var refusals: [RecordAnswer.Refusal] = []
        var behind: [(voter: NodeID, positions: [Int])] = []
        var isContended: Bool = false
        var failures: [ReplicaFailure] = []
        /// An answer that tells of an epoch which this node must catch up with.
        var news: Round.Answer?
        var rivalBallot: Ballot = RecordAcceptor.firstBallot
    }

    /// A commit that has taken so many nanoseconds counts no acceptance any more. Deciders remember an abort for far longer.
    static let durationMax: UInt64 = 600_000_000_000
    /// In nanoseconds: what a step may take for each byte and each part, and how long the own disk is waited for.
    private static let timePerByte: UInt64 = 200
    private static let timePerPart: UInt64 = 200_000
    private static let ownPatience: UInt64 = 1_000_000_000
    /// A replica that is so many nanoseconds later than it can be expected to be counts as silent.
    private static let silenceMin: UInt64 = 100_000_000
    /// A record with more parts or bytes is *large*. Its times say little about a replica, and it is costly to begin anew.
    private static let smallPartCountMax: Int = 64
    private static let smallSizeMax: Int = 64 << 10
    private static let largePatience: UInt64 = 500_000_000

    @ShardOwned private var machine: RecordMachine
    private let header: RecordHeader
    private let shares: RecordShares
    private let terms: Terms
    private let view: ClusterView
    private let coordinator: Coordinator
    private let shard: Shard
    private var completion: (@Sendable (Report) -> Void)?
    @ShardOwned private var report: Report = Report()
    /// Its numbers in `PendingRequests`.
    @ShardOwned private var requests: [UInt64] = []
    @ShardOwned private var timers: [UInt64] = []
    @ShardOwned private var isRegistered: Bool = false
    @ShardOwned private var isApplying: Bool = false
    /// Whether closes may wait for its votes.
    @ShardOwned private var holdsCloses: Bool = false

    init(
        _ machine: RecordMachine,
        _ header: RecordHeader,
        _ shares: RecordShares,
        _ terms: Terms,
        _ view: ClusterView,
        _ coordinator: Coordinator
    ) {
        self.header = header
        self.shares = shares
        self.terms = terms
        self.view = view
        self.coordinator = coordinator
        shard = coordinator.node.shard(of: header.id.token)
        self.machine = machine
    }

    private var node: NodeContext { coordinator.node }
    private var pending: PendingRequests { coordinator.messenger.pending[shard.index] }
    private var now: UInt64 { node.environment.clock.monotonicNanoseconds() }
    private var isLarge: Bool { shares.partCount > Self.smallPartCountMax || shares.size > Self.smallSizeMax }
    private var allowance: UInt64 { Self.allowance(size: shares.size, parts: shares.partCount) }

    private static func allowance(size: Int, parts: Int) -> UInt64 { UInt64(size) * timePerByte + UInt64(parts) * timePerPart }

    /// On any thread.
    func run() async -> Report {
        await withUnsafeContinuation { continuation in
            shard.run { [self] _ in
                completion = { continuation.resume(returning: $0) }
                isRegistered = terms.start != nil && !terms.options.contains(.isCheck)
                if isRegistered { node.records.note(header.id, isRunning: true) }
                if terms.deadline < .max { expire(after: terms.deadline - min(terms.deadline, now)) }
                perform(machine.start())
            }
        }
    }

    private func expire(after delay: UInt64) {
        timers.append(pending.add(timeout: delay) { [self] event in if case .timeout = event { perform(machine.expire()) } })
    }

    private func perform(_ actions: [RecordMachine.Action]) {
        for action in actions {
            switch action {
            // An earlier step may have failed at once, and a vote must not follow its withdrawal.
            case .send(let step, let id): if !machine.isOver { send(step, to: id) }
            case .decide(let floor): decide(from: floor)
            case .notify(let notice, let id): notify(notice, to: id)
            case .hint(let decision, let id): keepHints(decision, for: id)
            case .finish(let outcome): finish(outcome)
            }
        }
        guard isRegistered, !machine.isDriving else { return }
        isRegistered = false
        node.records.note(header.id, isRunning: false)
    }

    private func finish(_ outcome: RecordMachine.Outcome) {
        report.outcome = outcome
        report.progress = machine.progress
        for number in exchange(&timers, with: []) { pending.remove(number) }
        completion.take()?(report)
        for number in exchange(&requests, with: []) { pending.linger(number, size: shares.size) }
    }

    private func decide(from others: Int64) {
        guard !isLate else { return perform(machine.expire()) }
        let own: Int64 = shard.records.held[header.id].map(coordinator.replica.holdCloses) ?? 0
        let floor: Int64 = max(others, own)
        holdsCloses = floor > 0
        let shift: Int64 =
            node.environment.planted.contains(.timeBelowVoter) ? 0 : min(max(floor - header.time, 0), .max - terms.lastTime)
        let latest: Int64 = holdsCloses || terms.isTracked ? terms.lastTime + shift : 0
        // The next write of this node comes later, whichever replicas it has.
        if !node.environment.planted.contains(.applyWithoutClock) { node.clock.raise(to: latest) }
        perform(machine.propose(.commit(shift: shift, latest: latest)))
    }

    // MARK: Steps

    /// - Parameters:
    ///   - start: as for `RecordShares.piece`.
    ///   - number: counts the messages of the step.
    private func send(_ step: RecordMachine.Step, to id: NodeID, from start: Int = 0, number: Int = 0) {
        var (piece, next): (RecordShares.Piece?, Int?) = (nil, nil)
        let message: RecordMessage
        switch step {
        case .vote:
            let own: (piece: RecordShares.Piece, next: Int?) = shares.piece(for: id, from: start)
            (piece, next) = own
            let options: RecordMessage.Vote.Options = terms.options.union(next == nil ? .isLast : [])
            message = .vote(.init(header, options: options, number: number, tests: own.piece.tests, mutation: own.piece.mutation))
        case .prepare(let ballot): message = .prepare(header, ballot)
        case .accept(let ballot, let decision, let concludes): message = .accept(header, ballot, decision, concludes: concludes)
        case .commit(let decision):
            beginApplying(decision)
            message = .commit(header.id, decision)
        case .write(let decision, let isAwaited):
            beginApplying(decision)
            let own: (piece: RecordShares.Piece, next: Int?) = shares.piece(for: id, from: start)
            next = own.next
            guard !own.piece.mutation.isEmpty || next != nil else { return perform(machine.take(.applied, to: step, from: id)) }
            let (isAwaited, isDeletion): (Bool, Bool) = (isAwaited || next != nil, terms.options.contains(.isDeletion))
            // A resolver has only its own share, which may lack another keyspace.
            let isLast: Bool = next == nil && (terms.start != nil || shard.keyspaces(of: header.tables).count == 1)
            message = .write(
                .init(
                    header,
                    decision,
                    isAwaited: isAwaited,
                    isDeletion: isDeletion,
                    isLast: isLast,
                    mutation: own.piece.mutation
                )
            )
        }
        ask(id, message, as: step, patience: patience(with: id, for: step, piece)) {
            [self, positions = piece?.positions ?? [], next] answer in
            let reply: RecordMachine.Reply = reply(to: step, answer, from: id, positions: positions)
            guard let next, reply != .failed, reply != .refused else { return perform(machine.take(reply, to: step, from: id)) }
            if !machine.isOver { send(step, to: id, from: next, number: number + 1) }
        }
    }

    private func beginApplying(_ decision: RecordDecision) {
        guard !exchange(&isApplying, with: true), completion != nil else { return }
        if let timeout = terms.commitTimeout { expire(after: timeout) }
        if node.environment.planted.contains(.answerBeforeApplied) { finish(.committed(decision, isConfirmed: true)) }
    }

    private func reply(
        to step: RecordMachine.Step,
        _ answer: Result<RecordAnswer, RequestFailure>,
        from id: NodeID,
        positions: [Int]
    ) -> RecordMachine.Reply {
        switch (step, answer) {
        case (.vote, .success(.voted(let floor, let behind, let isContended))) where behind.allSatisfy(positions.indices.contains):
            if !behind.isEmpty { report.behind.append((id, behind.map { positions[$0] })) }
            if isContended { report.isContended = true }
            return .voted(floor: floor)
        case (.vote, .success(.refused(let refusals))) where refusals.allSatisfy({ $0.part < positions.count }):
            report.refusals += refusals.map { RecordAnswer.Refusal(part: positions[$0.part], $0.cause, rows: $0.rows) }
            return .refused
        case (.prepare(let ballot), .success(.decider(let state))):
            report.rivalBallot = max(report.rivalBallot, state.promised)
            guard state.promised == ballot else { return .failed }
            return .promised(node.environment.planted.contains(.resolverIgnoresAcceptance) ? nil : state.accepted)
        case (.accept(let ballot, _, _), .success(.decider(let state))):
            report.rivalBallot = max(report.rivalBallot, state.promised)
            return state.promised == ballot && state.accepted?.ballot == ballot && !isLate ? .accepted : .failed
        case (.accept, .success(.applied)), (.commit, .success(.applied)), (.write, .success(.applied)): return .applied
        case (_, .failure(let failure)):
            report.failures.append(ReplicaFailure(id, failure))
            return .failed
        default: return .failed
        }
    }

    /// The monotonic clock stands still while a machine is suspended.
    private var isLate: Bool {
        guard let start = terms.start else { return false }
        let elapsed: Int64 = node.environment.clock.microsecondsSinceEpoch() - start.wall
        return now - start.monotonic > Self.durationMax || elapsed > Int64(Self.durationMax / 1000)
    }

    // MARK: Messages

    /// Sends one message, and calls back once, on the shard.
    private func ask(
        _ id: NodeID,
        _ message: RecordMessage,
        as step: RecordMachine.Step,
        patience: UInt64?,
        done: @escaping @Sendable (Result<RecordAnswer, RequestFailure>) -> Void
    ) {
        let isLocal: Bool = id == view.local
        guard isLocal || coordinator.peers.isReachable(id) else { return done(.failure(.unreachable)) }
        let request: Request = Request(start: now, patience: patience, done: done)
        let timeout: UInt64 = 5 * coordinator.options.casTimeout + allowance
        request.number = pending.add(timeout: timeout, slow: patience, at: request.start) { [self] event in
            switch event {
            case .slow: noteSlow(id, at: step, request)
            case .unreachable(let other): if other == id { end(request, .failure(.unreachable)) }
            case .timeout:
                coordinator.peers.noteSilent(id)
                end(request, .failure(RequestFailure(.timeout, "it has not answered in time")))
            case .answer(let answer, let address):
                guard answer.kind == .recordAnswer, let reply = try? RecordAnswer(decoding: answer.body) else {
                    let failure: RequestFailure = RequestFailure(answer: answer)
                    if failure.reason == .staleEpoch { report.news = (answer, address) }
                    return end(request, .failure(failure))
                }
                if case .voted = reply, !terms.options.contains(.isCheck) { noteTime(of: request, by: id) }
                end(request, .success(reply))
            }
        }
        if completion == nil { pending.linger(request.number, size: shares.size) } else { requests.append(request.number) }
        guard isLocal else { return coordinator.send(message, request: request.number, to: id, view) }
        coordinator.replica.serve(message, RequestTerms(epoch: view.epoch, isLocal: true)) { [self] result in
            shard.run { [self] _ in
                if case .accept = step { noteTime(of: request, by: id) }
                end(request, result)
            }
        }
    }

    private final class Request: @unchecked Sendable {  // Owner: the driver's shard.
        let start: UInt64
        let patience: UInt64?
        var number: UInt64 = 0
        var done: (@Sendable (Result<RecordAnswer, RequestFailure>) -> Void)?

        init(start: UInt64, patience: UInt64?, done: @escaping @Sendable (Result<RecordAnswer, RequestFailure>) -> Void) {
            self.start = start
            self.patience = patience
            self.done = done
        }
    }

    private func end(_ request: Request, _ result: Result<RecordAnswer, RequestFailure>) {
        pending.remove(request.number)
        request.done.take()?(result)
    }

    private func noteTime(of request: Request, by id: NodeID) {
        guard !isLarge else { return }
        let now: UInt64 = now
        // A node that wakes up answers many old requests at once, which would make it seem slow by seconds.
        let duration: UInt64 = min(now - request.start, request.patience.map { 2 * $0 } ?? .max)
        coordinator.voterScores.withLock { $0.note(duration, of: id, at: now) }
    }

    /// Nil if no other node can take the step.
    ///
    /// - Parameter piece: the one that a vote is asked for. Only a late vote costs a new attempt, so only that has time for its size.
    private func patience(with id: NodeID, for step: RecordMachine.Step, _ piece: RecordShares.Piece?) -> UInt64? {
        guard terms.start != nil else { return nil }
        switch step {
        case .accept where id == view.local: return Self.ownPatience + allowance
        case .vote where id != view.local, .accept:
            let isNear: Bool = view.dataCenter(of: id) == view.localDataCenter
            let work: UInt64 =
                piece.map { Self.allowance(size: $0.tests.count + $0.mutation.count, parts: $0.positions.count) } ?? 0
            return coordinator.voterScores.withLock { $0.patience(with: id, isNear: isNear) }
                + (isLarge ? work + Self.largePatience : allowance)
        default: return nil
        }
    }

    private func noteSlow(_ id: NodeID, at step: RecordMachine.Step, _ request: Request) {
        guard !machine.isOver, !isApplying else { return }
        let now: UInt64 = now
        coordinator.voterScores.withLock { $0.demote(id, at: now) }
        let isSilent: Bool = id != view.local && now - request.start > Self.silenceMin + 4 * (request.patience ?? 0)
        if isSilent { coordinator.peers.noteSilent(id) }
        // Under load all replicas are slow, and a new attempt would only add to it. But a late one is better than one that hangs.
        guard step != .vote || coordinator.hasPromptVoters(of: terms.groups, in: view, acceptsLate: isSilent) else {
            return pending.remind(request.number)
        }
        if id == view.local, !coordinator.hasPromptVoters(of: terms.groups, in: view) { return pending.remind(request.number) }
        perform(machine.noteSlow(step))
    }

    private func notify(_ kind: RecordMachine.Notice, to id: NodeID) {
        let kind: RecordMachine.Notice = kind == .release && node.environment.planted.contains(.endAtAnyMajority) ? .end : kind
        let notice: RecordMessage.Notice = RecordMessage.Notice(kind, of: header.id)
        guard id != view.local else { return coordinator.replica.serve(.notices([notice]), .own) { _ in } }
        coordinator.recordNotices[shard.index].add(notice, for: id, isUrgent: kind == .withdraw || holdsCloses, coordinator, shard)
    }

    /// A hint follows its first partition to new owners, so each partition gets its own.
    private func keepHints(_ decision: RecordDecision, for id: NodeID, from start: Int = 0) {
        let (piece, next): (RecordShares.Piece, Int?) = shares.piece(for: id, from: start)
        let since: Int64 = min(header.time, node.environment.clock.microsecondsSinceEpoch()) / 1_000_000
        piece.mutation.withView { mutation in
            var rows: RecordRows = RecordRows(mutation, of: header, decision, on: shard)
            var writer: MutationWriter = MutationWriter()
            let partitions: [HintKey: [Int]] = Dictionary(grouping: rows.indices) { index in
                HintKey(
                    keyspace: shard.store.table(storageID: rows.storageID(at: index))?.schema.keyspace,
                    token: rows.token(at: index)
                )
            }
            for indices in partitions.values.sorted(by: { $0[0] < $1[0] }) {
                writer.removeAll()
                rows.append(indices, to: &writer)
                coordinator.hints.keep(writer.bytes.array, for: id, since: since) { _ in }
            }
        }
        if let next { shard.executor.yield { [self] in keepHints(decision, for: id, from: next) } }
    }

    private struct HintKey: Hashable {
        let keyspace: String?
        let token: Token
    }
}
