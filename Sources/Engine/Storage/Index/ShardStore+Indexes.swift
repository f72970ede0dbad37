// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Model

/// Building indexes: an SSTable that lacks the postings of one of its table's indexes is rewritten.
///
/// That is a compaction of one file, and so it becomes live, and is lost in a crash, as any other. One
/// file a time and table; what is left to do is seen from the files, so that nothing has to be kept
/// for the next start.
extension ShardStore {
    /// How many files may be rewritten at once: one fewer than compactions may run. Indexes of large tables take hours to build,
    /// in which files would gather, until writes are held up.
    private var indexBuildsMax: Int { max(1, options.concurrentCompactions - 1) }

    /// Begins to build what a changed schema asks for: the memtable goes to a file if it lacks postings or vectors.
    func indexesChanged(_ table: TableStore) {
        let wanted = table.buildableIndexes
        let vectorIndexes = table.schema.indexes.filter(table.schema.isVectorIndex)
        if let active = table.active, !active.isEmpty,
            !wanted.allSatisfy({ active.postings?.covered.contains($0) ?? false })
                || vectorIndexes.contains(where: { active.vectors?.segment(of: $0.id) == nil })
        {
            rotate(table)
            if log != nil { startFlush(table) }
        }
        publishIndexes(table)
        startIndexBuild(table)
    }

    /// Starts to rewrite the newest SSTable that lacks postings, unless one of the table is being rewritten for that. Where
    /// enough others are, it waits for its turn.
    ///
    /// As by other compactions, a damaged file is left alone until it can be read again, and one for some time with which that
    /// has just failed.
    func startIndexBuild(_ table: TableStore) {
        let id = table.schema.storageID
        let wanted = table.buildableIndexes
        guard !wanted.isEmpty, log != nil, !isClosed, has(table),
            !isRequested(table),
            !compactions.contains(where: { $0.table == id && $0.job.plan.reason == .index })
        else { return }
        let now = environment.clock.monotonicNanoseconds()
        let lacking = table.sstables.first { sstable in
            !table.busy.contains(sstable.number) && !self.files.quarantine.holds(file: sstable.number)
                && !table.isLeftAlone(sstable.number, now: now)
                && !wanted.allSatisfy { sstable.reader.indexes?.entry($0) != nil }
        }
        guard let number = lacking?.number else { return }
        guard compactions.count(where: { $0.job.plan.reason == .index }) < indexBuildsMax else {
            tablesToCompact.insert(id)
            return
        }
        let files = facts(table)
        let input = files.filter { $0.number == number }
        let levels = Levels(table.compaction, conditions(table))
        let choice = CompactionChoice(
            reason: .index,
            inputs: [number],
            sliceCount: levels.sliceCount(for: input, of: files)
        )
        // It is asked again after each flush, and each minute.
        guard hasRoom(for: input, choice, of: table) else { return }
        compact(table, choice) { [self] _ in
            let now = environment.clock.monotonicNanoseconds()
            guard let failure = table.failures[number], failure.until > now else { return startIndexBuild(table) }
            executor.schedule(after: failure.until - now) { [self] in startIndexBuild(table) }
        }
    }
}
