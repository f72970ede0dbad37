// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
package import Model
internal import Synchronization

/// An SSTable that is live in a shard.
package struct LiveSSTable: Sendable {
    package let number: UInt64
    package let reader: SSTableReader
    /// The tokens for which it is live, if those aren't all of the shard's `spans`: a compaction that is
    /// under way, or another shard before their number changed, has taken the rest. What the file says of
    /// other tokens must not be read: the deletions that hid it may have been purged.
    package let ranges: [TokenRange]?
    /// From the first to the last token of its keys; nil without any.
    let tokens: TokenRange?
    /// No key of it has a rank outside this range.
    package let ids: IDRange
    /// The postings of the indexes that the file lacks.
    package internal(set) var companions: [Companion] = []

    package init(number: UInt64, reader: SSTableReader, ranges: [TokenRange]? = nil) {
        self.number = number
        self.reader = reader
        self.ranges = ranges
        tokens = reader.statistics.tokens
        ids = reader.statistics.ids ?? .all
    }

    /// A file as a shard sees it; nil if it has no keys there.
    ///
    /// - Parameters:
    ///   - live: the tokens of the shard for which it is live.
    ///   - owned: `ShardStore.spans`.
    package init?(number: UInt64, reader: SSTableReader, live: [TokenRange], of owned: [TokenRange]) {
        guard let tokens = reader.statistics.tokens,
            live.contains(where: { $0.intersection(tokens) != nil })
        else { return nil }
        let isWhole = owned.compactMap { $0.intersection(tokens) }.allSatisfy { wanted in
            live.contains { $0.contains(wanted.first) && $0.contains(wanted.last) }
        }
        self.init(number: number, reader: reader, ranges: isWhole ? nil : live)
    }

    /// Whether a partition with this token may be in it.
    func mayHold(_ token: Token) -> Bool {
        guard let tokens, tokens.contains(token) else { return false }
        return ranges?.holds(token) ?? true
    }

    /// A source of a merge that gives what is live.
    func source(_ cursor: SSTableCursor, _ blocks: any BlockSource) -> SourceCursor {
        ranges.map { .partial(cursor, blocks, $0) } ?? .sstable(cursor, blocks)
    }
}

/// One table's data in one shard: the active memtable, those being flushed, and the SSTables.
///
/// Used on the shard's executor only. Reads are synchronous and don't wait for the disk: where they
/// would have to, they throw `.wouldBlock`, which `ShardStore.read` deals with. What they return is
/// valid until the next call or write.
package final class TableStore: @unchecked Sendable {  // Owner: the shard's executor.
    /// The table as the shard knows it now.
    package internal(set) var schema: TableSchema {
        didSet {
            guard schema !== oldValue else { return }
            compaction = CompactionSettings(schema.options)
            hasCopyMark = schema.hasCopyMark
            active?.postings?.alter(schema)
            active?.arrivals = heededArrivals
            outdate(after: .schema)
        }
    }
    /// What its options say of compaction; worked out when it is first asked for, since most tables of a node have no files.
    private(set) lazy var compaction = CompactionSettings(schema.options)
    /// Whether the node keeps the table for its own use.
    private(set) lazy var isInternal: Bool = schema.keyspace == "system" || schema.name.hasPrefix("$")
    /// Whether an operator wants no compactions of it but those that are asked for.
    package internal(set) var isCompactionOff = false
    /// Whether a restart might find it without rows, or parts of them, since a change of the schema has failed: no writes are
    /// taken that would be lost then.
    @ShardOwned var isUnsettled = false
    /// That of `schema`, which each write asks for.
    private(set) var hasCopyMark: Bool
    /// Its materialized views.
    package internal(set) var views: [ViewProjection] = []
    let blocks: ShardBlocks
    private let memtableCapacity: Int
    /// What the shard keeps of flushed memtables.
    private let reserve: ArenaReserve?
    /// The bytes of the memtable that was rotated last.
    @ShardOwned private var rotatedBytes = 0
    let indexLimits: IndexLimits
    let extractors: TermExtractorFactory?
    /// By index id; see `termReader(of:)`.
    @ShardOwned var termReaders: [UInt32: IndexTermReader] = [:]
    /// The estimated postings of the SSTables in some ranges, by the hash of the range.
    @ShardOwned var wideRangeCounts: [UInt64: Int] = [:]
    let deadTerms = DeadTerms()
    let firstTerms: FirstTerms = FirstTerms()
    /// The shard's.
    @ShardOwned var postingBacklog: PostingBacklog?
    /// Nil without vector indexes.
    @ShardOwned var vectors: TableVectors?
    /// Of the word indexes that were searched.
    @ShardOwned var wordViews: [WordView] = []

    /// Takes the writes; made with the first one.
    @ShardOwned private(set) var active: Memtable?
    /// Rotated memtables that are not in an SSTable yet, oldest first.
    @ShardOwned private(set) var flushing: [Memtable] = []
    private let rotations: Atomic<Int> = Atomic(0)
    /// How many memtables were rotated since the start. Read it on any thread.
    package var rotationCount: Int { rotations.load(ordering: .acquiring) }
    /// How many memtables have had writes. A rotation keeps it, and the next write raises it.
    package var memtableCount: Int { rotationCount + (active?.isEmpty == false ? 1 : 0) }
    /// Live SSTables that couldn't be opened so far: none, if all is well.
    package private(set) var unreadable: [UnreadableSSTable]
    /// The live SSTables, newest first.
    package private(set) var sstables: [LiveSSTable] {
        didSet {
            byTimestamp = TableStore.byTimestamp(sstables)
            outdate(after: .files)
        }
    }
    /// What compactions go by of each of them and never changes, when it was asked for.
    @ShardOwned var lastingFacts: [SSTableFacts]?
    /// The same for the free space that `compact` needs.
    @ShardOwned var compactionRoom: Int?
    /// The same files, those with the latest write first.
    private(set) var byTimestamp: [LiveSSTable] {
        didSet { spans = TableStore.spans(byTimestamp) }
    }
    /// The tokens of each of `byTimestamp`: a point read looks at these first, and at few of the files.
    @ShardOwned private(set) var spans: [TokenRange]

    /// Of flushed memtables, the last commit-log segment and the smallest timestamps: as long as
    /// the segment is there, a restart may write them once more.
    @ShardOwned private var replayable: [(segment: UInt64, minTimestamps: MinTimestamps)] = []
    /// The same for their rows of shared records.
    @ShardOwned private var sharedReplayable: [(segments: [SharedSegment], minTimestamps: MinTimestamps)] = []

    /// In which eras this node counts. They change in the turn in which reads no longer find what was lost: so the cell that an
    /// increment goes on from is always the latest.
    package internal(set) var eras = CounterEras()
    /// What was written since it was last repaired.
    package var changes: TableChanges
    /// Nil until the rows are counted.
    @ShardOwned var segmentCounts: SegmentCounts?
    @ShardOwned var tombstoneRuns: TombstoneRuns = TombstoneRuns()
    /// Nil until a search asks for `presentMoment`.
    @ShardOwned var writeStamps: WriteStamps?
    /// See `samplesCacheUse`.
    @ShardOwned var cacheUseCount: Int = 0
    /// When one of the last 16 writes came, on the monotonic clock.
    @ShardOwned var recentWriteTime: UInt64?
    /// When the last write of a collection came, on the monotonic clock; 0 if none has since the start.
    package internal(set) var lastWriteTime: UInt64 = 0
    /// Before which moments deletions may be purged if repairs decide that; nil: no other node has rows of this one.
    @ShardOwned var repairHorizon: PurgeHorizon?
    /// No replica has missed an earlier tombstone by being down; nil until the cluster member has said so.
    @ShardOwned var absenceHorizon: PurgeHorizon?
    /// The seconds after the last unrepaired absence in which all replicas were up.
    @ShardOwned var presence: Range<Int64>?
    /// The ranges whose reads fail, because they may have rows whose tombstones the other replicas have purged.
    package var withheld: [TokenRange] = []

    @ShardOwned var isFlushRunning = false
    /// The numbers of the SSTables that compactions are reading.
    @ShardOwned var busy: Set<UInt64> = []
    /// Its compactions that run.
    @ShardOwned var compactionJobs: [CompactionJob] = []
    /// Which of the shard's compactions was its last one; 0 before the first. Tables take turns.
    @ShardOwned var compactionTurn = 0
    /// What part of what was merged into the largest level replaced something there; see
    /// `CompactionConditions`. After a start it is what the newest file says of it.
    @ShardOwned var replacedShare: Double?
    /// How far compactions are behind.
    @ShardOwned var backlog = Backlog()
    /// The bytes that were written to it, of which older ones count less.
    @ShardOwned var inflow: Int = 0
    @ShardOwned var shares: WriteShares = WriteShares()
    /// The files with which compactions have failed, how often, and until when they are left alone (`monotonicNanoseconds`).
    @ShardOwned var failures: [UInt64: (count: Int, until: UInt64)] = [:]
    @ShardOwned var flushFailures = 0
    /// When a failed flush is tried again (`monotonicNanoseconds`); nil if nothing waits for that.
    @ShardOwned var flushRetry: UInt64?
    /// How many transfers will bring SSTables of other nodes.
    @ShardOwned var awaitedCount = 0
    /// How many units of imports and restores have come lately (`LoadedFiles`).
    @ShardOwned var recentUnitCount: Int = 0
    @ShardOwned var burst: InsertBurst = InsertBurst()
    /// How often damaged files were looked at since a compaction last succeeded, and whether they will be.
    @ShardOwned var damageRetries = 0
    @ShardOwned var isDamageTimed = false
    /// The numbers of files that can't be opened and were gone through for their rows.
    @ShardOwned var searchedFiles: Set<UInt64> = []
    /// How often that has failed, by their numbers: a bad place of the disk stays one, and all before it is read each time.
    @ShardOwned var searchFailures: [UInt64: Int] = [:]
    /// The one that is being gone through. It isn't taken up again meanwhile, though the disk may give it after all: another
    /// is about to take its place.
    @ShardOwned var rewritten: UInt64?
    /// How many reads went by indexes, and how many of them gathered the places of a wide range.
    package internal(set) var indexedReadCount = 0
    package internal(set) var gatheredReadCount = 0
    @ShardOwned var latencies = TableLatencies()
    /// How many SSTables the last read has looked into.
    package internal(set) var fileCount = 0
    /// Whom to tell when the memtables that exist now have been flushed.
    @ShardOwned var flushWaiters: [(remaining: Int, done: @Sendable (StorageError?) -> Void)] = []

    // What `get` returned last points into these.
    var merged = ByteWriter(capacity: 512)
    var spare = ByteWriter(capacity: 512)
    @ShardOwned var held: [SSTableCursor] = []
    /// How many of them the last read has used: all, or none and the first is there for the next one.
    @ShardOwned var heldCount = 0
    /// The files at which it has looked last.
    @ShardOwned var candidateFiles: [FileCandidate] = []
    /// Made with the first read of a row for a coordinator.
    @ShardOwned var rowAnswers: RowAnswers?
    /// What the `ReadView`s share whose rows have not changed yet.
    @ShardOwned var openStates: OpenStates = OpenStates()
    /// The shard's.
    @ShardOwned var frozenStates: FrozenStates?
    /// Set if it has the contents of a frozen state.
    @ShardOwned private(set) var past: TableState.Sources?
    /// The shard's; nil in a view.
    @ShardOwned var clock: (any Clock)?
    /// The shard's; none in a view.
    var planted: PlantedBugs = []
    /// The shard's; nil in a table without replicas.
    var arrivals: DeletionArrivals?
    /// Set if rows of the table are cached. It must hear of every change.
    var rowVersions: RowVersions?
    /// Nil until a report asks for the summaries of a time series collection.
    var summaries: TableSummaries?
    @ShardOwned var readDebt: ReadDebt = ReadDebt()

    private var heededArrivals: DeletionArrivals? { schema.purging.heedsAbsences ? arrivals : nil }

    init(
        schema: TableSchema,
        sstables: [LiveSSTable],
        unreadable: [UnreadableSSTable] = [],
        blocks: ShardBlocks,
        memtableCapacity: Int,
        reserve: ArenaReserve? = nil,
        indexLimits: IndexLimits,
        extractors: TermExtractorFactory? = nil,
        tokens: [TokenRange]
    ) {
        changes = TableChanges(tokens: tokens)
        self.schema = schema
        hasCopyMark = schema.hasCopyMark
        self.unreadable = unreadable
        self.sstables = sstables.sorted { $0.number > $1.number }
        byTimestamp = TableStore.byTimestamp(sstables)
        spans = TableStore.spans(byTimestamp)
        self.blocks = blocks
        self.memtableCapacity = memtableCapacity
        self.reserve = reserve
        self.indexLimits = indexLimits
        self.extractors = extractors
        let percentage = self.sstables.lazy.compactMap { $0.reader.statistics.replacedPercentage }.first
        replacedShare = percentage.map { min(1, Double($0) / 100) }
    }

    /// A table for reads that has only some files, and caches of its own.
    func view(of sstables: [LiveSSTable], unreadable: [UnreadableSSTable]) -> TableStore {
        TableStore(
            schema: schema,
            sstables: sstables,
            unreadable: unreadable,
            blocks: blocks,
            memtableCapacity: 0,
            indexLimits: indexLimits,
            extractors: extractors,
            tokens: []
        )
    }

    /// A table for reads that has the sources of a frozen state, and caches of its own.
    func reader(of sources: TableState.Sources) -> TableStore {
        let reader = view(of: sources.sstables, unreadable: sources.unreadable)
        reader.past = sources
        reader.active = sources.active?.memtable
        reader.flushing = sources.flushing
        reader.termReaders = termReaders
        reader.firstTerms.slots = firstTerms.slots
        reader.deadTerms.state = sources.deadTerms
        return reader
    }

    /// A table for reads that has the same sources until the next change, and empty caches.
    var uncached: TableStore {
        let reader = view(of: sstables, unreadable: unreadable)
        (reader.active, reader.flushing) = (active, flushing)
        reader.adoptLimits(of: self)
        return reader
    }

    /// Has a table for reads withhold and purge what the real one does now.
    func adoptLimits(of table: TableStore) {
        (withheld, repairHorizon, absenceHorizon) = (table.withheld, table.repairHorizon, table.absenceHorizon)
    }

    private static func byTimestamp(_ sstables: [LiveSSTable]) -> [LiveSSTable] {
        sstables.sorted {
            let (a, b) = ($0.reader.statistics.maxTimestamp, $1.reader.statistics.maxTimestamp)
            return a == b ? $0.number > $1.number : a > b
        }
    }

    private static func spans(_ sstables: [LiveSSTable]) -> [TokenRange] {
        // An empty file's holds no token.
        sstables.map { $0.tokens ?? TokenRange(.max, .min) }
    }

    /// Before which moments deletions may be purged, as of `now`, in seconds since 1970.
    func purgeHorizon(now: Int64) -> PurgeHorizon {
        if repairHorizon != nil, schema.purging.heedsAbsences {
            return absenceHorizon?.limited(to: schema.purging.graceHorizon(now: now)) ?? .never
        }
        guard let repairHorizon, schema.purging.isByRepair else {
            return PurgeHorizon(schema.purging.graceHorizon(now: now))
        }
        // As in the other modes, a read as of time 0 gets every tombstone.
        if schema.purging.mode == .repair { return now == 0 ? .never : repairHorizon }
        return repairHorizon.limited(to: schema.purging.graceHorizon(now: now))
    }

    /// The bytes that memtables take.
    package var memtableBytes: Int {
        (active?.byteCount ?? 0) + flushing.reduce(0) { $0 + $1.byteCount }
    }

    /// The first commit-log segment that memtables still need.
    var firstNeededSegment: UInt64? {
        var first: UInt64? = active?.firstPosition?.segment
        for memtable in flushing { if let own = memtable.firstPosition?.segment { first = min(first ?? own, own) } }
        return first
    }

    /// The smallest write timestamps that memtables have, or get when the commit log is replayed, whose
    /// oldest segment is `oldestSegment`.
    ///
    /// The second matters since the log may still have a write when the deletion that hid it, though
    /// written before it, is gone from there.
    /// A file that can't be opened may have anything, and so may one that is still to come from another node. So may the
    /// segments of an earlier run, for which `oldestSegment` is 0.
    func minTimestamps(oldestSegment: UInt64) -> MinTimestamps {
        guard unreadable.isEmpty, awaitedCount == 0, oldestSegment > 0 else { return .min }
        replayable.removeAll { $0.segment < oldestSegment }
        sharedReplayable.removeAll { $0.segments.allSatisfy(\.isRemoved) }
        let all = memtables.map(\.minTimestamps) + replayable.map(\.minTimestamps)
        return (all + sharedReplayable.map(\.minTimestamps)).reduce(.max) { $0.lowered(to: $1) }
    }

    /// The shared segments from which a restart may replay rows of the table.
    var replayableSegments: [SharedSegment] { memtables.flatMap(\.sharedSegments) + sharedReplayable.flatMap(\.segments) }

    /// Takes note that a restart may replay what memtables hold up to this place of the log.
    func noteReplay(upTo position: CommitLogPosition) {
        for memtable in memtables where memtable.lastPosition != nil { memtable.lastPosition = position }
        for index in replayable.indices { replayable[index].segment = position.segment }
    }

    // MARK: Compactions that fail

    /// Takes note that a compaction of some files has failed.
    ///
    /// The next one would maybe read for an hour, up to the same place: so they are left alone for ten seconds, then for longer
    /// and longer, up to an hour.
    func noteFailure(of numbers: [UInt64], now: UInt64) {
        let live = Set(sstables.map(\.number))
        failures = failures.filter { live.contains($0.key) }
        for number in numbers where live.contains(number) {
            let count = (failures[number]?.count ?? 0) + 1
            let seconds = min(3600, 10 << min(count - 1, 9))
            failures[number] = (count, now + UInt64(seconds) * 1_000_000_000)
        }
    }

    /// Whether compactions leave a file alone since one with it has failed.
    func isLeftAlone(_ number: UInt64, now: UInt64) -> Bool { failures[number].map { $0.until > now } ?? false }

    // MARK: Writing

    /// Merges an entry into the active memtable if that has room for it, as it nearly always has.
    ///
    /// - Parameter position: where its record is in the commit log; nil if that is being replayed.
    /// - Returns: how many bytes that has taken, and whether it is done.
    func apply(
        _ key: ByteView,
        _ value: ByteView,
        at position: CommitLogPosition?
    ) throws(MalformedBytes) -> (added: Int, isDone: Bool) {
        try noteWrite(key, value)
        guard let active, !active.isSealed, active.hasRoom(keyCount: key.count, valueCount: value.count) else { return (0, false) }
        let before = active.byteCount
        let oldest = active.minTimestamps
        let isDone = try active.apply(key: key, value: value)
        if active.minTimestamps != oldest { tellCompactions(of: active.minTimestamps) }
        if isDone, let position { active.note(position) }
        return (active.byteCount - before, isDone)
    }

    /// Tells the compactions that run how old writes are that memtables have by now: deletions may hide them.
    func tellCompactions(of oldest: MinTimestamps) {
        for job in compactionJobs { job.note(memtables: oldest) }
    }

    /// The memtable that takes an entry of these sizes, rotating a full one away.
    func memtable(forKey keyCount: Int, value valueCount: Int) -> Memtable {
        if let active {
            if !active.isSealed, active.makeRoom(keyCount: keyCount, valueCount: valueCount) { return active }
            rotate()
        }
        // A table that is hardly written to would keep the reserve for long, and use nothing of it.
        let isLarge = rotatedBytes >= ArenaReserve.byteCountMin
        // A large document has to fit however little space memtables are given.
        let capacity = valueCount > 16 << 20 ? min(max(memtableCapacity, 4 * valueCount), 1 << 32) : memtableCapacity
        let fresh = Memtable(
            capacity: capacity,
            initialCapacity: max(Memtable.initialCapacity, Memtable.sizeMax(keyCount, valueCount) + 4096),
            table: schema,
            extractors: extractors,
            reserve: reserve,
            isLarge: isLarge
        )
        fresh.postings?.deadTerms = deadTerms
        fresh.postings?.firstTerms = firstTerms
        fresh.postings?.backlog = postingBacklog.map { ($0, schema.storageID) }
        fresh.arrivals = heededArrivals
        active = fresh
        return fresh
    }

    /// Sets the active memtable aside to be flushed.
    func rotate() {
        guard let full = active, !full.isEmpty else { return }
        rotatedBytes = full.byteCount
        full.isRotated = true
        flushing.append(full)
        rotations.add(1, ordering: .releasing)
        active = nil
    }

    /// Puts SSTables, the newest first, in the place of the oldest rotated memtable, whose rows they have.
    func finishFlush(_ written: [LiveSSTable]) {
        let memtable = flushing.removeFirst()
        if let position = memtable.lastPosition {
            replayable.append((position.segment, memtable.minTimestamps))
        }
        if !memtable.sharedSegments.isEmpty { sharedReplayable.append((memtable.sharedSegments, memtable.minTimestamps)) }
        memtable.unpinSegments()
        if written.count == 1 { vectors?.inherit(from: memtable, to: written[0], of: schema) }
        outdate(after: .flush(memtable, to: written))
        if !written.isEmpty { sstables.insert(contentsOf: written, at: 0) }
    }

    /// Takes tokens from SSTables and puts the one (or none) in their place that has their merged rows.
    func replace(
        _ removals: [TableFiles.Removal],
        with output: LiveSSTable?,
        in owned: [TokenRange]
    ) {
        // Cursors would keep files open that are gone.
        held.removeAll()
        // Changed once: each change puts them in their orders anew.
        var all = sstables
        for removal in removals {
            guard let index = all.firstIndex(where: { $0.number == removal.sstable.number })
            else { continue }
            let live = all[index]
            let left = TokenRange.subtract(live.ranges ?? owned, removal.ranges)
            if left.isEmpty {
                all.remove(at: index)
                blocks.remove(live)
            } else {
                all[index] = LiveSSTable(
                    number: live.number,
                    reader: live.reader,
                    ranges: left
                )
                all[index].companions = live.companions
            }
        }
        if let output { vectors?.inherit(from: removals.map(\.sstable), to: output, of: schema) }
        if let output { all.append(output) }
        sstables = all.sorted { $0.number > $1.number }
    }

    /// Gives each SSTable its present companions, and returns whether any has changed.
    func setCompanions(_ present: (LiveSSTable) -> [Companion]) -> Bool {
        var changed: [LiveSSTable]?
        for (place, sstable) in sstables.enumerated() {
            let companions: [Companion] = present(sstable)
            guard !companions.elementsEqual(sstable.companions, by: { $0.reader === $1.reader }) else { continue }
            for old in sstable.companions where !companions.contains(where: { $0.reader === old.reader }) {
                blocks.removeFile(old.reader.fileNumber)
            }
            changed = changed ?? sstables
            changed?[place].companions = companions
        }
        if let changed { sstables = changed }
        return changed != nil
    }

    /// What has to be taken from the SSTables so that they have nothing of other tokens than `kept`.
    func removals(keeping kept: [TokenRange], of owned: [TokenRange]) -> [TableFiles.Removal] {
        sstables.compactMap { sstable in
            guard let tokens = sstable.tokens else { return nil }
            let live = sstable.ranges ?? owned
            let gone = TokenRange.subtract(live, kept)
            guard gone.contains(where: { $0.intersection(tokens) != nil }) else { return nil }
            let isAnyLeft = !live.common(with: [tokens]).common(with: kept).isEmpty
            return TableFiles.Removal(sstable: sstable, ranges: isAnyLeft ? gone : live)
        }
    }

    /// A file that couldn't be opened has been opened; it is nil if it has no keys.
    func open(_ number: UInt64, as sstable: LiveSSTable?) {
        guard unreadable.contains(where: { $0.number == number }) else { return }
        unreadable.removeAll { $0.number == number }
        if let sstable { add([sstable]) }
    }

    /// Adds SSTables that have become live. Together, since each change puts all of them in their orders anew.
    func add(_ new: [LiveSSTable]) {
        apply(.addedRows) { sstables = (sstables + new).sorted { $0.number > $1.number } }
    }
}
