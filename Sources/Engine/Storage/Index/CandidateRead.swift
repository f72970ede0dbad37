// SPDX-License-Identifier: Apache-2.0

internal import Bytes
package import Model

/// Reads of a run of keys what a replica has to say of conditions: the live rows that meet them here.
///
/// Where indexes are built they say where to look; otherwise all rows are looked at. Either way the merged row is
/// tested (`ConditionTest`), so that replicas with the same rows give the same answer. A row comes in the form in
/// which replicas compare rows, behind its partition's static row if that is wanted. Where partitions meet the
/// conditions as a whole, their static rows come in any case.
///
/// It works in steps, between which others may have the shard, and keeps what it has when a block has to come from
/// the disk.
package final class CandidateRead: @unchecked Sendable {  // Used on one shard's executor.
    private static let workPerStep = 16_384

    private var run: ReplicaRead.Run
    private var conditions: [IndexCondition]
    private var scan = IndexScan()
    private let test: ConditionTest
    /// What every row of the answer meets, as far as SSTables say it of their parts. Only a read without an index needs it.
    private var columnBounds: [ColumnBounds]?
    private let indexes: [IndexSchema]
    private let schema: TableSchema
    private var purge: RowPurge
    private var writer = MutationWriter(capacity: 512)
    private var kept = ByteWriter(capacity: 0)
    private var canonical = ByteWriter(capacity: 512)
    private var rowCount = 0
    private var marks: [TokenMark] = []
    /// The bytes of the static row that comes with each answer of its partition: it leaves room for as many rows as without it.
    private var staticSize = 0
    private var cost = ReadCost()
    /// Without the tombstones in `cost` and the rows of the answer.
    private var usage: ReadUsage = ReadUsage()
    /// The last key that is done with.
    private var done = ByteWriter(capacity: 64)
    private var hasMoved = false
    /// The last partition whose static row is in the answer, if there is one.
    private var staticPartition = ByteWriter(capacity: 0)

    /// - Parameter conditions: each with what it is on, which needn't be an index of the table.
    package init(
        _ run: ReplicaRead.Run,
        _ conditions: [(index: IndexSchema, condition: IndexCondition)],
        _ table: TableSchema
    ) {
        invariant(!run.isReversed, "rows are looked for by conditions forward only")
        self.run = run
        self.conditions = conditions.map(\.condition)
        indexes = conditions.map(\.index)
        schema = table
        test = ConditionTest(self.conditions, indexes, table, now: run.now)
        purge = RowPurge(graceHorizon: table.purging.graceHorizon(now: run.now), table: table)
        purge.now = run.now
        writer.begin(table: table.storageID)
    }

    /// The same as `init`, but reuses a read that was recycled on the table's shard.
    package static func make(
        _ run: ReplicaRead.Run,
        _ conditions: [(index: IndexSchema, condition: IndexCondition)],
        in table: TableStore
    ) -> CandidateRead {
        let schema = table.schema
        let idle = table.blocks.indexReads.takeRead { read in
            read.schema === schema && read.indexes.count == conditions.count
                && conditions.indices.allSatisfy { read.indexes[$0] == conditions[$0].index }
        }
        guard let read = idle, !run.isReversed else { return CandidateRead(run, conditions, schema) }
        read.run = run
        read.conditions = conditions.indices.map { conditions[$0].condition }
        read.test.restart(read.conditions, now: run.now)
        read.purge.graceHorizon = schema.purging.graceHorizon(now: run.now)
        read.purge.now = run.now
        read.writer.begin(table: schema.storageID)
        return read
    }

    /// Forgets the request, and leaves its buffers to the next `make`. Call it after the last step, and use it no more.
    package func recycle(in table: TableStore) {
        let size = writer.bytes.capacity + kept.capacity + canonical.capacity + done.capacity + staticPartition.capacity
        guard size <= IndexReadPool.rowsSizeMax, test.isReusable else { return }
        run.bounds = KeyBounds(lower: [], upper: [])
        (conditions, columnBounds, scan) = ([], nil, IndexScan())
        (rowCount, staticSize, cost, usage) = (0, 0, ReadCost(), ReadUsage())
        test.restart([], now: 0)
        marks = []
        writer.removeAll()
        kept.removeAll()
        canonical.removeAll()
        done.removeAll()
        staticPartition.removeAll()
        table.blocks.indexReads.keep(self)
    }

    /// Goes on for a step; nil when there is more to do.
    ///
    /// - Parameter columns: as for `MergeCursor.narrow`; nil for whole rows.
    /// - Throws: `.wouldBlock` when a block has to come from the disk (`ShardStore.read`); the next call goes on there.
    package func step(_ table: TableStore, columns: [UInt32]? = nil) throws(StorageError) -> ReplicaRead.Result? {
        if table.schema.purging.heedsAbsences { purge.graceHorizon = table.purgeHorizon(now: run.now).earliest(in: .all) }
        var result: ReplicaRead.Result?
        do {
            table.blocks.beginCount()
            defer { table.blocks.endCount(into: &usage) }
            result = try advance(table, columns)
        }
        result?.usage = usage
        result?.usage.rowsRead = rowCount + usage.rowsFiltered
        result?.usage.tombstones += cost.tombstones
        return result
    }

    private func advance(_ table: TableStore, _ columns: [UInt32]?) throws(StorageError) -> ReplicaRead.Result? {
        if done.count == 0, run.wantsStatic {
            try takeFirstStatic(of: table)
            staticSize = writer.bytes.count
        }
        guard let (cursor, end) = try entries(of: table, columns) else { return nil }
        cursor.workMax = max(min(Self.workPerStep, run.workMax - cost.work), 1)
        hasMoved = false
        let last: [UInt8]?
        do throws(StorageError) {
            last = try take(cursor, table) ?? end
        } catch {
            cost.add(cursor.cost)
            // What was needed to get here isn't any more.
            if error == .wouldBlock, hasMoved { table.blocks.release() }
            throw error
        }
        cost.add(cursor.cost)
        guard let last else { return try ReplicaRead.checked(result(horizon: nil), run, table) }
        last.withView { move(to: $0) }
        guard isFull || cost.work >= run.workMax else { return nil }
        return try ReplicaRead.checked(result(horizon: last), run, table)
    }

    private var isFull: Bool { rowCount >= run.rowsMax || writer.bytes.count - staticSize >= run.bytesMax }

    private func result(horizon: [UInt8]?) -> ReplicaRead.Result {
        writer.dropEmptyGroup()
        return ReplicaRead.Result(
            horizon: horizon,
            rowCount: rowCount,
            mutation: writer.bytes.array,
            digest: (0, 0),
            cost: cost,
            marks: marks.isEmpty ? [] : marks + [TokenMark(.max, writer, rowCount: rowCount)]
        )
    }

    private func add(key: ByteView, value: ByteView) {
        if run.marksTokens { marks.note(key, writer, rowCount: rowCount) }
        writer.add(key: key, value: value)
    }

    /// All up to `key` is done with.
    private func move(to key: ByteView) {
        done.removeAll()
        done.append(key)
        hasMoved = true
    }

    // MARK: Entries

    /// The entries to look at, and the key behind which another cursor has more; nil when indexes need a step before.
    private func entries(of table: TableStore, _ columns: [UInt32]?) throws(StorageError) -> (any EntryCursor, [UInt8]?)? {
        let lower = done.count == 0 ? run.bounds.lower : done.array + [0]
        let access = try table.indexedRows(
            conditions,
            lower: lower,
            upper: run.bounds.upper,
            wantsStatics: false,
            rowsWanted: run.rowsMax - rowCount,
            scan: scan
        )
        switch access {
        case .rows(let cursor): return (cursor, cursor.horizon)
        case .pending: return nil
        case .none:
            let bounds = columnBounds ?? zip(indexes, conditions).compactMap { ColumnBounds($0, $1, schema) }
            columnBounds = bounds
            let cursor = try table.cursor(
                lower: lower,
                upper: run.bounds.upper,
                conditions: bounds,
                now: run.now
            )
            if let columns { cursor.narrow(to: columns + indexes.map(\.column), in: table.blocks) }
            return (cursor, nil)
        }
    }

    /// Takes entries until it is time for others; the key behind which it goes on, nil at the cursor's end.
    private func take(_ cursor: any EntryCursor, _ table: TableStore) throws(StorageError) -> [UInt8]? {
        let merge: MergeCursor? = cursor as? MergeCursor
        let skip: (bounds: ColumnBounds, scan: CellScan)? = merge == nil ? nil : makeSkip()
        while try next(cursor) {
            try take(entryOf: cursor, table)
            if isFull || cursor.cost.work >= cursor.workMax { return cursor.key.array }
            if let merge, let skip, merge.isAtEndOfColumnBlock {
                _ = try skip.scan.pass(merge) { cells in
                    guard skip.bounds.firstCandidate(among: cells[0]) == cells.rowCount else { return .declined }
                    usage.rowsFiltered += cells.rowCount
                    return .taken
                }
            }
            move(to: cursor.key)
        }
        return cursor.isPaused ? cursor.resumeKey : nil
    }

    /// What passes over the blocks in which one column has no value that meets its condition.
    private func makeSkip() -> (bounds: ColumnBounds, scan: CellScan)? {
        guard let bounds = columnBounds?.first(where: \.testsValues), let column = schema.regulars.first(where: { $0.id == bounds.column })
        else { return nil }
        return CellScan([column], of: schema).map { (bounds, $0) }
    }

    private func next(_ cursor: any EntryCursor) throws(StorageError) -> Bool {
        do throws(StorageError) {
            return try cursor.next()
        } catch {
            cursor.resumeKey?.withView { key in
                if key.compare(done.view) > 0 { move(to: key) }
            }
            throw error
        }
    }

    private func take(entryOf cursor: any EntryCursor, _ table: TableStore) throws(StorageError) {
        let key = cursor.key
        let partition = key.prefix(cursor.partitionLength)
        test.enter(partition)
        if cursor.isStaticRow || !test.lacksStatic {
            return try take(key, partition, cursor.value, table) { cursor.malformedEntry($0) }
        }
        // Looking for the static row may take the value's place.
        let value = cursor.value.array
        try withStatic(of: partition, table) { (key, row) throws(MalformedBytes) in
            guard let row else { return test.noteNoStatic() }
            _ = try test.passes(key: key, partitionLength: partition.count, value: row)
        }
        try value.withView { (value) throws(StorageError) in
            try take(key, partition, value, table) { cursor.malformedEntry($0) }
        }
    }

    private func take(
        _ key: ByteView,
        _ partition: ByteView,
        _ value: ByteView,
        _ table: TableStore,
        malformed: (MalformedBytes) -> StorageError
    ) throws(StorageError) {
        do throws(MalformedBytes) {
            let passes = try test.passes(key: key, partitionLength: partition.count, value: value)
            guard passes, try form(value) else {
                if key[partition.count] != Key.staticRow { try countRejected(value) }
                return
            }
        } catch {
            throw malformed(error)
        }
        if key[partition.count] == Key.staticRow {
            noteStatic(partition)
            return add(key: key, value: canonical.view)
        }
        if run.wantsStatic, !staticPartition.view.equals(partition) {
            // The static row takes its place.
            let row = canonical.array
            try takeStatic(of: partition, table)
            row.withView { add(key: key, value: $0) }
        } else {
            add(key: key, value: canonical.view)
        }
        rowCount += 1
    }

    private func countRejected(_ row: ByteView) throws(MalformedBytes) {
        var isLive: Bool = try RowFragment(row).liveness?.isLive(at: run.now) == true
        if !isLive { isLive = try form(row) }
        if isLive { usage.rowsFiltered += 1 } else { usage.tombstones += 1 }
    }

    /// Puts what is left of a row into `canonical`; false if it isn't live.
    private func form(_ value: ByteView) throws(MalformedBytes) -> Bool {
        canonical.removeAll()
        if purge.keepsAll(value) {
            return try ReplicaRead.appendCanonical(value, now: run.now, to: &canonical)
        }
        if try purge.appendCanonical(lasting: value, of: schema, to: &canonical) { return true }
        canonical.removeAll()
        kept.removeAll()
        try purge.purge(value, olderThan: .max, into: &kept)
        return try ReplicaRead.appendCanonical(kept.view, now: run.now, to: &canonical)
    }

    // MARK: Static rows

    /// Takes the static row of the partition in whose middle the run begins.
    private func takeFirstStatic(of table: TableStore) throws(StorageError) {
        let partition = run.bounds.lower.withView { Key.partition(of: $0).array }
        guard (partition + [Key.staticRow]).lexicographicallyPrecedes(run.bounds.lower) else { return }
        try partition.withView { (view) throws(StorageError) in
            if !staticPartition.view.equals(view) { try takeStatic(of: view, table) }
        }
    }

    private func takeStatic(of partition: ByteView, _ table: TableStore) throws(StorageError) {
        try withStatic(of: partition, table) { (key, value) throws(MalformedBytes) in
            if let value, try form(value) { add(key: key, value: canonical.view) }
        }
        noteStatic(partition)
    }

    private func noteStatic(_ partition: ByteView) {
        staticPartition.removeAll()
        staticPartition.append(partition)
    }

    /// Looks up a partition's static row: `body` gets its key, and its value if it is there.
    private func withStatic(
        of partition: ByteView,
        _ table: TableStore,
        _ body: (ByteView, ByteView?) throws(MalformedBytes) -> Void
    ) throws(StorageError) {
        cost.seeks += 1
        try (partition.array + [Key.staticRow]).withView { (key) throws(StorageError) in
            let value = try table.get(key, partitionLength: partition.count)
            do throws(MalformedBytes) {
                try body(key, value)
            } catch {
                throw table.corrupt(error)
            }
        }
    }
}

/// A run of entries: all that there are, or those that indexes name.
private protocol EntryCursor: AnyObject {
    var key: ByteView { get }
    var value: ByteView { get }
    var partitionLength: Int { get }
    var isStaticRow: Bool { get }
    var isPaused: Bool { get }
    var resumeKey: [UInt8]? { get }
    var cost: ReadCost { get }
    var workMax: Int { get set }

    func next() throws(StorageError) -> Bool
    func malformedEntry(_ error: MalformedBytes) -> StorageError
}

extension MergeCursor: EntryCursor {}
extension IndexedCursor: EntryCursor {}

extension ColumnBounds {
    /// Between what a regular column's value lies in every row that meets a condition; nil when nothing is known of it.
    fileprivate init?(_ index: IndexSchema, _ condition: IndexCondition, _ table: TableSchema) {
        guard index.part == .whole, let column = table.column(of: index),
            TermAnalysis(index, column.type) == nil
        else { return nil }
        let lows = condition.terms + condition.ranges.map(\.lower)
        let highs = condition.terms + condition.ranges.map(\.upper)
        let low = lows.min { $0.lexicographicallyPrecedes($1) }
        let high = highs.max { $0.lexicographicallyPrecedes($1) }
        self.init(
            column,
            low: low.flatMap { ColumnBounds.value(in: $0, column) },
            high: high.flatMap { ColumnBounds.value(in: $0, column) }
        )
    }

    /// The value in a term or at the end of a range of terms; nil where the range has no end, or the value isn't whole.
    private static func value(in term: [UInt8], _ column: ColumnSchema) -> [UInt8]? {
        var value = ByteWriter(capacity: 64)
        let isWhole = term.withView { term -> Bool in
            var reader = ByteReader(term)
            // The index's id stands before it.
            reader.offset = min(4, term.count)
            return (try? Key.readComponent(of: column, from: &reader, into: &value)) != nil
        }
        return isWhole ? value.array : nil
    }
}
