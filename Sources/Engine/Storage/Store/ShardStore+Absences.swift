// SPDX-License-Identifier: Apache-2.0

internal import Environment
package import Model

extension TableStore {
    /// Whether a replica may have missed a tombstone of a file, or a value that expires, with a time before `horizon`.
    func isHeld(_ file: LiveSSTable, before horizon: Int64) -> Bool {
        guard let absenceHorizon else { return true }
        guard file.hasTimes(from: absenceHorizon, to: horizon) else { return false }
        guard let presence else { return true }
        // An expired value hides older ones, so the time of its write counts.
        let statistics = file.reader.statistics
        let isLater = statistics.minLocalTime >= presence.lowerBound + Int64(statistics.maxTTL)
        // Compaction removes the TTL of an expired value, and then only its timestamp tells.
        let mayLackTTLs = statistics.expiringCellCount > 0 && statistics.cellTombstoneCount > 0
        if mayLackTTLs, statistics.minTimestamp / 1_000_000 < presence.lowerBound { return true }
        // A client's timestamp that lies beyond the expiry is not the time of the write.
        if mayLackTTLs, statistics.maxTimestamp / 1_000_000 > statistics.maxLocalTime { return true }
        return !isLater || file.hasTimes(from: PurgeHorizon(presence.upperBound), to: horizon)
    }

    /// Estimates the bytes of tombstones and expired values that are kept only for a replica that was down.
    package func heldTombstoneBytes(now: Int64) -> Int {
        guard schema.purging.heedsAbsences, absenceHorizon != nil else { return 0 }
        let graceHorizon = schema.purging.graceHorizon(now: now)
        return sstables.reduce(0) { sum, sstable in
            let statistics = sstable.reader.statistics
            guard isHeld(sstable, before: graceHorizon) else { return sum }
            let dead = Double(statistics.tombstoneCount + statistics.expiringCellCount + statistics.expiringRowCount)
            return sum + Int(Double(sstable.reader.count) * dead / max(dead + Double(statistics.permanentCount), 1))
        }
    }

    /// Throws if a range overlaps `withheld`.
    package func checkServed(_ range: TokenRange) throws(StorageError) {
        guard withheld.contains(where: { $0.intersection(range) != nil }) else { return }
        let text = "this replica has missed deletions, and is still comparing its rows with the others; try again"
        throw .file(FileError(operation: .read, path: "\(schema.keyspace).\(schema.name)", reason: .system(code: 11, text: text)))
    }

    /// A table of those SSTables that were written before `time`, in microseconds, and yet have later timestamps; nil without any.
    package func futureDatedFiles(writtenBefore time: Int64) -> TableStore? {
        let files = sstables.filter { (1..<max(time, 1)).contains($0.reader.statistics.createdAt) }
            .filter { $0.reader.statistics.maxTimestamp >= time }
        return files.isEmpty ? nil : view(of: files, unreadable: [])
    }

    /// Lets `body` read the `withheld` ranges too.
    package func readingWithheld<Value>(_ body: () throws(StorageError) -> Value) throws(StorageError) -> Value {
        let ranges = exchange(&withheld, with: [])
        defer { withheld = ranges }
        return try body()
    }
}

extension LiveSSTable {
    /// Whether a deletion or an expiry in it may be at or after `start`, and before `end`.
    fileprivate func hasTimes(from start: PurgeHorizon, to end: Int64) -> Bool {
        let first = max(reader.statistics.minLocalTime, start.earliest(in: tokens ?? .all))
        return first < end && first <= reader.statistics.maxLocalTime
    }
}

extension ShardStore {
    /// The times of the deletions that have arrived since the last call, which any thread may make.
    package func takeArrivals() -> DeletionTimes { arrivals.take() }

    /// Returns a function that lets compactions purge the deletions taken so far, except those from `start` on. On any thread.
    package func releaseOfArrivals(before start: Int64) -> @Sendable () -> Void {
        { [arrivals, count = arrivals.takeCount] in arrivals.release(before: start, takeCount: count) }
    }

    /// Only its files show that an earlier run had a fast clock.
    func noteOpening(of files: [LiveSSTable]) {
        for file in files {
            var times = DeletionTimes()
            times.latestWrite = min(file.reader.statistics.createdAt / 1_000_000, file.reader.statistics.maxLocalTime)
            arrivals.note(times)
        }
    }

    /// Sets the times before which no replica has missed a tombstone by being down, by storage id.
    package func note(absenceHorizons: [UUID: PurgeHorizon], presences: [UUID: Range<Int64>]) {
        for (storageID, horizon) in absenceHorizons {
            table(storageID: storageID)?.absenceHorizon = horizon
            table(storageID: storageID)?.presence = presences[storageID]
        }
    }

    /// Moves on the horizons of the tables that have `old`, which saves listing them.
    package func replaceAbsenceHorizon(_ old: PurgeHorizon, by new: PurgeHorizon) {
        for table in tables.values where table.absenceHorizon == old { table.absenceHorizon = new }
    }

    /// Nil unless an absence has ended, and is not repaired yet.
    func unheldFiles(of table: TableStore) -> UnheldFiles? {
        guard table.presence != nil, table.schema.purging.heedsAbsences, let now = finalTime(of: table) else { return nil }
        let horizon = min(table.schema.purging.graceHorizon(now: now), purgeLimit(of: table))
        return UnheldFiles(
            numbers: Set(table.sstables.filter { !table.isHeld($0, before: horizon) }.map(\.number)),
            horizon: horizon
        )
    }
}
