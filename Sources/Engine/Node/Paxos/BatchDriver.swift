// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage

/// Runs updates that have the same table and replicas through a `BatchProposer`, one batch after the other.
final class BatchDriver<Update: PartitionUpdate>: @unchecked Sendable {  // Owner: the shard's executor.
    /// Fewer updates gain too little.
    private static var countMin: Int { 4 }
    /// A larger value goes alone.
    private static var valueSizeMax: Int { 16 << 10 }
    /// How long a prepare is waited for, in nanoseconds. The updates then go alone, and ask the spare too.
    private static var prepareTimeout: UInt64 { 500_000_000 }

    private let source: ShardUpdates<Update>
    private let coordinator: Coordinator
    private let view: ClusterView
    private let table: TableSchema
    private let partner: NodeID
    private let spare: NodeID
    /// The updates that have not been tried, and those that must go alone afterwards.
    private var waiting: ArraySlice<Int> = []
    private var alone: [Int] = []
    /// Whether the values are decided, and the client waits no longer for their second commit.
    private var missesWriteConcern: Bool = false

    private var proposer: BatchProposer = BatchProposer(count: 0)
    private var ballot: Ballot = Ballot(micros: 0, tag: 0)
    /// By position in the current batch.
    private var indices: [Int] = []
    private var prepares: [PaxosBatch.Item] = []
    private var decisions: [UpdateDecision<Update.Value>?] = []

    private init(_ source: ShardUpdates<Update>, _ coordinator: Coordinator, _ group: BatchChains.Group) {
        (self.source, self.coordinator, view, table) = (source, coordinator, group.view, group.table)
        (partner, spare, waiting) = (group.partner, group.spare, group.indices[...])
    }

    /// Starts the updates that can share their rounds, and returns the others.
    static func start(_ indices: ArraySlice<Int>, of source: ShardUpdates<Update>, _ coordinator: Coordinator) -> ArraySlice<Int> {
        let (shard, options): (Shard, UpdateOptions) = (source.shard, source.options)
        guard indices.count >= countMin, case let keyspace = source.updates[0].table.keyspace,
            shard.trackedKeyspaces[keyspace] == nil, options.queues, coordinator.refusal(shard) == nil
        else { return indices }
        var chains: BatchChains = BatchChains(coordinator, shard, options)
        var tokens: TokenSet = TokenSet(capacity: indices.count)
        for index in indices {
            let token: Token = source.updates[index].partition.withView { Key.token(of: $0) }
            // The updates of one partition must keep their order.
            guard !tokens.contains(token) else { return indices }
            tokens.insert(token)
            chains.add(index, at: token, of: source.updates[index].table)
        }
        let drivers: [BatchDriver] = chains.groups.map { BatchDriver(source, coordinator, $0) }
        var others: [Int] = chains.others
        // A batch does not show which replicas are the fastest.
        let now: Int64 = Int64(coordinator.node.environment.clock.monotonicNanoseconds() / 1000)
        if let first = drivers.first, shard.paxosStatistics.callsForRace(at: now) { others.append(first.waiting.removeFirst()) }
        for driver in drivers {
            let fits: Bool = driver.waiting.count >= countMin && !source.proxy.expectsLargeRows(in: driver.table, on: shard)
            if fits { driver.startBatch() } else { others += driver.waiting }
        }
        return others[...]
    }

    private var shard: Shard { source.shard }

    private func startBatch() {
        let environment: Environment = coordinator.node.environment
        guard !waiting.isEmpty, environment.clock.monotonicNanoseconds() < source.proxy.deadline else {
            return source.runAlone((alone + waiting).sorted()[...], coordinator)
        }
        (indices, prepares) = ([], [])
        var keys: MutationWriter = MutationWriter()
        while indices.count < PaxosBatch.countMax, let index = waiting.popFirst() {
            let partition: [UInt8] = source.updates[index].partition
            guard let rows = try? source.updates[index].rowKeys(),
                shard.paxosQueues.enterIfFree(TablePartition(table.storageID, partition))
            else {
                alone.append(index)
                continue
            }
            keys.removeAll()
            for row in rows {
                keys.begin(table: row.table.storageID)
                row.key.withView { keys.add(key: $0, value: .empty) }
            }
            indices.append(index)
            prepares.append(PaxosBatch.Item(partition: partition, payload: keys.bytes.array))
        }
        (proposer, decisions) = (BatchProposer(count: indices.count), Array(repeating: nil, count: indices.count))
        ballot = Ballot(micros: UInt64(max(environment.clock.microsecondsSinceEpoch(), 0)), tag: environment.random.next())
        proceed()
    }

    /// Decides on the own replica's rows, which count if the partner has the same. Returns whether there is a value to propose.
    private func decide(_ position: Int) -> Bool {
        guard !proposer.open.isEmpty else { return false }
        let timestamp: Int64 = coordinator.node.clock.limiting(Int64(ballot.micros))
        decisions[position] = try? source.updates[indices[position]].decide(.shard(shard), timestamp: timestamp)
        if !(1...Self.valueSizeMax).contains(decisions[position]?.mutation.count ?? 0) { decisions[position] = nil }
        return decisions[position] != nil
    }

    private func proceed() {
        guard let (round, isOwn) = proposer.next else { return startBatch() }
        let timeout: UInt64 = source.proxy.limit(round == .prepare ? Self.prepareTimeout : coordinator.options.writeTimeout)
        let batch: PaxosBatch = batch(round, timeout: timeout)
        guard isOwn else { return coordinator.send(batch, to: partner, view, owner: shard) { [self] in take($0) } }
        if round == .commit { commitAtSpare() }
        let limit: UInt64 = min(timeout, round == .commit ? source.options.commitTimeout ?? .max : .max)
        let decide: @Sendable (Int) -> Bool = { [self] in self.decide($0) }
        coordinator.runLocally(
            batch,
            view,
            owner: shard,
            timeout: limit,
            decide: round == .prepare ? decide : nil,
            onTimeout: { [self] in missesWriteConcern = limit < timeout },
            done: { [self] in take($0) }
        )
    }

    private func batch(_ round: PaxosBatch.Round, timeout: UInt64) -> PaxosBatch {
        let items: [PaxosBatch.Item] = proposer.open.map {
            round == .prepare
                ? prepares[$0] : PaxosBatch.Item(partition: prepares[$0].partition, payload: decisions[$0]?.mutation ?? [])
        }
        let isFenced: Bool = source.options.fencesIndexes && round != .commit && round != .unawaitedCommit
        return PaxosBatch(
            round,
            items,
            of: table.storageID,
            ballot: ballot,
            indexFence: isFenced ? table.nextIndexID : .max,
            timeout: timeout / 1000
        )
    }

    private func commitAtSpare() {
        let batch: PaxosBatch = batch(.unawaitedCommit, timeout: coordinator.options.writeTimeout)
        coordinator.send(batch, to: spare, view, owner: shard) { [coordinator, spare] votes in
            guard votes == nil else { return }
            for item in batch.items {
                coordinator.hints.keep(item.payload, for: spare, since: Int64(batch.ballot.micros / 1_000_000)) { _ in }
            }
        }
    }

    private func take(_ votes: [UInt64]?) {
        // A replica that has failed would hold up the next batch too.
        if votes == nil { alone += exchange(&waiting, with: []) }
        let (positions, outcome): ([Int], BatchProposer.Outcome) = proposer.take(votes)
        let ended: [Int] = positions.map { indices[$0] }
        for position in positions {
            if let next = shard.paxosQueues.leave(TablePartition(table.storageID, prepares[position].partition)) {
                shard.executor.execute(next)
            }
        }
        if outcome == .untouched {
            alone += ended
        } else if !ended.isEmpty {
            source.batch.finish(ended[...]) { offset in
                guard outcome == .applied || missesWriteConcern, let decision = decisions[positions[offset]] else {
                    return .failure(source.updates[ended[offset]].failure(.paxos(.unknown(received: 1, required: 2))))
                }
                let unconfirmed: ProxyError? = missesWriteConcern ? .paxos(.appliedUnconfirmed(received: 1, required: 2)) : nil
                return .success(UpdateResult(isApplied: true, value: decision.value, unconfirmed: unconfirmed, ballot: ballot))
            }
        }
        proceed()
    }
}
