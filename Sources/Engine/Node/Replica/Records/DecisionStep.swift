// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage

/// One step of a record after its votes: a decider's promise or acceptance, a voter's commit, or an acceptance with the commit.
///
/// 1. Rows are logged as one shared entry, and are visible only after its sync. So a replica never loses what it has shown or reported.
/// 2. An acceptance that decides the record is in the same entry as its first rows.
/// 3. The clock durably covers the record's timestamps before it is accepted or applied, so no later snapshot is earlier.
final class DecisionStep: @unchecked Sendable {  // Owner: the record's shard.
    private let record: HeldRecord
    private let shard: Shard
    private let node: NodeContext
    private let reply: Once<Result<RecordAnswer, RequestFailure>>
    /// The decider's next state, until it is logged.
    private var changed: RecordAcceptor?

    init(_ record: HeldRecord, _ shard: Shard, _ node: NodeContext, done: @escaping ReplicaService.RecordCompletion) {
        self.record = record
        self.shard = shard
        self.node = node
        reply = Once(done)
    }

    private var planted: PlantedBugs { node.environment.planted }

    func prepare(_ ballot: Ballot) {
        var state: RecordAcceptor = record.acceptor ?? RecordAcceptor()
        guard state.prepare(ballot) else { return end(.success(.decider(state))) }
        changed = state
        log(LogEntry(capacity: 0)) { [self, state] in end(.success(.decider(state))) }
    }

    func accept(_ decision: RecordDecision, under ballot: Ballot, concludes: Bool) {
        var state: RecordAcceptor = planted.contains(.acceptAfterPromise) ? RecordAcceptor() : record.acceptor ?? RecordAcceptor()
        guard state.accept(decision, under: ballot) else { return end(.success(.decider(state))) }
        // The coordinator takes its own acceptance for the proof that its vote is durable.
        let isOwn: Bool = ballot == RecordAcceptor.firstBallot && record.header.coordinator.uuid == node.hostID
        guard !isOwn || record.vote != nil || !record.header.voters.contains(record.header.coordinator) else {
            return end(.failure(.noVote))
        }
        changed = state
        if let vote = record.vote, vote.decision == nil, concludes || planted.contains(.applyBeforeDecided) && decision != .abort {
            return commit(decision)
        }
        raiseClock(to: decision) { [self, state] in
            log(takeUnloggedVote() ?? LogEntry(capacity: 0)) { [self] in end(.success(.decider(state))) }
        }
    }

    func commit(_ decision: RecordDecision) {
        guard let vote = record.vote else { return end(.failure(.noVote)) }
        guard vote.decision == nil else { return end(.success(.applied)) }
        raiseClock(to: decision) { [self] in
            if case let tracked = shard.tracking(ofAny: record.header.tables), !tracked.isEmpty {
                node.ownReplicas.noteReplacedVersions(of: record.header)
                node.ownReplicas.noteVoted(record.header, decision, in: tracked, now: node.environment.clock.monotonicNanoseconds())
            }
            apply(piece: 0, decision)
        }
    }

    private func raiseClock(to decision: RecordDecision, then next: @escaping @Sendable () -> Void) {
        guard decision.latest > 0, !planted.contains(.applyWithoutClock) else { return next() }
        node.clock.raise(to: decision.latest) { [self] failure in
            shard.run { [self] _ in
                if let failure { end(.failure(RequestFailure(.unknown, ProxyError.clock(failure).description))) } else { next() }
            }
        }
    }

    private func takeUnloggedVote() -> LogEntry? { planted.contains(.decideBeforeOwnVote) ? nil : record.vote?.unlogged.take() }

    private func apply(piece: Int, _ decision: RecordDecision) {
        guard let mutations = record.vote?.mutations else { invariantFailure("a vote stays during its own step") }
        guard piece < mutations.count else { return unlatch(decision) }
        let entry: LogEntry = takeUnloggedVote() ?? LogEntry(capacity: mutations[piece].count)
        var chunks: [Range<Int>] = Array(repeating: 0..<0, count: node.shards.count)
        var timed: TableSchema?
        let shares: [ShardShare] = mutations[piece].withView { mutation in
            var rows: RecordRows = RecordRows(mutation, of: record.header, decision, on: shard)
            let shares: [ShardShare] = node.shares(byTokensOf: rows.indices) { rows.token(at: $0) }
            for share in shares {
                let start: Int = entry.writer.bytes.count
                rows.append(share.indices, to: &entry.writer)
                chunks[share.shard.index] = start..<entry.writer.bytes.count
            }
            timed = rows.indices.first.flatMap { shard.store.table(storageID: rows.storageID(at: $0))?.schema }
            return shares
        }
        for tracked in shard.tracking(ofAny: record.header.tables) {
            for share in shares { node.writeTimes.note(entry.writer.bytes.view[chunks[share.shard.index]], in: tracked) }
        }
        guard !entry.writer.isEmpty || changed != nil else { return apply(piece: piece + 1, decision) }
        entry.addUse()
        log(entry, timed: timed ?? RecordStore.table) { [self, chunks] in
            let applied: Countdown<Never> = Countdown(shares.count + 1) { [self] _ in
                shard.run { [self] _ in
                    entry.endUse()
                    apply(piece: piece + 1, decision)
                }
            }
            if record.header.isTransaction { node.commitGate.note(record.header.tables, on: node) }
            shares.visit { share in
                guard let segment = entry.segment else { invariantFailure("rows are applied without a record in the log") }
                share.shard.store.applyShared(entry.writer.bytes.view[chunks[share.shard.index]], from: segment)
                applied.finish()
            }
            applied.finish()
        }
    }

    private func unlatch(_ decision: RecordDecision) {
        guard var vote = record.vote.take() else { invariantFailure("a vote stays during its own step") }
        shard.records.noteOutcome(of: vote)
        let latched: HeldRecord.Vote = vote
        node.writeTimes.release(exchange(&vote.writeSlots, with: []))
        vote.latches = []
        vote.decision = decision
        record.vote = vote
        ShardRecords.unlatch(latched, node) { [self] in
            shard.run { [self] _ in
                if planted.contains(.releaseAtApply) { shard.records.dropVote(of: record, shard, node) }
                end(.success(.applied))
            }
        }
    }

    /// Logs an entry together with the decider's next state. The state counts from now on, since the log may have it after a failure too.
    private func log(_ entry: LogEntry, timed: TableSchema = RecordStore.table, then next: @escaping @Sendable () -> Void) {
        let state: RecordAcceptor? = changed.take()
        let row: HeldRecord.Row? = state.map { record.add(.decider($0), to: entry, node) }
        shard.records.log(entry, of: record, timed: timed, shard) { [self] failure, isInDoubt in
            isInDoubt ? reply.call(.failure(failure)) : end(.failure(failure))
        } synced: {
            next()
        }
        guard entry.segment != nil, let state, let row else { return }
        record.acceptor = state
        record.acceptorRows.append(row)
    }

    private func end(_ result: Result<RecordAnswer, RequestFailure>) {
        shard.records.endStep(of: record)
        reply.call(result)
    }
}
