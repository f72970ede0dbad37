// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage

/// The records that one shard holds. It logs and deletes their rows, and has the overdue ones resolved.
final class ShardRecords: @unchecked Sendable {  // Owner: the shard's executor.
    /// In nanoseconds: between two sweeps, the age from which a small record's coordinator is asked about it, and the age from which
    /// its rows are put into their table.
    private static let sweepInterval: UInt64 = 50_000_000
    static let patience: UInt64 = 150_000_000
    private static let loggedTimeMax: UInt64 = 1_000_000_000
    private static let resolutionsMax: Int = 64
    private static let latchesPerTurn: Int = 2048

    @ShardOwned private(set) var held: [RecordID: HeldRecord] = [:]
    /// The votes since the start that are neither applied nor dropped.
    @ShardOwned private var undecidedCount: Int = 0
    /// The deletions of rows that are only in the log. They join its next entry.
    private var deletions: MutationWriter = MutationWriter(capacity: 0)
    /// The latches on this shard of the votes from before the start. Several may have had one, since deletions of votes can be lost.
    @ShardOwned private var recoveredLatches: [(holder: Latches.Holder, names: [Latches.Name])] = []
    @ShardOwned private var isSweeping: Bool = false
    @ShardOwned private var isStopped: Bool = false
    @ShardOwned private var resolutionCount: Int = 0

    /// Finds or makes what the shard holds of a record.
    func record(_ header: RecordHeader, _ shard: Shard, _ node: NodeContext) -> HeldRecord {
        if let known = held[header.id] { return known }
        let record: HeldRecord = HeldRecord(header, since: node.environment.clock.monotonicNanoseconds())
        record.dueTime = record.since + Self.patience
        held[header.id] = record
        sweepLater(shard, node)
        return record
    }

    func endStep(of record: HeldRecord) {
        record.endStep()
        if record.isEmpty, held[record.header.id] === record { held[record.header.id] = nil }
    }

    // MARK: Rows

    /// Logs an entry as the running step of a record. It may use the disk's reserve, since a record that cannot end keeps its latches.
    ///
    /// - Parameters:
    ///   - failed: gets whether the log may have the entry all the same. `synced` then follows if a later try succeeds.
    ///   - timed: the table whose write latency it counts for.
    func log(
        _ entry: LogEntry,
        of record: HeldRecord,
        timed: TableSchema = RecordStore.table,
        _ shard: Shard,
        failed: @escaping @Sendable (RequestFailure, _ isInDoubt: Bool) -> Void,
        synced: @escaping @Sendable () -> Void
    ) {
        let end: Int = entry.writer.bytes.count
        entry.writer.bytes.append(deletions.bytes.view)
        entry.segment = shard.store.appendShared(entry.writer.bytes.view, of: entry, timed: timed, siblingCount: undecidedCount) {
            [self] error in
            if let error {
                record.noteDoubt(RequestFailure(error))
                return failed(RequestFailure(error), true)
            }
            if isStopped { store(record, shard) }
            synced()
        }
        guard entry.segment == nil else { return deletions.removeAll() }
        entry.writer.bytes.truncate(to: end)
        failed(RequestFailure(shard.store.isDiskFull ? .diskFull : .unknown, "the commit log takes no writes"), false)
    }

    /// Puts the rows of a record into their table, so that the log can delete their segments.
    private func store(_ record: HeldRecord, _ shard: Shard) {
        func store(_ rows: inout [HeldRecord.Row]) {
            for index in rows.indices {
                guard let (entry, range) = rows[index].place, let segment = entry.segment else { continue }
                shard.store.applyShared(entry.writer.bytes.view[range], from: segment)
                rows[index].place = nil
                entry.endUse()
            }
        }
        if var vote = record.vote.take() {
            store(&vote.rows)
            record.vote = vote
        }
        store(&record.acceptorRows)
    }

    /// A crash may lose the deletions, but only together with all that this shard has logged later.
    func delete(_ rows: [HeldRecord.Row], _ shard: Shard, _ node: NodeContext) {
        let now: Int64 = node.environment.clock.secondsSinceEpoch()
        for row in rows {
            if row.place.map({ $0.entry.segment != nil }) != false {
                RecordStore.appendDeletion(of: row.key, now: now, to: &deletions)
            }
            row.place?.entry.endUse()
        }
        if isStopped || rows.contains(where: { $0.place == nil }) { writeDeletions(shard) } else { sweepLater(shard, node) }
    }

    /// Logs the waiting deletions without a sync, and applies them. Returns false if the store refuses.
    @discardableResult
    func writeDeletions(_ shard: Shard) -> Bool {
        guard !deletions.isEmpty else { return true }
        let isWritten: Collected<Bool> = Collected(false)
        shard.store.writeInThisTurn(deletions.bytes.view, usesReserve: true, timing: .unsynced) { error in
            isWritten.change { $0 = error == nil }
        }
        if isWritten.value { deletions.removeAll() }
        return isWritten.value
    }

    /// Call it before the store is drained or closed, which waits for the log's segments.
    func stop(_ shard: Shard) {
        isStopped = true
        for record in held.values.sorted(by: { $0.header.id < $1.header.id }) { store(record, shard) }
        writeDeletions(shard)
    }

    // MARK: Votes

    func beginVote(of record: HeldRecord, by holder: Latches.Holder) {
        record.vote = HeldRecord.Vote(holder: holder, isRecovered: false)
        undecidedCount += 1
    }

    /// Call it once for a vote, before it gets its decision or is dropped.
    func noteOutcome(of vote: HeldRecord.Vote) {
        if !vote.isRecovered, vote.decision == nil { undecidedCount -= 1 }
        assert(undecidedCount >= 0, "a vote has had two outcomes")
    }

    /// Ends a vote that is applied or will never be.
    func dropVote(of record: HeldRecord, _ shard: Shard, _ node: NodeContext) {
        guard let vote = record.vote.take() else { return }
        noteOutcome(of: vote)
        delete(vote.rows, shard, node)
        node.writeTimes.release(vote.writeSlots)
        Self.unlatch(vote, node) { node.commits.end(vote.holder.number) }
    }

    /// Releases a vote's latches on all shards, and calls back on any.
    static func unlatch(_ vote: HeldRecord.Vote, _ node: NodeContext, done: @escaping @Sendable () -> Void) {
        let (names, holder, isRecovered): ([Latches.Name], Latches.Holder, Bool) = (vote.latches, vote.holder, vote.isRecovered)
        guard !names.isEmpty else { return done() }
        let shares: [ShardShare] = node.shares(byTokensOf: names.indices) { names[$0].token }
        let ended: Countdown<Never> = Countdown(shares.count) { _ in done() }
        @Sendable func release(_ indices: ArraySlice<Int>, on shard: Shard) {
            for index in indices.prefix(latchesPerTurn) { shard.latches.release(names[index], of: holder) }
            if isRecovered { shard.records.passOnLatches(of: holder, shard) }
            guard indices.count > latchesPerTurn else { return ended.finish() }
            shard.executor.yield { release(indices.dropFirst(latchesPerTurn), on: shard) }
        }
        shares.visit { release($0.indices[...], on: $0.shard) }
    }

    func recoverLatches(_ names: [Latches.Name], for holder: Latches.Holder, _ shard: Shard) {
        recoveredLatches.append((holder, names))
        for name in names { _ = shard.latches.take(name, for: holder) }
    }

    private func passOnLatches(of ended: Latches.Holder, _ shard: Shard) {
        recoveredLatches.removeAll { $0.holder == ended }
        for (holder, names) in recoveredLatches {
            for name in names { _ = shard.latches.take(name, for: holder) }
        }
    }

    // MARK: Sweeps

    private func sweepLater(_ shard: Shard, _ node: NodeContext) {
        guard !isSweeping, !isStopped else { return }
        isSweeping = true
        // The voters of a record should not all resolve it at once.
        shard.executor.schedule(after: Self.sweepInterval + node.environment.random.next() % Self.sweepInterval) { [self] in
            isSweeping = false
            guard !isStopped else { return }
            sweep(shard, node)
            if !held.isEmpty || !deletions.isEmpty { sweepLater(shard, node) }
        }
    }

    func sweep(_ shard: Shard, _ node: NodeContext) {
        writeDeletions(shard)
        let now: UInt64 = node.environment.clock.monotonicNanoseconds()
        for record in held.values.filter({ $0.dueTime <= now || $0.hasLoggedRows }).sorted(by: { $0.header.id < $1.header.id }) {
            if record.since + Self.loggedTimeMax <= now { store(record, shard) }
            guard record.dueTime <= now, !record.isResolving, !record.isInStep, resolutionCount < Self.resolutionsMax,
                !node.transactions.isStopped
            else { continue }
            record.isResolving = true
            resolutionCount += 1
            Task(executorPreference: shard.executor) { [self] in
                await node.resolve(record, on: shard)
                shard.run { [self] _ in
                    record.isResolving = false
                    resolutionCount -= 1
                }
            }
        }
    }
}

extension HeldRecord {
    fileprivate var hasLoggedRows: Bool { acceptorRows.last?.place != nil || vote?.rows.last?.place != nil }
}
