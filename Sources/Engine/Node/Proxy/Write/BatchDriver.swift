// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage

/// Runs updates that have the same replicas through a `BatchProposer`, one batch after the other.
final class BatchDriver<Update: PartitionUpdate>: @unchecked Sendable {  // Owner: the shard's executor.
    /// The bytes of a batch's values. A value that does not fit goes alone.
    private static var sizeMax: Int { 4 << 20 }
    /// How long another replica's promises and its other votes are waited for, in nanoseconds. The updates then go alone.
    private static var prepareTimeout: UInt64 { 500_000_000 }
    private static var partnerTimeout: UInt64 { 1_000_000_000 }

    /// An update of the current batch.
    private struct Member {
        let index: Int
        /// As in the prepare.
        let item: PaxosBatch.Item
        var isTracked: Bool = false
        var decision: UpdateDecision<Update.Value>?
    }

    private let source: ShardUpdates<Update>
    private let coordinator: Coordinator
    private let group: BatchChains.Group
    private let tracked: TrackedKeyspace?
    /// The updates that have not been tried.
    @ShardOwned private var waiting: ArraySlice<Int>
    /// Whether the values are decided, and the client waits no longer for their second commit.
    @ShardOwned private var missesWriteConcern: Bool = false

    @ShardOwned private var proposer: BatchProposer = BatchProposer(count: 0)
    @ShardOwned private var members: [Member] = []
    /// The rows that a remote head has sent with its promises.
    @ShardOwned private var remoteRows: WrittenRows = WrittenRows()
    @ShardOwned private var size: Int = 0
    /// In a tracked keyspace: the own replica's open write, and the batch's number in `TransactionRegistry`.
    @ShardOwned private var opened: (write: OpenWrites.Write, registration: UInt64)?
    /// The latest clock of the promises, and the latest timestamp of the values.
    @ShardOwned private var clock: Int64 = 0
    @ShardOwned private var time: Int64 = 0
    /// When the batch began, on the monotonic clock.
    @ShardOwned private var begun: UInt64 = 0
    /// Set if the partner is asked to promise it with this batch.
    @ShardOwned private var home: PreparedHome?

    private init(_ source: ShardUpdates<Update>, _ coordinator: Coordinator, _ group: BatchChains.Group) {
        (self.source, self.coordinator, self.group, waiting) = (source, coordinator, group, group.indices[...])
        tracked = source.shard.trackedKeyspaces[group.table.keyspace]
    }

    /// Starts the updates that can share their rounds, and returns the others.
    static func start(_ indices: ArraySlice<Int>, of source: ShardUpdates<Update>, _ coordinator: Coordinator) -> ArraySlice<Int> {
        let (shard, options): (Shard, UpdateOptions) = (source.shard, source.options)
        if let home = options.preparedHome, let index = indices.first, home.isDecided(by: source.updates[index]) {
            if let promise = home.promise.take() {
                let driver = BatchDriver(source, coordinator, promise.group)
                driver.waiting = indices
                driver.startBatch(after: promise)
            } else {
                runAlone(indices, of: source, coordinator)
            }
            return []
        }
        guard let first = indices.first, indices.count > 1 || source.updates[first].followUp != nil, options.queues,
            coordinator.refusal(shard) == nil
        else { return indices }
        // Batches cannot use the reserve, and a proposal that the own replica refuses would have an unknown outcome.
        guard !shard.store.isDiskFull else { return indices }
        var chains = BatchChains(coordinator, shard, serial: options.serial, commit: options.commit)
        var tokens: TokenSet = TokenSet(capacity: indices.count)
        var others: [Int] = []
        for index in indices {
            let update: Update = source.updates[index]
            let token: Token = update.partition.withView { Key.token(of: $0) }
            // The updates of one partition must keep their order.
            guard tokens.insertIfNew(token, of: update.table) else { return indices }
            if source.proxy.expectsLargeRows(in: update.table, on: shard) {
                others.append(index)
            } else {
                chains.add(index, at: token, of: update.table, isFollowUp: update.followUp != nil)
            }
        }
        others += chains.others
        let now: Int64 = Int64(coordinator.node.environment.clock.monotonicNanoseconds() / 1000)
        // Ordered updates wait for each other's promises, so their batches run side by side.
        let groups = source.order == nil ? chains.groups : chains.batches
        var homePlace: Int?
        if let home = options.preparedHome, home.shard === shard, home.row.table.keyspace == groups.first?.table.keyspace {
            homePlace = chains.findGroup(at: home.token, of: home.row.table)
        }
        for (place, group) in groups.enumerated() {
            let driver: BatchDriver = BatchDriver(source, coordinator, group)
            // A batch does not show which replicas are the fastest. An update or a group's decision that goes alone does.
            if place == homePlace, !group.isRemote, group.indices.count > 1, !shard.paxosStatistics.callsForRace(at: now) {
                driver.home = options.preparedHome
            }
            if place == 0, !source.updates[first].managesLocks, !group.areFollowUps, shard.paxosStatistics.callsForRace(at: now) {
                others.append(driver.waiting.removeFirst())
            }
            if driver.waiting.count > 1 || group.areFollowUps && !group.isRemote {
                driver.startBatch()
            } else {
                others += driver.waiting
            }
        }
        return others.sorted()[...]
    }

    private static func runAlone(_ indices: ArraySlice<Int>, of source: ShardUpdates<Update>, _ coordinator: Coordinator) {
        guard let first = indices.first else { return }
        guard let home = source.options.preparedHome, home.isDecided(by: source.updates[first]) else {
            return source.runAlone(indices, coordinator)
        }
        home.afterLocksAreDurable { isDurable in
            guard !isDurable else { return source.runAlone(indices, coordinator) }
            let error = ProxyError.paxos(.timeout(received: 1, required: 2, contended: 0))
            source.batch.finish(indices) { _ in .failure(source.updates[first].failure(error)) }
        }
    }

    private var shard: Shard { source.shard }
    private var node: Node { source.proxy.node }

    private func startBatch(after promise: PreparedHome.Promise? = nil) {
        begun = node.environment.clock.monotonicNanoseconds()
        if let registration = opened.take()?.registration { node.transactions.end(registration) }
        guard !waiting.isEmpty, begun < source.proxy.deadline else { return Self.runAlone(waiting, of: source, coordinator) }
        let wall: Int64 = max(node.environment.clock.microsecondsSinceEpoch(), 0)
        let ballot: Ballot = promise?.ballot ?? Ballot(micros: UInt64(wall), tag: node.environment.random.next())
        if tracked != nil, !group.areFollowUps {
            opened = (shard.openWrites.newWrite(ballot, of: group.view.local, shard, node), node.transactions.begin(at: wall))
        }
        (members, size, clock, time) = ([], 0, opened?.write.clock ?? 0, 0)
        var alone: [Int] = []
        var keys: MutationWriter = MutationWriter()
        members.reserveCapacity(min(waiting.count, PaxosBatch.countMax))
        while members.count < PaxosBatch.countMax, size < Self.sizeMax, let index = waiting.popFirst() {
            let member: Member? = group.areFollowUps ? followUp(index, wall: wall) : write(index, ballot, &keys)
            if let member { members.append(member) } else { alone.append(index) }
        }
        proposer = BatchProposer(count: members.count, areFollowUps: group.areFollowUps, isRemote: group.isRemote)
        if let write = opened?.write, !group.isRemote {
            // Closes wait from now on, so the timestamp need only be above the clock as it is now.
            let partitions = members.lazy.filter(\.isTracked).map(\.item.partition)
            shard.openWrites.open(write, inAll: partitions, of: group.table.keyspace, shard, node)
        }
        // Locks need no order, and a group repeats those that the own replica fails to accept.
        if source.options.preparedHome != nil { proposer.skipLook() }
        if source.options.areProbed, shard.store.hasRoom, !shard.hasNewerIndexes(than: group.table) { proposer.skipLook() }
        if let promise, !members.isEmpty {
            clock = max(clock, promise.clock)
            _ = proposer.take([promise.digest])
        }
        Self.runAlone(alone[...], of: source, coordinator)
        proceed()
    }

    private func write(_ index: Int, _ ballot: Ballot, _ keys: inout MutationWriter) -> Member? {
        let update: Update = source.updates[index]
        var item: PaxosBatch.Item = PaxosBatch.Item(TablePartition(update.table.storageID, update.partition), ballot: ballot)
        guard var rows = try? update.rowKeys(), shard.paxosQueues.enterIfFree(item.partition) else { return nil }
        let tracked = opened == nil ? nil : shard.tracking(of: update.table)
        if let tracked, !update.managesLocks { rows.append(tracked.lockRow(of: item.partition)) }
        item.payload = Self.payload(reading: rows, &keys)
        if source.options.fencesIndexes { item.indexFence = update.table.nextIndexID }
        return Member(index: index, item: item, isTracked: tracked != nil)
    }

    private static func payload(reading rows: [RowKey], _ keys: inout MutationWriter) -> [UInt8] {
        keys.removeAll()
        for row in rows {
            keys.begin(table: row.table.storageID)
            row.key.withView { keys.add(key: $0, value: .empty) }
        }
        return keys.bytes.array
    }

    /// Nil if the follow-up is large, or so old that it could bring back what was deleted.
    private func followUp(_ index: Int, wall: Int64) -> Member? {
        let update: Update = source.updates[index]
        guard let followUp = update.followUp, followUp.decision.mutation.count <= Self.sizeMax,
            followUp.ballot.micros >= PaxosStore.floor(of: update.table, now: wall / 1_000_000)
        else { return nil }
        size += followUp.decision.mutation.count
        time = max(time, TrackedKeyspace.latestTimestamp(in: followUp.decision.mutation, of: update.table))
        let ballot: Ballot = PaxosVote(following: followUp.ballot, with: []).ballot
        let item: PaxosBatch.Item = PaxosBatch.Item(TablePartition(update.table.storageID, update.partition), ballot: ballot)
        return Member(index: index, item: item, decision: followUp.decision)
    }

    /// Decides on the head's rows, if they are still those that the partner has. It may be called again.
    private func value(at offset: Int, digest: UInt64) -> [UInt8]? {
        guard offset < proposer.open.count, digest == proposer.votes[offset] else { return nil }
        let position: Int = proposer.open[offset]
        size -= members[position].decision.take()?.mutation.count ?? 0
        guard let decision = decide(members[position]), !decision.mutation.isEmpty, size + decision.mutation.count <= Self.sizeMax
        else { return nil }
        size += decision.mutation.count
        members[position].decision = decision
        return decision.mutation
    }

    private func decide(_ member: Member) -> UpdateDecision<Update.Value>? {
        let update: Update = source.updates[member.index]
        let wall: Int64 = node.clock.limiting(Int64(member.item.ballot.micros))
        let rows: RowLookup = group.isRemote ? .overlay(.fragments([:]), remoteRows) : .shard(shard)
        guard opened != nil, let tracked = shard.tracking(of: update.table) else {
            return try? update.decide(rows, timestamp: wall)
        }
        guard source.order?.isPostponed(member.index) != true else { return nil }
        let planted: PlantedBugs = node.environment.planted
        let timestamp: Int64 =
            planted.contains(.promiseWithoutClock) ? wall : max(source.order?.timestamp(of: member.index) ?? wall, clock + 1)
        guard let decision = try? tracked.decide(update, rows, timestamp: timestamp, wallTime: wall, planted: planted)
        else { return nil }
        time = max(time, TrackedKeyspace.latestTimestamp(in: decision.mutation, of: update.table))
        node.clock.raise(to: time)
        return decision
    }

    private func proceed() {
        guard let (round, isHead) = proposer.next else { return startBatch() }
        if proposer.isCompleting { commitAtSpare() }
        switch (round, isHead) {
        case (.propose, _):
            guard let order = source.order, opened != nil else { return propose() }
            let wall: Int64 = node.clock.limiting(Int64(members[0].item.ballot.micros))
            order.arrive(proposer.open.map { members[$0].index }, clock: max(clock, wall), on: shard) { [self] in propose() }
        case (.commit, true) where group.isRemote && proposer.isCompleting: commitAtRemoteHead()
        case (_, true): if group.isRemote { ask(group.chain.head, round) } else { runLocally(round) }
        case (.conclude, _) where time != 0:
            // A majority's clocks must cover a write before it is visible.
            node.raiseClock(to: time) { [self] failure in
                shard.run { [self] _ in if failure == nil { ask(group.chain.partner, round) } else { take(nil) } }
            }
        default: ask(group.chain.partner, round)
        }
    }

    /// - Parameter decided: with a remote head, the votes of the earlier turns. Decisions may take long.
    private func propose(decided: [UInt64] = []) {
        guard group.isRemote else { return runLocally(.propose) }
        let next: Range<Int> = (decided.count..<proposer.open.count).prefix(PaxosBatchStep.runLength)
        let votes: [UInt64] = decided + next.map { value(at: $0, digest: proposer.votes[$0]) == nil ? 0 : 1 }
        if votes.count == proposer.open.count { take(votes) } else { shard.executor.yield { [self] in propose(decided: votes) } }
    }

    private func ask(_ replica: NodeID, _ round: PaxosBatch.Round) {
        let limit: UInt64 = round.promises ? Self.prepareTimeout : Self.partnerTimeout + UInt64(size) * 500
        let batch: PaxosBatch = batch(round, timeout: source.proxy.limit(limit))
        coordinator.send(batch, to: replica, group.view, owner: shard) { [self] rows in
            remoteRows = WrittenRows()
            return remoteRows.add(rows)
        } done: { [self] votes in
            var votes: [UInt64]? = votes
            if round.promises, opened != nil { clock = max(clock, Int64(clamping: min(votes?.popLast() ?? 0, .max / 4))) }
            if round == .prepare, let home {
                let digest = votes?.count == proposer.open.count + 1 ? votes?.popLast() ?? 0 : 0
                home.promise = PreparedHome.Promise(group: group, ballot: members[0].item.ballot, digest: digest, clock: clock)
                if digest == 0 { home.release() }
            }
            take(votes)
        }
    }

    private func runLocally(_ round: PaxosBatch.Round) {
        let timeout: UInt64 = source.proxy.limit(round == .prepare ? Self.prepareTimeout : coordinator.options.writeTimeout)
        let limit: UInt64 = min(timeout, proposer.isCompleting ? source.options.commitTimeout ?? .max : .max)
        let ballot: Ballot = members[0].item.ballot
        let proposal: PaxosBatchStep.Proposal = PaxosBatchStep.Proposal(opened: opened?.write) { [self] offset, digest in
            // After a timeout, the step may still go on.
            members.first?.item.ballot == ballot ? value(at: offset, digest: digest) : nil
        }
        let isUnsynced = round == .commit && home?.promise != nil
        if isUnsynced { home?.hasUnsyncedLocks = true }
        coordinator.runLocally(
            batch(round, timeout: timeout),
            group.view,
            owner: shard,
            timeout: limit,
            proposal: round == .propose ? proposal : nil,
            isUnsynced: isUnsynced,
            onTimeout: { [self] in missesWriteConcern = limit < timeout },
            done: { [self] in take($0) }
        )
    }

    private func batch(_ round: PaxosBatch.Round, of positions: [Int]? = nil, timeout: UInt64) -> PaxosBatch {
        var items: [PaxosBatch.Item] = (positions ?? proposer.open).map { position in
            var item: PaxosBatch.Item = members[position].item
            guard !round.promises, round != .propose else { return item }
            item.payload = members[position].decision?.mutation ?? []
            guard round != .conclude, round != .accept else { return item }
            item.indexFence = .max
            item.isFinal = group.isMixed && proposer.isCompleting && members[position].decision?.leavesLock == false
            return item
        }
        if round == .prepare, let home {
            var keys = MutationWriter()
            var item = PaxosBatch.Item(home.partition, ballot: items[0].ballot)
            item.payload = Self.payload(reading: [home.row], &keys)
            items.append(item)
        }
        var batch: PaxosBatch = PaxosBatch(round, items, timeout: timeout / 1000)
        batch.coordinator = tracked == nil ? nil : group.view.local
        batch.time = time
        return batch
    }

    /// The values are decided, so the head gets hints if it misses them, and the client need not wait for it.
    private func commitAtRemoteHead() {
        let batch: PaxosBatch = batch(.commit, timeout: source.proxy.limit(Self.partnerTimeout + UInt64(size) * 500))
        let finish = Once<[UInt64]?> { [self] in take($0) }
        coordinator.send(batch, to: group.chain.head, group.view, owner: shard) { [self] votes in
            if votes == nil { Self.keepHints(batch.items.filter(\.isFinal), for: group.chain.head, coordinator) }
            finish.call(votes)
        }
        guard let limit = source.options.commitTimeout, limit / 1000 < batch.timeout else { return }
        shard.executor.schedule(after: limit) { [self] in
            if !finish.isOver { missesWriteConcern = true }
            finish.call(nil)
        }
    }

    private static func keepHints(_ items: [PaxosBatch.Item], for replica: NodeID, _ coordinator: Coordinator) {
        for item in items {
            coordinator.hints.keep(item.payload, for: replica, since: Int64(item.ballot.micros / 1_000_000)) { _ in }
        }
    }

    /// The spare gets no lock, only the write that ends it.
    private func commitAtSpare() {
        let positions: [Int] = proposer.open.filter { members[$0].decision?.leavesLock == false }
        guard !positions.isEmpty else { return }
        let batch: PaxosBatch = batch(.unawaitedCommit, of: positions, timeout: coordinator.options.writeTimeout)
        let keepHints: @Sendable ([UInt64]?) -> Void = { [coordinator, spare = group.chain.spare] votes in
            if votes == nil { Self.keepHints(batch.items, for: spare, coordinator) }
        }
        guard coordinator.peers.isReachable(group.chain.spare) else { return keepHints(nil) }
        coordinator.send(batch, to: group.chain.spare, group.view, owner: shard, done: keepHints)
    }

    private func take(_ votes: [UInt64]?) {
        let (positions, outcome): ([Int], BatchProposer.Outcome) = proposer.take(votes)
        guard !positions.isEmpty || votes == nil else { return proceed() }
        if outcome == .applied, !group.areFollowUps {
            shard.paxosStatistics.note(batchDuration: Int64((node.environment.clock.monotonicNanoseconds() - begun) / 1000))
            if tracked == nil { confirm(positions) }
        }
        release(positions, after: outcome)
        for position in positions where !group.areFollowUps { shard.leaveQueue(of: members[position].item.partition) }
        let ended: [Int] = positions.map { members[$0].index }
        // A replica that has failed would hold up the next batch too.
        let alone: [Int] = (outcome == .untouched ? ended : []) + (votes == nil ? exchange(&waiting, with: []) : [])
        if outcome != .untouched, !ended.isEmpty {
            source.batch.finish(ended[...]) { offset in
                let member: Member = members[positions[offset]]
                guard outcome == .applied || missesWriteConcern, let decision = member.decision else {
                    return .failure(source.updates[member.index].failure(.paxos(.unknown(received: 1, required: 2))))
                }
                let unconfirmed: ProxyError? = missesWriteConcern ? .paxos(.appliedUnconfirmed(received: 1, required: 2)) : nil
                return .success(
                    UpdateResult(isApplied: true, value: decision.value, unconfirmed: unconfirmed, ballot: member.item.ballot)
                )
            }
        }
        Self.runAlone(alone[...], of: source, coordinator)
        proceed()
    }

    /// Only the partner has got no final commit.
    private func confirm(_ positions: [Int]) {
        let wanted = positions.filter { Confirmations.areWanted(for: source.updates[members[$0].index].table, in: group.view) }
        let items = wanted.map { PaxosBatch.Item(members[$0].item.partition, ballot: members[$0].item.ballot) }
        coordinator.confirmations[shard.index].add(items, for: group.chain.partner, coordinator, shard)
    }

    /// Ends the open writes that the last commit has not ended. Those of an unknown outcome stay until they are settled.
    private func release(_ positions: [Int], after outcome: BatchProposer.Outcome) {
        guard tracked != nil, outcome == .applied || outcome == .untouched && !group.areFollowUps else { return }
        let items: [PaxosBatch.Item] = positions.compactMap { position in
            var item: PaxosBatch.Item = PaxosBatch.Item(members[position].item.partition, ballot: members[position].item.ballot)
            item.isFinal = outcome == .applied
            return item.isFinal && members[position].decision?.leavesLock != false ? nil : item
        }
        guard !items.isEmpty else { return }
        // The own replica has released the writes of its final commit.
        if outcome != .applied || group.areFollowUps || group.isRemote { shard.openWrites.release(items, shard, node) }
        let others: [NodeID] = (group.isRemote ? [group.chain.head] : []) + (group.areFollowUps ? [] : [group.chain.partner])
        for id in others { coordinator.tell(id, .release, items, group.view) }
    }
}
