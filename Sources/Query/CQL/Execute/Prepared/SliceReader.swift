// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Cluster
internal import Environment
internal import Model
internal import Node
internal import Storage

/// Reads pages of a `PreparedSlice` on one shard, each in a single step and with the memory of the last.
///
/// The step is no longer than one of `SelectExecution`, so it needs no deadline and cannot be cancelled.
final class SliceReader: @unchecked Sendable {  // Owner: the shard's executor.
    /// The most memory that is kept for the next page: there is a reader for each statement and shard.
    static let keptSizeMax: Int = 16 << 10

    /// The plan's own, so that a `SliceRead` can reuse its result whichever shard it visits.
    private let columns: ResultColumns
    private let projection: Projection
    private let decoder: RowDecoder
    private let storageID: UUID
    let table: TableSchema
    private let omittedColumns: ColumnSet
    private let elementSlices: ElementSlices?
    private let seed: UInt64
    private let isReversed: Bool
    private let hasStatics: Bool
    /// Whether a page is left to `SelectExecution` when it has charged for about a millisecond.
    private let isMetered: Bool
    /// Whether a partition with static cells and no rows gives a row.
    private let givesStaticRow: Bool
    /// Pages that reach one of these limits are left to `SelectExecution`, which counts their memory, ends them early and warns.
    private let bytesMax: Int
    private let workMax: Int
    private let tombstonesMax: Int

    @ShardOwned private var lower: [UInt8] = []
    @ShardOwned private var upper: [UInt8] = []
    private var cells: ByteWriter = ByteWriter(capacity: 0)
    @ShardOwned private var rowCount: Int = 0
    @ShardOwned private var lastKey: [UInt8] = []
    @ShardOwned private var pagingState: [UInt8]?
    /// The cost of the last page.
    @ShardOwned private(set) var cost: ReadCost = ReadCost()
    @ShardOwned private(set) var figures: ReadFigures?

    init(_ plan: SelectPlan, _ limits: QueryLimits) {
        columns = plan.columns
        projection = Projection(plan.selectors)
        decoder = RowDecoder(table: plan.table, slots: plan.slots, keepsTimes: plan.needsTimes)
        storageID = plan.table.storageID
        table = plan.table
        omittedColumns = ColumnSet(of: plan.table, except: plan.slots)
        elementSlices = ElementSlices(plan, selectors: plan.selectors, [], filtered: [])
        seed = plan.pagingSeed
        isReversed = plan.isReversed
        hasStatics = !plan.table.statics.isEmpty
        isMetered = plan.computesRows
        givesStaticRow = !plan.restrictions.restrictsClustering
        bytesMax = min(AnswerSpace.step, limits.pageBytesMax, limits.answerBytesMax) - 1
        workMax = min(SelectExecution.entriesPerStep, limits.pageWorkMax)
        tombstonesMax = limits.tombstoneWarnThreshold
    }

    /// Puts a page into `rows`; false if it has to be left to `SelectExecution`.
    func read(_ request: borrowing SliceRequest, from store: ShardStore, into rows: inout RowsResult) -> Bool {
        guard let table = store.table(storageID: storageID) else { return false }
        let measured: MeasuredRequest? = store.beginRead(of: table)
        var usage: ReadUsage = ReadUsage()
        store.blocks.beginCount()
        let isRead: Bool = makePage(request, into: &rows) { try readRows(request, table, &$0) }
        store.blocks.endCount(into: &usage)
        guard isRead else {
            store.repeatRead(of: table)
            return false
        }
        store.endRead(measured)
        (usage.rowsRead, usage.tombstones) = (rowCount, cost.tombstones)
        figures = usage.figures
        return true
    }

    /// What replicas are asked for: the page, and one row more to show that there is another.
    func replicaRequest(_ request: borrowing SliceRequest, _ source: ReplicaSource) -> ReadRequest {
        var read: ReadRequest = ReadRequest(
            storageID: storageID,
            bounds: KeyBounds(lower: request.lower.array, upper: request.upper.array),
            isReversed: isReversed,
            wantsStatic: hasStatics,
            rowsMax: min(request.pageSize, workMax + 1, request.remaining),
            bytesMax: bytesMax,
            workMax: workMax,
            now: request.now,
            timeout: source.options.readTimeout / 1000
        )
        read.wantsUsage = true
        read.omittedColumns = omittedColumns
        read.omitsTombstones = true
        return read
    }

    /// Makes the page from the answers to `replicaRequest`; false also if they differ, or have deletions of several rows.
    func read(_ request: borrowing SliceRequest, from answers: MergedAnswers, into rows: inout RowsResult) -> Bool {
        guard case .answer(let mutation) = answers.entries else { return false }
        let isRead: Bool = makePage(request, into: &rows) { evaluator in
            cost.tombstones = answers.work
            return try mutation.withView { try readRows(request, answer: $0, &evaluator) }
                && (answers.horizon == nil || pagingState != nil || rowCount == request.remaining)
        }
        figures = answers.usages.isEmpty ? nil : ReadFigures()
        figures?.rowsRead = rowCount
        figures?.tombstones = answers.usages.reduce(0) { max($0, $1.usage.tombstones) }
        for replica in answers.usages {
            let used: ReadFigures = replica.usage.figures
            figures?.sstables += used.sstables
            figures?.blocks += used.blocks
        }
        return isRead
    }

    @inline(__always)
    private func makePage(
        _ request: borrowing SliceRequest,
        into rows: inout RowsResult,
        readRows: (inout SelectorEvaluator) throws -> Bool
    ) -> Bool {
        guard let functions = request.functions else { return false }
        defer {
            cells.removeAll(keepingAtMost: Self.keptSizeMax)
            decoder.trim()
            elementSlices?.trim()
        }
        var evaluator: SelectorEvaluator = SelectorEvaluator(
            decoder: decoder,
            functions: functions,
            now: request.now,
            answerMax: bytesMax
        )
        (rowCount, cost, pagingState) = (0, ReadCost(), nil)
        func fill() throws -> Bool {
            try decoder.enterPartition(request.lower.view.prefix(request.partitionLength))
            guard try readRows(&evaluator) else { return false }
            if rowCount == 0, request.inPartition == 0, givesStaticRow, decoder.hasLiveStatic {
                decoder.decodeStaticOnly()
                try projection.append(&evaluator, to: &cells)
                rowCount = 1
            }
            // Only the general path sends warnings.
            return cost.tombstones < tombstonesMax
        }
        guard isMetered ? (try? Work.limit(to: 100_000) { try fill() }) == true : (try? fill()) == true else { return false }
        rows.refill(cells.view, rowCount: rowCount, columns: columns, omitsColumns: request.skipMetadata)
        if let state = pagingState.take() { rows.metadata.pagingState = state }
        return true
    }

    private func readRows(
        _ request: borrowing SliceRequest,
        _ table: TableStore,
        _ evaluator: inout SelectorEvaluator
    ) throws -> Bool {
        if hasStatics {
            // `cells` is free until the first row.
            cells.append(request.lower.view.prefix(request.partitionLength))
            cells.append(Key.staticRow)
            if let row = try table.get(cells.view, partitionLength: request.partitionLength) {
                try decoder.enterStatic(row, now: request.now)
            }
            cells.removeAll()
        }
        lower.refill(request.lower.view)
        upper.refill(request.upper.view)
        let cursor: MergeCursor = try table.cursor(lower: lower, upper: upper, isReversed: isReversed, now: request.now)
        cursor.workMax = workMax
        cursor.elementSlices = elementSlices
        let (decoder, projection): (RowDecoder, Projection) = (decoder, projection)
        while rowCount < request.remaining, try cursor.next() {
            guard cursor.cost.fragments + cursor.cost.tombstones < workMax else { return false }
            guard try take(cursor.key, cursor.value, request, decoder, projection, &evaluator) else { break }
        }
        cost.add(cursor.cost)
        return !cursor.isPaused
    }

    private func readRows(_ request: borrowing SliceRequest, answer: ByteView, _ evaluator: inout SelectorEvaluator) throws -> Bool
    {
        let (decoder, projection): (RowDecoder, Projection) = (decoder, projection)
        var entries: MutationReader = MutationReader(answer)
        var isFull: Bool = false
        // A range deletion comes behind the rows in its range, so a full page does not end the loop.
        for _ in 0..<(try entries.nextGroup()?.count ?? 0) {
            let (key, value): (ByteView, ByteView) = try entries.nextEntry()
            guard key.count > request.partitionLength, !value.isEmpty,
                value[0] & (EntryHeader.marker | EntryHeader.partitionDeletion) == 0
            else { return false }
            cost.fragments += 1
            if key[request.partitionLength] == Key.staticRow {
                try decoder.enterStatic(value, now: request.now)
            } else if !isFull, rowCount < request.remaining {
                isFull = try !take(key, value, request, decoder, projection, &evaluator)
            }
        }
        return true
    }

    /// Adds a row if it is live; false if the page was full.
    @inline(__always)
    private func take(
        _ key: ByteView,
        _ fragment: ByteView,
        _ request: borrowing SliceRequest,
        _ decoder: RowDecoder,
        _ projection: Projection,
        _ evaluator: inout SelectorEvaluator
    ) throws -> Bool {
        guard try decoder.decode(key: key, partitionLength: request.partitionLength, fragment: fragment, now: request.now) else {
            cost.tombstones += 1
            return true
        }
        try projection.append(&evaluator, to: &cells)
        rowCount += 1
        guard rowCount == request.pageSize, rowCount < request.remaining else { return true }
        // As in Cassandra, a full page has a state even if no row follows.
        lastKey.refill(key)
        pagingState = PagingState(
            lastKey: lastKey,
            remaining: request.remaining - rowCount,
            inPartition: request.inPartition + rowCount
        ).encode(seed: seed)
        return false
    }
}
