// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage
import Synchronization

/// Makes what a replica's shards write for one `PaxosBatch` durable with one sync (docs/internals/storage.md).
///
/// Each shard has its own log, so a batch would cost a sync for each. Instead, each shard applies its mutation at once, and adds it as a
/// *part* to one shared record in the log of one shard, the *logger*. A *share* is the items of one shard.
///
/// 1. A step joins the record only if its partition's previous step is durable. Otherwise a crash could keep a promise, and lose the
///    commit that it has shown. Such a step goes into the shard's own log, behind the previous one.
/// 2. The record is logged once, after the logger and every share have ended. No part joins later.
/// 3. A commit of the round `conclude` stays hidden until it is durable, since only then is its value decided.
final class BatchRecord: Sendable {
    typealias Completion = @Sendable (RequestFailure?) -> Void

    private let round: PaxosBatch.Round
    /// The storage id of the table whose write latency the sync counts for.
    private let timed: UUID
    private let shares: [ShardShare]
    private let logger: Shard
    private let isUnsynced: Bool
    private let node: NodeContext
    /// Nil if each shard uses its own log.
    private let record: SharedRecord?
    private let joined: Mutex<[(run: BatchRun, part: SharedRecord.Part, done: Completion)]> = Mutex([])
    private let openShareCount: Atomic<Int>

    /// Call it on the logger's executor, and later `endShare` once for the logger and once for each share.
    ///
    /// - Parameter isUnsynced: whether a write is complete as soon as the logger's next sync covers it.
    init(of batch: PaxosBatch, _ shares: [ShardShare], logger: Shard, isUnsynced: Bool, _ node: NodeContext) {
        round = batch.round
        timed = round.commits ? batch.items[0].storageID : PaxosStore.table.storageID
        self.shares = shares
        self.logger = logger
        self.isUnsynced = isUnsynced
        self.node = node
        // Proposals yield between their runs, which would otherwise take a sync each.
        let hasTurns = batch.round == .propose && batch.items.count > PaxosBatchStep.runLength
        record = shares.count > 1 || shares[0].shard !== logger || hasTurns ? logger.store.beginSharedRecord() : nil
        openShareCount = Atomic(shares.count + 1)
    }

    /// Whether completions run on the shards of their writes. Otherwise they may run on the logger.
    var endsOnShards: Bool { round.commits && !isUnsynced }

    /// Writes the mutation of a run, in the turn that has planned it.
    ///
    /// - Parameter interim: what reads see until it is durable; nil for the mutation itself.
    func write(_ mutation: [UInt8], interim: [UInt8]?, of run: BatchRun, done: @escaping Completion) {
        invariant(openShareCount.load(ordering: .relaxed) > 0, "invariant 2: no part follows the record")
        assert((interim != nil) == (round == .conclude), "invariant 3: exactly the concluding commits are hidden")
        let shard = run.shard
        if let record,
            !run.entries.contains(where: { shard.paxos.hasUnsyncedStep($0) })
                || node.environment.planted.contains(.shareDependentStep),
            let part = shard.store.join(record, with: mutation, interim: interim)
        {
            _ = shard.paxos.noteWrite(of: run.entries, in: record)
            if interim == nil { run.publishStates() }
            return joined.withLock { $0.append((run, part, done)) }
        }
        let skipsSync = isUnsynced && shard === logger
        var timing: WriteTiming = skipsSync ? .unsynced : .prompt
        if let interim { timing = .hiddenUntilDurable(interim: interim) }
        if round == .unawaitedCommit, shard.store.syncsInGroups { timing = .unhurried }
        let number = shard.paxos.noteWrite(of: run.entries)
        mutation.withView { view in
            shard.store.writeInThisTurn(view, timing: timing) { error in
                if let error { return done(RequestFailure(error)) }
                if !skipsSync { shard.paxos.noteSync(of: number) }
                run.publishStates()
                shard.store.beforeTelling { done($0.map { RequestFailure($0) }) }
            }
        }
    }

    func endShare() {
        guard let record, openShareCount.subtract(1, ordering: .acquiringAndReleasing).newValue == 0 else { return }
        logger.run { [self] _ in
            let isHurried = !isUnsynced && round != .unawaitedCommit
            let isLogged = logger.store.append(record, timed: isHurried ? timed : nil, isHurried: isHurried) { [self] in
                end(record, $0)
            }
            // The second call of `end`, after the sync, then finds no writes.
            if isLogged, isUnsynced { end(record, nil) }
        }
    }

    private func end(_ record: SharedRecord, _ error: WriteError?) {
        let writes = joined.withLock { exchange(&$0, with: []) }
        guard endsOnShards else {
            for write in writes { write.done(error.map { RequestFailure($0) }) }
            return
        }
        shares.visit { [isHidden = round == .conclude] share in
            for (run, part, done) in writes where run.shard === share.shard {
                let failure = isHidden ? run.shard.store.reveal(part, of: record, after: error) : error
                if isHidden, failure == nil { run.publishStates() }
                done(failure.map { RequestFailure($0) })
            }
        }
    }
}
