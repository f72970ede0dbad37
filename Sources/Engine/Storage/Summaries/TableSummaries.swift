// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Model

/// What a shard knows of the summaries of one time series collection. A table has none until its first report.
///
/// A summary counts every live row of its SSTable. So it stands for those only while no other source has one of the SSTable's
/// partitions, which could replace or delete a row. Each pair of SSTables is compared once.
final class TableSummaries: @unchecked Sendable {  // Owner: the shard's executor.
    /// What the next write outdates.
    final class Moment {
        /// A summary in memory, of all rows but those of some SSTables.
        struct Rest {
            let header: FileSummary.Header
            let pages: [[UInt8]]
        }

        /// The SSTables that were compared with the memtables, and whether they share a partition.
        var sharesWithMemtables: [UInt64: Bool] = [:]
        /// The SSTables whose summaries the last report has used; nil before the first.
        var summarized: Set<UInt64>?
        /// Of the other rows. The inner nil means that they have none.
        var rest: Rest??
    }

    private struct File: Sendable {
        let sstable: LiveSSTable
        let summary: FileSummary?
        /// The SSTables that share a partition with it. Some may be gone.
        var rivals: [UInt64] = []

        var target: OverlapSearch.Target { OverlapSearch.Target(sstable: sstable, header: summary?.header) }
    }

    /// A report waits for so many nanoseconds, which leaves a replica time to answer. The preparation goes on without it.
    private static let patience: UInt64 = 400_000_000

    /// Nil after a write.
    var moment: Moment?
    /// The live SSTables that were compared with each other.
    private var files: [UInt64: File] = [:]
    private var isPreparing: Bool = false
    private var waiters: [(serial: Int, done: @Sendable (Bool) -> Void)] = []
    private var waiterCount: Int = 0
    /// Those of the SSTable that is being added. Each has the number of its source.
    private var searches: [(number: UInt64, search: OverlapSearch)] = []
    private var searchPlace: Int = 0

    /// Forgets the SSTables that are gone.
    func noteFiles(of table: TableStore) {
        let live: Set<UInt64> = Set(table.sstables.map(\.number))
        for number in files.keys.sorted() where !live.contains(number) { forget(number, of: table) }
    }

    private func forget(_ number: UInt64, of table: TableStore) {
        if let summary = files.removeValue(forKey: number)?.summary { table.blocks.removeFile(summary.reader.fileNumber) }
    }

    /// Removes a summary of which a page cannot be read, so that the next report writes it again.
    func discard(_ summary: FileSummary, of number: UInt64, in table: TableStore, _ store: ShardStore) {
        guard files[number]?.summary?.reader === summary.reader else { return }
        forget(number, of: table)
        store.environment.background.execute { [fileSystem = store.environment.fileSystem] in
            try? fileSystem.remove(summary.reader.path)
        }
    }

    /// The summaries of the SSTables that share no partition with another. Call it in the turn in which `prepare` has succeeded.
    func usable(in table: TableStore) -> [(sstable: LiveSSTable, summary: FileSummary)] {
        let ignoresRivals: Bool = table.planted.contains(.summarizeDeletedRow)
        return table.sstables.compactMap { sstable in
            guard let file = files[sstable.number], let summary = file.summary, sstable.ranges == nil,
                ignoresRivals || file.rivals.allSatisfy({ files[$0] == nil })
            else { return nil }
            return (sstable, summary)
        }
    }

    /// Gives the new SSTables their summaries, and compares them with the others. `done` gets false if that fails or takes long.
    func prepare(_ table: TableStore, _ store: ShardStore, _ factory: SummarizerFactory, done: @escaping @Sendable (Bool) -> Void) {
        guard table.sstables.contains(where: { files[$0.number] == nil }) else { return done(true) }
        waiterCount += 1
        waiters.append((waiterCount, done))
        store.executor.schedule(after: Self.patience) { [weak self, serial = waiterCount] in
            guard let self, let place = waiters.firstIndex(where: { $0.serial == serial }) else { return }
            waiters.remove(at: place).done(false)
        }
        if !exchange(&isPreparing, with: true) { addNext(table, store, factory) }
    }

    private func finish(isPrepared: Bool) {
        (isPreparing, searches) = (false, [])
        for waiter in exchange(&waiters, with: []) { waiter.done(isPrepared) }
    }

    private func addNext(_ table: TableStore, _ store: ShardStore, _ factory: SummarizerFactory) {
        guard !store.isClosed, store.has(table), let index = table.schema.indexes.first(where: \.isTimeIndex) else {
            return finish(isPrepared: false)
        }
        guard let sstable = table.sstables.first(where: { files[$0.number] == nil }) else { return finish(isPrepared: true) }
        let add: @Sendable (FileSummary?) -> Void = { [self] summary in
            compare(File(sstable: sstable, summary: summary), table, store) { [self] isCompared in
                guard isCompared else { return finish(isPrepared: false) }
                store.executor.yield { [self] in addNext(table, store, factory) }
            }
        }
        guard sstable.ranges == nil else { return add(nil) }
        run(
            SummaryJob(of: sstable.reader, in: table.schema, index: index.id, store, factory),
            for: sstable.number,
            table,
            store,
            add
        )
    }

    private func run(
        _ job: SummaryJob,
        for number: UInt64,
        _ table: TableStore,
        _ store: ShardStore,
        _ done: @escaping @Sendable (FileSummary?) -> Void
    ) {
        store.backgroundJobs += 1
        store.environment.background.execute { [self] in
            let isDone: Bool = job.step()
            store.executor.execute { [self] in
                // The table's folder could not go while it had an unfinished file.
                if !store.has(table) { store.removeFiles(ofDropped: table.schema) }
                let isWanted: Bool = !store.isClosed && store.has(table) && table.sstables.contains { $0.number == number }
                if isDone || !isWanted { done(isDone ? job.summary : nil) } else { run(job, for: number, table, store, done) }
                store.finishBackgroundJob()
            }
        }
    }

    /// Adds an SSTable to `files`. Of each pair, the one with fewer keys is read, and those are looked up in the other.
    private func compare(_ new: File, _ table: TableStore, _ store: ShardStore, done: @escaping @Sendable (Bool) -> Void) {
        let others: [File] = table.sstables.compactMap { files[$0.number] }.filter { Self.needComparison(new, $0) }
        let isSmaller: (File) -> Bool = { $0.sstable.reader.statistics.entryCount < new.sstable.reader.statistics.entryCount }
        searches = others.filter(isSmaller).map {
            ($0.sstable.number, OverlapSearch(.file($0.sstable.reader), among: [new.target]))
        }
        let larger: [OverlapSearch.Target] = others.filter { !isSmaller($0) }.map(\.target)
        searches.append((new.sstable.number, OverlapSearch(.file(new.sstable.reader), among: larger)))
        searchPlace = 0
        store.readInTurns(of: table) { [self] () throws(StorageError) in
            guard table.sstables.contains(where: { $0.number == new.sstable.number }) else { return true }
            if try searches[searchPlace].search.advance(table.blocks) { searchPlace += 1 }
            return searchPlace == searches.count
        } done: { [self] isDone in
            if isDone, table.sstables.contains(where: { $0.number == new.sstable.number }) {
                files[new.sstable.number] = new
                for (number, search) in searches {
                    files[number]?.rivals += search.found
                    for rival in search.found { files[rival]?.rivals.append(number) }
                }
            }
            done(isDone)
        }
    }

    private static func needComparison(_ a: File, _ b: File) -> Bool {
        guard let tokens = a.sstable.tokens, b.sstable.tokens?.intersection(tokens) != nil else { return false }
        guard let first = a.summary?.header, let second = b.summary?.header else { return a.summary != nil || b.summary != nil }
        return !first.isApart(from: second)
    }
}
