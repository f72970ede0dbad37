// SPDX-License-Identifier: Apache-2.0

package import Environment
package import Model
package import Words

/// One step of a search in a shard, which takes as many turns as it needs.
private final class WordJob: @unchecked Sendable {  // Owner: the shard's executor.
    /// What every step takes, and what a hit takes while the best are chosen, in bytes.
    private static let (baseSize, hitSize): (Int, Int) = (16 << 10, 320)

    let step: WordStep
    let tokens: [TokenRange]
    /// Those of the shard. A file can have other shards' rows too, which only those shards mask.
    private let ownTokens: [TokenRange]
    let isCancelled: @Sendable () -> Bool
    let done: @Sendable (Result<WordAnswer?, StorageError>) -> Void
    var budget: Int = 0
    /// The bytes that it has from the shard's `SearchQueue`.
    var reservedSize: Int = 0
    /// How often it has begun, which tells a timer that it has got on.
    private(set) var beginCount: Int = 0
    private(set) var answer: WordAnswer = WordAnswer()
    private var states: [SegmentState] = []
    private var task: (any SegmentTask)?

    init(
        _ step: WordStep,
        _ tokens: [TokenRange],
        within spans: [TokenRange],
        _ isCancelled: @escaping @Sendable () -> Bool,
        _ done: @escaping @Sendable (Result<WordAnswer?, StorageError>) -> Void
    ) {
        (self.step, self.tokens, self.isCancelled, self.done) = (step, tokens, isCancelled, done)
        ownTokens = tokens.common(with: spans)
    }

    /// Whether it has met damaged postings, and must wait for new ones.
    var isBroken: Bool { states.contains { ($0.segment as? FileWords)?.isUsable == false } }

    /// About the most bytes that it takes while it runs.
    func size(in view: WordView) -> Int {
        let rowCountMax: Int = view.files.reduce(view.recent.rowCount) { max($0, $1.rowCount) }
        switch step {
        case .expand(let words):
            let termCount: Int = min(words.reduce(0) { $0 + 2 * $1.count + 64 }, WordQuery.leavesMax + 3 * SimilarTerms.countMax)
            return Self.baseSize + termCount * (64 + words.reduce(0) { max($0, $1.prefix.count + $1.rest.count) })
        case .count(let terms): return Self.baseSize + 32 * terms.count
        case .rank(let query, let limit, _):
            let cursorSize: Int = LeafCursors.size(of: query, rowCountMax: rowCountMax, recent: view.recent)
            return Self.baseSize + cursorSize + min(limit, rowCountMax) * Self.hitSize
        case .tally(let tally): return Self.baseSize + SegmentTally.size(of: tally, rowCountMax: rowCountMax, in: view)
        case .sort(let sort):
            let hitsSize: Int =
                min(sort.limit, view.segments.reduce(0) { $0 + $1.rowCount }) * (Self.hitSize + WordSort.valueSizeMax)
            return Self.baseSize + MatchSet.size(of: sort.query, rowCountMax: rowCountMax, recent: view.recent) + hitsSize
        }
    }

    /// Frees what it has read.
    func end() { (states, task) = ([], nil) }

    /// The largest segment goes first, since it sets the best threshold for the others.
    func begin(_ view: WordView, _ columns: ColumnCache) {
        states = []
        states.reserveCapacity(view.files.count + 1)
        for segment in view.segments where segment.rowCount > 0 {
            let state: SegmentState = SegmentState(segment, columns)
            states.insert(state, at: states.prefixCount { $0.rowCount <= state.rowCount })
        }
        (answer, task) = (step.merge([]), nil)
        beginCount += 1
    }

    /// Returns whether it is done.
    func work(in index: UInt32, _ blocks: ShardBlocks) throws(StorageError) -> Bool {
        while !answer.isUndecided, var state = states.last {
            if task == nil {
                try state.find(state.segment is FileWords ? ownTokens : tokens)
                task = state.ordinals.isEmpty ? nil : task(in: state, of: index, blocks)
            }
            guard try task?.work(&budget, into: &answer) != false else { return false }
            task = nil
            states.removeLast()
        }
        return true
    }

    private func task(in state: SegmentState, of index: UInt32, _ blocks: ShardBlocks) -> any SegmentTask {
        switch step {
        case .expand(let words): TermExpansion(words, in: state)
        case .count(let terms): TermCounting(terms, in: state)
        case .rank(let query, let limit, let after): SegmentRanking(query, limit: limit, after: after, in: state, of: index, blocks)
        case .tally(let tally): SegmentTally(tally, in: state, of: index, blocks)
        case .sort(let sort): SegmentSort(sort, in: state, of: index, blocks)
        }
    }
}

/// Searches of word indexes, and the upkeep of their views.
extension ShardStore {
    /// The work of one turn, in units of roughly 10 ns. Each wait for a block counts as a tenth of it.
    private static let wordBudget: Int = 25_000
    /// How often a waiting search looks for missing companions, and a searched view for work, in nanoseconds.
    private static let wordPause: UInt64 = 20_000_000
    /// So long after a search, its view is kept settled for the next.
    private static let wordUpkeepTime: UInt64 = 60_000_000_000
    /// Every search passes over the recent rows, so a memtable with more of them is flushed.
    private static let recentRowsMax: Int = 16_384
    /// A view's recent words may always take so many bytes, and grow by as many in a turn.
    private static let recentSizeMin: Int = 1 << 20

    /// Makes running searches draw on a budget that so many shards share.
    package func chargeSearches(to budget: MemoryBudget, shardCount: Int) { searchQueue.draw(on: budget, shardCount: shardCount) }

    /// Answers a step of a search for some tokens. It sees all earlier writes, and waits for an index that is being built.
    ///
    /// - Parameter done: gets nil if the table lacks the index, and `.stopped` once `isCancelled` says so.
    package func search(
        _ step: WordStep,
        in index: UInt32,
        of table: TableStore,
        tokens: [TokenRange],
        isCancelled: @escaping @Sendable () -> Bool,
        done: @escaping @Sendable (Result<WordAnswer?, StorageError>) -> Void
    ) {
        guard let view = table.wordView(of: index) else { return done(.success(nil)) }
        view.searchTime = environment.clock.monotonicNanoseconds()
        if options.compactsAutomatically, !exchange(&view.isTicking, with: true) { tick(view, of: table) }
        begin(WordJob(step, tokens, within: spans, isCancelled, done), view, table)
    }

    private func begin(_ job: WordJob, _ view: WordView, _ table: TableStore) {
        let resume: @Sendable (StorageError?) -> Void = { [self] failure in
            guard isLive(view, table) else { return end(job, .success(nil)) }
            if let failure { return end(job, .failure(failure)) }
            do throws(StorageError) {
                for range in table.unreadable.isEmpty && table.withheld.isEmpty ? [] : job.tokens { try table.checkReadable(range) }
            } catch {
                return end(job, .failure(error))
            }
            guard job.reservedSize > 0 || reserve(for: job, view, table) else { return }
            job.begin(view, searchQueue.columns)
            run(job, view, table)
        }
        // Masks of expired rows cannot be taken back, so a clock that was set back starts the view over.
        let now: Int64 = environment.clock.secondsSinceEpoch()
        if now < view.now { view.startOver(table) }
        view.now = now
        guard !view.isSettled(upTo: view.serial) else { return resume(nil) }
        // Later writes must be settled too if a partition has several rows, or the search could see half of one.
        let serial: Int = table.schema.clustering.isEmpty ? view.serial : .max - 1
        if job.reservedSize > 0 {
            // It keeps its turn over a short wait, but an index that is being built must not hold up the searches of others.
            executor.schedule(after: 5 * Self.wordPause) { [self, count = job.beginCount] in
                if job.beginCount == count { release(job) }
            }
        }
        view.waiters.append(WordView.Waiter(serial: serial, isCancelled: job.isCancelled, resume: resume))
        if !exchange(&view.isDraining, with: true) { drain(view, table) }
    }

    /// If the job must wait for its memory, this returns false and begins it again in its turn.
    private func reserve(for job: WordJob, _ view: WordView, _ table: TableStore) -> Bool {
        let size: Int = job.size(in: view)
        if searchQueue.enter(size: size) {
            job.reservedSize = size
            return true
        }
        let waiter: SearchQueue.Waiter = SearchQueue.Waiter(size: size, isCancelled: job.isCancelled) { [self] isAdmitted in
            if isAdmitted { job.reservedSize = size }
            guard isAdmitted, !isClosed, !job.isCancelled() else { return end(job, .failure(.stopped)) }
            guard isLive(view, table) else { return end(job, .success(nil)) }
            begin(job, view, table)
        }
        searchQueue.wait(waiter, on: executor)
        return false
    }

    private func release(_ job: WordJob) {
        job.end()
        searchQueue.columns.watch(on: executor)
        if job.reservedSize > 0 { searchQueue.leave(size: exchange(&job.reservedSize, with: 0), on: executor) }
    }

    private func end(_ job: WordJob, _ result: Result<WordAnswer?, StorageError>) {
        release(job)
        job.done(result)
    }

    private func run(_ job: WordJob, _ view: WordView, _ table: TableStore) {
        job.budget = Self.wordBudget
        read { () throws(StorageError) -> Bool in
            job.budget -= Self.wordBudget / 10
            return job.isBroken ? false : try job.work(in: view.index.id, table.blocks)
        } done: { [self] result in
            switch result {
            case .failure(let error): end(job, .failure(error))
            case .success(true): end(job, .success(job.answer))
            case .success(false) where job.isCancelled() || isClosed: end(job, .failure(.stopped))
            case .success(false): executor.yield { [self] in job.isBroken ? begin(job, view, table) : run(job, view, table) }
            }
        }
    }

    private func isLive(_ view: WordView, _ table: TableStore) -> Bool { has(table) && table.wordViews.contains { $0 === view } }

    // MARK: Upkeep

    /// Works on a view's tasks for a turn, and goes on until none is left.
    private func drain(_ view: WordView, _ table: TableStore) {
        // A search that waits for later writes must catch up with them.
        let writeCount: Int = view.serial - exchange(&view.drainedSerial, with: view.serial)
        let extraTurnCount: Int = view.waiters.contains { $0.serial > view.serial } ? min(writeCount / 16, 32) : 0
        let budget: Collected<Int> = Collected(Self.wordBudget * (1 + extraTurnCount))
        read { [self] () throws(StorageError) in
            budget.change { $0 -= Self.wordBudget / 10 }
            var left: Int = budget.value
            while !isClosed, isLive(view, table), view.hasWork, !lacksRoom(view, table) {
                try view.work(table, &left)
                guard left > 0, view.recent.byteCount - view.chargedBytes < Self.recentSizeMin else { break }
            }
        } done: { [self] result in
            var failure: StorageError? = isClosed || !isLive(view, table) ? .stopped : nil
            if case .failure(let error) = result { failure = error }
            endTurn(of: view, table, failure: failure)
        }
    }

    private func endTurn(of view: WordView, _ table: TableStore, failure: StorageError?) {
        if failure == nil { chargeRecentWords(view, table) } else { view.searchTime = 0 }
        for waiter in exchange(&view.waiters, with: []) {
            if failure != nil || view.isSettled(upTo: waiter.serial) {
                waiter.resume(failure)
            } else if waiter.isCancelled() {
                waiter.resume(.stopped)
            } else {
                view.waiters.append(waiter)
            }
        }
        guard !view.waiters.isEmpty || failure == nil && view.hasWork || failure == nil && view.costly?.isAnalyzed == false else {
            return view.isDraining = false
        }
        if let costly = view.costly, !costly.isAnalyzed {
            let (schema, extractors): (TableSchema, TermExtractorFactory?) = (table.schema, table.extractors)
            costly.terms.limit(to: max(options.postingMemory, Self.recentSizeMin))
            environment.computing.execute { [self] in
                if let reader = WordReader(view.index, of: schema, extractors: extractors) { costly.analyze(reader) }
                executor.execute { [self] in
                    guard !costly.terms.hasOverflowed else {
                        costly.terms.removeAll()
                        return awaitFlush(view, table)
                    }
                    costly.isAnalyzed = true
                    drain(view, table)
                }
            }
        } else if view.isIncomplete {
            startIndexBuild(table)
            executor.schedule(after: Self.wordPause) { [self] in drain(view, table) }
        } else if lacksRoom(view, table) {
            awaitFlush(view, table)
        } else {
            executor.yield { [self] in drain(view, table) }
        }
    }

    /// Whether the shard's recent words have outgrown its memtables, so that those of a view must wait for a flush.
    private func lacksRoom(_ view: WordView, _ table: TableStore) -> Bool {
        let sizeMax: Int = max(options.memtableSpace, 4 * Self.recentSizeMin)
        guard unflushedBytes / 2 > sizeMax, view.recent.byteCount > Self.recentSizeMin, !table.memtables.isEmpty else {
            return false
        }
        return tables.values.reduce(0) { $0 + $1.wordViews.reduce(0) { $0 + $1.recent.byteCount } } / 2 > sizeMax
    }

    /// Goes on with a view after the table's next flush, which indexes any row within its sort memory.
    private func awaitFlush(_ view: WordView, _ table: TableStore) {
        if isLive(view, table), !isClosed, table.flushing.isEmpty, log != nil {
            rotate(table)
            startFlush(table)
        }
        let awaited: Memtable? = table.flushing.first
        executor.schedule(after: Self.wordPause) { [self, awaited = awaited.map(ObjectIdentifier.init)] in
            let isFlushed: Bool =
                table.flushing.first.map(ObjectIdentifier.init) != awaited || table.memtables.allSatisfy(\.isEmpty)
            guard !isFlushed, !isClosed, isLive(view, table) else {
                view.costly = nil
                return drain(view, table)
            }
            for waiter in exchange(&view.waiters, with: []) {
                if waiter.isCancelled() { waiter.resume(.stopped) } else { view.waiters.append(waiter) }
            }
            awaitFlush(view, table)
        }
    }

    /// The recent words count as a part of the newest memtable, whose flush frees them at the latest.
    private func chargeRecentWords(_ view: WordView, _ table: TableStore) {
        guard let memtable = table.active ?? table.flushing.last, case let grown = view.recent.byteCount - view.chargedBytes,
            grown > 0
        else { return }
        view.chargedBytes += grown
        memtable.wordBytes += grown
        noteGrowth(by: grown, isActive: memtable === table.active)
        guard view.recent.rowCount > Self.recentRowsMax, table.flushing.isEmpty, log != nil else { return }
        rotate(table)
        startFlush(table)
    }

    private func tick(_ view: WordView, of table: TableStore) {
        executor.schedule(after: 10 * Self.wordPause) { [self] in
            let isSearched: Bool =
                view.searchTime > 0 && environment.clock.monotonicNanoseconds() - view.searchTime < Self.wordUpkeepTime
            guard isSearched, !isClosed, isLive(view, table) else { return view.isTicking = false }
            if view.hasWork, !exchange(&view.isDraining, with: true) { drain(view, table) }
            tick(view, of: table)
        }
    }
}

extension TableStore {
    /// Nil unless the table has such a word index.
    fileprivate func wordView(of index: UInt32) -> WordView? {
        if let known = wordViews.first(where: { $0.index.id == index }) { return known }
        guard let view = schema.indexes.first(where: { $0.id == index }).flatMap({ WordView($0, of: self) }) else { return nil }
        wordViews.append(view)
        return view
    }
}
