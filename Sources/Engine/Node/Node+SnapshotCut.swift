// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Model
package import Storage

/// One try of `tholos admin snapshot` (docs/internals/documents.md). Nodes send it to each other as JSON, so its names stay.
package struct SnapshotAttempt: Codable, Sendable {
    /// All nodes end one phase before any begins the next.
    package enum Phase: String, Codable, Sendable {
        case hold, cut, confirm, release
    }

    /// A repetition replaces the earlier snapshot, and holds commits back until the files are linked.
    package let isRepetition: Bool
    /// The id of its hold on all nodes; nil unless that has lasted until all had made their cuts.
    package var hold: UInt64?

    package init(isRepetition: Bool) { self.isRepetition = isRepetition }
}

/// The rotation of some tables' memtables on all shards, which decides what their snapshot holds.
struct SnapshotCut: Sendable {
    /// A table on one shard, just before its rotation.
    fileprivate struct Start: Sendable {
        let storageID: UUID
        let table: TableStore
        let memtableCount: Int
        let hasLatches: Bool
        let hasLocks: Bool
    }

    /// In microseconds since 1970.
    fileprivate let time: Int64
    fileprivate let activities: [UUID: CommitGate.Activity]
    fileprivate let flushes: Countdown<StorageError>
    fileprivate let flushWaiter: Collected<(@Sendable (StorageError?) -> Void)?>
    fileprivate var starts: [UUID: [Start]] = [:]
    /// The tables to which a transaction was committing, and those that were written to in any way.
    fileprivate var torn: Set<UUID> = []
    fileprivate var written: Set<UUID> = []
}

extension Node {
    /// How long a cut waits for the locks of earlier transactions, and how often it looks, in nanoseconds.
    private static let lockWaitMax: UInt64 = 2_000_000_000
    private static let pollInterval: UInt64 = 1_000_000
    /// A cut that nobody has used after so many nanoseconds is that of a command that has failed.
    private static let cutLifetime: UInt64 = 60_000_000_000

    /// The storage ids of the tables that transactions can write. Capped collections use groups only for plain writes.
    private func transactionTables(among tables: [Snapshots.Table]) -> Set<UUID> {
        Set(tables.lazy.filter { !$0.schema.isCapped }.map(\.schema.storageID))
    }

    /// This node's part in one phase of a snapshot of the whole cluster. Returns whether its hold has lasted so far.
    package func prepareSnapshot(of tables: [Snapshots.Table], _ phase: SnapshotAttempt.Phase, hold id: UInt64) async -> Bool {
        switch phase {
        case .hold: _ = await completion { holdCommits(to: tables, id: id, done: $0) }
        case .cut:
            let cut: SnapshotCut = await completion { makeCut(of: tables, isRequested: true, done: $0) }
            pendingCuts.change { $0[id] = cut }
            shards[0].executor.schedule(after: Self.cutLifetime) { [pendingCuts] in pendingCuts.change { $0[id] = nil } }
        case .confirm, .release: break
        }
        defer { if phase == .release { commitGate.release(id) } }
        return commitGate.holds(transactionTables(among: tables), id: id, now: environment.clock.monotonicNanoseconds())
    }

    /// Flushes tables between two transactions if it can, and calls `link` on a reading thread with what their snapshots must record.
    ///
    /// - Parameter attempt: nil for a snapshot that the node takes by itself, and cannot repeat.
    func flush(
        forSnapshotOf tables: [Snapshots.Table],
        attempt: SnapshotAttempt?,
        link: @escaping @Sendable (Result<[Snapshots.Table], StorageError>) -> Void
    ) {
        let finish: @Sendable (SnapshotCut, _ ownHold: UInt64?) -> Void = { [self] cut, ownHold in
            let isShared: Bool = ownHold == nil || proxy.isAlone
            cut.flushWaiter.change {
                $0 = { [self] error in
                    cut.flushWaiter.change { $0 = nil }
                    environment.reading.execute { [self] in
                        defer { ownHold.map(commitGate.release) }
                        link(error.map { .failure($0) } ?? .success(tables.map { marking($0, after: cut, isShared: isShared) }))
                    }
                }
            }
            cut.flushes.finish()
        }
        var prepared: SnapshotCut?
        if let id = attempt?.hold { pendingCuts.change { prepared = $0.removeValue(forKey: id) } }
        // A table may have been created or truncated since.
        if let prepared, tables.allSatisfy({ prepared.starts[$0.schema.storageID] != nil }) { return finish(prepared, nil) }
        // Other nodes may have dropped the tables already, so that the running commits cannot end.
        if attempt == nil, !proxy.isAlone { return makeCut(of: tables, isRequested: false) { finish($0, nil) } }
        holdCommits(to: tables, id: nil) { [self] hold in
            makeCut(of: tables, isRequested: attempt != nil) { [self] cut in
                if attempt?.isRepetition == false { commitGate.release(hold) }
                finish(cut, hold)
            }
        }
    }

    /// Calls back with the hold's id when the running commits to the tables have ended, or the hold has.
    private func holdCommits(to tables: [Snapshots.Table], id: UInt64?, done: @escaping @Sendable (UInt64) -> Void) {
        let ids: Set<UUID> = transactionTables(among: tables)
        let hold: UInt64 = commitGate.hold(ids, id: id, now: environment.clock.monotonicNanoseconds())
        @Sendable func look() {
            let isHeld: Bool = commitGate.holds(ids, id: hold, now: environment.clock.monotonicNanoseconds())
            guard isHeld, !commitGate.committing(among: ids).isEmpty else { return done(hold) }
            shards[0].executor.schedule(after: Self.pollInterval) { look() }
        }
        look()
    }

    /// For each table, the clock up to which an open write may be a lock. An open write does not say whether it is one.
    ///
    /// - Parameter isRequested: whether the writes from before the start count. Those of a table whose drop was missed never end.
    private func lockClocks(of ids: Set<UUID>, isRequested: Bool) -> [UUID: Int64] {
        let tracked: Set<String> = Set(TrackedKeyspace.all(in: schema).keys)
        return ids.reduce(into: [:]) { clocks, id in
            let activity: CommitGate.Activity = commitGate.activity(of: id)
            let mayHaveEarlier: Bool = isRequested && schema.table(storageID: id).map { tracked.contains($0.keyspace) } == true
            if activity.count > 0 || mayHaveEarlier { clocks[id] = activity.clock }
        }
    }

    /// Waits for the locks and votes that this replica has now, since it may apply a transaction after its coordinator has answered.
    private func makeCut(of tables: [Snapshots.Table], isRequested: Bool, done: @escaping @Sendable (SnapshotCut) -> Void) {
        let clocks: [UUID: Int64] = lockClocks(of: transactionTables(among: tables), isRequested: isRequested)
        guard !clocks.isEmpty else { return rotate(tables, isRequested: isRequested, done: done) }
        let deadline: UInt64 = environment.clock.monotonicNanoseconds() + Self.lockWaitMax
        let (ids, lastVote): (Set<UUID>, UInt64) = (Set(clocks.keys), commits.lastNumber)
        @Sendable func look(pause: UInt64) {
            mapShards { shard in
                shard.openWrites.tables(openUpTo: clocks, orBeforeStart: isRequested).isEmpty
            } done: { [self] areFree in
                guard areFree.contains(false) || !ids.isDisjoint(with: commits.transactionTables(upTo: lastVote)),
                    environment.clock.monotonicNanoseconds() < deadline
                else {
                    return rotate(tables, isRequested: isRequested, done: done)
                }
                shards[0].executor.schedule(after: pause) { look(pause: pause + Self.pollInterval) }
            }
        }
        look(pause: Self.pollInterval)
    }

    private func rotate(_ tables: [Snapshots.Table], isRequested: Bool, done: @escaping @Sendable (SnapshotCut) -> Void) {
        let ids: [UUID] = tables.map(\.schema.storageID)
        let guarded: Set<UUID> = transactionTables(among: tables)
        let waiter: Collected<(@Sendable (StorageError?) -> Void)?> = Collected(nil)
        let begun: SnapshotCut = SnapshotCut(
            time: environment.clock.microsecondsSinceEpoch(),
            activities: Dictionary(uniqueKeysWithValues: guarded.map { ($0, commitGate.activity(of: $0)) }),
            flushes: Countdown(shards.count * ids.count + 1) { waiter.value?($0) },
            flushWaiter: waiter,
            torn: commitGate.committing(among: guarded).union(guarded.intersection(commits.transactionTables()))
        )
        let clocks: [UUID: Int64] = lockClocks(of: guarded, isRequested: isRequested)
        mapShards { [self] shard -> [SnapshotCut.Start] in
            let locked: Set<UUID> = shard.openWrites.tables(openUpTo: clocks, orBeforeStart: isRequested)
            return ids.compactMap { id in
                guard let table = shard.store.table(storageID: id) else {
                    begun.flushes.finish()
                    return nil
                }
                defer { shard.store.flush(table) { [self] in begun.flushes.finish(schema.table(storageID: id) == nil ? nil : $0) } }
                return SnapshotCut.Start(
                    storageID: id,
                    table: table,
                    memtableCount: table.memtableCount,
                    hasLatches: shard.latches.coversAnyPartition(of: id),
                    hasLocks: locked.contains(id)
                )
            }
        } done: { [self] starts in
            mapShards { shard in
                starts[shard.index].filter { $0.hasLatches || $0.table.memtableCount != $0.memtableCount }.map(\.storageID)
            } done: { [self] written in
                var cut: SnapshotCut = begun
                cut.starts = Dictionary(grouping: starts.joined(), by: \.storageID)
                cut.written = Set(written.joined())
                cut.torn.formUnion(starts.joined().filter(\.hasLocks).map(\.storageID))
                cut.torn.formUnion(guarded.filter { commitGate.activity(of: $0) != cut.activities[$0] })
                done(cut)
            }
        }
    }

    /// - Parameter isShared: whether the cut is that of all nodes.
    private func marking(_ table: Snapshots.Table, after cut: SnapshotCut, isShared: Bool) -> Snapshots.Table {
        let id: UUID = table.schema.storageID
        var table: Snapshots.Table = table
        table.time = cut.time
        // The node has forgotten the transactions from before its start.
        let earlierTime: Int64? = TrackedKeyspace.all(in: schema)[table.schema.keyspace] == nil ? nil : startTime
        table.marks = { [commitGate, hasShards = shards.count > 1] in
            // Another flush may add the later writes of one shard before the files are linked.
            let hasLaterRows: Bool = cut.starts[id]?.contains { $0.table.rotationCount > $0.memtableCount } == true
            var marks: SnapshotMarks = SnapshotMarks(isBusy: hasShards && (hasLaterRows || cut.written.contains(id)))
            guard let activity = cut.activities[id] else { return marks }
            if cut.torn.contains(id) || hasLaterRows && commitGate.activity(of: id) != activity {
                marks.lastCommit = .max
            } else if !isShared, let time = activity.count > 0 ? activity.time : earlierTime {
                marks.lastCommit = min(time, cut.time)
            }
            return marks
        }
        return table
    }
}
