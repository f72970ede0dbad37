// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage

/// Runs one update through Paxos.
final class PaxosUpdate<Update: PartitionUpdate>: @unchecked Sendable {  // Owner: the shard's executor.
    /// How often it begins again to read more for `ChangeCapture`.
    private static var rereadsMax: Int { 16 }

    private let update: Update
    private let options: UpdateOptions
    private let proxy: StorageProxy
    private let coordinator: Coordinator
    private let shard: Shard
    private let completion: @Sendable (Update.Outcome) -> Void
    @ShardOwned private var lastDecision: Result<Update.Value, Update.Failure>?
    /// The values of the decisions to write, by ballot time: a proposal may win after a later one was made.
    @ShardOwned private var proposals: [(time: Int64, value: Update.Value, release: Ballot?)] = []
    /// Those of the proposals that were made without a `SchemaLease`, by ballot time.
    @ShardOwned private var journalEntries: [Int64: JournalEntry] = [:]
    @ShardOwned private var tracked: TrackedKeyspace?
    /// In a tracked keyspace: the ballot and the promised clock of the last attempt that was decided on.
    @ShardOwned private var attempt: (ballot: Ballot, clock: Int64)?
    /// That attempt's ballot, unless it leaves a lock.
    @ShardOwned private var releasable: Ballot?
    /// The update's number in `TransactionRegistry`.
    @ShardOwned private var registration: UInt64?
    /// The last commit that was sent: the time that its value was decided at, and its ballot.
    @ShardOwned private var committed: (time: Int64, ballot: Ballot)?
    /// Set if all other replicas have got that commit as a final one, which needs no release and no confirmation.
    @ShardOwned private var partner: NodeID?
    /// In a tracked keyspace: the ballots of its attempts, and whether one has met a lock that may be abandoned.
    @ShardOwned private var ballots: [Ballot] = []
    @ShardOwned private var doubtsLock: Bool = false
    /// Set if the table has `cdc`.
    @ShardOwned private var capture: ChangeCapture?
    /// What earlier attempts had not read for `capture`, and whether the last decision has failed for that reason.
    @ShardOwned private var unread: [[ChangeCapture.Span]] = []
    @ShardOwned private var lacksRows: Bool = false
    /// The time of the latest proposal that the current attempt's promises show.
    @ShardOwned private var previous: Int64 = 0
    /// Set these before `perform`. The first is that of `PaxosOperation`, if the update takes turns.
    @ShardOwned var lossesBeforeTurn: Int?
    /// If the update is one of an ordered call: the order, and its place in it.
    @ShardOwned var ordered: (order: TimestampOrder, index: Int)?

    init(
        _ update: Update,
        options: UpdateOptions,
        proxy: StorageProxy,
        coordinator: Coordinator,
        shard: Shard,
        completion: @escaping @Sendable (Update.Outcome) -> Void
    ) {
        self.update = update
        self.options = options
        self.proxy = proxy
        self.coordinator = coordinator
        self.shard = shard
        self.completion = completion
    }

    private var clock: any Clock { coordinator.node.environment.clock }
    private var partition: TablePartition { .init(update.table.storageID, update.partition) }

    private var isPostponed: Bool { ordered.map { $0.order.isPostponed($0.index) } ?? false }

    func perform() {
        guard proxy.deadline == .max || clock.monotonicNanoseconds() < proxy.deadline else {
            return completion(.failure(update.failure(.notStarted)))
        }
        if coordinator.lacksLease, update.table.takesLateWrites,
            let refusal = coordinator.journalRefusal(isOmittable: options.commit != .any)
        {
            return completion(.failure(update.failure(.replicaWrite(refusal))))
        }
        let rows: [RowKey]
        tracked = shard.tracking(of: update.table)
        do throws(Update.Failure) {
            var keys: [RowKey] = try update.rowKeys()
            if let tracked, !update.managesLocks { keys.append(tracked.lockRow(of: partition)) }
            rows = keys.sorted { $0.key.lexicographicallyPrecedes($1.key) }
        } catch {
            return completion(.failure(error))
        }
        guard proxy.expectsLargeRows(in: update.table, on: shard),
            let row = rows.first(where: { $0.table.storageID == update.table.storageID })
        else { return perform(rows) }
        proxy.localSize(of: row, on: shard) { [self] size in
            if let refusal = proxy.refusal(ofRows: size) {
                completion(.failure(update.failure(refusal)))
            } else {
                perform(rows, size: size)
            }
        }
    }

    private func perform(_ rows: [RowKey], size: Int = 0) {
        // Three rounds with a 16 MiB document need longer than those of any CQL statement.
        let timeout = coordinator.options.casTimeout * (update.table.collection == nil ? 1 : 5)
        let now = update.expiryTime ?? clock.secondsSinceEpoch()
        let wantsUsage: Bool = update.table.collection == nil
        var reads: [ReadRequest] = rows.map { row in
            var read: ReadRequest = ReadRequest(row: row.key, of: row.table, now: now, timeout: timeout)
            read.wantsUsage = wantsUsage
            read.omittedColumns = row.omittedColumns
            return read
        }
        if !update.ranges.isEmpty {
            let earliest = proxy.node.clock.limiting(clock.microsecondsSinceEpoch()) - WriteClock.leadMax
            for var read in Overwritten.reads(of: update.ranges, in: update.table, now: now, timeout: timeout) {
                read.wantsUsage = wantsUsage
                read.timestampsFrom = earliest
                reads.append(read)
            }
            // The sort is stable, so a lookup finds a whole row before the read of its timestamps.
            reads.sort { $0.bounds.lower.lexicographicallyPrecedes($1.bounds.lower) }
        }
        capture = tracked.flatMap { ChangeCapture(update, in: $0, of: proxy.node) }
        var all: [ReadRequest] = capture.map { reads + captureReads($0, besides: reads, timeout: timeout) } ?? reads
        if let capture, all.count > PaxosMessage.readsMax || unread.count > Self.rereadsMax {
            guard let blind = capture.withoutRows else { return completion(.failure(update.failure(.caller(capture.tooLarge)))) }
            self.capture = blind
            all = reads
        }
        var operation = PaxosOperation(
            table: update.table,
            partition: update.partition,
            reads: all,
            serial: options.serial,
            level: options.commit,
            timeout: timeout
        ) { [self, reads, all] answers, time in
            decide(.answers(answers, to: reads), .answers(answers, to: all), at: time)
        }
        operation.onLatestVote = { [self] in previous = Int64($0.micros) }
        operation.otherTables = rows.map(\.table).filter { $0.storageID != update.table.storageID }
        operation.deadline = proxy.deadline
        operation.expectedSize = size
        operation.commitTimeout = options.commitTimeout
        operation.fencesIndexes = options.fencesIndexes
        operation.isDeletion = update.isDeletion
        // A write of a document that keeps its rows mostly prepares one that changes them.
        operation.mayPeek = tracked == nil && update.table.collection == nil
        if let lossesBeforeTurn { operation.lossesBeforeTurn = lossesBeforeTurn }
        operation.onSend = { [self] request in
            partner = nil
            if case .commit(let vote) = request { committed = (Int64(vote.value.origin.micros), vote.ballot) }
            if case .prepare(let ballot, _) = request, tracked != nil { ballots.append(ballot) }
        }
        if update.table.collection != nil { operation.onFinalCommit = { [self] in partner = $0 } }
        if let followUp = update.followUp {
            let vote: PaxosVote = PaxosVote(following: followUp.ballot, with: followUp.decision.mutation)
            operation.followUp = vote
            proposals.append((Int64(vote.ballot.micros), followUp.decision.value, vote.ballot))
        }
        if tracked != nil {
            operation.onPromises = { [self] in attempt = ($0, $1) }
            if let (order, index) = ordered {
                operation.beforeDecision = { [proxy, shard] ballot, clock, resume in
                    order.arrive(
                        [index],
                        clock: max(clock, proxy.node.clock.limiting(Int64(ballot.micros))),
                        on: shard,
                        resume: resume
                    )
                }
            }
            // Otherwise the release would miss a write that only this replica has promised to a node whose clock is ahead.
            operation.knownBallot = shard.openWrites.latestBallot(in: partition, of: update.table.keyspace)
            registration = proxy.node.transactions.begin(at: clock.microsecondsSinceEpoch())
        }
        coordinator.perform(operation, in: update.table.keyspace, owner: shard) { [self] result in
            if let registration {
                release(after: result)
                proxy.node.transactions.end(registration)
            } else if case .finished(.applied, _) = result {
                confirm()
            }
            if lacksRows, case .abandoned = result {
                (lacksRows, ballots) = (false, [])
                return perform()
            }
            guard case .finished(.applied, _) = result, let time = committed?.time, let entry = journalEntries[time] else {
                return completion(outcome(of: result))
            }
            coordinator.journal(entry, owner: shard) { [self] isDurable in
                completion(outcome(of: isDurable ? result : .finished(.unknown(received: 0, required: 1), [])))
            }
        }
    }

    private func captureReads(_ capture: ChangeCapture, besides reads: [ReadRequest], timeout: UInt64) -> [ReadRequest] {
        let known: Set<KeyBounds> = Set(reads.filter { $0.storageID == update.table.storageID && !$0.isTrimmed }.map(\.bounds))
        return (capture.expectedSpans(of: update) + unread.joined()).filter { !known.contains($0.bounds) }.map {
            capture.request(for: $0, timeout: timeout)
        }
    }

    /// Ends the replicas' open writes once nothing is left to wait for. Whoever misses that settles the partition itself.
    private func release(after result: PaxosResult) {
        // The ballot is that of the attempt which read the rows: a later one may have passed a lock without seeing it.
        let ballot: Ballot? =
            switch result {
            case .finished(.applied, _) where [.quorum, .all].contains(options.commit):
                proposals.last { $0.time == committed?.time }?.release
            case .finished(.notApplied, _): releasable
            default: nil
            }
        if let ballot { return release(ballot.andEarlier) }
        // No write depends on attempts that have proposed nothing, and the follow-up of a lock would not release them.
        if proposals.isEmpty, !doubtsLock { for ballot in ballots { release(ballot...ballot) } }
    }

    private func release(_ ballots: ClosedRange<Ballot>) {
        let view: ClusterView = coordinator.view
        shard.openWrites.release(partition, ballots, shard, proxy.node)
        let message: InternodeMessage = InternodeMessage(.clock, epoch: 0, body: ClockMessage.release(partition, ballots).bytes)
        for id in replicasToTell(in: view) where id != view.local && coordinator.peers.isReachable(id) {
            coordinator.messenger.send(message, to: id, view)
        }
    }

    private func confirm() {
        guard let ballot = committed?.ballot, update.followUp == nil, options.commit == .quorum || options.commit == .all,
            Confirmations.areWanted(for: update.table)
        else { return }
        let view: ClusterView = coordinator.routes(shard).view
        let items = [PaxosBatch.Item(partition, ballot: ballot)]
        for id in replicasToTell(in: view) { coordinator.confirmations[shard.index].add(items, for: id, coordinator, shard) }
    }

    private func replicasToTell(in view: ClusterView) -> [NodeID] {
        if let partner { return [partner] }
        let replicas = view.placement(of: update.table.keyspace)?.map.replicas(of: update.partition.withView { Key.token(of: $0) })
        return replicas.map { $0.natural + $0.pending } ?? []
    }

    /// - Parameter all: `lookup`, and what was read for `capture`.
    private func decision(
        _ lookup: RowLookup,
        _ all: RowLookup,
        at time: Int64
    ) throws(Update.Failure) -> UpdateDecision<Update.Value> {
        // A ballot follows the fastest wall clock that the partition has met. These writes stay above their rows without it.
        let time: Int64 = tracked == nil && update.table.collection == nil ? time : proxy.node.clock.limiting(time)
        guard let tracked, let attempt else { return try update.decide(lookup, timestamp: time, after: previous) }
        let planted: PlantedBugs = proxy.node.environment.planted
        let wanted: Int64 = ordered.flatMap { $0.order.timestamp(of: $0.index) } ?? max(time, proxy.node.clock.now() + 1)
        let timestamp: Int64 = planted.contains(.promiseWithoutClock) ? time : max(wanted, attempt.clock + 1)
        releasable = nil
        lacksRows = false
        if isPostponed { throw update.failure(.locked) }
        var decision: UpdateDecision<Update.Value> =
            try tracked.decide(update, lookup, timestamp: timestamp, wallTime: time, planted: planted)
        doubtsLock = decision.doubtsLock
        do throws(ProxyError) {
            if let capture {
                decision = try capture.recording(decision, isStep: update.managesLocks, all, timestamp: timestamp, on: shard)
            }
        } catch {
            if case .caller(let missing as ChangeCapture.Unread) = error {
                unread.append(missing.spans)
                lacksRows = true
            }
            throw update.failure(error)
        }
        if !decision.leavesLock || planted.contains(.releaseWithLock) { releasable = attempt.ballot }
        // The next write of this node comes later, whichever replicas it has.
        proxy.node.clock.raise(to: TrackedKeyspace.latestTimestamp(in: decision.mutation, of: update.table))
        return decision
    }

    private func decide(_ lookup: RowLookup, _ all: RowLookup, at time: Int64) -> PaxosDecision? {
        do throws(Update.Failure) {
            let decision = try decision(lookup, all, at: time)
            lastDecision = .success(decision.value)
            guard !decision.mutation.isEmpty else { return .keep }
            proposals.append((time, decision.value, releasable))
            if update.table.takesLateWrites,
                let entry = decision.mutation.withView({ coordinator.journalEntry(for: $0, owner: shard) })
            {
                journalEntries[time] = entry
                journalEntries[time]?.mayBeHinted = options.commit == .any
            }
            return .propose(decision.mutation)
        } catch {
            lastDecision = .failure(error)
            return nil
        }
    }

    private func outcome(of result: PaxosResult) -> Update.Outcome {
        switch result {
        case .finished(.applied, _): return .success(applied)
        case .finished(.appliedUnconfirmed(let received, let required), _):
            var result = applied
            result.unconfirmed = .paxos(.appliedUnconfirmed(received: received, required: required))
            return .success(result)
        case .finished(.notApplied, _):
            guard let lastDecision else { invariantFailure("a conditional write ended without a decision") }
            return lastDecision.map { UpdateResult(isApplied: false, value: $0) }
        case .abandoned:
            if case .failure(let failure) = lastDecision { return .failure(failure) }
        default: break
        }
        return .failure(update.failure(ProxyError(result)))
    }

    private var applied: UpdateResult<Update.Value> {
        guard let proposal = proposals.last(where: { $0.time == committed?.time }) else {
            invariantFailure("a conditional write was applied without a proposal")
        }
        return UpdateResult(isApplied: true, value: proposal.value, ballot: committed?.ballot)
    }
}
