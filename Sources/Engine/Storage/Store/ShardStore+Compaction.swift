// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
package import Model

/// A compaction that runs.
final class RunningCompaction: Sendable {
    /// What tools know it by.
    let id: UUID
    let table: UUID
    let job: CompactionJob
    /// Whether it takes so long that small ones must not wait for it.
    let isLarge: Bool
    private let cancelled = StopSignal()

    init(id: UUID, table: UUID, job: CompactionJob, isLarge: Bool) {
        self.id = id
        self.table = table
        self.job = job
        self.isLarge = isLarge
    }

    var isCancelled: Bool { cancelled.isSet }

    /// Makes it stop at its next step. Slices that are complete stay.
    func cancel() { cancelled.set() }
}

extension ShardStore {
    // MARK: Choosing

    /// Switches off the compactions of a table that nobody asks for, or on again. Those that run go on.
    package func setCompaction(of table: TableStore, isOn: Bool) {
        table.isCompactionOff = !isOn
        startCompaction(table)
    }

    /// Starts the compactions that a table's strategy asks for, as many as may run.
    func startCompaction(_ table: TableStore) {
        // Whether anything of it still waits is found out below.
        tablesToCompact.remove(table.schema.storageID)
        startIndexBuild(table)
        retryDamaged(table)
        guard options.compactsAutomatically, !isClosed else { return }
        var settings = table.compaction
        if table.isCompactionOff { settings.isEnabled = false }
        // The documents of a new collection replace nothing.
        let isNew = LoadedFiles.areExpected(in: table.schema) || table.burst.isRunning
        if isNew { table.replacedShare = 0 }
        var conditions = conditions(table)
        let facts = factsBesideLoad(table, settings, conditions)
        if table.burst.isRunning {
            // Tools count a merge that is only put off as pending.
            if !CompactionStrategy(settings, conditions).choose(facts).isEmpty { tablesToCompact.insert(table.schema.storageID) }
            settings = InsertBurst.relaxing(settings, conditions, facts)
        }
        let lacksRoom = lacksRoomForAll(table, settings, conditions, facts)
        // Levels are merged then.
        if lacksRoom || isNew { conditions.sizeMax = 0 }
        // The files of a load replace nothing, so writes need not wait for their merge, even after a restart.
        let isLoaded = table.schema.collection != nil && table.replacedShare == 0
        measureBacklog(table, settings, conditions, facts, mergesOnlyLevels: lacksRoom || isLoaded)
        // Files are left alone that are about to be merged with all others.
        guard settings.isEnabled, !facts.isEmpty, !isRequested(table) else { return }
        for choice in chooseCompactions(of: table, CompactionStrategy(settings, conditions), facts) {
            guard choice.reason == .expired || compactionSizeMax >= 0 else {
                // Of time windows there may be thousands, none of which can begin now.
                tablesToCompact.insert(table.schema.storageID)
                break
            }
            let choice: CompactionChoice = firstPass(of: choice, in: table, facts) ?? choice
            let inputs = choice.inputs(among: facts)
            let size = inputs.reduce(0) { $0 + $1.weight }
            guard
                choice.reason == .expired
                    || (size <= compactionSizeMax && hasRoom(for: inputs, choice, of: table))
            else {
                tablesToCompact.insert(table.schema.storageID)
                continue
            }
            compact(table, choice) { _ in }
        }
        // What should be merged into the largest level may have been too much for now.
        if lacksRoom || table.backlog.replaced > 0 && conditions.sizeMax < .max {
            tablesToCompact.insert(table.schema.storageID)
        }
    }

    /// Whether all files of a table should be merged, and the disk has no room for that. They mustn't wait for it, or more
    /// and more would gather.
    private func lacksRoomForAll(
        _ table: TableStore,
        _ settings: CompactionSettings,
        _ conditions: CompactionConditions,
        _ facts: [SSTableFacts]
    ) -> Bool {
        var conditions = conditions
        // Also if it would have to wait for others now.
        conditions.sizeMax = .max
        guard settings.isEnabled, settings.kind == .unified, mayLackRoom(facts),
            let choice = Levels(settings, conditions).replaced(facts)
        else { return false }
        return !hasRoom(for: choice.inputs(among: facts), choice, of: table)
    }

    /// Whether the disk may have no room for a compaction of some files. Nearly always there is room for all that there is.
    private func mayLackRoom(_ facts: [SSTableFacts]) -> Bool {
        facts.reduce(files.tasks.room) { $0 + $1.weight } > disk.free / 2
    }

    /// How far the merging of files that overlap is behind, those left out that the disk has no room to merge: the parts of a
    /// partition may be that large.
    private func filesBacklog(_ table: TableStore, _ strategy: CompactionStrategy, _ facts: [SSTableFacts]) -> Double {
        var left = facts
        while true {
            let backlog = strategy.backlog(left)
            guard backlog > 0, mayLackRoom(left) else { return backlog }
            let byNumber = Dictionary(uniqueKeysWithValues: left.map { ($0.number, $0) })
            let waiting = strategy.choose(left).filter { choice in
                choice.reason != .expired && !hasRoom(for: choice.inputs.compactMap { byNumber[$0] }, choice, of: table)
            }
            guard !waiting.isEmpty else { return backlog }
            let numbers = Set(waiting.flatMap(\.inputs))
            left.removeAll { numbers.contains($0.number) }
        }
    }

    /// The largest compaction that may begin now, in bytes. A small one always may, if no other small one runs: large ones
    /// take hours, in which files of all tables would gather until writes are held up.
    var compactionSizeMax: Int {
        if compactions.count < options.concurrentCompactions { return .max }
        return compactions.allSatisfy(\.isLarge) ? smallCompactionSize : -1
    }

    /// The most bytes of a small compaction.
    private var smallCompactionSize: Int { 32 * options.memtableSpace }

    /// The bytes that a slice of a compaction should have.
    private func sliceSize(of inputs: [SSTableFacts], _ choice: CompactionChoice) -> Int {
        guard let tokens = SSTableFacts.span(of: inputs) else { return 0 }
        let size = inputs.reduce(0) { $0 + $1.size }
        return Int(tokenSpace.density(of: size, in: tokens)) / choice.sliceCount
    }

    /// About the most bytes that a compaction takes beside what is there, at any time: one file of its output. That ends between
    /// two partitions, when it is a quarter larger than a slice should be.
    func room(for inputs: [SSTableFacts], _ choice: CompactionChoice) -> Int {
        let partitions = inputs.reduce(0) { $0 + $1.largestPartition }
        let size = inputs.reduce(0) { $0 + $1.size }
        return min(size, sliceSize(of: inputs, choice) / 4 * 5 + partitions)
    }

    /// The free bytes with which `compact` of any one table of the shard succeeds, however little was deleted.
    var roomToCompact: Int {
        tables.values.reduce(0) { most, table in
            if table.compactionRoom == nil, !table.sstables.isEmpty {
                let all: [SSTableFacts] = table.lastingFacts ?? table.sstables.compactMap { lastingFacts($0) }
                // Time windows are not merged with each other.
                let own: Int = table.compaction.kind == .timeWindow ? all.map(\.size).max() ?? 0 : tokenSpace.peak(ofMerging: all)
                // A file that shards share stays until all of them have written their parts anew.
                let peak: Int = max(own, partlyLiveFiles(of: table).values.max() ?? 0)
                table.compactionRoom = peak + peak / 8
            }
            return max(most, table.compactionRoom ?? 0)
        }
    }

    /// The whole sizes, by number, of the files of a table that are only partly live here, as those are that shards share.
    package func partlyLiveFiles(of table: TableStore) -> [UInt64: Int] {
        let all: [SSTableFacts] = table.lastingFacts ?? table.sstables.compactMap { lastingFacts($0) }
        let liveSizes: [UInt64: Int] = Dictionary(uniqueKeysWithValues: all.map { ($0.number, $0.size) })
        let partial: [LiveSSTable] = table.sstables.filter { liveSizes[$0.number] ?? .max < $0.reader.count }
        return Dictionary(uniqueKeysWithValues: partial.map { ($0.number, $0.reader.count) })
    }

    /// Notes how far compaction of a table is behind.
    private func measureBacklog(
        _ table: TableStore,
        _ settings: CompactionSettings,
        _ conditions: CompactionConditions,
        _ facts: [SSTableFacts],
        mergesOnlyLevels: Bool
    ) {
        let before = table.backlog
        table.backlog = Backlog()
        // To hold up writes helps a compaction that is slow, not one that fails, waits for room, or may not have a damaged file.
        let merging = facts.filter { !$0.isBusy || table.busy.contains($0.number) }
        if settings.isEnabled {
            table.backlog.files = filesBacklog(table, CompactionStrategy(settings, conditions), merging)
            // One alone is the largest level, and nothing may replace a part of it.
            if facts.count > 1, !mergesOnlyLevels, merging.count == facts.count, let bound = settings.replacedShareMax,
                let share = Levels(settings, conditions).replacedShare(facts)
            {
                table.backlog.replaced = Backlog.replaced(share, bound: bound)
            }
        }
        if table.backlog != before { measureFiles() }
    }

    /// Gives back memory that flushed memtables and long rows have left, and looks for files that have expired since: those may
    /// need no write to be dropped.
    func startMaintenance() {
        guard options.compactsAutomatically else { return }
        executor.schedule(after: options.maintenanceInterval * 1_000_000_000) { [self] in
            guard !isClosed else { return }
            memtableReserve.giveBackIdle()
            for table in allTables { table.giveBackIdle() }
            blocks.giveBackIdle()
            // Others may have filled it, or made room.
            if options.diskReserve > 0 { checkDisk() }
            startCompactions(allTables.filter { !$0.sstables.isEmpty || !$0.unreadable.isEmpty }[...])
            startMaintenance()
        }
    }

    /// Starts what the strategies of some tables ask for, of a few in each turn: requests wait meanwhile, and there may be
    /// thousands of tables.
    private func startCompactions(_ tables: ArraySlice<TableStore>) {
        for table in tables.prefix(ShardStore.tablesInTurn) where has(table) { startCompaction(table) }
        let left = tables.dropFirst(ShardStore.tablesInTurn)
        if !left.isEmpty { executor.execute { [self] in startCompactions(left) } }
    }

    /// To choose for so many tables takes some hundred microseconds.
    private static let tablesInTurn = 32

    func conditions(_ table: TableStore) -> CompactionConditions {
        let now = environment.clock.secondsSinceEpoch()
        var conditions = CompactionConditions(
            space: tokenSpace,
            now: now,
            graceHorizon: finalHorizon(of: table),
            // A memtable's bytes are about twice those of its file.
            flushSize: options.memtableSpace / 2
        )
        conditions.memtableMinTimestamp = table.minTimestamps(oldestSegment: oldestLogSegment).write
        conditions.replacedShare = table.replacedShare
        conditions.sizeMax = compactionSizeMax
        conditions.unheld = unheldFiles(of: table)
        conditions.setAsideHorizon = setAsideHorizon(of: table)
        // A scan of an index seeks in every file, so a collection gets few of them while the disk has plenty of room.
        if table.schema.collection != nil, !table.schema.indexes.isEmpty {
            // A writer keeps a hash of 8 bytes for each row.
            let rowCountMax: Int = min(options.compactionMemory / 8, 16 << 20)
            conditions.sliceSizeMin = min(max(256 << 20, rowCountMax * table.meanStoredRowSize), disk.free / 64)
        }
        return conditions
    }

    /// The table's SSTables as strategies see them.
    func facts(_ table: TableStore) -> [SSTableFacts] {
        var facts = table.lastingFacts ?? table.sstables.compactMap { lastingFacts($0, among: table.sstables) }
        table.lastingFacts = facts
        let now = environment.clock.monotonicNanoseconds()
        let marks = files.manifest.marks(of: table.schema.storageID)
        let keepsFresh: Bool = table.keepsFreshFiles
        for index in facts.indices {
            let number = facts[index].number
            if !keepsFresh { facts[index].replacingShare = nil }
            facts[index].repairKind = marks.kind(of: number)
            // A compaction would fail at a damaged file, again and again.
            facts[index].isBusy =
                table.busy.contains(number) || files.quarantine.holds(file: number) || table.isLeftAlone(number, now: now)
        }
        return facts
    }

    /// What holds for a file as long as it is live in the same tokens; nil if the shard has none of them.
    private func lastingFacts(_ sstable: LiveSSTable, among all: [LiveSSTable] = []) -> SSTableFacts? {
        guard let (tokens, share) = part(of: sstable) else { return nil }
        let statistics = sstable.reader.statistics
        var facts = SSTableFacts(
            number: sstable.number,
            size: Int(Double(sstable.reader.count) * share),
            tokens: tokens
        )
        facts.minTimestamp = statistics.minTimestamp
        facts.maxTimestamp = statistics.maxTimestamp
        if statistics.permanentCount == 0 { facts.deadAt = statistics.maxLocalTime }
        if statistics.minLocalTime < .max { facts.oldestDeletion = statistics.minLocalTime }
        facts.latestDeletion = statistics.maxLocalTime
        facts.expiringShare = statistics.expiringShare
        facts.createdAt = statistics.createdAt / 1_000_000
        facts.isFlushed = statistics.origin == .flush
        facts.isStreamed = statistics.origin == .streaming
        func live(_ count: Int) -> Int { Int(Double(count) * share) }
        facts.savedSize = live(statistics.columns.savedSize)
        facts.rowCount = live(statistics.rowCount)
        facts.partitionCount = live(statistics.partitionCount)
        facts.deletedRowCount = live(statistics.rowDeletionCount)
        facts.deletedPartitionCount = live(statistics.partitionDeletionCount)
        facts.largestPartition = statistics.largestPartitionSize
        if let share = FreshFiles.replacingShare(statistics), !FreshFiles.mayRepeat(sstable, in: tokens, oneOf: all) {
            facts.replacingShare = share
        }
        facts.blockCount = statistics.dataBlockCount
        facts.deadBlockCount = statistics.deletedBlockCount
        return facts
    }

    /// From where to where the shard has tokens of a file, and about what part of the file's bytes; nil for nothing.
    private func part(of sstable: LiveSSTable) -> (tokens: TokenRange, share: Double)? {
        guard let tokens = sstable.tokens else { return nil }
        let isOwned = spans.contains { $0.contains(tokens.first) }
            && spans.contains { $0.contains(tokens.last) }
        // Nearly always.
        if isOwned, sstable.ranges == nil { return (tokens, 1) }
        let parts = (sstable.ranges ?? spans).compactMap { $0.intersection(tokens) }
        guard let first = parts.first, let last = parts.last else { return nil }
        // Keys are spread evenly over the tokens between a file's first and last.
        let whole = isOwned ? spans.compactMap { $0.intersection(tokens) } : [tokens]
        return (TokenRange(first.first, last.last), ShardStore.width(parts) / ShardStore.width(whole))
    }

    private static func width(_ ranges: [TokenRange]) -> Double {
        ranges.reduce(0) { $0 + TokenSpace.width($1) }
    }

    // MARK: Running

    /// - Parameter facts: of the inputs.
    private func plan(
        _ choice: CompactionChoice,
        of table: TableStore,
        _ facts: [SSTableFacts]
    ) -> CompactionPlan {
        let numbers = Set(choice.inputs)
        let smallest = table.compaction.minSize
        let wanted = sliceSize(of: facts, choice)
        return CompactionPlan(
            reason: choice.reason,
            inputs: table.sstables.filter { numbers.contains($0.number) },
            sizes: Dictionary(uniqueKeysWithValues: facts.map { ($0.number, $0.size) }),
            others: table.sstables.filter { !numbers.contains($0.number) },
            memtableMinTimestamps: table.minTimestamps(oldestSegment: oldestLogSegment),
            schema: table.schema,
            space: tokenSpace,
            sliceCount: choice.sliceCount,
            // A slice of rows that are spread evenly has by chance somewhat more than others.
            fileSize: smallest...max(smallest, wanted / 4 * 5),
            graceHorizon: finalHorizon(of: table, inputs: numbers),
            now: environment.expiryClock.seconds(.long),
            replacedShare: table.replacedShare,
            readAhead: options.compactionMemory,
            dueTime: choice.reason == .expired ? beginSettingAside(facts, of: table) : nil,
            vintage: files.writesMarks() ? numbers.map(files.manifest.marks(of: table.schema.storageID).vintage).max() : nil
        )
    }

    /// - Parameter isTight: whether it may take nearly all the free space. The caller has acquired the `CompactionReserve`.
    func compact(
        _ table: TableStore,
        _ choice: CompactionChoice,
        isTight: Bool = false,
        done: @escaping @Sendable (StorageError?) -> Void
    ) {
        let numbers = Set(choice.inputs)
        let facts = facts(table).filter { numbers.contains($0.number) }
        let size = facts.reduce(0) { $0 + $1.size }
        var plan = plan(choice, of: table, facts)
        plan.isSampled = table.keepsFreshFiles
        // The rest is for deletions.
        if isTight { plan.freeSpaceMin = min(options.diskReserve, disk.free) / 4 }
        table.busy.formUnion(numbers)
        compactionTurn += 1
        table.compactionTurn = compactionTurn
        backgroundJobs += 1
        let job = CompactionJob(plan, planted: environment.planted)
        let task = makeTask(
            choice.reason.kind,
            on: table,
            sstables: plan.inputs.count,
            total: size,
            predictedSize: choice.reason == .expired ? 0 : size,
            room: choice.reason == .expired ? 0 : room(for: facts, choice)
        )
        files.tasks.begin(task)
        let compaction = RunningCompaction(
            id: task.id,
            table: table.schema.storageID,
            job: job,
            // When one file has its postings, the next one follows.
            isLarge: facts.reduce(0) { $0 + $1.weight } > smallCompactionSize || choice.reason == .index
        )
        compactions.append(compaction)
        table.compactionJobs.append(job)
        let outcome = CompactionOutcome(
            choice: choice,
            inputSize: size,
            inputWeight: facts.reduce(0) { $0 + $1.weight },
            done: done
        )
        let blockSize: Int = choice.reason == .expired ? 0 : plan.inputs.map(\.reader.statistics.largestBlockSize).max() ?? 0
        whenMayCompact(compaction, blockSize: blockSize) { [self] slots in
            runInSteps(task.kind) { [self] in
                let isOver: Bool = step(compaction, table, outcome)
                files.compactionReserve.borrow(compaction.job.takeBorrowedSize(isOver: isOver))
                if isOver {
                    slots?.release()
                    return nil
                }
                files.tasks.advance(task.id, to: compaction.job.mergedSize, written: compaction.job.writtenSize)
                return compaction.job.takeReadCount()
            }
        }
    }

    /// Runs one step in the background; whether it was the last one.
    private func step(
        _ compaction: RunningCompaction,
        _ table: TableStore,
        _ outcome: CompactionOutcome
    ) -> Bool {
        if compaction.isCancelled {
            compaction.job.abandon()
            executor.execute { [self] in finishCompaction(compaction, table, outcome, nil) }
            return true
        }
        do throws(StorageError) {
            switch try compaction.job.step(files, budget: ShardStore.stepSize) {
            case .more: return false
            case .published(let output):
                executor.execute { [self] in adopt(output, table, outcome) }
                return false
            case .finished:
                executor.execute { [self] in finishCompaction(compaction, table, outcome, nil) }
            }
        } catch {
            compaction.job.abandon()
            executor.execute { [self] in finishCompaction(compaction, table, outcome, error) }
        }
        return true
    }

    /// Takes note that a slice of a compaction is live.
    private func adopt(
        _ output: CompactionOutput,
        _ table: TableStore,
        _ outcome: CompactionOutcome
    ) {
        outcome.hasOutput = true
        outcome.outputSize += output.sstable?.reader.count ?? 0
        outcome.outputWeight += output.sstable.map { $0.reader.count + $0.reader.statistics.columns.savedSize } ?? 0
        noteWritten(output.sstable?.reader.count ?? 0)
        guard has(table) else {
            // Dropped meanwhile, so what became live is nobody's.
            if output.sstable != nil { removeFiles(ofDropped: table.schema) }
            return
        }
        replaceFiles(of: table, by: output)
        publishIndexes(table)
    }

    /// Removes what background work has left of a table that was dropped while it ran.
    func removeFiles(ofDropped schema: TableSchema) {
        environment.background.execute { [files] in files.removeAll(of: schema) }
    }

    /// Reads from now on what has come of some files, and has the table's compactions look there for what deletions may hide.
    func replaceFiles(of table: TableStore, by output: CompactionOutput) {
        table.replace(output.removals, with: output.sstable, in: spans)
        for job in table.compactionJobs { job.note(output, live: table.sstables) }
        tellCompactions(ofWritesTo: table)
    }

    /// Tells the compactions of a table what its memtables have by now that deletions may hide. They may run for hours, and
    /// a write with an older timestamp may come meanwhile.
    func tellCompactions(ofWritesTo table: TableStore) {
        table.tellCompactions(of: table.minTimestamps(oldestSegment: oldestLogSegment))
    }

    private func finishCompaction(
        _ compaction: RunningCompaction,
        _ table: TableStore,
        _ outcome: CompactionOutcome,
        _ error: StorageError?
    ) {
        // Before the next one begins: that must not be refused for want of the room that this one has given back.
        files.tasks.end(compaction.id)
        compactions.removeAll { $0 === compaction }
        table.compactionJobs.removeAll { $0 === compaction.job }
        table.busy.subtract(outcome.choice.inputs)
        startRequests()
        if let error {
            // What was not merged stays live; a later compaction tries again.
            lastBackgroundError = error
            noteDiskError(error)
            let hasMetDamage = outcome.choice.inputs.contains { files.quarantine.holds(file: $0) }
            // Of damage the quarantine has told.
            if !hasMetDamage {
                tellFailure(of: "a compaction", on: table, error)
                table.noteFailure(of: outcome.choice.inputs, now: environment.clock.monotonicNanoseconds())
                table.backlog = Backlog()
                measureFiles()
            }
            // The damaged file is left out until it can be read again.
            if hasMetDamage { tablesToCompact.insert(table.schema.storageID) }
        } else if !compaction.isCancelled {
            if outcome.hasOutput { remember(compaction, table, outcome) }
            table.damageRetries = 0
            if let share = outcome.replacedShare { table.replacedShare = share }
            // In its turn: one with much to merge would keep all others waiting.
            tablesToCompact.insert(table.schema.storageID)
        }
        startWaitingCompactions(after: table)
        // The table's folder couldn't go as long as there was an unfinished file in it.
        if !has(table) { removeFiles(ofDropped: table.schema) }
        outcome.done(error ?? (compaction.isCancelled ? .stopped : nil))
        finishBackgroundJob()
    }

    /// Tells tools of a compaction that has come to its end.
    private func remember(
        _ compaction: RunningCompaction,
        _ table: TableStore,
        _ outcome: CompactionOutcome
    ) {
        let counts = compaction.job.sourceCounts.enumerated().filter { $0.element > 0 }
        files.tasks.note(
            FinishedCompaction(
                id: compaction.id,
                kind: outcome.choice.reason.kind,
                keyspace: table.schema.keyspace,
                table: table.schema.name,
                shard: index,
                finishedAt: environment.clock.microsecondsSinceEpoch(),
                sizeBefore: outcome.inputSize,
                sizeAfter: outcome.outputSize,
                rowsMerged: Dictionary(uniqueKeysWithValues: counts.map { ($0.offset, $0.element) })
            )
        )
    }

    /// Starts what had to wait for another compaction, or a scrub, to end: first of the table whose turn is the longest ago.
    ///
    /// - Parameter ended: the table whose compaction has ended: it isn't as far behind as it was, whether or not it may go on.
    func startWaitingCompactions(after ended: TableStore? = nil) {
        let waiting = tablesToCompact.compactMap { table(storageID: $0) }
        tablesToCompact = []
        let inTurn = waiting.sorted { ($0.compactionTurn, $0.schema.storageID) < ($1.compactionTurn, $1.schema.storageID) }
        for next in inTurn {
            if compactionSizeMax >= 0 || next === ended {
                startCompaction(next)
            } else {
                // A thousand tables may wait. To choose for each of them, in vain, takes longer than a small compaction. Indexes
                // are another matter: how many are built at once has a bound of its own.
                tablesToCompact.insert(next.schema.storageID)
                startIndexBuild(next)
            }
        }
    }

    /// Makes those of some compactions stop at their next step that run here and don't build an index, which would begin
    /// anew at once. What they have written so far stays; what is left is for the strategy to choose again, after the next
    /// flush or look for what has expired.
    ///
    /// - Returns: their ids.
    package func stopCompactions(_ ids: Set<UUID>) -> [UUID] {
        let meant = compactions.filter { ids.contains($0.id) && $0.job.plan.reason != .index }
        for compaction in meant { compaction.cancel() }
        return meant.map(\.id)
    }

    /// Makes the compactions of a table, or of all, stop at their next step.
    func cancelCompactions(of table: UUID? = nil) {
        for compaction in compactions where table == nil || compaction.table == table {
            compaction.cancel()
        }
        for (id, build) in companionBuilds where table == nil || id == table { build.job.cancelled.set() }
    }
}

/// What is to be known when a compaction ends.
final class CompactionOutcome: @unchecked Sendable {  // Owner: the shard's executor.
    let choice: CompactionChoice
    let inputSize: Int
    let done: @Sendable (StorageError?) -> Void
    /// Whether a slice of it has become live; one for files that have expired may find that they must stay.
    @ShardOwned var hasOutput = false
    /// The bytes of the files that were written.
    @ShardOwned var outputSize = 0
    /// As `SSTableFacts.weight`.
    let inputWeight: Int
    @ShardOwned var outputWeight: Int = 0

    init(
        choice: CompactionChoice,
        inputSize: Int,
        inputWeight: Int,
        done: @escaping @Sendable (StorageError?) -> Void
    ) {
        self.choice = choice
        self.inputSize = inputSize
        self.inputWeight = inputWeight
        self.done = done
    }

    /// What part of what was merged into the largest level replaced something there.
    var replacedShare: Double? {
        guard choice.reason == .replaced, choice.upperSize > 0 else { return nil }
        let gone = Double(inputWeight - outputWeight) / Double(choice.upperSize)
        return min(1, max(0, gone))
    }
}

extension CompactionChoice.Reason {
    /// What tools call it.
    var kind: BackgroundTask.Kind {
        switch self {
        case .expired: .expiry
        case .tombstones: .tombstoneCompaction
        case .index: .indexBuild
        case .level, .replaced, .window, .request: .compaction
        }
    }
}
