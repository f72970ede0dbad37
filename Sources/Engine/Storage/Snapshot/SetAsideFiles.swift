// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Model
internal import Synchronization

/// Lists the snapshots of SSTables that have expired only by a clock that is still in doubt (docs/internals/cluster.md).
///
/// A snapshot's *due time* is the second from which it is right to delete it. Until then its table purges no tombstones,
/// since they may hide rows that return.
package final class SetAsideFiles: Sendable {
    static let prefix: String = "set-aside-"

    /// Storage ids by due time; nil while nobody would put files back.
    private let tables: Mutex<[Int64: Set<UUID>]?> = Mutex(nil)

    package var isEnabled: Bool { tables.withLock { $0 != nil } }

    /// Latest first, so that tombstones return before the rows that they hide.
    package var dueTimes: [Int64] { tables.withLock { $0?.keys.sorted(by: >) ?? [] } }

    /// Finds the snapshots of earlier processes. Call it before the first compaction.
    package func enable(_ snapshots: Snapshots) {
        tables.withLock { $0 = [:] }
        for facts in (try? snapshots.list()) ?? [] {
            if let due = facts.dueTime, let table = try? snapshots.contents(of: facts).table { note(due, of: table) }
        }
    }

    package func forget(_ due: Int64) { tables.withLock { $0?[due] = nil } }

    func note(_ due: Int64, of table: TableSchema) { tables.withLock { _ = $0?[due, default: []].insert(table.storageID) } }

    func latestDueTime(of table: TableSchema) -> Int64? {
        tables.withLock { $0?.filter { $0.value.contains(table.storageID) }.keys.max() }
    }
}

extension SnapshotFacts {
    /// Nil unless it is one of `SetAsideFiles`.
    package var dueTime: Int64? {
        guard name.hasPrefix(SetAsideFiles.prefix) else { return nil }
        let parts = name.dropFirst(SetAsideFiles.prefix.count).split(separator: "-", maxSplits: 2)
        guard parts.count == 3, Int64(parts[1]) != nil,
            folder.split(separator: "/").dropLast(2).last?.hasPrefix(parts[2] + "-") == true
        else { return nil }
        return Int64(parts[0])
    }
}

extension TableFiles {
    func setAside(_ removals: [Removal], of schema: TableSchema, until due: Int64) throws(StorageError) {
        var table = Snapshots.Table(schema: schema, statements: "")
        table.fileNumbers = Set(removals.map(\.sstable.number))
        table.ranges = TokenRange.joined(removals.flatMap(\.ranges))
        do throws(FileError) {
            _ = try Snapshots(self).takeLast(of: table, fate: "\(SetAsideFiles.prefix)\(due)")
        } catch {
            throw .file(error)
        }
        // The clock may have returned since the plan, and the node then found nothing to put back.
        setAsideFiles.note(due, of: schema)
    }
}

extension ShardStore {
    /// The times before which a compaction may purge for good.
    func finalHorizon(of table: TableStore, inputs: Set<UInt64>? = nil) -> PurgeHorizon {
        if let inputs, let unheld = unheldFiles(of: table), inputs.isSubset(of: unheld.numbers) {
            return PurgeHorizon(unheld.horizon)
        }
        return finalTime(of: table).map(table.purgeHorizon)?.limited(to: purgeLimit(of: table)) ?? .never
    }

    /// The current time for such purges, in seconds since 1970; nil while they must wait.
    func finalTime(of table: TableStore) -> Int64? {
        guard files.setAsideFiles.latestDueTime(of: table.schema) == nil else { return nil }
        let clock = environment.expiryClock
        let hasExpiringValues =
            !table.schema.holdsPaxosStates
            && table.sstables.contains { $0.reader.statistics.expiringCellCount > 0 || $0.reader.statistics.expiringRowCount > 0 }
        return hasExpiringValues ? clock.finalSeconds : clock.confirmedSeconds
    }

    /// The times before which whole SSTables may be set aside; nil if none may.
    func setAsideHorizon(of table: TableStore) -> PurgeHorizon? {
        let now = environment.expiryClock.seconds(.short)
        // A running compaction would purge the tombstones of their rows.
        guard files.setAsideFiles.isEnabled, table.compactionJobs.isEmpty,
            now >= files.setAsideFiles.latestDueTime(of: table.schema) ?? .min
        else { return nil }
        return table.purgeHorizon(now: now).limited(to: purgeLimit(of: table))
    }

    /// Stops the table's purges if expired files must be set aside, and returns their due time.
    func beginSettingAside(_ expired: [SSTableFacts], of table: TableStore) -> Int64? {
        let horizon = finalHorizon(of: table, inputs: Set(expired.map(\.number)))
        let early = expired.filter { $0.deadAt ?? .min >= horizon.earliest(in: $0.tokens) }
        guard files.setAsideFiles.isEnabled, let latest = early.compactMap(\.deadAt).max() else { return nil }
        let graceEnd = latest &- table.schema.purging.graceHorizon(now: 0)
        let due = max(graceEnd + 1, files.setAsideFiles.latestDueTime(of: table.schema) ?? 0)
        files.setAsideFiles.note(due, of: table.schema)
        return due
    }
}
