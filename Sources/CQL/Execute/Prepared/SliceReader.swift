// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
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

    private var lower: [UInt8] = []
    private var upper: [UInt8] = []
    private var cells: ByteWriter = ByteWriter(capacity: 0)
    private var rowCount: Int = 0
    private var pagingState: [UInt8]?
    /// The cost of the last page.
    private(set) var cost: ReadCost = ReadCost()
    private(set) var figures: ReadFigures = ReadFigures()

    init(_ plan: SelectPlan, _ limits: QueryLimits) {
        columns = plan.columns
        projection = Projection(plan.selectors)
        decoder = RowDecoder(table: plan.table, slots: plan.slots, keepsTimes: plan.needsTimes)
        storageID = plan.table.storageID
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
        guard let table = store.table(storageID: storageID), let functions = request.functions else { return false }
        defer {
            cells.removeAll(keepingAtMost: Self.keptSizeMax)
            decoder.trim()
        }
        var evaluator: SelectorEvaluator = SelectorEvaluator(
            decoder: decoder,
            functions: functions,
            now: request.now,
            answerMax: bytesMax
        )
        let measured: MeasuredRequest? = store.beginRead(of: table)
        var usage: ReadUsage = ReadUsage()
        store.blocks.beginCount()
        let isRead: Bool =
            isMetered
            ? (try? Work.limit(to: 100_000) { try readPage(request, table, &evaluator) }) == true
            : (try? readPage(request, table, &evaluator)) == true
        store.blocks.endCount(into: &usage)
        guard isRead else {
            store.repeatRead(of: table)
            return false
        }
        store.endRead(measured)
        (usage.rowsRead, usage.tombstones) = (rowCount, cost.tombstones)
        figures = usage.figures
        rows.refill(cells.view, rowCount: rowCount, columns: columns, omitsColumns: request.skipMetadata)
        if let state = pagingState.take() { rows.metadata.pagingState = state }
        return true
    }

    private func readPage(
        _ request: borrowing SliceRequest,
        _ table: TableStore,
        _ evaluator: inout SelectorEvaluator
    ) throws -> Bool {
        try decoder.enterPartition(request.lower.view.prefix(request.partitionLength))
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
        guard try readRows(request, cursor, &evaluator), !cursor.isPaused else { return false }
        cost.add(cursor.cost)
        if rowCount == 0, request.inPartition == 0, givesStaticRow, decoder.hasLiveStatic {
            decoder.decodeStaticOnly()
            try projection.append(&evaluator, to: &cells)
            rowCount = 1
        }
        return cost.tombstones < tombstonesMax
    }

    private func readRows(
        _ request: borrowing SliceRequest,
        _ cursor: MergeCursor,
        _ evaluator: inout SelectorEvaluator
    ) throws -> Bool {
        let (decoder, projection): (RowDecoder, Projection) = (decoder, projection)
        var lastKey: [UInt8] = []
        (rowCount, cost, pagingState) = (0, ReadCost(), nil)
        while rowCount < request.remaining, try cursor.next() {
            guard cursor.cost.fragments + cursor.cost.tombstones < workMax else { return false }
            guard
                try decoder.decode(
                    key: cursor.key,
                    partitionLength: request.partitionLength,
                    fragment: cursor.value,
                    now: request.now
                )
            else {
                cost.tombstones += 1
                continue
            }
            guard rowCount < request.pageSize else {
                // A row beyond a full page only shows that there is another page.
                pagingState = PagingState(
                    lastKey: lastKey,
                    remaining: request.remaining - rowCount,
                    inPartition: request.inPartition + rowCount
                ).encode(seed: seed)
                break
            }
            try projection.append(&evaluator, to: &cells)
            rowCount += 1
            if rowCount == request.pageSize { lastKey = cursor.key.array }
        }
        return true
    }
}
