// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Environment
package import Model

/// The engine of one shard: its commit log, its tables, their flushes and compactions.
///
/// Used on the shard's executor only, except for the initialiser and the recovery functions, which run
/// before the executor does. A write is in the memtable at once and acknowledged when the commit log
/// says that it is durable; what happens in the background comes back as a job on the executor.
@usableFromInline
package final class ShardStore: @unchecked Sendable {  // Owner: the shard's executor.
    package let index: Int
    /// The tokens that the shard owns, in order.
    package let tokenRanges: [TokenRange]
    /// The ranges in which a cursor gives this shard's rows and no others, and for which its files are recorded.
    ///
    /// They are `tokenRanges`, or all tokens if the shards are interleaved. Then only a file that has other shards' keys too
    /// is limited to the shard's many ranges (`tokens(inFileWith:)`), so that nothing else depends on their number.
    package let spans: [TokenRange]
    /// The node's rule, if it is interleaved.
    let interleaving: ShardMap?
    let tokenSpace: TokenSpace
    let environment: Environment
    let executor: any Executor
    let files: TableFiles
    package let options: StoreOptions
    package let blocks: ShardBlocks
    private(set) var log: CommitLog?
    /// The log of a drained shard. A restart replays what could not be removed of it.
    private var drainedLog: CommitLog?
    package let logHandle: LogHandle
    /// Those of the node's other shards.
    package var otherLogs: [LogHandle] = []
    /// The last record that has a copy of other rows.
    @ShardOwned var lastCopy: CommitLogPosition?
    @ShardOwned var shared = SharedRecords()

    @ShardOwned private(set) var tables = ShardTables()
    /// The memory of a large memtable that was flushed, for the next one.
    package let memtableReserve = ArenaReserve()
    let postingBacklog: PostingBacklog = PostingBacklog()
    private let firstTermSlots: FirstTerms.Slots
    private let countedBlocks: CountedBlocks.Pool
    /// For the keys of what other nodes write.
    var keyScratch = ByteWriter(capacity: 64)
    /// The bytes of all memtables: active ones, and with those being flushed.
    @ShardOwned var activeBytes = 0
    @ShardOwned var unflushedBytes = 0
    /// The segment of the commit log that the last write went to.
    @ShardOwned var lastLogSegment: UInt64 = 0
    /// The bytes of all mutations that the commit log has taken since the start.
    @ShardOwned var loggedBytes: Int = 0
    /// Writes that are held up, and whether they are being let go.
    @ShardOwned var heldWrites: HeldWrites = HeldWrites()
    @ShardOwned var isReleasing = false
    /// The largest `TableStore.inflow` of a table that is not derived, and when all are halved next.
    @ShardOwned var heaviestInflow: Int = 0
    @ShardOwned var bytesUntilHalving: Int = 0
    /// The longest delay that the compactions of a derived table ask for.
    @ShardOwned var derivedDelay: UInt64 = 0
    /// How often rows have moved between nodes.
    package internal(set) var movementCount = 0
    /// How far background work is behind; `sharedBacklog` is what its threads see of it.
    @ShardOwned var backlog = Backlog()
    let sharedBacklog = SharedBacklog()
    let pacing: BackgroundPacing
    var disk = DiskState()
    /// Set while the store serves reads only, because the start found no disk space to flush the replayed commit log.
    @ShardOwned private(set) var pendingReplay: PendingReplay?
    /// How writes are taken, and what of it the tools were told last.
    var admission: WriteAdmission
    @ShardOwned var published: WriteAdmission
    @ShardOwned var isClosed = false
    /// Set when it is closed, for background work.
    let stopping = StopSignal()
    /// Whether no writes are taken any more: the store is closed or drained.
    @ShardOwned private(set) var refusesWrites = false
    /// The last failure of a flush or compaction that hasn't been followed by a success.
    package internal(set) var lastBackgroundError: StorageError?
    /// How many flushes, compactions and reads of blocks are running.
    @ShardOwned var backgroundJobs = 0
    @ShardOwned var idleWaiters: [@Sendable () -> Void] = []
    @ShardOwned var compactions: [RunningCompaction] = []
    /// By storage id.
    @ShardOwned var companionBuilds: [UUID: CompanionBuild] = [:]
    /// The storage ids of tables whose compactions wait for others to end.
    @ShardOwned var tablesToCompact: Set<UUID> = []
    /// How many compactions have begun.
    @ShardOwned var compactionTurn = 0
    /// Before which moments deletions may be purged that wait for repairs, by storage id: never in tables that it
    /// doesn't name. Nil as long as the node has never been in a cluster.
    @ShardOwned var repairHorizons: [UUID: PurgeHorizon]?
    /// How many transfers will bring SSTables of tables that the shard has yet to hear of, by storage id.
    @ShardOwned var awaitedTables: [UUID: Int] = [:]
    /// Compactions that were asked for and haven't begun, in their order; no table is twice to be merged.
    @ShardOwned var compactionRequests: [CompactionRequest] = []
    /// What the shard owes to materialized views.
    package var views = ViewDebts()
    let frozenStates: FrozenStates = FrozenStates()
    let searchQueue: SearchQueue = SearchQueue()
    let viewSchemas: TableSelection = TableSelection { $0.view != nil }
    /// The storage ids of the tables that needed the oldest segment of the commit log when all tables were last asked.
    @ShardOwned private var logHolders: [UUID] = []

    /// A store without tables.
    package init(
        index: Int,
        tokenRanges: [TokenRange],
        interleaving: ShardMap? = nil,
        environment: Environment,
        executor: any Executor,
        files: TableFiles,
        options: StoreOptions
    ) {
        self.index = index
        self.tokenRanges = tokenRanges
        self.interleaving = interleaving
        spans = interleaving == nil ? tokenRanges : [.all]
        tokenSpace = TokenSpace(spans)
        self.environment = environment
        self.executor = executor
        logHandle = LogHandle(executor)
        self.files = files
        self.options = options
        pacing = BackgroundPacing(compactionThroughput: options.compactionThroughput)
        admission = WriteAdmission(shard: index)
        published = admission
        firstTermSlots = FirstTerms.Slots(size: options.blockCacheSize / 16)
        countedBlocks = CountedBlocks.Pool(size: options.blockCacheSize / 32)
        self.blocks = ShardBlocks(
            cache: BlockCache(capacity: options.blockCacheSize - options.tombstoneCacheSize),
            defersLargeBlocks: options.largeBlockSlots != nil
        )
        blocks.tombstoneRunLimit.bytesMax = options.tombstoneCacheSize
        postingBacklog.onDemand = { [unowned self] in wakePostingBacklog() }
        frozenStates.onFirst = { [unowned self] in scheduleStateSweep() }
        let reading = environment.reading
        blocks.cache.onFilledPage = { page in reading.execute { LargePage.gather(page) } }
    }

    deinit {
        // A log that waits for the disk outlives its store.
        for used in [log, drainedLog] {
            used?.onOwedAppended = nil
            used?.onNoRoom = nil
            used?.onFailure = nil
            used?.onResume = nil
        }
        logHandle.store = nil
        postingBacklog.onDemand = nil
        frozenStates.onFirst = nil
        blocks.releaseCursors()
    }

    /// What remains to be done about a commit log that was replayed into memtables.
    package enum PendingReplay: Sendable {
        /// Its last records may not be durable, so flushes fail with this error.
        case sync(FileError)
        /// It is durable, and the memtables may be flushed.
        case flush
    }

    /// Serves reads without a commit log until `start(log:)`. Writes are refused, and compactions purge nothing.
    package func serveReadsOnly(_ pending: PendingReplay) {
        pendingReplay = pending
        noteDiskFull()
    }

    /// Begins to take writes, once recovery is done.
    package func start(log: CommitLog) {
        guard !refusesWrites else { return }
        self.log = log
        logHandle.log = log
        logHandle.store = self
        // The first merges and index builds would otherwise take any disk for a large one.
        if options.diskReserve > 0 { disk.free = files.diskAccount.measure() }
        if pendingReplay.take() != nil { checkDisk() }
        // Not weak: references to an object that has weak ones are counted slowly.
        log.onOwedAppended = { [unowned self] position in
            for table in tables.values { table.noteReplay(upTo: position) }
            for segment in shared.segments { segment.lastNumber = position.segment }
        }
        log.onNoRoom = { [unowned self] in noteDiskError(.file($0)) }
        log.onFailure = { [unowned self] in noteLogFailure($0) }
        log.onResume = { [unowned self] in noteLogResumed() }
        startMaintenance()
        scheduleExpiryCheck()
        files.tasks.note(admission)
        if options.diskReserve > 0 { checkDisk() }
        // What a crash or a stop kept from being built.
        executor.execute { [self] in
            postingBacklog.spend(0)
            for table in allTables {
                publishIndexes(table)
                startIndexBuild(table)
                retryDamaged(table)
            }
        }
    }

    // MARK: Tables

    /// The data of a table; nil when the shard doesn't know it (any more).
    package func table(storageID: UUID) -> TableStore? { tables.find(storageID) }

    /// The data of a table for a read, which must not take a table that is gone for an empty one.
    package func requireTable(storageID: UUID) throws(StorageError) -> TableStore {
        guard let table = tables.find(storageID) else { throw .tableDropped }
        return table
    }

    /// Whether a table is still there: it may have been dropped or truncated since it was looked up.
    func has(_ table: TableStore) -> Bool { self.table(storageID: table.schema.storageID) === table }

    /// All tables' data, in the order of their ids: never in one that differs from run to run.
    package var allTables: [TableStore] { tables.inOrder() }

    /// Adds a table or takes note of its changed schema.
    package func addTable(
        _ schema: TableSchema,
        sstables: [LiveSSTable] = [],
        unreadable: [UnreadableSSTable] = [],
        eras: CounterEras = CounterEras()
    ) {
        if let table = tables[schema.storageID] {
            let isIndexed = table.schema.indexes != schema.indexes
            let isLoaded = LoadedFiles.areExpected(in: table.schema) && !LoadedFiles.areExpected(in: schema)
            table.schema = schema
            if isIndexed { indexesChanged(table) }
            if isLoaded { startCompaction(table) }
            return
        }
        let table = TableStore(
            schema: schema,
            sstables: sstables,
            unreadable: unreadable,
            blocks: blocks,
            memtableCapacity: options.memtableCapacity,
            reserve: memtableReserve,
            indexLimits: options.indexes,
            extractors: options.termExtractors,
            tokens: spans
        )
        (table.postingBacklog, table.firstTerms.slots) = (postingBacklog, firstTermSlots)
        table.deadTerms.counted.pool = countedBlocks
        table.frozenStates = frozenStates
        table.clock = environment.clock
        table.planted = environment.planted
        table.eras = CounterEras(eras, of: schema)
        table.awaitedCount = awaitedTables.removeValue(forKey: schema.storageID) ?? 0
        table.repairHorizon = repairHorizons.map { $0[schema.storageID] ?? .never }
        if schema.keyspace == "system" { table.absenceHorizon = PurgeHorizon(.max) } else { table.arrivals = arrivals }
        noteOpening(of: sstables)
        tables.add(table)
        adoptCompanions(table)
        publishIndexes(table)
    }

    /// Forgets the data of tables. The manifest and the files are the node's to clean.
    package func removeTables(_ storageIDs: [UUID]) {
        let gone = storageIDs.compactMap { tables.remove($0) }
        guard !gone.isEmpty else { return }
        for table in gone { forget(table) }
        discardLog()
        measureMemory()
        if gone.contains(where: { $0.backlog != Backlog() }) { measureFiles() }
        releaseWrites()
    }

    private func forget(_ table: TableStore) {
        let storageID = table.schema.storageID
        repairHorizons?[storageID] = nil
        files.indexBuilds.remove(storageID, shard: index)
        activeBytes -= table.active?.byteCount ?? 0
        unflushedBytes -= table.memtableBytes
        files.diskAccount.note(unflushed: unflushedBytes, of: index)
        for memtable in table.memtables { memtable.unpinSegments() }
        cancelCompactions(of: storageID)
        stopRequests(of: storageID)
        for sstable in table.sstables { blocks.remove(sstable) }
        for waiter in table.flushWaiters { waiter.done(nil) }
    }

    // MARK: Commit log

    /// Lets go of the commit-log segments that no memtable needs any more.
    func discardLog() {
        guard let log else { return }
        let end = firstNeededSegment(of: log)
        log.discard(before: end)
        if let first = shared.segments.first, first.lastNumber < end { log.whenRemoved { [self] _ in forgetRemovedSegments() } }
    }

    /// Every flush and drop asks, so all tables are looked at only when the oldest segment may have become free.
    private func firstNeededSegment(of log: CommitLog) -> UInt64 {
        let limit = min(log.position.segment, firstPinnedSegment ?? .max)
        let oldest = log.firstKeptSegment
        guard limit > oldest else { return limit }
        while let id = logHolders.last {
            if let needed = tables[id]?.firstNeededSegment, needed <= oldest { return needed }
            logHolders.removeLast()
        }
        let needed = tables.values.reduce(limit) { min($0, $1.firstNeededSegment ?? .max) }
        logHolders = tables.values.filter { $0.firstNeededSegment == needed }.map(\.schema.storageID)
        return needed
    }

    /// Calls `body` on the executor when the commit log has all of a memtable for sure, or with the
    /// reason why that isn't known. A memtable of replayed records needs no log.
    ///
    /// A log that syncs now and then is not waited for when it has failed: what it acknowledged it
    /// may not have, and the memtable is all that there is of it.
    func whenLogged(_ memtable: Memtable, _ body: @escaping @Sendable (CommitLogError?) -> Void) {
        if case .sync(let cause)? = pendingReplay { return body(.noRoom(cause)) }
        guard let log else { return body(nil) }
        do { try logPendingParts(to: log) } catch { return body(error) }
        guard memtable.lastPosition != nil else { return body(nil) }
        whenDurable(log, for: memtable) { error in
            if case .failed = error, log.options.sync != .group { return body(nil) }
            body(error)
        }
    }

    /// The oldest commit-log segment that a restart would replay.
    var oldestLogSegment: UInt64 { pendingReplay != nil ? 0 : (log ?? drainedLog)?.oldestSegment ?? .max }

    // MARK: Closing

    /// Refuses all writes from now on and flushes everything; reads and compactions go on. `done` is
    /// called on the executor afterwards.
    package func drain(done: @escaping @Sendable (StorageError?) -> Void) {
        refusesWrites = true
        pacing.draining.set()
        releaseWrites()
        flushLoggedRows { [self] error in
            // What could not be flushed stays in the log. `close` sees to the log itself.
            guard error == nil, !isClosed, let log else { return done(error) }
            self.log = nil
            drainedLog = log
            logHandle.isFlushed = true
            // The store isn't closed before: the next log of the folder gives the same names to its segments.
            backgroundJobs += 1
            log.close(keepingRecords: false) { [self] failure in
                forgetRemovedSegments()
                done(failure.map { .commitLog($0) })
                finishBackgroundJob()
            }
        }
    }

    /// Flushes everything, syncs and closes the commit log, then calls `done` on the executor. Writes
    /// are refused from now on. What could not be flushed stays in the commit log.
    package func close(done: @escaping @Sendable (StorageError?) -> Void) {
        isClosed = true
        stopping.set()
        refusesWrites = true
        pacing.draining.set()
        cancelCompactions()
        stopRequests()
        releaseWrites()
        flushLoggedRows { [self] error in
            whenIdle { [self] in
                logHandle.store = nil
                guard let log else { return done(error) }
                if case .commitLog(.noRoom(let cause)) = error, log.options.sync != .group {
                    LogLevel.error.write(
                        "Shard \(index) cannot stop until all acknowledged writes are in the commit log: \(cause)",
                        to: files.tasks.tell
                    )
                }
                logHandle.isFlushed = error == nil
                log.close(keepingRecords: error != nil) { closeError in
                    done(error ?? closeError.map { .commitLog($0) })
                }
            }
        }
    }

    /// Calls `body` on the executor when no flush or compaction is running.
    package func whenIdle(_ body: @escaping @Sendable () -> Void) {
        if backgroundJobs == 0 { body() } else { idleWaiters.append(body) }
    }

    func finishBackgroundJob() {
        backgroundJobs -= 1
        guard backgroundJobs == 0 else { return }
        let waiters = idleWaiters
        idleWaiters.removeAll()
        for waiter in waiters { waiter() }
    }

    /// See `takeArrivals`.
    let arrivals: DeletionArrivals = DeletionArrivals()
    /// See `withViewWorkspace`.
    @ShardOwned var viewWorkspace: ViewWorkspace?
}
