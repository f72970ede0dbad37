// SPDX-License-Identifier: Apache-2.0

package import Model

extension TableStore {
    fileprivate var purgesByTimeout: Bool {
        schema.purging.isExplicit && schema.purging.heedsAbsences && absenceHorizon != nil && !isOutnumbered
    }

    /// Like `purgeHorizon`, which reads go by, but an explicit timeout waits for no replica.
    func compactionHorizon(now: Int64) -> PurgeHorizon {
        purgesByTimeout ? PurgeHorizon(schema.purging.graceHorizon(now: now)) : purgeHorizon(now: now)
    }

    /// Estimates the bytes of tombstones and expired values that are kept only for a replica that was down.
    func heldTombstoneBytes(now: Int64) -> Int {
        guard schema.purging.heedsAbsences, !purgesByTimeout, let absenceHorizon else { return 0 }
        let graceHorizon = schema.purging.graceHorizon(now: now)
        return sstables.reduce(0) { sum, sstable in
            let statistics = sstable.reader.statistics
            let first = max(statistics.minLocalTime, absenceHorizon.earliest(in: sstable.tokens ?? .all))
            guard first < graceHorizon, first <= statistics.maxLocalTime else { return sum }
            let dead = Double(statistics.tombstoneCount + statistics.expiringCellCount + statistics.expiringRowCount)
            return sum + Int(Double(sstable.reader.count) * dead / max(dead + Double(statistics.permanentCount), 1))
        }
    }
}

extension ShardStore {
    /// Sets the times before which no replica has missed a tombstone by being down, by storage id.
    package func note(absenceHorizons: [UUID: PurgeHorizon], outnumbered: Set<UUID>) {
        for (storageID, horizon) in absenceHorizons {
            table(storageID: storageID)?.absenceHorizon = horizon
            table(storageID: storageID)?.isOutnumbered = outnumbered.contains(storageID)
        }
    }

    func reportTimeoutPurge(by plan: CompactionPlan, of table: TableStore) {
        guard table.purgesByTimeout else { return }
        let horizon = plan.graceHorizon.earliest(in: .all)
        let times = plan.inputs.map(\.reader.statistics).filter { $0.tombstoneCount > 0 && $0.minLocalTime < horizon }.map { file in
            let second = max(min(horizon - 1, file.maxLocalTime), 0)
            let latest = second * 1_000_000 + 999_999
            // Local times are whole seconds, and include the ends of TTLs.
            return file.maxTTL > 0 || file.maxTimestamp / 1_000_000 == second ? min(latest, file.maxTimestamp) : latest
        }
        if let latest = times.max() { onTimeoutPurge?(table.schema.storageID, latest) }
    }
}
