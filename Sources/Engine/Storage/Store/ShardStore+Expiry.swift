// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Model

/// Removes expired SSTables also when no writes move the memtables and the commit log on.
extension ShardStore {
    /// In seconds.
    private static let expiryInterval: UInt64 = 10
    /// Renewing the log flushes every table, so it rests for this many intervals afterwards.
    private static let logRenewalRest: Int = 30
    /// After how many seconds Paxos states are compacted again that a compaction had to keep although they had expired.
    private static let paxosRetryDelay: Int64 = 3600

    /// - Parameter rest: how many more checks must pass before the log is renewed.
    func scheduleExpiryCheck(rest: Int = 0) {
        guard options.compactsAutomatically else { return }
        executor.schedule(after: min(Self.expiryInterval, options.maintenanceInterval) * 1_000_000_000) { [self] in
            guard !refusesWrites else { return }
            guard removeExpiredFiles(), rest == 0 else { return scheduleExpiryCheck(rest: max(rest - 1, 0)) }
            renewOtherLogs()
            renewLog { [self] _ in
                if !refusesWrites { _ = removeExpiredFiles() }
                scheduleExpiryCheck(rest: Self.logRenewalRest)
            }
        }
    }

    /// Returns whether some have to stay for older writes in a memtable or in the commit log.
    private func removeExpiredFiles() -> Bool {
        let now = environment.expiryClock.seconds(.short)
        var waitsForLog = false
        for table in allTables where !table.sstables.isEmpty && !table.isCompactionOff && table.compaction.isEnabled {
            var expired = droppableFiles(of: table, now: now)
            if !expired.isEmpty { startCompaction(table) }
            if table.schema.holdsPaxosStates {
                compactPaxosFile(of: table, now: now)
                expired += table.sstables.filter { Self.isHalfExpired($0, now: now) }
            }
            // These hold back every purge, and a new log would not change that.
            guard table.unreadable.isEmpty, table.awaitedCount == 0 else { continue }
            if expired.contains(where: { !table.busy.contains($0.number) && mayHideLoggedWrites($0, of: table) }) {
                waitsForLog = true
            }
        }
        return waitsForLog
    }

    /// Whether a compaction would keep tombstones that are past their grace period, because the commit log has older writes.
    package func logHoldsTombstones(of table: TableStore) -> Bool {
        let horizon = table.schema.purging.graceHorizon(now: environment.clock.secondsSinceEpoch())
        return table.sstables.contains { $0.reader.statistics.minLocalTime < horizon && mayHideLoggedWrites($0, of: table) }
    }

    private func mayHideLoggedWrites(_ file: LiveSSTable, of table: TableStore) -> Bool {
        table.minTimestamps(oldestSegment: oldestLogSegment).write <= file.reader.statistics.maxTimestamp
    }

    /// The files with TTLs that the strategy would drop if the memtables and the commit log were empty.
    private func droppableFiles(of table: TableStore, now: Int64) -> [LiveSSTable] {
        let ended = table.sstables.filter {
            $0.reader.statistics.permanentCount == 0 && $0.reader.statistics.expiringShare > 0
                && $0.reader.statistics.maxLocalTime < now
        }
        guard !ended.isEmpty else { return [] }
        var conditions = conditions(table)
        conditions.memtableMinTimestamp = .max
        let numbers = Set(CompactionStrategy(table.compaction, conditions).expired(facts(table))?.inputs ?? [])
        return ended.filter { numbers.contains($0.number) }
    }

    // MARK: Paxos states

    private static func isHalfExpired(_ file: LiveSSTable, now: Int64) -> Bool {
        guard let median = file.reader.statistics.paxos?.medianExpiry, median < now else { return false }
        let createdAt = file.reader.statistics.createdAt / 1_000_000
        return file.reader.statistics.origin == .flush || createdAt <= median || createdAt + paxosRetryDelay < now
    }

    /// Rewrites the files that are half expired or lack a `PaxosSummary`, one after the other and the oldest first.
    ///
    /// States of three hours share their files with states of ten days, so such a file is seldom dropped as a whole.
    private func compactPaxosFile(of table: TableStore, now: Int64) {
        guard !refusesWrites, !table.isCompactionOff, table.busy.isEmpty, !isRequested(table) else { return }
        let due = table.sstables.filter {
            $0.reader.statistics.paxos == nil || Self.isHalfExpired($0, now: now) && !mayHideLoggedWrites($0, of: table)
        }
        guard !due.isEmpty else { return }
        let numbers = Set(due.map(\.number))
        let candidates = facts(table).filter { numbers.contains($0.number) && !$0.isBusy }
        guard let file = candidates.min(by: { $0.minTimestamp < $1.minTimestamp }) else { return }
        let choice = CompactionChoice(reason: .tombstones, inputs: [file.number], sliceCount: 1)
        guard file.size <= compactionSizeMax, hasRoom(for: [file], choice, of: table) else { return }
        compact(table, choice) { [self] error in
            if error == nil { compactPaxosFile(of: table, now: environment.expiryClock.seconds(.short)) }
        }
    }
}
