// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Cluster
internal import Environment
internal import Model
internal import Node
internal import Storage

/// One page of a SELECT on its way.
///
/// It goes through its key ranges in order, each on the shard that owns it. A step takes at most
/// `entriesPerStep` entries, looks at about `workPerStep` deletions, fragments and places of indexes,
/// and then lets others have the shard; the next begins behind the last key. A page ends when it is full, and also when
/// it has a row and has cost enough (`QueryLimits.pageWorkMax`), or is late (`QueryLimits.pageTimeMax`), or has many
/// bytes while the node lacks memory for answers (`AnswerSpace`).
/// Only one shard works on it at a time. A step that needs a block from the disk ends, and another
/// goes on behind its last key when the block is there (`ShardStore.read`).
/// A step also ends with its time slice (`Work`), or when it has given out `bytesPerStep`.
/// Where other nodes have the rows, a step gets a stretch of keys from the replicas and reads that.
final class SelectExecution: @unchecked Sendable {  // Handed from one executor to the next.
    static let entriesPerStep = 4096
    private static let workPerStep = 16_384
    private static let bytesPerStep = 1 << 20
    /// What beginning anew in another place costs, in entries.
    private static let entriesPerSeek = 16
    private static let narrowedRowsMin: Int = 500

    /// What another attempt at the page is made from.
    private let source: (request: SelectRequest, processor: QueryProcessor, origin: StatementOrigin)
    /// Counted from 1.
    private(set) var attempt: Int = 1
    let plan: SelectPlan
    let node: Node
    let selectors: [Selector]
    let projection: Projection
    let aggregatePlans: [Aggregate]
    let grouping: [Selector]
    let filters: [(slot: Int, filter: RowFilter)]
    let conditions: [IndexCondition]
    /// What replicas are asked for; what they send is filtered here all the same.
    var rowConditions: [RowCondition]
    /// Nil without `conditions`.
    let indexScan: IndexScan?
    /// What every row of the answer meets, as far as SSTables say it of their parts. Only a read without an index needs it.
    private lazy var columnBounds: [ColumnBounds] = filters.compactMap { $0.filter.bounds }
    let pieces: [Piece]
    /// How many pieces each named partition has; 1 in a scan.
    let piecesPerPartition: Int
    /// The endings to check when partitions aren't named; nil when all pass.
    let scanEndings: [EndingRange]?
    let namesPartitions: Bool
    let restrictsClustering: Bool
    let ranked: RankedRead?
    let decoder: RowDecoder
    var evaluator: SelectorEvaluator
    let now: Int64
    let pageSize: Int
    let perPartitionLimit: Int
    let seed: UInt64
    let skipMetadata: Bool
    let limits: QueryLimits
    let memory: StatementMemory
    /// The memory of the request's pieces.
    private let keysReservation: MemoryReservation?
    /// The memory for replicas' answers; without it they are asked for little.
    var stretchReservation: MemoryReservation?
    private let completion: QueryProcessor.Completion
    /// Set when its client may be gone.
    let abandoned: StopSignal?
    /// Its deadline and cancellation.
    let running: RunningStatement?
    /// As `StatementOrigin` has it.
    let readsAtomically: Bool
    /// Nil for a virtual table.
    private(set) var kind: StatementKind?
    /// What others may ask too; nil when they get no answer of this read.
    private var question: ReadQuestion?
    private let sharedReads: [SharedReads]
    let slices: [MeteredStatement]
    /// What a row counts for in `unchargedSize` beside its bytes.
    let rowOverhead: Int
    /// Those who get the same answer.
    private var followers: [QueryProcessor.Completion] = []
    /// Where others may join at the moment, until an entry is seen.
    private var openAt: SharedReads?
    private var hasBegun = false
    /// Where the rows come from if not from this node's shards.
    let remote: ReplicaSource?
    /// Whether the replicas can keep views, and a partition has more than one row.
    let keepsViews: Bool
    /// Whether the last answer has lacked the views to go on, so that it is asked for again.
    var needsViews: Bool = false
    var openPartition: OpenPartition?
    /// Rows in place of a shard's: those of a virtual table, or a stretch of keys that replicas gave.
    var virtual: Memtable?
    /// Up to where `virtual` has all rows; nil for the end of its last piece.
    var stretchEnd: [UInt8]?
    /// Behind the last piece of which replicas were asked for the rows in `virtual`.
    var stretchPiecesEnd = 0
    /// How many stretches were asked for, but for those that come ahead.
    var stretchCount = 0
    /// How many stretches of the current piece, one behind the other, have given no row.
    var vainStretchCount = 0
    /// The rows that there were when the last stretch was asked for; less than none before the first.
    var rowCountBefore = -1
    var ranges: ReplicaRanges?
    /// Behind the last piece that was asked for in a list.
    var listEnd: Int = 0
    /// The mutation that takes the place of `virtual` if the current piece is one row, and that row's key.
    var stretchRow: [UInt8]?
    var stretchKey: ByteWriter = ByteWriter(capacity: 0)
    /// Takes the place of `virtual`, if that is nil, for an answer that has only rows.
    var candidates: AnswerCursor?
    var lookups: Lookups = Lookups()
    /// Whether `takeRow` has given the decoder a partition.
    var hasEnteredPartition: Bool = false
    /// Set while replicas aggregate the rows.
    var folds: Folds?
    /// The piece with which the page begins.
    private(set) var firstPiece = 0
    /// Since when the client waits, more or less: nil until the first step has ended or waits for the disk. Most reads have no
    /// other step, and look at no clock.
    var waitingSince: UInt64?
    /// Whether a page of groups is late, and so ends with the open group.
    var endsWithGroup: Bool = false

    // Progress.
    var pieceIndex = 0
    var resumeKey: [UInt8]?
    /// What the next step on the same shard reads.
    var view: ReadView?
    var hasLostView: Bool = false
    var remaining: Int
    var inPartition = 0
    var partition: [UInt8] = []
    /// Whether the partition's static row still stands for it, no other row having come.
    var staticIsPending = false
    /// Whether a row of the partition has come.
    var partitionHasRow = false
    /// The entries that the running step has taken, and the work that it has done in other pieces.
    var stepEntries = 0
    private var stepWork = 0
    /// The step ends when `cells` has so many bytes.
    private(set) var stepCellsEnd = 0
    /// The bytes of the rows that `Work` has not been charged for.
    var unchargedSize = 0
    var postponed: Postponed?
    /// When a time slice first did not suffice.
    var computingSince: UInt64?
    var cost = ReadCost()
    /// The live rows that were examined, and those of them that a restriction rejected.
    var rowsRead: Int = 0
    var rowsFiltered: Int = 0
    /// The SSTables and blocks of this node's shards.
    var usage: ReadUsage = ReadUsage()
    /// Nil unless there are replicas or several pages to add up.
    let meter: ReadMeter?

    /// The ending of each row's key (of a group, its first row's) and where its cells begin, when partitions are merged.
    var merged: [(ending: [UInt8], start: Int)] = []
    let mergedLimit: Int
    /// The memory of `merged`.
    var mergedSize: Int = 0
    var mergedReservation: MemoryReservation?

    // Output.
    var cells = ByteWriter(capacity: 1000)
    var rowCount = 0
    /// How many bytes of the cells the node's answer space has counted.
    var countedBytes = 0
    /// The bytes that aggregates and the first row of the open group hold.
    var aggregateBytes: Int = 0
    var firstRowBytes: Int = 0
    /// Whether the answer space was full when it last counted.
    var isShortOfSpace = false
    var lastKey = ByteWriter(capacity: 64)
    var lastInPartition = 0
    var aggregates: [AggregateState]
    var firstRow: [Selector]?
    /// How many of the aggregates have the current row: it may be stopped between two.
    var aggregatedCount = 0
    /// Whether the last aggregates are written and `mergedOrder` is known.
    var isClosed = false
    /// The places in `merged`, in the order of the answer.
    var mergedOrder: [Int] = []
    /// The partition and the values of GROUP BY's columns of the group that is open.
    var groupKey = ByteWriter(capacity: 0)
    var nextGroupKey = ByteWriter(capacity: 0)
    var groupIsOpen = false
    /// Where ORDER BY puts the open group, when partitions are merged: by its first row.
    var groupOrder: [UInt8] = []
    /// Whether the partition has given as many groups as it may.
    var partitionIsFull = false
    /// The places of the sums that have wrapped around.
    var wrappedSums: [Int] = []
    /// Made when the first block ends, which most reads never see.
    lazy var blockRead: BlockRead? = makeBlockRead()
    private lazy var elementSlices: ElementSlices? =
        ranked == nil ? ElementSlices(plan, selectors: selectors + grouping, aggregatePlans, filtered: filters.lazy.map(\.slot)) : nil

    init(
        _ request: SelectRequest,
        question: ReadQuestion?,
        of processor: QueryProcessor,
        virtual: Memtable?,
        remote: ReplicaSource? = nil,
        origin: StatementOrigin,
        completion: @escaping QueryProcessor.Completion
    ) throws(CQLError) {
        let plan = request.plan
        source = (request, processor, origin)
        ranked = request.ranked
        ranked?.begin()
        namesPartitions = plan.restrictions.namesPartitions || ranked != nil && request.pieces.first?.partition != nil
        restrictsClustering = plan.restrictions.restrictsClustering || ranked != nil
        abandoned = origin.abandoned
        running = origin.running
        meter = origin.meter ?? (remote == nil ? nil : ReadMeter())
        readsAtomically = origin.readsAtomically
        self.remote = remote
        keepsViews = !plan.table.clustering.isEmpty && !origin.readsAtomically && remote?.keepsViews == true
        self.plan = plan
        self.question = question
        node = processor.node
        limits = processor.pageLimits
        memory = processor.memory(for: origin)
        keysReservation = request.reservation
        sharedReads = processor.sharedReads
        slices = processor.slices
        rowOverhead = plan.decodesDecimals ? Self.chargeSize : 16 * plan.slots.count
        self.virtual = virtual
        self.completion = completion
        let isSerial = remote?.level.isSerial == true
        let plainKind = namesPartitions ? StatementKind.read : .rangeRead
        kind = virtual == nil ? (isSerial ? .serialRead : plainKind) : nil
        selectors = request.selectors
        projection = Projection(request.selectors)
        aggregatePlans = request.aggregates
        grouping = request.grouping
        filters = request.filters
        conditions = request.conditions
        let first: ArraySlice<UInt8>? = request.pieces.first?.partition
        piecesPerPartition = first == nil || request.pieces.count == 1 ? 1 : request.pieces.prefixCount { $0.partition == first }
        // Rows that are named come together in one answer, and are filtered here.
        rowConditions = piecesPerPartition > 1 && request.pieces[0].isRow ? [] : request.rowConditions
        indexScan = request.conditions.isEmpty ? nil : IndexScan()
        pieces = request.pieces
        scanEndings = request.scanEndings
        now = request.now
        seed = request.seed
        skipMetadata = request.skipMetadata
        pageSize = plan.isAggregate ? Int.max : request.pageSize
        // Rows of a partition come in their order: put together with others', it gives no more than the answer may have.
        let firstOfEach = plan.isMerged ? min(request.limit, request.perPartitionLimit) : request.perPartitionLimit
        perPartitionLimit = plan.isDistinct ? 1 : firstOfEach
        decoder = RowDecoder(
            table: plan.table,
            slots: ranked?.slots.all ?? plan.slots,
            keepsTimes: plan.needsTimes
        )
        evaluator = SelectorEvaluator(
            decoder: decoder,
            functions: request.functions,
            now: request.now,
            answerMax: limits.answerBytesMax,
            memory: memory
        )
        aggregates = request.aggregates.map { AggregateState($0) }
        remaining = plan.isAggregate || plan.isMerged ? Int.max : request.limit
        mergedLimit = request.limit
        if let state = request.pagingState { try resume(state) }
        // Replicas may take long for the first step.
        if remote != nil { waitingSince = node.environment.clock.monotonicNanoseconds() }
        // Replicas do not report what a fold has read, which `EXPLAIN ANALYZE` shows.
        if remote != nil, !isSerial, origin.meter == nil, piecesPerPartition == 1 {
            folds = AggregateFold.program(for: request, finishesPartitions: keepsViews).map { Folds(program: $0) }
        }
    }

    private func resume(_ state: PagingState) throws(CQLError) {
        remaining = state.remaining
        inPartition = state.inPartition
        partition = Self.partition(of: state.lastKey) ?? []
        if let index = pieces.firstIndex(where: { $0.holds(state.lastKey) }) {
            pieceIndex = index
            resumeKey = state.lastKey
        } else {
            pieceIndex = try indexOfPiece(behind: state.lastKey)
        }
        firstPiece = pieceIndex
    }

    // MARK: Steps

    /// Starts or goes on: on the caller's thread if it is the right shard's.
    func start() {
        guard pieceIndex < pieces.count, remaining > 0 else { return finish(hasMore: false) }
        if let remote { return fetch(from: remote) }
        guard virtual == nil else { return step(nil) }
        let shard = nextShard
        // A closure that captures only `self` is not allocated.
        if shard.executor.isCurrent { step(shard) } else { shard.executor.execute { [self] in step(nextShard) } }
    }

    /// Hands the page to a new execution.
    func startNextAttempt(from remote: ReplicaSource?) {
        (view, openPartition, stretchReservation) = (nil, nil, nil)
        giveBackSpace()
        do throws(CQLError) {
            let (request, processor, origin) = source
            let next = try SelectExecution(request, question: nil, of: processor, virtual: nil, remote: remote, origin: origin, completion: completion)
            (next.attempt, next.followers, next.waitingSince, next.kind) = (attempt + 1, followers, waitingSince, kind)
            next.start()
        } catch {
            complete(StatementOutcome(.failure(error)))
        }
    }

    func step(_ shard: Shard?) {
        (stepEntries, stepWork, stepCellsEnd) = (0, 0, cells.count + Self.bytesPerStep)
        guard let shard else {
            return follow(Result { () throws(CQLError) in try readSlice(nil) }, nil)
        }
        if !hasBegun, !sharedReads[shard.index].isEmpty, let question = wholeQuestion(),
            sharedReads[shard.index].join(question, completion)
        {
            return
        }
        let store = shard.store
        let measured = store.beginRead(of: store.table(storageID: plan.table.storageID))
        if lookUpRows(on: shard) { begin() }
        if let result = store.readFirst({ () throws(CQLError) in try attemptStep(shard) }) { return endStep(result, shard, measured) }
        store.readAgain({ [self] () throws(CQLError) in try attemptStep(shard) }, done: { [self] in endStep($0, shard, measured) })
    }

    private func attemptStep(_ shard: Shard) throws(CQLError) -> Next {
        if readsAtomically, hasBegun { throw .notAtomic }
        shard.store.blocks.beginCount()
        defer { shard.store.blocks.endCount(into: &usage) }
        do throws(CQLError) {
            let next = try readSlice(shard)
            if case .finish = next { return next }
            takeView(on: shard)
            return next
        } catch {
            if hasBegun || indexScan != nil { takeView(on: shard) }
            if !hasBegun, openAt == nil, let question = wholeQuestion() {
                sharedReads[shard.index].open(question)
                openAt = sharedReads[shard.index]
            }
            throw error
        }
    }

    private func endStep(_ result: Result<Next, CQLError>, _ shard: Shard, _ measured: MeasuredRequest?) {
        shard.store.endRead(measured)
        begin()
        follow(result, shard)
    }

    /// The question with its keys, which are needed only while a read waits for the disk.
    private func wholeQuestion() -> ReadQuestion? {
        if question?.keys.isEmpty == true {
            question?.keys = pieces.flatMap { [Array($0.partition ?? []), $0.suffixes.lower, $0.suffixes.upper] }
        }
        return question
    }

    /// Notes that something is seen: from now on nobody may join, since they may have written since.
    func begin() {
        hasBegun = true
        guard let shared = openAt, let question else { return }
        openAt = nil
        followers = shared.close(question)
    }

    func complete(_ outcome: StatementOutcome) {
        var outcome = outcome
        outcome.kind = kind
        (view, openPartition) = (nil, nil)
        (usage.rowsRead, usage.rowsFiltered, usage.tombstones) = (rowsRead, rowsFiltered, cost.tombstones)
        meter?.add(usage)
        outcome.figures = meter.map(\.figures) ?? usage.figures
        completion(outcome)
        for follower in followers { follower(memory.sharing(outcome)) }
        // What is being sent counts by itself.
        giveBackSpace()
    }

    /// What is to be done after a step.
    enum Next {
        case finish(hasMore: Bool)
        /// Let others have the shard.
        case yield
        /// The next piece is another shard's.
        case otherShard
        /// The replicas have to be asked for more.
        case fetch
        /// Run `postponed`.
        case compute
    }

    func readPieces(_ shard: Shard?) throws(CQLError) -> Next {
        while pieceIndex < pieces.count {
            let outcome: Outcome
            if let (key, value) = copiedRow {
                if !value.isEmpty { (stepEntries, cost.rows) = (stepEntries + 1, cost.rows + 1) }
                outcome = try takeRow(key, value)
            } else if let stretchRow {
                outcome = try read(onlyRow: stretchRow)
            } else {
                if let shard, pieces[pieceIndex].shard != shard.index { return .otherShard }
                // The next step looks up more rows.
                if pieceIndex > 0, pieceIndex == lookups.window.upperBound { return .yield }
                outcome = try read(pieces[pieceIndex], shard)
            }
            if let next = advance(after: outcome) {
                guard case .fetch = next, try adoptListed() else { return next }
            }
            guard stepEntries < Self.entriesPerStep, stepWork < Self.workPerStep, cells.count < stepCellsEnd else { return .yield }
        }
        return .finish(hasMore: false)
    }

    /// Nil if the step may go on.
    func advance(after outcome: Outcome) -> Next? {
        switch outcome {
        case .pageFull, .workDone: return .finish(hasMore: true)
        case .limitReached: return .finish(hasMore: false)
        case .postponed: return .compute
        case .yield: return isBehindStretch ? .fetch : .yield
        case .reseek:
            stepEntries += Self.entriesPerSeek
            return isBehindStretch ? .fetch : nil
        case .pieceDone:
            stepEntries += Self.entriesPerSeek
            pieceIndex += 1
            stretchRow = nil
            resumeKey = nil
            return remote != nil && pieceIndex < pieces.count && pieceIndex >= stretchPiecesEnd ? .fetch : nil
        }
    }

    func follow(_ result: Result<Next, CQLError>, _ shard: Shard?) {
        switch result {
        case .failure(let error) where hasLostView: startOver(from: nil, failing: error)
        case .failure(let error): complete(StatementOutcome(.failure(error)))
        case .success(.finish(let hasMore)): finish(hasMore: hasMore)
        case .success where isForNobody:
            let text = "the read was cancelled because the client closed the connection"
            complete(StatementOutcome(.failure(CQLError(.server, text))))
        case .success(.compute):
            // The page cannot end before that row is taken.
            noteComputing()
            runPostponed(shard)
        case .success where isLate(): endLate()
        case .success(.otherShard): start()
        case .success(.fetch):
            // In a turn of its own. What this node has itself is there within the call that asks for it: one stretch after the
            // other would take more and more of the stack, and keep the shard from all others.
            nextShard.executor.yield { [self] in start() }
        case .success(.yield): (shard ?? nextShard).executor.yield { [self] in step(shard) }
        }
    }

    var hasFollowers: Bool { !followers.isEmpty }

    /// Whether it isn't worth to go on. Most pages end soon by themselves, and some clients close their side as soon as they have
    /// asked.
    private var isForNobody: Bool {
        if isStopped(), followers.isEmpty { return true }
        let endsSoon = endsEarly && cost.work < limits.longPageWork
        return followers.isEmpty && abandoned?.isSet == true && (!endsSoon || hasComputedLong)
    }

    enum Outcome { case pageFull, limitReached, pieceDone, reseek, yield, workDone, postponed }

    func read(_ piece: Piece, _ shard: Shard?) throws(CQLError) -> Outcome {
        let seen = shard?.store.blocks.seen ?? ReadCost()
        var windowEnd: [UInt8]?
        if resumeKey == nil, let shard { resumeKey = staticKeyBeforeDeadRange(piece, shard) }
        let made = try storage { () throws(StorageError) in try makeCursor(piece, shard, &windowEnd) }
        guard let cursor = made else { return .yield }
        let workMax = max(min(Self.workPerStep, limits.pageWorkMax) - stepWork, 1)
        cursor.limitWork(workMax)
        defer { note(cursor.cost, shard, seen) }
        if resumeKey != nil || piece.partition != nil {
            // A static row that is looked up cannot be postponed.
            try Work.unmetered { () throws(CQLError) in try reenter(piece, shard) }
        }
        // Between two rows of a partition, the reader would see half of a batch.
        let preempting: Shard? = piece.partition == nil && indexScan == nil && !readsAtomically ? shard : nil
        var preemption: Preemption = Preemption()
        var lastToken: Model.Token?
        let merge: MergeCursor? = if case .all(let merge) = cursor, shard != nil, !piece.isRow { merge } else { nil }
        while true {
            let entry: RowCursor.Entry?
            do throws(StorageError) {
                entry = try cursor.nextEntry()
            } catch {
                if error == .wouldBlock, let key = cursor.resumeKey {
                    if let outcome = try suspend(behind: key) { return outcome }
                    // The step may still have thousands of blocks to wait for.
                    if isForNobody || isLate() { return .yield }
                    shard?.store.blocks.release()
                }
                throw CQLError(storage: error)
            }
            guard let entry else {
                guard cursor.isPaused, let key = cursor.resumeKey else { break }
                return try suspend(behind: key) ?? pause(behind: key, cursor.cost.work)
            }
            if !hasBegun { begin() }
            if let lastToken, Key.token(of: entry.key) != lastToken {
                return try suspend(behind: entry.key.prefix(8).array) ?? .yield
            }
            if let preempting, preemption.isDue(on: preempting.executor) {
                lastToken = Key.token(of: entry.key)
            }
            stepEntries += 1
            unchargedSize += entry.value.count + rowOverhead
            do throws(CQLError) {
                if unchargedSize >= Self.chargeSize { try chargeRows(before: entry) }
                if let outcome = try take(entry) { return outcome }
            } catch {
                return try postpone(entry, after: error)
            }
            var (last, work): (ByteView, Int) = (entry.key, entry.work)
            if let merge, merge.isAtEndOfColumnBlock, lastToken == nil {
                var isDue: Bool = false
                try takeBlocks(behind: merge) { rowCount in
                    if let preempting { isDue = preemption.isDue(after: rowCount, on: preempting.executor) }
                    return isDue
                }
                (last, work) = (merge.key, merge.cost.work)
                if isDue { lastToken = Key.token(of: last) }
            }
            if stepEntries >= Self.entriesPerStep || work >= workMax || cells.count >= stepCellsEnd {
                let key = last.array
                resumeKey = key
                return pause(behind: key, cursor.cost.work)
            }
        }
        begin()
        if let horizon = cursor.horizon ?? windowEnd ?? pieceStretchEnd { return try suspend(behind: horizon) ?? .yield }
        do throws(CQLError) {
            return try leavePartition() ?? .pieceDone
        } catch {
            return try postpone(after: error) { [self] () throws(CQLError) in try leavePartition() ?? .pieceDone }
        }
    }

    /// Notes that the next step goes on behind a key, up to which nothing is left to be given out; an
    /// outcome ends the reading instead.
    private func suspend(behind key: [UInt8]) throws(CQLError) -> Outcome? {
        begin()
        let isSame = key.withView { isInPartition($0) }
        do throws(CQLError) {
            if !isSame, let outcome = try leavePartition() { return outcome }
        } catch {
            return try postpone(behind: key, after: error) { [self] () throws(CQLError) in try leavePartition() ?? .yield }
        }
        resumeKey = key
        return nil
    }

    /// Whether a key is of the current partition.
    func isInPartition(_ key: ByteView) -> Bool { partition.withView { Key.belongs(key, to: $0) } }

    /// Adds what a cursor has cost, and the blocks that have been looked at since `seen`.
    func note(_ cursorCost: ReadCost, _ shard: Shard?, _ seen: ReadCost) {
        cost.add(cursorCost)
        stepWork += cursorCost.work
        guard let now = shard?.store.blocks.seen else { return }
        cost.blocks += now.blocks - seen.blocks
        cost.bytes += now.bytes - seen.bytes
    }

    /// The cursor over what is left of a piece; nil when indexes need another step before.
    ///
    /// - Parameter windowEnd: is set if the cursor reads the view of one partition, and ends with that.
    private func makeCursor(
        _ piece: Piece,
        _ shard: Shard?,
        _ windowEnd: inout [UInt8]?
    ) throws(StorageError) -> RowCursor? {
        let bounds = piece.bounds
        var lower = bounds.lower
        var upper = bounds.upper
        if let resumeKey {
            if plan.isReversed { upper = resumeKey } else { lower = resumeKey + [0] }
        }
        if let end = pieceStretchEnd {
            if plan.isReversed { lower = end } else { upper = end + [0] }
        }
        if let virtual {
            return .all(
                MergeCursor(
                    sources: [.memtable(MemtableCursor(virtual), virtual)],
                    lower: lower,
                    upper: upper,
                    isReversed: plan.isReversed
                )
            )
        }
        if let candidates {
            candidates.seek(lower: lower, upper: upper)
            return .answer(candidates)
        }
        guard var table = try shard?.currentTable(storageID: plan.table.storageID) else {
            return .all(MergeCursor(sources: [], lower: lower, upper: upper))
        }
        if let window = try view?.window(of: table, lower: lower, upper: upper) {
            (table, upper, windowEnd) = (window.table, window.end ?? upper, window.end)
        }
        if let indexScan {
            let access = try table.indexedRows(
                conditions,
                lower: lower,
                upper: upper,
                wantsStatics: plan.needsStatics,
                rowsWanted: min(pageSize - rowCount, remaining),
                scan: indexScan
            )
            switch access {
            case .rows(let cursor): return .indexed(cursor)
            case .pending: return nil
            case .none: break
            }
        }
        let cursor = try table.cursor(lower: lower, upper: upper, isReversed: plan.isReversed, conditions: columnBounds, now: now)
        // The next page decodes the last block again, which short pages would not make up for.
        let isLong: Bool = plan.isGrouped || !filters.isEmpty || min(pageSize, remaining) >= Self.narrowedRowsMin
        if isLong, !piece.isRow, ranked == nil, !plan.omittedColumns.isEmpty, let shard {
            cursor.narrow(to: plan.slots.map(\.id), in: shard.store.blocks)
        }
        cursor.elementSlices = elementSlices
        return .all(cursor)
    }
}
