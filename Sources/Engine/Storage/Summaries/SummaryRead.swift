// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
internal import Model

/// Gives a sink all that a shard has of a time series collection at one moment: as summaries where those are exact, else as rows.
///
/// It may give up at any time. The caller then drops the sink and scans the table as usual. Use it on the shard's executor.
package final class SummaryRead: @unchecked Sendable {  // Owner: the shard's executor.
    /// What it has come to.
    package struct Totals: Sendable {
        /// The `FoldDigest` of all live rows.
        package var digest: UInt64 = 0
        /// The rows that it had to read.
        package var rowCount: Int = 0

        package init() {}
    }

    private struct Part {
        let sstable: LiveSSTable
        let summary: FileSummary
        let use: SummaryUse
    }

    /// A replica could not read more rows within its time. 512 bytes count as another row.
    private static let rowCountMax: Int = 512 << 10
    private static let turnWork: Int = 4096
    /// The most bytes of a summary that is kept in memory.
    private static let restMemory: Int = 2 << 20

    /// Whether it saves work over a scan, now or for the next report. `plan` sets it.
    package private(set) var isWorthwhile: Bool = false
    private let store: ShardStore
    private let table: TableStore
    /// Nil if only the digest is wanted.
    private let sink: (any SummarySink)?
    private let factory: SummarizerFactory
    private let now: Int64
    private let summaries: TableSummaries
    private var view: ReadView?
    private var moment: TableSummaries.Moment = TableSummaries.Moment()
    private var searches: ArraySlice<OverlapSearch> = []
    private var parts: [Part] = []
    /// The numbers of the SSTables that `parts` stand for.
    private var summarized: Set<UInt64> = []
    /// Set if the other rows have a summary that the sink can use.
    private var rest: (summary: TableSummaries.Moment.Rest, use: SummaryUse)?
    private var restWriter: SummaryWriter?
    /// The keys of the other rows that are still to be read.
    private var unread: ArraySlice<KeyBounds> = []
    private var totals: Totals = Totals()
    /// The place in `parts`, where the one behind the last stands for `rest`, and how many of its pages are taken.
    private var (place, pageCount): (Int, Int) = (0, 0)
    private var isHurried: Bool = true

    /// - Parameter now: in seconds since 1970.
    package init(
        of table: TableStore,
        in store: ShardStore,
        into sink: (any SummarySink)?,
        now: Int64,
        _ factory: SummarizerFactory
    ) {
        (self.table, self.store, self.sink, self.now, self.factory) = (table, store, sink, now, factory)
        summaries = table.summaries ?? TableSummaries()
        table.summaries = summaries
    }

    // MARK: Choosing the summaries

    /// Fixes the moment and chooses the summaries. `done` gets false if it gives up.
    ///
    /// - Parameter isHurried: whether another node waits, and so only few rows may be read.
    package func plan(isHurried: Bool, _ done: @escaping @Sendable (Bool) -> Void) {
        self.isHurried = isHurried
        summaries.prepare(table, store, factory) { [self] isPrepared in
            guard isPrepared, table.unreadable.isEmpty, table.withheld.isEmpty else { return done(false) }
            view = table.view()
            moment = summaries.moment ?? moment
            summaries.moment = moment
            parts = summaries.usable(in: table).compactMap { sstable, summary in
                use(of: summary.header).map { Part(sstable: sstable, summary: summary, use: $0) }
            }
            compareMemtables { [self] in done($0 && chooseRest()) }
        }
    }

    private func use(of header: FileSummary.Header) -> SummaryUse? {
        guard let sink else { return SummaryUse(pages: 0..<0) { _ in true } }
        return sink.use(of: header.outline)
    }

    /// Leaves out the parts whose rows a memtable may replace. It may see later writes too, which does no harm.
    private func compareMemtables(_ done: @escaping @Sendable (Bool) -> Void) {
        let targets: [OverlapSearch.Target] = parts.filter { moment.sharesWithMemtables[$0.sstable.number] == nil }
            .map { OverlapSearch.Target(sstable: $0.sstable, header: $0.summary.header) }
        let isSkipped: Bool = targets.isEmpty || table.planted.contains(.summarizeDeletedRow)
        searches = isSkipped ? [] : table.memtables.map { OverlapSearch(.memtable($0), among: targets) }[...]
        let numbers: [UInt64] = targets.map(\.sstable.number)
        store.readInTurns(of: table) { [self] () throws(StorageError) in
            if let search = searches.first, try search.advance(table.blocks) {
                for number in searches.removeFirst().found { moment.sharesWithMemtables[number] = true }
            }
            return searches.isEmpty
        } done: { [self] isDone in
            for number in numbers where isDone && moment.sharesWithMemtables[number] == nil {
                moment.sharesWithMemtables[number] = false
            }
            parts.removeAll { moment.sharesWithMemtables[$0.sstable.number] != false }
            done(isDone)
        }
    }

    /// The rows that no part stands for get a summary in memory when a second report finds them unchanged.
    private func chooseRest() -> Bool {
        summarized = Set(parts.map(\.sstable.number))
        let isRepeated: Bool = moment.summarized == summarized
        if !isRepeated { (moment.summarized, moment.rest) = (summarized, nil) }
        if case let summary?? = moment.rest, let use = use(of: summary.header) {
            (rest, isWorthwhile) = ((summary, use), true)
            return true
        }
        guard let contents = try? view?.contents(of: table) else { return false }
        var (rowCount, size, sparedCount): (Int, Int, Int) = (0, 0, 0)
        for memtable in contents.memtables { (rowCount, size) = (rowCount + memtable.rows.count, size + memtable.rowBytes) }
        for sstable in contents.sstables {
            let (count, bytes): (Int, Int) = (sstable.reader.statistics.entryCount, sstable.reader.statistics.rawCount)
            if summarized.contains(sstable.number) {
                sparedCount += count
            } else {
                (rowCount, size) = (rowCount + count, size + bytes)
            }
        }
        // Rows are read in vain if it gives up later, so they must be few, or fewer than those that it spares.
        guard rowCount + size / 512 <= Self.rowCountMax || !isHurried && rowCount <= sparedCount else { return false }
        if rowCount > 0 { unread = store.spans.map { KeyBounds($0) }[...] }
        if rowCount > 0, isRepeated, moment.rest == nil {
            restWriter = factory.make(table.schema, rowCount, Self.restMemory).map(SummaryWriter.init)
        }
        isWorthwhile = !parts.isEmpty || restWriter != nil
        return true
    }

    // MARK: Reading

    /// Feeds the sink. Call it after `plan` has succeeded; `done` gets nil if it gives up.
    package func run(_ done: @escaping @Sendable (Totals?) -> Void) {
        totals.digest = parts.reduce(rest?.summary.header.digest ?? 0) { $0 &+ $1.summary.header.digest }
        store.readInTurns(of: table) { [self] () throws(StorageError) in
            guard sink?.resume() != false else { throw .stopped }
            return try readRows() ? takePages() : false
        } done: { [self] isDone in
            view = nil
            done(isDone ? totals : nil)
        }
    }

    /// Returns whether all rows are read.
    private func readRows() throws(StorageError) -> Bool {
        guard let bounds = unread.first else { return true }
        let cursor: MergeCursor = MergeCursor(
            sources: try sources(of: bounds),
            lower: bounds.lower,
            upper: bounds.upper,
            now: now,
            blocks: table.blocks
        )
        cursor.workMax = Self.turnWork
        var preemption: Preemption = Preemption()
        func resume(after key: [UInt8]) { unread[unread.startIndex] = KeyBounds(lower: key + [0], upper: bounds.upper) }
        do throws(StorageError) {
            while try cursor.next() {
                totals.digest &+= FoldDigest.term(of: FoldDigest.hash(ofDocument: cursor.key, cursor.value, now: now))
                totals.rowCount += 1
                restWriter?.add(key: cursor.key, fragment: cursor.value)
                let hasTime: Bool = sink?.take(key: cursor.key, fragment: cursor.value) != false
                if hasTime, cursor.cost.work < Self.turnWork, !preemption.isDue(on: store.executor) { continue }
                resume(after: cursor.key.array)
                return false
            }
        } catch {
            if let key = cursor.resumeKey {
                resume(after: key)
                table.blocks.release()
            }
            throw error
        }
        if cursor.isPaused {
            if let key = cursor.resumeKey { resume(after: key) }
            return false
        }
        unread.removeFirst()
        if unread.isEmpty, let writer = restWriter.take(), moment.summarized == summarized {
            moment.rest = .some(writer.finish(entryCount: 0).map { TableSummaries.Moment.Rest(header: $0.header, pages: $0.pages) })
        }
        return false
    }

    /// The sources of the moment that no part stands for.
    private func sources(of bounds: KeyBounds) throws(StorageError) -> [SourceCursor] {
        guard let contents = try view?.contents(of: table) else { throw .viewLost }
        try contents.checkReadable(bounds.tokens)
        // A compaction moves the rows of a part into a file that would be read too.
        guard contents.sstables.count(where: { summarized.contains($0.number) && $0.ranges == nil }) == summarized.count else {
            throw .viewLost
        }
        var sources: [SourceCursor] = contents.memtables.map { memtable in
            guard let past = contents.past?.active, past.memtable === memtable else {
                return .memtable(MemtableCursor(memtable), memtable)
            }
            return .past(PastCursor(past))
        }
        let files: [LiveSSTable] = contents.sstables.filter {
            !summarized.contains($0.number) && $0.tokens?.intersection(bounds.tokens) != nil
        }
        sources += files.map { $0.source(table.blocks.cursor($0.reader), table.blocks) }
        return sources
    }

    /// Takes a page, or passes the parts that have no more. Returns whether all are taken.
    private func takePages() throws(StorageError) -> Bool {
        while let use = place < parts.count ? parts[place].use : place == parts.count ? rest?.use : nil {
            guard pageCount < use.pages.count else {
                (place, pageCount) = (place + 1, 0)
                continue
            }
            guard try take(page: use.pages.lowerBound + pageCount, by: use) else { throw .stopped }
            pageCount += 1
            table.blocks.release()
            return false
        }
        return true
    }

    private func take(page number: Int, by use: SummaryUse) throws(StorageError) -> Bool {
        guard place < parts.count else { return rest?.summary.pages[number].withView(use.take) ?? false }
        do throws(StorageError) {
            return try parts[place].summary.withPage(number, through: table.blocks, use.take)
        } catch {
            if case .corruption = error {
                summaries.discard(parts[place].summary, of: parts[place].sstable.number, in: table, store)
            }
            throw error
        }
    }
}
