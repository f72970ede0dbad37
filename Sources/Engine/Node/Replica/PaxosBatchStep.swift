// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage
import Synchronization

/// A replica's work for a `PaxosBatch`: one phase of Paxos, such as the prepare, for many partitions and with one answer.
///
/// The partitions belong to several shards, but the batch should cost only one sync. So each shard takes its items in *runs* of one
/// turn each (`BatchRun`), and `BatchRecord` puts their mutations into the log of one shard, the *logger*.
/// A run goes into its own shard's log instead if an earlier step of one of its partitions is not durable yet.
/// A *tracked* keyspace is one with transactions or change streams. There a promise also leaves an *open write*, for which snapshot
/// reads wait until it is released.
///
/// 1. A run is written in the turn that has planned it, so no other step changes its states in between.
/// 2. Each item is counted once, after its run is durable (but see `Own.isUnsynced`). The answer leaves with the last one.
///    If any run fails, so does the batch, though other runs may have taken effect.
/// 3. In a tracked keyspace, the node's clock covers the values before they are written. So a new snapshot includes any visible write.
///
/// Other writes wait while a new replica clears its range (`ClearingGate`). Batches need not, because a range with a pending replica
/// gets none (`PaxosRoute.allowsChain`).
final class PaxosBatchStep: Sendable {
    /// The terms of the coordinator's own replica. Its values need no check, and it saves a sync by promising only in `propose`.
    struct Own: Sendable {
        /// The shard that coordinates the batch.
        let logger: Shard
        /// Whether a commit of locks is answered as soon as the logger's next sync covers it (`PreparedHome`).
        var isUnsynced: Bool = false
        /// In the round `propose` of a tracked keyspace, the write that the coordinator has opened in memory on each shard.
        var opened: [(shard: Int, write: OpenWrites.Write)] = []
        /// In that round, the payloads are those of the prepare. This gets an item's index and the hash of its last commit and rows,
        /// in the turn in which they are read. Nil refuses it.
        var value: (@Sendable (Int, UInt64, Shard) -> [UInt8]?)?
    }

    typealias Completion = @Sendable (Result<PaxosVotes, RequestFailure>) -> Void

    private struct Tally {
        var answer: PaxosVotes
        var missingCount: Int
        /// That of the earliest item, so that it does not depend on which shard is faster.
        var failure: (index: Int, reason: RequestFailure)?
    }

    /// Runs are short, since one starts again when its blocks have come from the disk.
    static let runLength: Int = 64

    let batch: PaxosBatch
    let own: Own?
    private let terms: RequestTerms
    private let service: ReplicaService
    private let tally: Mutex<Tally>

    init(_ batch: PaxosBatch, _ terms: RequestTerms, _ service: ReplicaService, own: Own? = nil) {
        self.batch = batch
        self.terms = terms
        self.service = service
        self.own = own
        var answer = PaxosVotes(Array(repeating: .refused, count: batch.items.count))
        if batch.round == .read { answer.rows = [] }
        tally = Mutex(Tally(answer: answer, missingCount: batch.items.count))
    }

    var node: NodeContext { service.node }
    var isOwn: Bool { own != nil }

    /// On any thread. `done` is not called for a round without an answer, or for a request that has expired.
    func start(done: @escaping Completion) {
        let shares = batch.buffer.withView { bytes in
            node.shares(byTokensOf: batch.items.indices) { Key.token(of: bytes[batch.items[$0].key]) }
        }
        switch batch.round {
        case .confirm: shares.visit { [self] in PaxosStore.confirm($0.indices, of: batch, $0.shard, node) }
        case .release: shares.visit { [self] in release($0) }
        default:
            guard let time = batch.latestTimestamp else { return begin(shares, done) }
            node.clock.raise(to: time) { [self] failure in
                if let failure { return done(.failure(RequestFailure(.unknown, ProxyError.clock(failure).description))) }
                begin(shares, done)
            }
        }
    }

    private func release(_ share: ShardShare) {
        let writes = share.indices.lazy.map { [self] index in
            let item = batch.items[index]
            let entry = batch.buffer.withView { share.shard.paxos.entry(of: $0[item.key], in: item.storageID) }
            return (partition: entry.partition, ballots: item.isFinal ? item.ballot.andEarlier : item.ballot...item.ballot)
        }
        share.shard.openWrites.release(writes, share.shard, node)
    }

    private func begin(_ shares: [ShardShare], _ done: @escaping Completion) {
        (own?.logger ?? node.currentShard ?? shares[0].shard).run { [self] logger in
            guard !service.isExpired(terms) else { return }
            let writes = batch.round != .probe && !(isOwn && batch.round == .prepare)
            let record = writes ? BatchRecord(of: batch, shares, logger: logger, isUnsynced: own?.isUnsynced == true, node) : nil
            shares.visit { [self] in run($0.indices[...], on: $0.shard, record, done) }
            record?.endShare()
        }
    }

    /// Takes the remaining items of a shard, run by run.
    private func run(_ indices: ArraySlice<Int>, on shard: Shard, _ record: BatchRecord?, _ done: @escaping Completion) {
        shard.store.read { [self] () throws(RequestFailure) in
            if let failure = service.staleness(of: terms) { throw failure }
            return try BatchRun(planning: indices.prefix(Self.runLength), of: self, on: shard)
        } done: { [self] result in
            switch result {
            case .failure(let failure): count(indices, failure: failure, done)
            case .success(let run):
                write(run, record, done)
                let rest = indices.dropFirst(Self.runLength)
                guard !rest.isEmpty else { break }
                // Decisions may take long. Other runs follow at once, to share the sync.
                guard batch.round == .propose else { return self.run(rest, on: shard, record, done) }
                return shard.executor.yield { self.run(rest, on: shard, record, done) }
            }
            record?.endShare()
        }
    }

    private func write(_ run: BatchRun, _ record: BatchRecord?, _ done: @escaping Completion) {
        let shard = run.shard
        let output = run.takeOutput()
        tally.withLock { tally in
            for (index, vote) in zip(run.indices, run.votes) { tally.answer.votes[index] = vote }
            tally.answer.rows? += output.rows
        }
        if let (write, keyspace, partitions) = output.opened {
            shard.openWrites.open(write, inAll: partitions, of: keyspace, shard, node)
            shard.openWrites.noteRows(of: write, in: partitions, node)
        }
        guard !output.mutation.isEmpty, let record else {
            invariant(output.mutation.isEmpty, "invariant 1: a round that changes states has a record")
            guard batch.round == .accept else { return count(run.indices, failure: nil, done) }
            // A value is declined for good only once the rival's promise is durable.
            return shard.store.whenDurable { [self] in count(run.indices, failure: $0.map { RequestFailure($0) }, done) }
        }
        record.write(output.mutation, interim: output.interim, of: run) { [self] failure in
            // A commit of the round `conclude` is hidden until this sync, so a new owner may have copied the rows without it.
            let failure = failure ?? service.staleness(of: terms)
            if failure == nil, record.endsOnShards { run.noteCommits() }
            count(run.indices, failure: failure, done)
        }
    }

    /// Ends some items, and answers after the last. On any thread.
    private func count(_ indices: ArraySlice<Int>, failure: RequestFailure?, _ done: Completion) {
        let complete = tally.withLock { tally -> Tally? in
            if let failure, let index = indices.first, index < tally.failure?.index ?? .max { tally.failure = (index, failure) }
            tally.missingCount -= indices.count
            assert(tally.missingCount >= 0, "invariant 2: each item is counted once")
            return tally.missingCount == 0 ? tally : nil
        }
        guard var complete else { return }
        if let failure = complete.failure { return done(.failure(failure.reason)) }
        if batch.round.promises, batch.coordinator != nil, !isOwn { complete.answer.clock = node.clock.now() }
        done(.success(complete.answer))
    }
}
