// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage

/// Adds history rows to the decision of an update of a table that records its changes (docs/internals/documents.md).
///
/// It reads the rows that the mutation concerns, and merges the mutation into them as storage will. Use it on the shard's executor.
/// A backup must not make writes fail, so without `cdc` a write that concerns too much gets a record without its rows.
struct ChangeCapture {
    /// A run of keys, and how many of its live rows are enough for one read.
    struct Span: Hashable {
        let bounds: KeyBounds
        var rowsMax: Int = ChangeCapture.rowsMax + 2
    }

    /// The promises lack these runs, so the update must begin again and read them too.
    struct Unread: Error {
        let spans: [Span]
    }

    /// The most rows and bytes that one write may have to read, since it holds its shard meanwhile.
    private static let rowsMax: Int = 10_000
    private static let bytesMax: Int = 16 << 20
    /// The partition key is a part of the resume token.
    private static let keySizeMax: Int = 32_768

    private let table: TableSchema
    private let partition: [UInt8]
    private let tracked: TrackedKeyspace
    private let node: Node
    /// Seconds since 1970.
    private let now: Int64
    /// Set once the rows have turned out to be too many to read.
    private var skipsRows: Bool = false

    /// Nil unless the update's table records its changes.
    init?(_ update: some PartitionUpdate, in tracked: TrackedKeyspace, of node: Node) {
        guard update.table.options.recordsChanges else { return nil }
        self.init(update.table, update.partition, in: tracked, of: node, now: update.expiryTime)
    }

    init(_ table: TableSchema, _ partition: [UInt8], in tracked: TrackedKeyspace, of node: Node, now: Int64? = nil) {
        self.table = table
        self.partition = partition
        self.tracked = tracked
        self.node = node
        self.now = now ?? node.environment.clock.secondsSinceEpoch()
    }

    private var staticKey: [UInt8] { partition + [Key.staticRow] }
    private var hasStaticsInEvents: Bool { table.options.cdc && !table.statics.isEmpty }
    private var whole: KeyBounds { partition.withView { KeyBounds(partition: $0) } }
    /// The static row and the first rows, which mostly tell whether the partition has other rows than the written ones.
    private var head: Span { Span(bounds: whole, rowsMax: 3) }

    /// The capture that reads nothing, and records only that the partition has changed; nil if the table has `cdc`.
    var withoutRows: ChangeCapture? {
        var capture: ChangeCapture = self
        capture.skipsRows = true
        return table.options.cdc ? nil : capture
    }

    /// What `recording` will probably read, judged by the update's decision on an empty partition.
    func expectedSpans(of update: some PartitionUpdate) -> [Span] {
        let mutation: [UInt8] =
            update.managesLocks
            ? update.lockedMutation : (try? update.decide(.fragments([:]), timestamp: node.clock.now()).mutation) ?? []
        let spans: [Span] = (try? self.spans(of: mutation)) ?? []
        return spans.isEmpty || spans.count > Self.rowsMax ? [] : spans + (hasStaticsInEvents ? [head] : [])
    }

    /// - Parameter timeout: in nanoseconds.
    func request(for span: Span, timeout: UInt64) -> ReadRequest {
        ReadRequest(
            storageID: table.storageID,
            bounds: span.bounds,
            rowsMax: span.rowsMax,
            bytesMax: Self.bytesMax,
            workMax: 1 << 20,
            now: now,
            timeout: timeout / 1000
        )
    }

    /// The decision with the history rows of what it writes, or of what it stores in a lock.
    ///
    /// Throws `Unread` as `ProxyError.caller`.
    func recording<Value>(
        _ decision: UpdateDecision<Value>,
        isStep: Bool,
        _ lookup: RowLookup,
        timestamp: Int64,
        on shard: Shard
    ) throws(ProxyError) -> UpdateDecision<Value> {
        guard !decision.mutation.isEmpty else { return decision }
        let recorder: (any ChangeRecorder)? = node.changeRecorder
        recorder?.noteWrite(in: table.keyspace)
        var mutation: [UInt8] = decision.mutation
        do {
            if !isStep {
                mutation += try historyRows(of: mutation, group: nil, lookup, timestamp, recorder, shard)
            } else if let (key, group, part) = try lock(in: mutation) {
                // The lock keeps the rows as they are until the part is applied.
                let applied: [UInt8] = try tracked.mutation(of: .apply(part, time: timestamp), at: key, timestamp: timestamp)
                let rows: [UInt8] = try historyRows(of: applied, group: group.id, lookup, timestamp, recorder, shard)
                mutation = try tracked.mutation(of: .put(.part(group, mutation: part + rows)), at: key, timestamp: timestamp)
            }
        } catch let error as StorageError {
            throw .storage(error)
        } catch {
            throw error as? ProxyError ?? .caller(error)
        }
        return UpdateDecision(mutation: mutation, value: decision.value, leavesLock: decision.leavesLock)
    }

    /// The history rows of a part that is latched in this turn. Its cells keep their timestamps, and the commit stamps these rows.
    func historyRows(ofPart mutation: [UInt8], group: [UInt8], on shard: Shard) throws(ProxyError) -> [UInt8] {
        do {
            return try historyRows(of: mutation, group: group, .shard(shard), node.clock.now() + 1, node.changeRecorder, shard)
        } catch {
            throw .caller(error)
        }
    }

    /// The lock that a step of a group writes, if it writes one.
    private func lock(in mutation: [UInt8]) throws(MalformedBytes) -> (key: [UInt8], group: GroupHeader, part: [UInt8])? {
        var found: (key: [UInt8], group: GroupHeader, part: [UInt8])?
        let lockKey: [UInt8] = tracked.lockRow(of: TablePartition(table.storageID, partition)).key
        try MutationReader.forEachEntry(of: mutation) { (storageID, key, value) throws(MalformedBytes) in
            guard storageID == tracked.locks.storageID, key.array == lockKey,
                case .part(let group, let part)? = try TrackedKeyspace.record(in: value.array)
            else { return }
            found = (key.array, group, part)
        }
        return found
    }

    private func historyRows(
        of mutation: [UInt8],
        group: [UInt8]?,
        _ lookup: RowLookup,
        _ timestamp: Int64,
        _ recorder: (any ChangeRecorder)?,
        _ shard: Shard
    ) throws -> [UInt8] {
        let written: [UInt8] = try MutationReader.entries(of: mutation, for: table.storageID)
        let spans: [Span] = try spans(of: written)
        guard !spans.isEmpty else { return [] }
        guard let recorder else { throw refusal("this program does not record changes") }
        guard partition.count <= Self.keySizeMax || !table.options.cdc else {
            throw refusal("its partition key takes \(partition.count) bytes, and at most \(Self.keySizeMax) are allowed")
        }
        let schema: Schema = node.schemaEpoch > shard.schema.epoch ? node.schema : shard.schema
        guard schema.table(storageID: table.storageID)?.nextIndexID == table.nextIndexID else { throw ProxyError.staleSchema }
        guard !recorder.delaysWrites(to: table, in: schema, of: node) else { throw ProxyError.locked }
        let found: Rows?
        do {
            found = skipsRows ? nil : try rows(around: written, in: spans, lookup)
        } catch is UnrecordableWrite where !table.options.cdc {
            found = nil
        }
        let change: PartitionChange = PartitionChange(
            table: table,
            partition: partition,
            before: found?.before ?? [],
            after: found?.after ?? [],
            hasRows: found != nil,
            now: now,
            timestamp: timestamp,
            wallTime: node.recordedWallTime,
            group: group
        )
        // A lock or a proposal must hold the write together with its record.
        let sizeMax = table.options.cdc ? node.options.store.mutationSizeMax : node.options.writeSizeMax / 2 - mutation.count
        guard let rows = try recorder.historyRows(of: change, in: tracked.history, sizeMax: sizeMax) else {
            throw refusal(
                "its events take more than the limit of \(sizeMax) bytes, since each has the old and the new row with the static "
                    + "columns; change fewer rows at once, or keep static columns small"
            )
        }
        return rows
    }

    /// The runs of keys that a mutation writes or deletes, each once.
    private func spans(of mutation: [UInt8]) throws(MalformedBytes) -> [Span] {
        var all: Set<KeyBounds> = []
        try MutationReader.forEachEntry(of: mutation) { (storageID, key, value) throws(MalformedBytes) in
            guard storageID == table.storageID, value.count > 0 else { return }
            if value[0] & EntryHeader.marker != 0 {
                all.insert(KeyBounds(lower: key.array, upper: try RangeDeletion(start: key, value: value).end.array))
            } else {
                all.insert(
                    value[0] & EntryHeader.partitionDeletion != 0 ? whole : KeyBounds(lower: key.array, upper: key.array + [0])
                )
            }
        }
        return all.sorted {
            $0.lower == $1.lower ? $1.upper.lexicographicallyPrecedes($0.upper) : $0.lower.lexicographicallyPrecedes($1.lower)
        }
        .map { Span(bounds: $0) }
    }

    // MARK: Reading

    private typealias Rows = (before: [PartitionChange.Row], after: [PartitionChange.Row])

    private func rows(around written: [UInt8], in spans: [Span], _ lookup: RowLookup) throws -> Rows {
        guard spans.count <= Self.rowsMax else { throw tooLarge }
        var stored: StoredRows = StoredRows(lookup, table: table, now: now)
        func merged() throws -> Rows { (try live(stored.entries), try live(stored.entries + written)) }
        let statics: [Span] = hasStaticsInEvents ? [Span(bounds: KeyBounds(lower: staticKey, upper: staticKey + [0]))] : []
        try load(spans + statics, into: &stored)
        var rows: Rows = try merged()
        // Each range is within the limit. A read of the partition's head may have brought a few more rows.
        guard rows.before.count <= Self.rowsMax + 2 * head.rowsMax else { throw tooLarge }
        guard hasStaticsInEvents, rows.before.first?.key == staticKey || rows.after.first?.key == staticKey else { return rows }
        // Every row's document has the static columns.
        guard try staticCells(in: rows.before) == staticCells(in: rows.after) else {
            try load([Span(bounds: whole)], into: &stored)
            return try merged()
        }
        // The static columns are a document of their own while the partition has no row.
        var rest: Span? = head
        while let span = rest, rows.before.count < 2 || rows.after.count < 2 {
            guard let end = try stored.read(span) else { throw Unread(spans: [span]) }
            rest = end == whole.upper ? nil : Span(bounds: KeyBounds(lower: end, upper: whole.upper), rowsMax: 8 * span.rowsMax)
            rows = try merged()
            guard stored.entries.count <= 2 * Self.bytesMax else { throw tooLarge }
        }
        return rows
    }

    private func load(_ spans: [Span], into stored: inout StoredRows) throws {
        var unread: [Span] = []
        for span in spans {
            var rest: Span = span
            while rest.bounds.lower != span.bounds.upper {
                guard let end = try stored.read(rest) else {
                    unread.append(rest)
                    break
                }
                guard stored.entries.count <= Self.bytesMax else { throw tooLarge }
                // Tombstones alone may have ended the read.
                if end != span.bounds.upper, try live(stored.entries).count > Self.rowsMax + 1 { throw tooLarge }
                rest = Span(bounds: KeyBounds(lower: end, upper: span.bounds.upper))
            }
        }
        guard unread.isEmpty else { throw Unread(spans: unread) }
    }

    /// The rows that are left of some entries of the table.
    private func live(_ entries: [UInt8]) throws -> [PartitionChange.Row] {
        guard !entries.isEmpty else { return [] }
        let memtable: Memtable = try AnswerMerge.memtable(entries)
        let sources: [SourceCursor] = [.memtable(MemtableCursor(memtable), memtable)]
        let cursor: MergeCursor = MergeCursor(sources: sources, lower: whole.lower, upper: whole.upper)
        var rows: [PartitionChange.Row] = []
        while try cursor.next() {
            var row: RowFragment = try RowFragment(cursor.value)
            var exists: Bool = row.liveness?.isLive(at: now) ?? false
            while !exists, let cell = try row.nextCell() { exists = counts(cell) }
            if exists { rows.append((cursor.key.array, cursor.value.array)) }
        }
        return rows
    }

    private func counts(_ cell: Cell) -> Bool {
        cell.isLive(at: now) && table.column(id: cell.column) != nil && !table.dropTimes.hides(cell)
    }

    /// What documents show of the static row: its live cells without their timestamps.
    private func staticCells(in rows: [PartitionChange.Row]) throws(MalformedBytes) -> [UInt8] {
        guard let first = rows.first, first.key == staticKey else { return [] }
        return try first.fragment.withView { (view) throws(MalformedBytes) in
            var row: RowFragment = try RowFragment(view)
            var cells: ByteWriter = ByteWriter(capacity: view.count)
            while var cell = try row.nextCell() {
                guard counts(cell) else { continue }
                cell.timestamp = 0
                RowEncoder.append(cell, base: 0, to: &cells)
            }
            return cells.array
        }
    }

    /// The error of a write that concerns too much.
    var tooLarge: UnrecordableWrite {
        refusal(
            "it concerns more than \(Self.rowsMax) rows or \(Self.bytesMax) bytes of one partition, and each changed row gets an "
                + "event; delete smaller ranges, and change static columns only in smaller partitions"
        )
    }

    private func refusal(_ reason: String) -> UnrecordableWrite {
        UnrecordableWrite(description: "cannot write to \(table.qualifiedName), which has cdc = true: \(reason)")
    }
}

/// Collects the entries of a partition, deletions included, from a shard or from the answers of promises.
private struct StoredRows {
    /// As a mutation.
    private(set) var entries: [UInt8] = []

    private let lookup: RowLookup
    private let table: TableSchema
    private let now: Int64
    /// The answers by index: those for one row by its key, the others, and those that `entries` has.
    private var ofRows: [[UInt8]: Int] = [:]
    private var ofRuns: [Int] = []
    private var taken: Set<Int> = []

    init(_ lookup: RowLookup, table: TableSchema, now: Int64) {
        (self.lookup, self.table, self.now) = (lookup, table, now)
        guard case .answers(_, let reads) = lookup else { return }
        for (index, read) in reads.enumerated() where read.storageID == table.storageID && !read.isTrimmed {
            if read.bounds.upper == read.bounds.lower + [0] { ofRows[read.bounds.lower] = index } else { ofRuns.append(index) }
        }
    }

    /// Reads the start of a span, and returns the key before which it is complete; nil if no answer has its start.
    mutating func read(_ span: ChangeCapture.Span) throws(StorageError) -> [UInt8]? {
        let (lower, upper): ([UInt8], [UInt8]) = (span.bounds.lower, span.bounds.upper)
        let end: [UInt8]
        switch lookup {
        case .fragments, .rows, .overlay: return nil
        case .shard(let shard):
            guard let store = shard.store.table(storageID: table.storageID) else { return upper }
            let run: ReplicaRead.Run = ReplicaRead.Run(bounds: span.bounds, rowsMax: span.rowsMax, bytesMax: 4 << 20, now: now)
            let result: ReplicaRead.Result = try ReplicaRead.read(run, of: store)
            entries += result.mutation
            end = result.horizon.map { $0 + [0] } ?? upper
        case .answers(let answers, let reads):
            func reach(_ index: Int) -> [UInt8] { answers[index].horizon.map { $0 + [0] } ?? reads[index].bounds.upper }
            let covering: (Int) -> Bool = {
                !lower.lexicographicallyPrecedes(reads[$0].bounds.lower) && lower.lexicographicallyPrecedes(reach($0))
            }
            guard let index = ofRows[lower] ?? ofRuns.last(where: covering) else { return nil }
            end = reach(index)
            guard taken.insert(index).inserted else { break }
            switch answers[index].entries {
            case .answer(let mutation): entries += mutation
            case .merged(let memtable):
                // Behind the horizon it has the rows of only some replicas.
                let run: ReplicaRead.Run = ReplicaRead.Run(
                    bounds: KeyBounds(lower: reads[index].bounds.lower, upper: end),
                    now: now
                )
                entries += try ReplicaRead.read(run, of: memtable, table).mutation
            }
        }
        return end.lexicographicallyPrecedes(upper) ? end : upper
    }
}
