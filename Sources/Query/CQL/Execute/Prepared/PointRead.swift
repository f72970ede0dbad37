// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Cluster
internal import Environment
internal import Model
internal import Node
internal import Storage

/// The short way of a SELECT that names one row by its whole primary key: one look-up instead of a
/// cursor, and memory that is used again from one read to the next.
///
/// One for each shard and prepared statement; used on the shard's executor only.
final class PointReader: @unchecked Sendable {  // Owner: the shard's executor.
    // Copies of its own: shards that count references to the same objects for each read would wait for
    // each other's cache lines.
    private let columns: ResultColumns
    private let projection: Projection
    private let storageID: UUID
    private let tableName: String
    private let decoder: RowDecoder
    /// The columns that a row's value cells are looked at for, ascending; nil when elements of collections are.
    let wanted: [UInt32]?
    let omittedColumns: ColumnSet
    /// Whether reads that ask the same may have one answer.
    let isShareable: Bool
    /// A row of more bytes than this is refused.
    private let answerMax: Int
    /// Nil if rows need no room.
    let memory: StatementMemory?
    /// The bytes of the last row that was read.
    @ShardOwned private(set) var lastRowSize: Int = 0
    /// Of the last read from the shard's own store.
    @ShardOwned private(set) var figures: ReadFigures = ReadFigures()
    private var cells = ByteWriter(capacity: 256)
    /// The last answer. Most are sent by the time of the next one, which then has the same memory.
    @ShardOwned private var answer = RowsResult.none
    /// Nil unless it selects elements of collections.
    private let elementSlices: ElementSlices?
    /// Whether a row was so long that `elementSlices` are worth a cursor.
    private var slicesRows: Bool = false
    /// Answers of more bytes than this have memory of their own.
    private static let answerSizeMax = 1024
    /// The most memory that is kept for the next row: there is a reader for each statement and shard.
    private static let keptSizeMax = StatementMemory.countedMin

    init(_ plan: SelectPlan, answerMax: Int, memory: StatementMemory? = nil) {
        self.memory = memory
        self.answerMax = answerMax
        columns = ResultColumns(plan.columns.columns.map(\.self))
        projection = Projection(plan.selectors)
        storageID = plan.table.storageID
        tableName = plan.table.name
        decoder = RowDecoder(
            table: plan.table,
            slots: plan.slots,
            keepsTimes: plan.needsTimes
        )
        omittedColumns = ColumnSet(of: plan.table, except: plan.slots)
        isShareable = plan.isShareable
        elementSlices = ElementSlices(plan, selectors: plan.selectors, [], filtered: [])
        let regular = plan.slots.filter { $0.kind == .regular }
        wanted = regular.contains { $0.type.isMultiCell } ? nil : regular.map(\.id).sorted()
    }

    /// Whether a plan is of this kind: no static columns, which would make a second look-up, nothing that
    /// depends on other rows, and no selector that waits for a request's values or needs metering.
    static func isPossible(_ plan: SelectPlan) -> Bool {
        let restrictions = plan.restrictions
        return plan.table.statics.isEmpty && plan.aggregates.isEmpty && !plan.isDistinct
            && !plan.bindsSelectors && plan.limit == nil && plan.perPartitionLimit == nil && plan.timeout == nil
            && restrictions.token.isEmpty
            && restrictions.namesOneRow(of: plan.table) && restrictions.filters.isEmpty
            && !SystemSchema.isVirtual(plan.table) && !plan.computesRows && !plan.decodesDecimals
    }

    /// The row of a whole key, as a result of no or one row; nil if a block has to come from the disk.
    func read(
        _ key: ByteView,
        partitionLength: Int,
        on shard: Shard,
        _ request: PointRequest
    ) throws(CQLError) -> RowsResult? {
        defer { trim() }
        guard let count = try append(key, partitionLength, shard, request) else { return nil }
        return result(count, request)
    }

    /// The same in the place of an earlier answer; false if a block has to come from the disk.
    func read(
        _ key: ByteView,
        partitionLength: Int,
        on shard: Shard,
        _ request: PointRequest,
        into rows: inout RowsResult
    ) throws(CQLError) -> Bool {
        defer { trim() }
        guard let count = try append(key, partitionLength, shard, request) else { return false }
        rows.refill(cells.view, rowCount: count, columns: columns, omitsColumns: request.skipMetadata)
        return true
    }

    /// Frees what a long row has taken, since the next read may be far off.
    private func trim() {
        cells.removeAll(keepingAtMost: Self.keptSizeMax)
        if lastRowSize > Self.keptSizeMax { decoder.trim() }
        if slicesRows { elementSlices?.trim() }
    }

    /// The rows in `cells`.
    private func result(_ count: Int, _ request: PointRequest) -> RowsResult {
        answer.refill(cells.view, rowCount: count, columns: columns, omitsColumns: request.skipMetadata)
        guard cells.count > Self.answerSizeMax else { return answer }
        let large = answer
        answer = .none
        return large
    }

    /// The row of a whole key as replicas have answered it.
    func read(
        _ key: ByteView,
        partitionLength: Int,
        of answers: MergedAnswers,
        _ request: PointRequest
    ) throws(CQLError) -> RowsResult {
        defer { trim() }
        if case .answer(let answer) = answers.entries {
            // Nearly all answers are nothing but the row.
            let count = try answer.withView { (view) throws(CQLError) -> Int? in
                guard let value = MergedAnswers.value(ofOnlyRow: key, in: view) else { return nil }
                return try value.isEmpty ? 0 : append(value, key, partitionLength, request)
            }
            if let count { return result(count, request) }
        }
        return result(try appendMerged(answers, key, partitionLength, request), request)
    }

    private func append(
        _ key: ByteView,
        _ partitionLength: Int,
        _ shard: Shard,
        _ request: PointRequest
    ) throws(CQLError) -> Int? {
        figures = ReadFigures()
        let table: TableStore
        do { table = try shard.currentTable(storageID: storageID) } catch { throw CQLError(storage: error) }
        let measured = shard.store.beginRead(of: table)
        let blocksBefore: Int = shard.store.blocks.seen.blocks
        var deletion: Deletion?
        let row: ByteView?
        var cursor: MergeCursor?
        defer { withExtendedLifetime(cursor) {} }
        do throws(StorageError) {
            if slicesRows {
                cursor = try table.cursor(lower: key.array, upper: key.array + [0], now: request.now)
                cursor?.elementSlices = elementSlices
                row = try cursor?.next() == true ? cursor?.value : nil
            } else {
                row = try table.get(
                    key,
                    partitionLength: partitionLength,
                    wanted: wanted.map { WantedColumns($0, now: request.now) },
                    shadow: &deletion
                )
                if elementSlices != nil, let row { slicesRows = ElementSlices.pays(forRowSize: row.count) }
            }
        } catch {
            if error == .wouldBlock {
                shard.store.repeatRead(of: table)
                return nil
            }
            throw CQLError(storage: error)
        }
        shard.store.endRead(measured)
        if let row { figures.rowsRead = try append(row, key, partitionLength, request) }
        if figures.rowsRead == 0, row != nil || deletion != nil || cursor?.cost.tombstones ?? 0 > 0 { figures.tombstones = 1 }
        figures.sstables = table.fileCount
        figures.blocks = shard.store.blocks.seen.blocks - blocksBefore
        return figures.rowsRead
    }

    private func appendMerged(
        _ answers: MergedAnswers,
        _ key: ByteView,
        _ partitionLength: Int,
        _ request: PointRequest
    ) throws(CQLError) -> Int {
        let lower = key.array
        let cursor: MergeCursor
        do throws(StorageError) {
            let memtable = try answers.memtable
            cursor = MergeCursor(
                sources: [.memtable(MemtableCursor(memtable), memtable)],
                lower: lower,
                upper: lower + [0]
            )
            guard try cursor.next() else { return 0 }
        } catch {
            throw CQLError(storage: error)
        }
        return try append(cursor.value, key, partitionLength, request)
    }

    private func append(
        _ row: ByteView,
        _ key: ByteView,
        _ partitionLength: Int,
        _ request: PointRequest
    ) throws(CQLError) -> Int {
        lastRowSize = row.count
        do throws(MalformedBytes) {
            try decoder.enterPartition(key.prefix(partitionLength))
            let isLive = try decoder.decode(
                key: key,
                partitionLength: partitionLength,
                fragment: row,
                now: request.now
            )
            guard isLive else { return 0 }
        } catch {
            throw CQLError(.server, "a row of \(tableName) can't be decoded: \(error)")
        }
        // Before the values are copied, and again for what functions have made of them.
        if row.count >= StatementMemory.countedMin {
            try memory?.requireRoom(forResult: min(decoder.values.reduce(0) { $0 + ($1?.count ?? 0) }, answerMax))
        }
        try appendSelected(request)
        if cells.count >= StatementMemory.countedMin { try memory?.requireRoom(forResult: cells.count) }
        return 1
    }

    /// Appends what is selected of the decoder's row.
    private func appendSelected(_ request: PointRequest) throws(CQLError) {
        var evaluator = SelectorEvaluator(
            decoder: decoder,
            functions: request.functions,
            now: request.now,
            answerMax: answerMax,
            memory: memory
        )
        try projection.append(&evaluator, to: &cells)
    }
}

/// What a point read takes of its request.
struct PointRequest: Sendable {
    let skipMetadata: Bool
    /// Seconds since 1970.
    let now: Int64
    let functions: FunctionContext
    /// The level at which other replicas are asked if the row can't be read here, or not at once; nil if there are none.
    let level: Consistency?

    init(_ bindings: borrowing Bindings, skipMetadata: Bool, level: Consistency?) {
        self.skipMetadata = skipMetadata
        now = bindings.now
        functions = bindings.functions
        self.level = level
    }
}

extension QueryProcessor {
    /// Reads the row that a statement with point readers names.
    func readPoint(
        _ plan: SelectPlan,
        _ statement: PreparedStatement,
        _ parameters: QueryParameters,
        _ origin: StatementOrigin,
        _ remote: ReplicaSource?,
        _ completion: @escaping Completion
    ) throws(CQLError) {
        let builder = builder(origin.shard)
        let request = try bind(
            statement,
            parameters,
            time: origin.functionTime ?? clock.now(),
            scratch: builder
        ) { (bindings) throws(CQLError) in
            try builder.makeKey(plan, bindings)
            return PointRequest(bindings, skipMetadata: parameters.skipMetadata, level: remote?.level)
        }
        readPoint(plan, statement, request, keyOf: builder, origin, remote, completion)
    }

    /// Reads the row whose key `builder` has made.
    func readPoint(
        _ plan: SelectPlan,
        _ statement: PreparedStatement,
        _ request: PointRequest,
        keyOf builder: WriteBuilder,
        _ origin: StatementOrigin,
        _ remote: ReplicaSource?,
        _ completion: @escaping Completion
    ) {
        let key = builder.keyView
        let partitionLength = builder.partitionCount
        let token = Key.token(of: key)
        if let remote, !remote.isHere(token) {
            let shard = node.shard(of: token)
            let read = ReplicaPointRead(
                key,
                partitionLength: partitionLength,
                token: token,
                of: plan.table,
                statement.pointReader(on: shard),
                request,
                remote.level,
                from: remote.coordinator,
                completion
            )
            if origin.shard === shard { return read.start(on: shard) }
            return shard.run { read.start(on: $0) }
        }
        let index = node.shardMap.shard(of: token)
        if let home = origin.shard, home.index != index {
            let trip = trips[home.index].nextRead(to: index)
            return trip.start(key, partitionLength: partitionLength, request, statement, completion)
        }
        let shard = origin.shard ?? node.shards[index]
        if origin.shard != nil || shard.executor.isCurrent {
            return readPoint(statement, request, keyOf: builder, on: shard, completion)
        }
        let later = laterRead(statement, request, keyOf: builder, on: shard, completion)
        shard.executor.execute { later.start() }
    }

    /// Reads it from the shard that has it, on whose executor the call is made.
    func readPoint(
        _ statement: PreparedStatement,
        _ request: PointRequest,
        keyOf builder: WriteBuilder,
        on shard: Shard,
        _ completion: @escaping Completion
    ) {
        do throws(CQLError) {
            let reader: PointReader = statement.pointReader(on: shard)
            let rows = try reader.read(
                builder.keyView,
                partitionLength: builder.partitionCount,
                on: shard,
                request
            )
            if let rows { return completion(StatementOutcome(.success(.rows(rows)), kind: .read, figures: reader.figures)) }
        } catch {
            if error.isOutOfMemory { return laterRead(statement, request, keyOf: builder, on: shard, completion).fail(error) }
            // Other replicas may have it. Without them it is a read that has failed, and measured as one.
            guard request.level != nil else { return completion(StatementOutcome(.failure(error), kind: .read)) }
        }
        laterRead(statement, request, keyOf: builder, on: shard, completion).wait()
    }

    private func laterRead(
        _ statement: PreparedStatement,
        _ request: PointRequest,
        keyOf builder: WriteBuilder,
        on shard: Shard,
        _ completion: @escaping Completion
    ) -> LaterPointRead {
        LaterPointRead(
            builder.keyView,
            partitionLength: builder.partitionCount,
            request,
            statement,
            on: shard,
            sharedReads[shard.index],
            completion
        )
    }
}
