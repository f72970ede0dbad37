// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage
import Synchronization

/// Runs one batch of updates through a `BatchProposer`, and then starts the next.
///
/// The proposer says which node must take which step of Paxos. This class does the rest: it sends those requests, waits for the votes,
/// and reports the results. Each write has a *position* in the batch, and a chain of replicas. Its *heads* accept first, its *partner*
/// completes the majority, and its *spares* get only the commit. A *follow-up* has a value that is already certain, and needs only commits.
/// In a *tracked* keyspace, each promise leaves an *open write* on its replica, for which snapshots wait.
///
/// 1. One step runs at a time. It ends when each of its requests has an answer or has timed out. Nobody waits for spares.
/// 2. A write is repeated, in a batch or alone, only if no replica can have accepted it or it is a follow-up.
/// 3. A write is reported as applied only if its value is decided.
/// 4. An open write is released only if a majority has applied a value that leaves no lock, or if no replica can have accepted one.
/// 5. A majority's clocks cover a tracked write before it is visible.
final class BatchDriver<Update: PartitionUpdate>: @unchecked Sendable {  // Owner: the shard's executor.
    typealias Entry = BatchedUpdates<Update>.Entry

    /// What becomes of the updates that a replica has not answered.
    private enum Retry {
        /// They form another batch after so many nanoseconds.
        case batch(after: UInt64)
        case alone
    }

    private enum Phase {
        case betweenSteps
        case waiting(missingCount: Int)
        /// The values are decided, and the client waits no longer for their last commit. Later answers are ignored.
        case writeConcernMissed
    }

    /// How often a batch is repeated for a replica that is overloaded, and the first pause, in nanoseconds.
    private static var attemptsMax: Int { 4 }
    private static var pauseMin: UInt64 { 25_000_000 }

    private let source: BatchedUpdates<Update>
    private let view: ClusterView
    private let shard: Shard
    private let attempt: Int
    private let areFollowUps: Bool
    /// When the batch began, on the monotonic clock, and how many nanoseconds promises are waited for.
    private let begun: UInt64
    private let patience: UInt64
    private let members: BatchMembers<Update>
    /// The updates of the next batches.
    @ShardOwned private var waiting: ArraySlice<Entry>
    @ShardOwned private var proposer: BatchProposer
    /// By the requests of the current step.
    @ShardOwned private var answers: [[ItemVote]?] = []
    @ShardOwned private var phase: Phase = .betweenSteps
    /// The rows that replicas have sent with their promises.
    @ShardOwned private var remoteRows: WrittenRows = WrittenRows()
    /// In a tracked keyspace, the batch's number in `TransactionRegistry`.
    @ShardOwned private var registration: UInt64?
    /// Set if the batch also prepares a transaction's *home*, the partition of its decision. That has the last position.
    @ShardOwned private var home: PreparedHome?
    /// Whether an ordered batch has asked for its timestamps.
    @ShardOwned private var hasTimestamps: Bool = false
    @ShardOwned private var nextAttempt: Retry = .batch(after: 0)

    /// - Parameter ballot: that of an earlier prepare.
    init(
        _ source: BatchedUpdates<Update>,
        _ entries: ArraySlice<Entry>,
        _ view: ClusterView,
        on shard: Shard,
        attempt: Int,
        ballot: Ballot? = nil
    ) {
        let environment = source.proxy.node.environment
        let first = source.updates[entries[entries.startIndex].index]
        var size = 0
        // This batch takes the first entries, up to a count and to a size of the values that are known already.
        let own = entries.prefix(PaxosBatch.countMax).prefix { entry in
            defer {
                size +=
                    source.updates[entry.index].followUp?.decision.mutation.count
                    ?? source.updates[entry.index].lockedMutation.count
            }
            return size < BatchMembers<Update>.sizeMax / 2
        }
        let ballot =
            ballot ?? Ballot(micros: UInt64(max(environment.clock.microsecondsSinceEpoch(), 0)), tag: environment.random.next())
        self.source = source
        self.view = view
        self.shard = shard
        self.attempt = attempt
        areFollowUps = first.followUp != nil
        begun = environment.clock.monotonicNanoseconds()
        patience = UInt64(source.coordinator.batchStatistics.withLock { $0.batchPatience }) * 1000
        members = BatchMembers(
            Array(own),
            of: source,
            ballot: ballot,
            isTracked: shard.trackedKeyspaces[first.table.keyspace] != nil
        )
        waiting = entries[own.endIndex...]
        proposer = BatchProposer([], local: view.local, from: .look, open: [])
    }

    private var node: Node { source.proxy.node }
    private var coordinator: Coordinator { source.coordinator }
    private var homePosition: Int { members.entries.count }

    // MARK: Starting

    /// - Parameters:
    ///   - promise: that of the only update.
    ///   - homeChain: the replicas of the home that is to be prepared with these locks.
    func start(after promise: PreparedHome.Promise? = nil, homeChain: ReplicaChain? = nil) {
        guard begun < source.proxy.deadline else { return source.runAlone((members.entries + waiting).map(\.index).sorted()) }
        guard !areFollowUps else {
            members.enterFollowUps()
            return begin(with: .commit)
        }
        if members.isTracked { registration = node.transactions.begin(at: Int64(members.ballot.micros)) }
        let shares = node.shares(byTokensOf: members.entries.indices) { members.entries[$0].token }
        let entered = Countdown<Bool>(shares.count + 1) { [self] lacksRoom in
            shard.run { [self] _ in
                if let promise {
                    remoteRows = promise.rows
                    members.state.withLock { $0.clock = max($0.clock, promise.clock) }
                    return begin(with: .decide, digests: [promise.digest])
                }
                // A look at the own replica finds trouble while the write can still be repeated.
                // Locks need none: they have no order, and a transaction repeats those that the own replica fails to accept.
                let options = source.options
                let needsLook = options.preparedHome == nil && !options.areLocksOfLargeGroup
                begin(with: needsLook || lacksRoom == true ? .look : .prepare, homeChain: homeChain)
            }
        }
        shares.visit { [members] share in
            members.enter(share)
            entered.finish(share.shard.store.hasRoom ? nil : true)
        }
        entered.finish()
    }

    private func begin(with step: BatchProposer.Step, digests: [UInt64?]? = nil, homeChain: ReplicaChain? = nil) {
        var chains = members.entries.map(\.chain)
        let items = members.state.withLock { $0.items }
        var open = items.indices.filter { items[$0] != nil }
        if let homeChain, homeChain.majority != [view.local], !open.isEmpty, members.isTracked,
            let home = source.options.preparedHome
        {
            var keys = MutationWriter()
            var item = PaxosBatch.Item(home.partition, ballot: members.ballot)
            item.read([home.row], &keys)
            members.state.withLock { [item] in $0.items.append(item) }
            open.append(homePosition)
            chains.append(homeChain)
            self.home = home
        }
        proposer = BatchProposer(chains, local: view.local, from: step, open: open, digests: digests)
        source.runAlone(items.indices.filter { items[$0] == nil }.map { members.entries[$0].index })
        proceed()
    }

    // MARK: Steps

    private func proceed() {
        guard !proposer.requests.isEmpty else { return end() }
        switch proposer.step {
        case .decide, .propose:
            guard let order = source.order, members.isTracked, !exchange(&hasTimestamps, with: true) else { break }
            let clock = max(members.state.withLock { $0.clock }, node.clock.limiting(Int64(members.ballot.micros)))
            return order.arrive(proposer.open.map { members.entries[$0].index }, clock: clock, on: shard) { [self] in proceed() }
        case .conclude:
            guard case let time = members.state.withLock({ $0.time }), time != 0 else { break }
            // A majority's clocks must cover a write before it is visible.
            return node.raiseClock(to: time) { [self] failure in
                shard.run { [self] _ in if failure == nil { ask() } else { take(proposer.requests.map { _ in nil }) } }
            }
        default: break
        }
        if proposer.step == .decide { decide() } else { ask() }
    }

    /// - Parameter earlier: the votes of the earlier turns. Decisions may take long.
    private func decide(after earlier: [ItemVote] = []) {
        let positions = proposer.requests[0].positions
        let rows = RowLookup.overlay(.fragments([:]), remoteRows)
        let clock = members.state.withLock { $0.clock }
        let next = positions.dropFirst(earlier.count).prefix(PaxosBatchStep.runLength)
        let votes = earlier + next.map { members.decide($0, on: rows, above: clock, shard) == nil ? ItemVote.refused : .accepted }
        if votes.count == positions.count { take([votes]) } else { shard.executor.yield { [self] in decide(after: votes) } }
    }

    private func ask() {
        if case .waiting = phase { assertionFailure("invariant 1: one step runs at a time") }
        let requests = proposer.requests
        // A spare gets no lock, only the write that ends it.
        var spares = proposer.isCompleting ? NodeShare.group(withoutLocks(proposer.open)) { proposer.chains[$0].spares[...] } : []
        answers = requests.map { _ in nil }
        // The extra count keeps an immediate answer from ending the step before all requests have left.
        phase = .waiting(missingCount: requests.count + 1)
        for (place, request) in requests.enumerated() {
            let extra = spares.firstIndex { $0.node == request.node }.map { spares.remove(at: $0).positions } ?? []
            send(request, and: extra, at: place)
        }
        for spare in spares {
            let batch = batch(.unawaitedCommit, of: spare.positions, timeout: coordinator.options.writeTimeout)
            let keepHints: @Sendable (BatchAnswer) -> Void = { [coordinator] answer in
                if answer.votes == nil { coordinator.keepHints(of: batch, for: spare.node) }
            }
            if spare.node == view.local || coordinator.peers.isReachable(spare.node) {
                coordinator.send(batch, to: spare.node, view, owner: shard, done: keepHints)
            } else {
                keepHints(.silence)
            }
        }
        if proposer.isCompleting, !areFollowUps, let limit = source.options.commitTimeout, limit < coordinator.options.writeTimeout
        {
            shard.executor.schedule(after: limit) { [self] in
                guard case .waiting = phase else { return }
                phase = .writeConcernMissed
                take(answers)
            }
        }
        noteAnswer()
    }

    /// - Parameter extra: the positions of which the node is a spare.
    private func send(_ request: NodeShare, and extra: [Int], at place: Int) {
        let round: PaxosBatch.Round =
            switch proposer.step {
            case .look: .prepare
            case .prepare: request.positions.contains { proposer.chains[$0].heads[0] == request.node } ? .read : .prepare
            case .decide, .propose: .propose
            case .accept: .accept
            case .conclude: .conclude
            case .commit, .complete: .commit
            }
        let isOwn = request.node == view.local
        // Giving up on a promise is harmless. A later timeout leaves the outcome unknown, so those wait longer: 500 ns for each byte.
        let slow = 2 * patience + UInt64(members.state.withLock { $0.size }) * 500
        let limit = round.promises ? patience : isOwn ? max(slow, coordinator.options.writeTimeout) : slow
        let batch = batch(
            round,
            of: extra.isEmpty ? request.positions : request.positions + extra,
            timeout: source.proxy.limit(limit)
        )
        // The values are decided, so a head that misses them gets hints. Follow-ups are repeated instead.
        let isHinted = round == .commit && !areFollowUps && !isOwn
        coordinator.send(batch, to: request.node, view, owner: shard, own: isOwn ? own(round, request.positions) : nil) {
            [self] answer in
            if answer.votes == nil {
                let missed = (isHinted ? withoutLocks(request.positions) : []) + extra
                if !missed.isEmpty { coordinator.keepHints(of: self.batch(.commit, of: missed, timeout: 0), for: request.node) }
            }
            guard case .waiting = phase else { return }
            let votes = votes(of: answer)
            answers[place] = extra.isEmpty ? votes : votes?.dropLast(extra.count)
            noteAnswer()
        }
    }

    private func own(_ round: PaxosBatch.Round, _ positions: [Int]) -> PaxosBatchStep.Own {
        var own = PaxosBatchStep.Own(logger: shard)
        if round == .commit, let home, home.promise?.chain.heads[0] == view.local {
            own.isUnsynced = true
            home.hasUnsyncedLocks = true
        }
        guard round == .propose else { return own }
        let clock = members.state.withLock { $0.clock }
        own.opened = members.state.withLock { $0.opened }
        own.value = { [members, digests = proposer.digests] offset, digest, shard in
            let position = positions[offset]
            // An only replica has nobody to compare with.
            guard digest == digests[position] || members.entries[position].chain.partner == nil else { return nil }
            return members.decide(position, on: .shard(shard), above: clock, shard)
        }
        return own
    }

    private func withoutLocks(_ positions: [Int]) -> [Int] {
        members.state.withLock { state in positions.filter { state.decisions[$0]?.leavesLock == false } }
    }

    /// Items without payloads, for a release or a confirmation.
    private func items(of positions: [Int], areFinal: Bool = false) -> [PaxosBatch.Item] {
        let prepared = members.state.withLock { $0.items }
        return positions.map { position in
            guard let known = prepared[position] else { invariantFailure("a write takes part in a batch without having entered") }
            var item = PaxosBatch.Item(known.partition, ballot: known.ballot)
            item.isFinal = areFinal
            return item
        }
    }

    private func batch(_ round: PaxosBatch.Round, of positions: [Int], timeout: UInt64) -> PaxosBatch {
        let state = members.state.withLock { $0 }
        let hasValues = round.commits || round == .accept
        // An estimate: this node's share of the values, and room for the keys.
        let size = positions.count * (hasValues ? state.size / state.decisions.count + 64 : 256)
        var batch = PaxosBatch(round, timeout: timeout / 1000, count: positions.count, size: size)
        for position in positions {
            guard var item = state.items[position] else { continue }
            if hasValues { item.payload = state.decisions[position]?.mutation ?? [] }
            if round == .commit || round == .unawaitedCommit {
                // A decided value must be applied, even if the table has gained an index.
                item.indexFence = .max
                item.isFinal = proposer.isFinal(position) && state.decisions[position]?.leavesLock == false
            }
            batch.add(item)
        }
        batch.coordinator = members.isTracked ? view.local : nil
        batch.blocksOnlyDrains = source.options.areLocksOfLargeGroup
        if round != .propose, state.time > 0 { batch.latestTimestamp = state.time }
        return batch
    }

    // MARK: Answers

    /// Keeps the rows and the clock of an answer, and returns its votes. After a failure it returns nil, and chooses the next attempt.
    private func votes(of answer: BatchAnswer) -> [ItemVote]? {
        switch answer {
        case .votes(let answer):
            if let rows = answer.rows, !rows.isEmpty, !remoteRows.add(rows) {
                nextAttempt = .alone
                return nil
            }
            if let clock = answer.clock { members.state.withLock { $0.clock = max($0.clock, clock) } }
            return answer.votes
        // Single rounds would add to the load that may be the cause. The next batch avoids a silent replica.
        case .silence where attempt == 0: break
        case .failure(let failure) where failure.reason == .overloaded:
            if case .batch = nextAttempt { nextAttempt = .batch(after: Self.pauseMin << UInt64(attempt)) }
        default: nextAttempt = .alone
        }
        return nil
    }

    private func noteAnswer() {
        guard case .waiting(let missingCount) = phase else { return }
        phase = missingCount > 1 ? .waiting(missingCount: missingCount - 1) : .betweenSteps
        if missingCount == 1 { take(answers) }
    }

    private func take(_ votes: [[ItemVote]?]) {
        let step = proposer.step
        if step == .propose { members.state.withLock { $0.takesDecisions = false } }
        let ended = proposer.take(votes)
        if step == .prepare, let home, let digest = proposer.digests[homePosition], proposer.withdraw(homePosition) {
            home.promise = PreparedHome.Promise(
                chain: proposer.chains[homePosition],
                view: view,
                ballot: members.ballot,
                digest: digest,
                clock: members.state.withLock { $0.clock },
                rows: remoteRows
            )
        }
        if !ended.isEmpty {
            tellReplicas(of: ended)
            finish(ended.filter { $0.position != homePosition })
        }
        // A replica that has failed would hold up the next batch too.
        if votes.contains(nil) { retry(exchange(&waiting, with: []).map(\.index)) }
        proceed()
    }

    private func positions(
        in ended: [(position: Int, outcome: BatchProposer.Outcome)],
        where test: (BatchProposer.Outcome) -> Bool
    ) -> [Int] {
        ended.filter { test($0.outcome) }.map(\.position)
    }

    /// Ends the open writes that no commit has ended. Those of an unknown outcome stay until they are settled.
    private func tellReplicas(of ended: [(position: Int, outcome: BatchProposer.Outcome)]) {
        let applied = withoutLocks(positions(in: ended) { $0 == .applied })
        guard members.isTracked else {
            let wanted = applied.filter { !areFollowUps && Confirmations.areWanted(for: members[$0].table) }
            for share in NodeShare.group(wanted, by: proposer.uninformed) {
                coordinator.confirmations[shard.index].add(
                    items(of: share.positions),
                    for: share.node,
                    coordinator,
                    shard
                )
            }
            return
        }
        for share in NodeShare.group(applied, by: proposer.uninformed) {
            coordinator.tell(share.node, .release, items(of: share.positions, areFinal: true), view)
        }
        let unused = areFollowUps ? [] : positions(in: ended) { $0 == .untouched || $0 == .unanswered }
        for share in NodeShare.group(unused, by: { proposer.chains[$0].majority[...] }) {
            coordinator.tell(share.node, .release, items(of: share.positions), view)
        }
    }

    private func finish(_ ended: [(position: Int, outcome: BatchProposer.Outcome)]) {
        let state = members.state.withLock { $0 }
        if !areFollowUps {
            node.shares(byTokensOf: ended.map(\.position)) { members.entries[$0].token }.visit { [items = state.items] share in
                for case let item? in share.indices.lazy.map({ items[$0] }) { share.shard.leaveQueue(of: item.partition) }
            }
        }
        source.runAlone(ended.filter { $0.outcome == .untouched }.map { members.entries[$0.position].index })
        retry(ended.filter { $0.outcome == .unanswered }.map { members.entries[$0.position].index })
        let over = ended.filter { $0.outcome == .applied || $0.outcome == .unknown }
        guard !over.isEmpty else { return }
        let missesWriteConcern = if case .writeConcernMissed = phase { true } else { false }
        source.results.finish(over.map { members.entries[$0.position].index }[...]) { offset in
            let (position, outcome) = over[offset]
            invariant(outcome != .applied || state.decisions[position] != nil, "invariant 3: an applied write has a value")
            let required = proposer.chains[position].majority.count
            guard outcome == .applied || missesWriteConcern, let decision = state.decisions[position] else {
                return .failure(members[position].failure(.paxos(.unknown(received: required - 1, required: required))))
            }
            var result = UpdateResult(isApplied: true, value: decision.value, ballot: state.items[position]?.ballot)
            if outcome != .applied { result.unconfirmed = .paxos(.appliedUnconfirmed(received: required - 1, required: required)) }
            return .success(result)
        }
    }

    private func retry(_ indices: [Int]) {
        guard case .batch(let pause) = nextAttempt, attempt < Self.attemptsMax, !indices.isEmpty else {
            return source.runAlone(indices.sorted())
        }
        shard.executor.schedule(after: source.proxy.limit(pause)) { [source, shard, attempt] in
            source.start(indices.sorted(), on: shard, attempt: attempt + 1)
        }
    }

    private func end() {
        if let registration { node.transactions.end(registration) }
        let duration = Int64((node.environment.clock.monotonicNanoseconds() - begun) / 1000)
        if !areFollowUps, source.decidedHome == nil { coordinator.batchStatistics.withLock { $0.note(batchDuration: duration) } }
        guard !waiting.isEmpty else { return }
        shard.executor.execute { [self] in BatchDriver(source, waiting, view, on: shard, attempt: attempt).start() }
    }
}

extension Coordinator {
    fileprivate func keepHints(of batch: PaxosBatch, for replica: NodeID) {
        for item in batch.items {
            hints.keep(Array(batch.buffer[item.payload]), for: replica, since: Int64(item.ballot.micros / 1_000_000)) { _ in }
        }
    }
}
