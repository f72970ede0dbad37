// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Model

/// A time in which a collection fills one memtable after the other, and nobody reads its files.
///
/// Every change of a document reads it first, so these flushes replace nothing. Merging them then frees no space and speeds up no
/// read, but it would be most of a driver's load. So more files gather for each merge, until the load pauses or somebody reads.
struct InsertBurst {
    /// So many flushed files are merged at once, and as many of the results. Together they stay below the depth that delays writes.
    private static let fanout: Int = 16

    /// Whether a read has found a row in a file, or scanned the files, since the last flush.
    var isRead: Bool = false
    /// The number of the flush that has begun or prolonged the burst; nil without one.
    fileprivate var lastFlush: Int?
    fileprivate var flushCount: Int = 0

    var isRunning: Bool { lastFlush != nil && !isRead }

    /// The default strategy as it is during a burst.
    static func relaxing(
        _ settings: CompactionSettings,
        _ conditions: CompactionConditions,
        _ files: [SSTableFacts]
    )
        -> CompactionSettings
    {
        var relaxed = settings
        relaxed.scaling = [fanout, fanout, 4].map { CompactionSettings.Scaling($0 - 2) }
        // A merged file is smaller than its inputs, which may not be compressed, and must still reach the next level.
        relaxed.flushSize = Int(Levels(settings, conditions).flushSize(files) * 0.75 / SSTableFormat.briefRatioMin)
        return relaxed
    }
}

extension TableStore {
    /// Whether so many flushes of a burst wait that the next one is merged with them even if the burst ends now.
    var mergesNextFlush: Bool {
        guard burst.isRunning, !isCompactionOff, mayPutOffMerges, let threshold = compaction.scaling.first?.threshold else {
            return false
        }
        return sstables.count { $0.reader.statistics.origin == .flush && !busy.contains($0.number) } + 1 >= threshold
    }
}

extension ShardStore {
    /// Begins, prolongs or ends a table's burst, after the flush of a memtable with so many bytes.
    func noteFlushForBurst(of table: TableStore, size: Int) {
        let wasRead = exchange(&table.burst.isRead, with: false)
        table.burst.lastFlush = nil
        // A flush on request ends it.
        guard !wasRead, size >= options.memtableSpace / 8, table.schema.collection != nil, table.mayPutOffMerges,
            table.flushWaiters.isEmpty
        else { return }
        table.burst.flushCount += 1
        table.burst.lastFlush = table.burst.flushCount
        executor.schedule(after: LoadedFiles.pause) { [self, id = table.schema.storageID, number = table.burst.flushCount] in
            guard let table = self.table(storageID: id), table.burst.lastFlush == number else { return }
            table.burst.lastFlush = nil
            startCompaction(table)
        }
    }
}
