// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage

/// A replica's work for a `PaxosBatch`. A run of items takes one turn of their shard, and one log record.
final class PaxosBatchStep: Sendable {
    private typealias Vote = Result<UInt64, RequestFailure>

    /// What a run writes and answers.
    private struct Plan: ~Copyable {
        var votes: [UInt64] = []
        var states: MutationWriter
        var interim: MutationWriter
        /// The decided values, which the states follow in the end.
        var record: [UInt8] = []
        var row: ByteWriter = ByteWriter(capacity: 1024)
    }

    /// A run starts again when its blocks have come from the disk.
    private static let runLength: Int = 64

    private let batch: PaxosBatch
    private let terms: RequestTerms
    private let service: ReplicaService
    /// Whether this node has made the values, which then need no check.
    private let isOwn: Bool
    private let decide: (@Sendable (Int) -> Bool)?

    /// - Parameter decide: for the coordinator's own prepare, which is answered before its sync. It is called in the turn in which
    ///   an item's rows are read, and tells whether to promise.
    init(
        _ batch: PaxosBatch,
        _ terms: RequestTerms,
        _ service: ReplicaService,
        isOwn: Bool = false,
        decide: (@Sendable (Int) -> Bool)? = nil
    ) {
        (self.batch, self.terms, self.service, self.isOwn, self.decide) = (batch, terms, service, isOwn, decide)
    }

    /// On any thread.
    func start(done: @escaping @Sendable (Result<PaxosVotes, RequestFailure>) -> Void) {
        let votes: ShardedBatch<Vote> = ShardedBatch(count: batch.items.count) { votes in
            done(
                Result { () throws(RequestFailure) in PaxosVotes(try votes.map { (vote) throws(RequestFailure) in try vote.get() })
                }
            )
        }
        votes.start(on: service.node, keyAt: { batch.items[$0].partition }) { [self] in run($0[...], on: $1, $2) }
    }

    private func run(_ indices: ArraySlice<Int>, on shard: Shard, _ votes: ShardedBatch<Vote>) {
        guard !service.isExpired(terms) else { return }
        let (own, rest): (ArraySlice<Int>, ArraySlice<Int>) = (indices.prefix(Self.runLength), indices.dropFirst(Self.runLength))
        shard.store.read { [self] () throws(RequestFailure) in
            try plan(own, on: shard)
        } done: { [self] result in
            switch result {
            case .failure(let failure): votes.finish(indices) { _ in .failure(failure) }
            case .success(let (cast, mutation, timing)):
                write(mutation, timing, on: shard) { [batch] failure in
                    for (index, vote) in zip(own, cast) where failure == nil && batch.round.commits && vote != 0 {
                        shard.openPromises.noteCommit(
                            batch.ballot,
                            in: TablePartition(batch.storageID, batch.items[index].partition)
                        )
                    }
                    votes.finish(own) { offset in failure.map { .failure($0) } ?? .success(cast[offset]) }
                }
                guard !rest.isEmpty else { return }
                // Decisions may take long. Other runs follow at once, to share the sync.
                if decide == nil { run(rest, on: shard, votes) } else { shard.executor.yield { self.run(rest, on: shard, votes) } }
            }
        }
    }

    private func write(
        _ mutation: [UInt8],
        _ timing: WriteTiming,
        on shard: Shard,
        done: @escaping @Sendable (RequestFailure?) -> Void
    ) {
        guard !mutation.isEmpty else { return done(nil) }
        mutation.withView { view in
            shard.store.write(view, atOnce: true, timing: timing) { [self] error in
                // A hidden commit has become visible only now, so a new owner may have copied the rows without it.
                if let failure = error.map({ RequestFailure($0) }) ?? service.staleness(of: terms) { return done(failure) }
                shard.store.beforeTelling { done($0.map { RequestFailure($0) }) }
            }
        }
    }

    private func plan(_ indices: ArraySlice<Int>, on shard: Shard) throws(RequestFailure) -> ([UInt64], [UInt8], WriteTiming) {
        if let failure = service.staleness(of: terms) { throw failure }
        let table: TableSchema = try shard.paxosTable(batch.storageID, fence: batch.indexFence)
        // A replica of a tracked keyspace would have to raise its clock. The coordinator tries again, or keeps a hint.
        guard shard.tracking(of: table) == nil else { throw .untracked }
        guard table.collection != nil, shard.store.syncsInGroups || batch.round == .unawaitedCommit else {
            throw RequestFailure(.unknown, "batched rounds need a collection and commitlog_sync: group")
        }
        guard let rows = shard.store.table(storageID: batch.storageID),
            let states = shard.store.table(storageID: PaxosStore.table.storageID)
        else { throw .unknownTable(batch.storageID) }
        prefetch(indices, rows: rows, states: states)
        let now: Int64 = service.node.environment.clock.secondsSinceEpoch()
        let suffix: [UInt8] = batch.round == .probe ? [Key.clustered, Key.endRow] : PaxosStore.key([], batch.storageID)
        var (key, failure): ([UInt8], RequestFailure?) = ([], nil)
        let size: Int = indices.reduce(0) { $0 + batch.items[$1].payload.count + 192 }
        var plan: Plan = Plan(
            states: MutationWriter(capacity: size),
            interim: MutationWriter(capacity: batch.round == .conclude ? size : 0)
        )
        if batch.round.commits { plan.record.reserveCapacity(2 * size) }
        plan.states.begin(table: PaxosStore.table.storageID)
        plan.interim.begin(table: PaxosStore.table.storageID)
        for index in indices {
            if !isOwn, batch.round != .prepare, let refusal = ReplicaService.refusal(of: batch.items[index].payload, on: shard) {
                throw refusal
            }
            key.removeAll(keepingCapacity: true)
            key += batch.items[index].partition
            key += suffix
            // It goes on after a read that must wait for the disk, so that the blocks are read together.
            do throws(StorageError) {
                let length: Int = key.count - suffix.count
                guard batch.round != .probe else {
                    plan.votes.append(
                        try key.withView { (key) throws(StorageError) in try rows.get(key, partitionLength: length) == nil ? 1 : 0 }
                    )
                    continue
                }
                let stored: PaxosState = try PaxosStore.read(key, partitionLength: length, in: states, now: now)
                let vote: UInt64 = try vote(on: index, stored, at: key, of: table, now: now, shard, &plan)
                plan.votes.append(vote)
            } catch {
                failure = failure ?? RequestFailure(error)
            }
        }
        if let failure { throw failure }
        plan.states.dropEmptyGroup()
        if !plan.states.isEmpty { shard.openPromises.noteState(of: batch.storageID) }
        plan.record.append(contentsOf: plan.states.bytes.view.buffer)
        let timing: WriteTiming =
            switch batch.round {
            case .prepare where decide != nil: .unsynced
            case .conclude: .hiddenUntilDurable(interim: plan.interim.bytes.array)
            case .unawaitedCommit where shard.store.syncsInGroups: .unhurried
            default: .prompt
            }
        return (plan.votes, plan.record, timing)
    }

    /// The items are all over the memtables, so their cache misses must overlap.
    private func prefetch(_ indices: ArraySlice<Int>, rows: TableStore, states: TableStore) {
        let round: PaxosBatch.Round = batch.round
        for index in indices {
            batch.items[index].partition.withView { key in
                if round != .probe { states.prefetch(key) }
                if round != .propose, round != .conclude { rows.prefetch(new: key, forWrite: round.commits) }
            }
        }
    }

    /// Takes the step of one item. A repeated prepare or proposal changes no state, and is refused.
    private func vote(
        on index: Int,
        _ stored: PaxosState,
        at key: [UInt8],
        of table: TableSchema,
        now: Int64,
        _ shard: Shard,
        _ plan: inout Plan
    ) throws(StorageError) -> UInt64 {
        let item: PaxosBatch.Item = batch.items[index]
        var stored: PaxosState = stored
        // Nobody inquires about the values of a batch, but its promise vouches for the last commit.
        if batch.round == .prepare, let commit = stored.committed { shard.recentProposals.note(commit) }
        let (floor, lifetime): (UInt64, Int64) = (PaxosStore.floor(of: table, now: now), PaxosStore.lifetime(of: table))
        let proposal: PaxosVote = PaxosVote(ballot: batch.ballot, value: PaxosValue(origin: batch.ballot, bytes: item.payload))
        func add(_ state: PaxosState, to writer: inout MutationWriter, _ row: inout ByteWriter) {
            row.removeAll()
            PaxosStore.append(state, after: stored, lifetime: lifetime, now: now, to: &row)
            key.withView { writer.add(key: $0, value: row.view) }
        }
        var state: PaxosState = stored
        switch batch.round {
        case .prepare:
            guard stored.accepted == nil,
                let next = PaxosAcceptor.prepare(batch.ballot, isRead: false, state: stored, floor: floor).state,
                let digest = try digest(ofRows: item, after: stored.committed?.ballot, on: shard), decide?(index) != false
            else { return 0 }
            add(next, to: &plan.states, &plan.row)
            shard.openPromises.note(next, of: TablePartition(batch.storageID, item.partition))
            return digest
        case .propose, .conclude:
            guard let next = PaxosAcceptor.propose(proposal, state: stored, floor: floor).state else { return 0 }
            guard batch.round == .conclude else {
                add(next, to: &plan.states, &plan.row)
                return 1
            }
            add(next, to: &plan.interim, &plan.row)
            (state, stored.accepted) = (next, proposal)
        case .commit, .unawaitedCommit: break
        case .probe: invariantFailure("a probe has reached the state of Paxos")
        }
        if let next = PaxosAcceptor.commit(proposal, state: state).state { add(next, to: &plan.states, &plan.row) }
        plan.record += item.payload
        return 1
    }

    /// Never 0; nil if the rows are not of the item's partition, or of no table here.
    private func digest(ofRows item: PaxosBatch.Item, after commit: Ballot?, on shard: Shard) throws(StorageError) -> UInt64? {
        try item.payload.withView { (view) throws(StorageError) in
            var (reader, digest): (MutationReader, UInt64) = (MutationReader(view), commit.map { $0.micros ^ $0.tag } ?? 0)
            while let group = try? reader.nextGroup() {
                guard group.count == 1, let table = shard.store.table(storageID: group.storageID),
                    let key = try? reader.nextEntry().key,
                    key.count > item.partition.count, item.partition.withView({ key.hasPrefix($0) })
                else { return nil }
                digest = Checksum.xxh3(try table.get(key, partitionLength: item.partition.count) ?? .empty, seed: digest)
            }
            return max(digest, 1)
        }
    }
}

extension PaxosBatch.Round {
    fileprivate var commits: Bool { self == .conclude || self == .commit || self == .unawaitedCommit }
}
