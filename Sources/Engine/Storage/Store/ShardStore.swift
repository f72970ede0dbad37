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
    @ShardOwned private(set) var lastCopy: CommitLogPosition?
    @ShardOwned var shared = SharedRecords()

    @ShardOwned private(set) var tables = ShardTables()
    /// The memory of a large memtable that was flushed, for the next one.
    package let memtableReserve = ArenaReserve()
    let postingBacklog: PostingBacklog = PostingBacklog()
    private let firstTermSlots: FirstTerms.Slots
    private let countedBlocks: CountedBlocks.Pool
    /// For the keys of what other nodes write.
    private var keyScratch = ByteWriter(capacity: 64)
    /// The bytes of all memtables: active ones, and with those being flushed.
    @ShardOwned private var activeBytes = 0
    @ShardOwned private(set) var unflushedBytes = 0
    /// The segment of the commit log that the last write went to.
    @ShardOwned var lastLogSegment: UInt64 = 0
    /// The bytes of all mutations that the commit log has taken since the start.
    @ShardOwned var loggedBytes: Int = 0
    /// Writes that are held up, and whether they are being let go or have a timer.
    @ShardOwned var heldWrites = WriteQueue()
    @ShardOwned var isReleasing = false
    @ShardOwned var isReleaseTimed = false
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
    let frozenSnapshots: FrozenSnapshots = FrozenSnapshots()

    /// A store without tables.
    package init(
        index: Int,
        tokenRanges: [TokenRange],
        environment: Environment,
        executor: any Executor,
        files: TableFiles,
        options: StoreOptions
    ) {
        self.index = index
        self.tokenRanges = tokenRanges
        tokenSpace = TokenSpace(tokenRanges)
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
        frozenSnapshots.onFirst = { [unowned self] in scheduleSnapshotSweep() }
        let reading = environment.reading
        blocks.cache.onFilledPage = { page in reading.execute { LargePage.gather(page) } }
    }

    deinit {
        // A log that waits for the disk outlives its store.
        for used in [log, drainedLog] {
            used?.onOwedAppended = nil
            used?.onNoRoom = nil
            used?.onFailure = nil
        }
        logHandle.store = nil
        postingBacklog.onDemand = nil
        frozenSnapshots.onFirst = nil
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
        if pendingReplay.take() != nil { checkDisk() }
        // Not weak: references to an object that has weak ones are counted slowly.
        log.onOwedAppended = { [unowned self] position in
            for table in tables.values { table.noteReplay(upTo: position) }
            for segment in shared.segments { segment.lastNumber = position.segment }
        }
        log.onNoRoom = { [unowned self] in noteDiskError(.file($0)) }
        log.onFailure = { [unowned self] in noteLogFailure($0) }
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
            table.schema = schema
            if isIndexed { indexesChanged(table) }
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
            tokens: tokenRanges
        )
        (table.postingBacklog, table.firstTerms.slots) = (postingBacklog, firstTermSlots)
        table.deadTerms.counted.pool = countedBlocks
        table.frozenSnapshots = frozenSnapshots
        table.eras = CounterEras(eras, of: schema)
        table.awaitedCount = awaitedTables.removeValue(forKey: schema.storageID) ?? 0
        table.repairHorizon = repairHorizons.map { $0[schema.storageID] ?? .never }
        if schema.keyspace == "system" { table.absenceHorizon = PurgeHorizon(.max) }
        tables.add(table)
        publishIndexes(table)
    }

    /// Forgets the data of tables. The manifest and the files are the node's to clean.
    package func removeTables(_ storageIDs: [UUID]) {
        let gone = storageIDs.compactMap { tables.remove($0) }
        guard !gone.isEmpty else { return }
        for table in gone { forget(table) }
        // Once for all: each looks at every table that is left.
        discardLog()
        measureMemory()
        measureFiles()
        releaseWrites()
    }

    private func forget(_ table: TableStore) {
        let storageID = table.schema.storageID
        repairHorizons?[storageID] = nil
        files.indexBuilds.remove(storageID, shard: index)
        activeBytes -= table.active?.byteCount ?? 0
        unflushedBytes -= table.memtableBytes
        for memtable in table.memtables { memtable.unpinSegments() }
        cancelCompactions(of: storageID)
        stopRequests(of: storageID)
        for sstable in table.sstables { blocks.removeFile(sstable.number) }
        for waiter in table.flushWaiters { waiter.done(nil) }
    }

    // MARK: Writing

    /// Writes a mutation (`MutationWriter`). `completion` is called on the executor when the commit
    /// log has it, as its sync mode says, or when it is refused.
    ///
    /// - Parameters:
    ///   - atOnce: whether it is not held up however far background work is behind: a write that
    ///     follows from a read of the same turn. The caller has asked `hasRoom`.
    ///   - usesReserve: whether it is accepted below the disk's reserve whatever it holds. Only with `atOnce`.
    ///   - copy: a mutation that any shard has written without a sync. It is added to the log record, so that no crash keeps this
    ///     write without it: a replay gives each row to its owner. Only with `atOnce`, and for tables without views.
    ///   - changes: what it changes in views, if that was worked out in the same turn.
    ///   - home: a shard that waits for the write. If all goes well, `completion` may be called there.
    ///   - timing: only with `atOnce`, and without `home`.
    package func write(
        _ mutation: ByteView,
        atOnce: Bool = false,
        usesReserve: Bool = false,
        copy: [UInt8] = [],
        _ changes: ViewChanges? = nil,
        for home: Int? = nil,
        timing: WriteTiming = .prompt,
        completion: @escaping @Sendable (WriteError?) -> Void
    ) {
        if mutation.count > options.mutationSizeMax {
            let limit = isOfDocuments(mutation) ? StoreOptions.documentMutationSizeMax : options.mutationSizeMax
            guard mutation.count <= limit else { return completion(.tooLarge(size: mutation.count, limit: limit)) }
        }
        if !hasRoom {
            if pendingReplay != nil { return completion(refusalWithoutLog) }
            // A compaction that failed holds up nobody: the flush that runs will make room.
            if let cause = lastBackgroundError, tables.values.contains(where: { $0.flushFailures > 0 }) {
                return completion(.flushFailing(cause))
            }
        }
        if !atOnce, holdUp(mutation, completion) { return }
        admit(mutation, changes, usesReserve: usesReserve, copy: copy, for: home, timing: timing, completion: completion)
    }

    /// Tells the commit log that the next write has read first, so that its client takes longer to send another.
    package func noteConditionalWrite() { log?.hasConditionalWriter = true }

    /// Tells the commit log that the next write is a plain one of a cluster, which may wait for those of other coordinators.
    package func noteReplicatedWrite() { log?.noteReplicatedWrite() }

    /// Throws if a mutation from another node can't be one of the tables here (`MutationReader.check`).
    package func check(_ mutation: ByteView) throws(MalformedBytes) {
        try MutationReader.check(mutation, scratch: &keyScratch) { table(storageID: $0)?.schema }
    }

    /// Takes a write that has waited as long as it had to.
    ///
    /// - Parameter withViews: whether what it changes in views is in it already.
    func admit(
        _ mutation: ByteView,
        _ changes: ViewChanges? = nil,
        withViews: Bool = false,
        usesReserve: Bool = false,
        copy: [UInt8] = [],
        for home: Int? = nil,
        timing: WriteTiming = .prompt,
        completion: @escaping @Sendable (WriteError?) -> Void
    ) {
        guard !refusesWrites, let log else { return completion(refusalWithoutLog) }
        // Once it is in the log, a write has to get into a memtable.
        if mutation.count >= 1 << 20, !Arena.canMap(8 * mutation.count) {
            _ = flushLargest()
            return completion(.outOfMemory(size: mutation.count))
        }
        // Most mutations have one entry, which is looked for once. Its table isn't in the same tuple: one that holds an object is
        // destroyed by way of its type's description, which is slow.
        let only = try? MutationReader.onlyEntry(of: mutation)
        let table = only.flatMap { writableTable(storageID: $0.storageID, for: $0.key) }
        // The latency belongs to the user's table, whatever receipts and Paxos states are written with it.
        var timed: TableStore?
        if table == nil, let refusal = refusal(byTablesOf: mutation, visit: { if !$0.isInternal { timed = $0 } }) {
            return completion(refusal)
        }
        if disk.isFull, !withViews, !usesReserve, !ShardStore.isTakenByFullDisk(mutation, only), !isDeletionWithReceipts(mutation) {
            admission.refusedWrites += 1
            noteAdmission()
            return completion(.diskFull(path: files.root, reserve: options.diskReserve))
        }
        if views.areThere, !withViews {
            if changesViews(mutation) { return admitWithViews(mutation.array, changes, completion: completion) }
            if log.options.sync != .group, isOfView(mutation) {
                return admit(mutation, withViews: true, completion: whenKept(completion))
            }
        }
        // What comes back if it is lost is done twice, which changes nothing: that isn't worth a sync.
        let isOfBatch = BatchTable.isMeant(by: only?.storageID)
        let isUnawaited: Bool = if case .unsynced = timing { true } else { isOfBatch && ShardStore.isDeletion(mutation) }
        let measured = isUnawaited ? nil : beginWrite(to: timed ?? tables.last)
        // What is to be done here afterwards can't be done there.
        let home = isOfBatch || log.options.sync != .group ? nil : home
        let ended = measuring(home == nil ? measured : nil, isOfBatch ? whenKept(completion) : completion)
        var waiter: CommitLogWaiter? = if case .prompt = timing, !isUnawaited { .write(ended) } else { nil }
        let position: CommitLogPosition
        do throws(CommitLogError) {
            let isOversize = mutation.count + copy.count > log.payloadMax && isOfDocuments(mutation)
            if copy.isEmpty {
                position = try log.append(mutation, for: &waiter, on: home, isOversize: isOversize)
            } else {
                position = try (copy + mutation.buffer).withView { (record) throws(CommitLogError) in
                    try log.append(record, for: &waiter, on: home, isOversize: isOversize)
                }
                lastCopy = position
            }
        } catch {
            return completion(.commitLog(error))
        }
        if home != nil, let measured { watch(measured, in: log) }
        loggedBytes &+= mutation.count
        if case .unhurried = timing { log.awaitLast(isHurried: false, completion) }
        if case .hiddenUntilDurable(let interim) = timing {
            applyWhenDurable(mutation.array, at: position, ended)
            interim.withView { apply($0, nil, of: nil, at: position) }
        } else {
            apply(mutation, only, of: table, at: position)
        }
        if isUnawaited { completion(nil) }
        flushExcess()
        if position.segment != lastLogSegment { flushOldest(at: position, of: log) }
        if unflushedBytes > options.memtableSpace { measureMemory() }
        noteWritten(mutation.count)
    }

    /// One write may fill several memtables. Without more room no other would come and have what is left flushed.
    func flushExcess() { while activeBytes > options.memtableSpace, flushLargest() {} }

    private var refusalWithoutLog: WriteError {
        isClosed ? .closed : pendingReplay == nil || refusesWrites ? .drained : .readOnly(path: files.root)
    }

    /// Calls `body` on the executor, maybe within this call, when all writes that reads can see by now are
    /// durable, or with the reason why that isn't known.
    package func whenDurable(_ body: @escaping @Sendable (StorageError?) -> Void) {
        if case .sync(let cause)? = pendingReplay { return body(.commitLog(.noRoom(cause))) }
        guard let log else { return body(nil) }
        log.whenDurable { body($0.map { .commitLog($0) }) }
    }

    /// The same for what was acknowledged, which is durable already unless the log syncs now and then. For writes that other
    /// nodes are told of and go by: this one must not forget them.
    package func beforeTelling(_ body: @escaping @Sendable (StorageError?) -> Void) {
        guard let log, log.options.sync != .group else { return body(nil) }
        whenDurable(body)
    }

    /// Whether there is memory for a write.
    package var hasRoom: Bool { unflushedBytes <= options.unflushedSpaceMax }

    /// The table that a key will be written to in a moment; nil if it isn't there or takes no writes.
    ///
    /// The key's place comes from memory while the log takes the record.
    private func writableTable(storageID: UUID, for key: ByteView) -> TableStore? {
        guard let table = table(storageID: storageID), !table.isUnsettled else { return nil }
        table.active?.approach(key)
        return table
    }

    /// Merges the entries of a mutation into their memtables.
    ///
    /// - Parameters:
    ///   - only: its entry if it has no other, and `table` that entry's table.
    ///   - segment: that of a shared record, which has neither `only` nor a position.
    func apply(
        _ mutation: ByteView,
        _ only: MutationReader.OnlyEntry?,
        of table: TableStore?,
        at position: CommitLogPosition?,
        pinning segment: SharedSegment? = nil
    ) {
        do throws(MalformedBytes) {
            if let only, let table {
                table.countWrite(only.key)
                noteWriteTime(of: table)
                return try applyNew(only.key, only.value, to: table, at: position)
            }
            var reader = MutationReader(mutation)
            var counted: (storageID: UUID, token: Token)?
            while let group = try reader.nextGroup() {
                guard let table = self.table(storageID: group.storageID) else {
                    invariant(segment != nil, "a write to an unknown table was admitted")
                    for _ in 0..<group.count { _ = try reader.nextEntry() }
                    continue
                }
                noteWriteTime(of: table)
                for _ in 0..<group.count {
                    let (key, value) = try reader.nextEntry()
                    let token: Token = Key.token(of: key)
                    if counted?.token != token || counted?.storageID != group.storageID { table.countWrite(key) }
                    counted = (group.storageID, token)
                    try applyNew(key, value, to: table, at: position)
                    if let segment { (table.active ?? table.flushing.last)?.pin(segment) }
                }
            }
        } catch {
            invariantFailure("a mutation of our own is malformed: \(error)")
        }
    }

    private func noteWriteTime(of table: TableStore) {
        if table.schema.collection != nil, !table.isInternal { table.lastWriteTime = environment.clock.monotonicNanoseconds() }
    }

    /// Merges an entry that was never here before: repairs have to look at its part of the table again.
    private func applyNew(
        _ key: ByteView,
        _ value: ByteView,
        to table: TableStore,
        at position: CommitLogPosition?
    ) throws(MalformedBytes) {
        table.changes.note(Key.token(of: key))
        if table.latencies.partitionWrites & 15 == 0, table.schema.collection != nil {
            table.recentWriteTime = environment.clock.monotonicNanoseconds()
        }
        try apply(key, value, to: table, at: position)
    }

    /// Merges an entry into a table's memtable.
    ///
    /// - Parameter position: where its record is in the commit log; nil if that is being replayed.
    private func apply(
        _ key: ByteView,
        _ value: ByteView,
        to table: TableStore,
        at position: CommitLogPosition?
    ) throws(MalformedBytes) {
        table.segmentCounts?.noteWrite(Key.token(of: key))
        let (added, isDone) = try table.apply(key, value, at: position)
        activeBytes += added
        unflushedBytes += added
        if isDone { return }
        let before = table.active
        let bytesBefore = before?.byteCount ?? 0
        var memtable = table.memtable(forKey: key.count, value: value.count)
        if try !memtable.apply(key: key, value: value) {
            // What it would be merged with takes too much room: it goes into the next one by itself.
            table.rotate()
            memtable = table.memtable(forKey: key.count, value: value.count)
            let fits = try memtable.apply(key: key, value: value)
            invariant(fits, "a mutation's entry doesn't fit in an empty memtable")
        }
        table.tellCompactions(of: memtable.minTimestamps)
        // A full memtable that was rotated away still counts as unflushed, no longer as active.
        let isFresh = memtable !== before
        if isFresh { activeBytes -= bytesBefore }
        let grown = memtable.byteCount - (isFresh ? 0 : bytesBefore)
        activeBytes += grown
        unflushedBytes += grown
        if let position { memtable.note(position) }
        if isFresh, !table.flushing.isEmpty, log != nil { startFlush(table) }
    }

    /// Writes an entry of a replayed commit log, which isn't logged again. An entry of a table that is
    /// gone is passed over.
    ///
    /// - Returns: what is wrong with the entry; nil if nothing is.
    package func recover(storageID: UUID, key: ByteView, value: ByteView) -> MalformedBytes? {
        guard let table = table(storageID: storageID) else { return nil }
        do throws(MalformedBytes) {
            try apply(key, value, to: table, at: nil)
            return nil
        } catch {
            return error
        }
    }

    /// Flushes the largest memtables if together they have grown beyond their space: between replayed records. What is left
    /// goes on, as when it was written first: else each table would get many small files.
    package func flushIfFull() throws(StorageError) {
        // Also those that are full and take no more: nobody else flushes them yet.
        while unflushedBytes > options.memtableSpace,
            let table = allTables.max(by: { $0.memtableBytes < $1.memtableBytes })
        {
            let before = unflushedBytes
            try flushNow(table)
            if unflushedBytes == before { return }
        }
    }

    // MARK: Memory

    /// The memory of all memtables, with what flushed ones have left for the next, in bytes.
    package var memtableResidentCount: Int {
        tables.values.reduce(memtableReserve.byteCount) { sum, table in table.memtables.reduce(sum) { $0 + $1.residentCount } }
    }

    /// The table with the most bytes in its active memtable.
    private var largestTable: TableStore? {
        allTables.max { ($0.active?.byteCount ?? 0) < ($1.active?.byteCount ?? 0) }
    }

    /// Accounts for deferred postings that were added to a memtable.
    func noteGrowth(by count: Int, isActive: Bool) {
        unflushedBytes += count
        if isActive { activeBytes += count }
        while log != nil, activeBytes > options.memtableSpace, flushLargest() {}
        if unflushedBytes > options.memtableSpace { measureMemory() }
    }

    /// Rotates the largest table and starts its flush; false if there is nothing to flush.
    private func flushLargest() -> Bool {
        guard let largestTable, largestTable.active?.isEmpty == false else { return false }
        rotate(largestTable)
        startFlush(largestTable)
        return true
    }

    func rotate(_ table: TableStore) {
        let before = table.active?.byteCount ?? 0
        table.rotate()
        if table.active == nil { activeBytes -= before }
    }

    /// Accounts for a memtable that is no longer needed.
    func release(bytes: Int) {
        unflushedBytes -= bytes
        discardLog()
        measureMemory()
        releaseWrites()
    }

    /// Lets go of the commit-log segments that no memtable needs any more.
    func discardLog() {
        guard let log else { return }
        let needed = tables.values.compactMap(\.firstNeededSegment).min()
        let end = min(needed ?? log.position.segment, firstPinnedSegment ?? .max)
        log.discard(before: end)
        if let first = shared.segments.first, first.lastNumber < end { log.whenRemoved { [self] _ in forgetRemovedSegments() } }
    }

    /// Calls `body` on the executor when the commit log has all of a memtable for sure, or with the
    /// reason why that isn't known. A memtable of replayed records needs no log.
    ///
    /// A log that syncs now and then is not waited for when it has failed for good: what it acknowledged it
    /// may not have, and the memtable is all that there is of it.
    func whenLogged(_ memtable: Memtable, _ body: @escaping @Sendable (CommitLogError?) -> Void) {
        if case .sync(let cause)? = pendingReplay { return body(.noRoom(cause)) }
        guard let log, memtable.lastPosition != nil else { return body(nil) }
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
}
