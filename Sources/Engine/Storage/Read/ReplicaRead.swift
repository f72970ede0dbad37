// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
package import Model

/// What a node has of a run of keys, as a mutation that another node can merge with what others have:
/// rows, static rows, partition deletions and the range deletions that reach into the run.
///
/// Deletions that may be purged are left out, as are cells of dropped columns and the values of expired
/// ones, so that replicas of which one has compacted them away already don't differ. The digest covers
/// everything that is in the mutation, in one form whatever form the fragments have; but not when a view's row was taken
/// back.
package struct ReplicaRead: ~Copyable {
    /// What to read, and when it is enough.
    package struct Run: Sendable {
        package var bounds: KeyBounds
        /// Backward, both bounds are of one partition.
        package var isReversed: Bool
        /// Whether the static row is wanted of the partition in which the run begins.
        package var wantsStatic: Bool
        /// How many live rows, bytes and steps are enough, each.
        package var rowsMax: Int
        package var bytesMax: Int
        package var workMax: Int
        /// Seconds since 1970: what has expired by then isn't live.
        package var now: Int64
        /// Whether live rows are left out, so that only deletions are read.
        package var omitsLive = false
        /// Whether tombstones and expired rows count only for the digest, if the run is of one partition. Such a result cannot be merged.
        package var omitsTombstones: Bool = false
        /// Whether the mutation gets its rows in one form, and the digest is one hash of it, which is much cheaper.
        ///
        /// It differs from the other digest, and is not for views or `omitsLive`.
        package var hashesMutation: Bool = false
        /// Tombstones from this timestamp on are read even if they may be purged.
        package var keptFrom: Int64 = .max
        /// In a run of one row: the collections of which the mutation and the digest get only the latest timestamp.
        package var omittedCollections: [UInt32] = []
        /// Whether the result needs no mutation.
        package var wantsDigest: Bool = false
        /// Whether the result gets `marks`.
        package var marksTokens: Bool = false
        /// A result with fewer rows that ends within a partition gets a `view` of it.
        package var keepsViewBelow: Int = 0
        /// The most bytes that all of it may come to: a row alone may have many more than are enough. Whoever merges the answers
        /// has 4 GiB for them, and needs twice the bytes of a row.
        package var sizeMax = 1 << 30

        package init(
            bounds: KeyBounds,
            isReversed: Bool = false,
            wantsStatic: Bool = false,
            rowsMax: Int = Int.max,
            bytesMax: Int = Int.max,
            workMax: Int = Int.max,
            now: Int64
        ) {
            self.bounds = bounds
            self.isReversed = isReversed
            self.wantsStatic = wantsStatic
            self.rowsMax = rowsMax
            self.bytesMax = bytesMax
            self.workMax = workMax
            self.now = now
        }

        /// What is left from a bound on, in the direction of the read.
        func bounds(from bound: [UInt8]) -> KeyBounds {
            isReversed ? KeyBounds(lower: bounds.lower, upper: bound) : KeyBounds(lower: bound, upper: bounds.upper)
        }
    }

    /// What came of it.
    package struct Result: Sendable {
        /// The last key that was looked at if there may be more behind it.
        package var horizon: [UInt8]?
        package var rowCount: Int
        /// Empty when there is nothing.
        package var mutation: [UInt8]
        package var digest: (UInt64, UInt64)
        package var cost: ReadCost
        package var usage: ReadUsage = ReadUsage()
        /// With `omitsTombstones`: a key shortly before the end of the first long run of them.
        package var checkpoint: [UInt8]?
        /// The bytes that the elements of `omittedCollections` have in all sources.
        package var omittedSize: Int = 0
        /// Where the entries of each token begin, and at last where all end.
        var marks: [TokenMark] = []
        /// Has the partition of `horizon` as it was read.
        package internal(set) var view: ReadView?

        /// That of a run without entries, apart from its digest.
        package static var empty: Result { Result(horizon: nil, rowCount: 0, mutation: [], digest: (0, 0), cost: ReadCost()) }
    }

    private let run: Run
    private let horizon: PurgeHorizon
    private var purge: RowPurge
    /// Whether a column was dropped and added again.
    private let hasHiddenCells: Bool
    private var writer: MutationWriter
    private var scratch = ByteWriter(capacity: 0)
    private var canonical = ByteWriter(capacity: 0)
    private var digest: (UInt64, UInt64) = (0, 0)
    private var rowCount = 0
    /// Rows that the cursor gave although they are deleted or expired.
    private var deadRowCount: Int = 0
    /// The bytes of the static row that comes with each answer of its partition: a long one must leave room for more than one row.
    private var staticSize = 0
    private var isEmpty = true
    private var marks: [TokenMark] = []
    /// The range deletion that is open behind the last entry, and where it opened.
    private var open: Deletion?
    private var openEdge: [UInt8] = []
    private var projection: RowProjection?

    private init(_ run: Run, _ table: TableSchema, _ horizon: PurgeHorizon) {
        self.run = run
        self.horizon = horizon
        hasHiddenCells = table.dropTimes.affectsReads
        purge = RowPurge(graceHorizon: horizon.time(of: .min), table: table)
        writer = MutationWriter(capacity: run.rowsMax > 4 ? 8 << 10 : 512)
        purge.now = run.now
        writer.begin(table: table.storageID)
    }

    /// Reads a run of a table's keys on its shard.
    ///
    /// - Parameter columns: the only ones that rows keep if they last; nil for whole rows. Such a result must never be stored.
    ///   It does not depend on the replica's files, so it can be compared with another for the same columns.
    /// - Throws: `.wouldBlock` when a block has to come from the disk (`ShardStore.read`).
    package static func read(_ run: Run, of table: TableStore, columns: [UInt32]? = nil) throws(StorageError) -> Result {
        table.blocks.beginCount()
        let result: Swift.Result<Result, StorageError> = Swift.Result { () throws(StorageError) in
            try readEntries(run, of: table, columns: columns)
        }
        var blocks: ReadUsage = ReadUsage()
        table.blocks.endCount(into: &blocks)
        var answer: Result = try result.get()
        answer.usage.add(blocks)
        return answer
    }

    static func readEntries(_ run: Run, of table: TableStore, columns: [UInt32]? = nil) throws(StorageError) -> Result {
        var reader = ReplicaRead(run, table.schema, table.purgeHorizon(now: run.now))
        if run.wantsStatic {
            try reader.takeStatic(of: table)
            reader.staticSize = reader.writer.bytes.count
        }
        if run.omitsTombstones, TableStore.commonPartitionLength(run.bounds.lower, run.bounds.upper) != nil {
            let result: Result = try reader.readLiveRows(of: table)
            if table.samplesCacheUse() { invariant(table.isRight(result, for: run), "a cached run of tombstones is out of date") }
            return try checked(result, run, table)
        }
        let cursor = try table.cursor(
            lower: run.bounds.lower,
            upper: run.bounds.upper,
            isReversed: run.isReversed,
            emitsDeletions: true
        )
        if !run.omittedCollections.isEmpty { cursor.elementFilter = ElementFilter(columns: run.omittedCollections) }
        if let columns {
            cursor.narrow(to: columns, in: table.blocks)
            reader.projection = RowProjection(columns)
        }
        var result = try reader.finish(cursor)
        result.omittedSize = cursor.elementFilter?.removedSize ?? 0
        return try checked(result, run, table)
    }

    /// The same answer, unless it is too large for whoever merges it.
    static func checked(_ result: Result, _ run: Run, _ table: TableStore) throws(StorageError) -> Result {
        let size = result.mutation.count
        guard size > run.sizeMax else { return result }
        let text = "a row is too large to be read: with it there are \(size) bytes, more than \(run.sizeMax); delete some of it"
        let name = "\(table.schema.keyspace).\(table.schema.name)"
        throw .file(FileError(operation: .read, path: name, reason: .system(code: 27, text: text)))
    }

    /// Reads parts of a run, few rows of many, until it is enough. It never ends with a static row: who goes on behind a row
    /// asks for that of its partition again, and would get no further.
    ///
    /// - Parameter parts: in the order of the read, but a static row first.
    package static func read(
        _ parts: [KeyBounds],
        in run: Run,
        of table: TableStore
    ) throws(StorageError) -> Result {
        var all = Result(horizon: nil, rowCount: 0, mutation: [], digest: (0, 0), cost: ReadCost())
        var isBlocked = false
        var staticSize = 0
        let end = run.bounds.upper
        for part in parts where end.isEmpty || part.lower.lexicographicallyPrecedes(end) {
            var own = Run(bounds: part, isReversed: run.isReversed && !isStaticRow(part.lower), now: run.now)
            // With a spare row, the answer is whole if each part has one row and all of them are wanted.
            if run.rowsMax < .max { own.rowsMax = run.rowsMax - all.rowCount + 1 }
            own.bytesMax = max(run.bytesMax - (all.mutation.count - staticSize), 1)
            own.workMax = max(run.workMax - all.cost.work, 1)
            do throws(StorageError) {
                let result = try read(own, of: table)
                all.rowCount += result.rowCount
                all.mutation += result.mutation
                all.digest.0 = all.digest.0 &* 31 &+ result.digest.0
                all.digest.1 = all.digest.1 &* 31 &+ result.digest.1
                all.cost.add(result.cost)
                all.usage.add(result.usage)
                if part == parts.first, isStaticRow(part.lower) { staticSize = all.mutation.count }
                if let horizon = result.horizon, !isStaticRow(horizon) {
                    all.horizon = horizon
                    break
                }
            } catch .wouldBlock {
                // The others say what they want too, so that all of it is read at once.
                isBlocked = true
            }
        }
        if isBlocked { throw .wouldBlock }
        return all
    }

    private static func isStaticRow(_ key: [UInt8]) -> Bool {
        key.last == Key.staticRow && key.withView { Key.partitionLength(of: $0) } == key.count - 1
    }

    /// Reads all of a memtable's keys in `run`: what several answers came to.
    package static func read(
        _ run: Run,
        of memtable: Memtable,
        _ table: TableSchema
    ) throws(StorageError) -> Result {
        // The replicas have left out what may be purged.
        var reader = ReplicaRead(run, table, .never)
        if run.wantsStatic { try reader.takeStatic(of: memtable) }
        let cursor = MergeCursor(
            sources: [.memtable(MemtableCursor(memtable), memtable)],
            lower: run.bounds.lower,
            upper: run.bounds.upper,
            isReversed: run.isReversed,
            emitsDeletions: true
        )
        return try reader.finish(cursor)
    }

    /// Reads a run of the keys of files that are not live, with all their tombstones.
    static func read(_ run: Run, from cursor: MergeCursor, _ table: TableSchema) throws(StorageError) -> Result {
        try ReplicaRead(run, table, .never).finish(cursor)
    }

    // MARK: Entries

    private consuming func finish(_ cursor: MergeCursor) throws(StorageError) -> Result {
        cursor.workMax = run.workMax
        var horizon: [UInt8]?
        var hasBegun = false
        while true {
            let hasEntry = try cursor.next()
            if !hasBegun {
                hasBegun = true
                begin(cursor)
            }
            guard hasEntry else {
                if cursor.isPaused { horizon = cursor.resumeKey }
                break
            }
            do throws(MalformedBytes) {
                try take(cursor)
            } catch {
                throw cursor.malformedEntry(error)
            }
            if isFull || cursor.cost.work >= run.workMax {
                horizon = cursor.key.array
                break
            }
        }
        if open != nil { close(at: end(horizon)) }
        return result(horizon: horizon, cost: cursor.cost)
    }

    /// Reads with `omitsTombstones`. Each jump over a known run of them takes a new cursor.
    private mutating func readLiveRows(of table: TableStore) throws(StorageError) -> Result {
        purge.graceHorizon = horizon.time(of: run.bounds.lower.withView { Key.token(of: $0) })
        var tombstones = TombstoneDigest(run, of: table, purge: purge)
        var cost = ReadCost()
        var last: [UInt8]?
        var rest: KeyBounds? = tombstones.boundsBehindPrefix ?? run.bounds
        var isAtStart = tombstones.boundsBehindPrefix == nil
        while let bounds = rest.take(), bounds.lower != bounds.upper {
            let cursor = try table.cursor(
                lower: bounds.lower,
                upper: bounds.upper,
                isReversed: run.isReversed,
                emitsDeletions: true
            )
            cursor.cost = cost
            cursor.workMax = run.workMax
            var hasEntry = try cursor.next()
            if isAtStart {
                tombstones.addAtStart(partition: cursor.deletionsAtStart.partition, range: cursor.deletionsAtStart.range)
            }
            isAtStart = false
            while hasEntry {
                if let bound = tombstones.jump(at: cursor.key, work: cursor.cost.work) {
                    rest = run.bounds(from: bound)
                    break
                }
                do throws(MalformedBytes) {
                    try take(cursor, or: &tombstones)
                } catch {
                    throw cursor.malformedEntry(error)
                }
                if isFull || cursor.cost.work >= run.workMax {
                    last = cursor.key.array
                    break
                }
                hasEntry = try cursor.next()
            }
            if cursor.isPaused {
                last = cursor.resumeKey
                if cursor.key[cursor.partitionLength] == Key.clustered { tombstones.extend(through: cursor.key) }
            }
            cost = cursor.cost
        }
        tombstones.endRun(work: cost.work)
        tombstones.save(in: table)
        var result = result(horizon: last, cost: cost)
        result.digest.0 &+= tombstones.sum.x
        result.digest.1 &+= tombstones.sum.y
        result.checkpoint = tombstones.checkpoint
        return result
    }

    private mutating func take(_ cursor: MergeCursor, or tombstones: inout TombstoneDigest) throws(MalformedBytes) {
        let value = cursor.value
        let isDeadRow = SSTableCursor.isDeletedRow(value, at: run.now) && !cursor.isStaticRow
        if isDeadRow { deadRowCount += 1 }
        if isDeadRow || !value.isEmpty && value[0] & EntryHeader.marker != 0 {
            return try tombstones.add(cursor.key, value, work: cursor.cost.work)
        }
        tombstones.endRun(work: cursor.cost.work)
        try take(cursor)
    }

    private var isFull: Bool { rowCount >= run.rowsMax || writer.bytes.count - staticSize >= run.bytesMax }

    private func result(horizon: [UInt8]?, cost: ReadCost) -> Result {
        var usage: ReadUsage = ReadUsage()
        usage.rowsRead = rowCount
        usage.tombstones = cost.tombstones + deadRowCount
        return Result(
            horizon: horizon,
            rowCount: rowCount,
            mutation: isEmpty || run.wantsDigest ? [] : writer.bytes.array,
            digest: run.hashesMutation ? Checksum.xxh3Words(writer.bytes.view) : digest,
            cost: cost,
            usage: usage,
            marks: run.marksTokens ? marks + [TokenMark(.max, writer, rowCount: rowCount)] : []
        )
    }

    /// Takes what holds where the run begins, if that is inside of a partition.
    private mutating func begin(_ cursor: MergeCursor) {
        let (partition, range) = cursor.deletionsAtStart
        let start = run.isReversed ? run.bounds.upper : run.bounds.lower
        if let partition {
            let key = start.withView { Key.partition(of: $0).array } + [Key.partitionDeletion]
            key.withView { take(partition, at: $0) }
        }
        open = range
        if range != nil { openEdge = RangeEdge.at(start) }
    }

    private mutating func take(_ cursor: MergeCursor) throws(MalformedBytes) {
        let value = cursor.value
        guard value.count > 0 else { throw MalformedBytes(offset: 0, expected: "an entry's value") }
        if value[0] & EntryHeader.marker != 0 {
            let marker = try RangeMarker(value)
            let key = cursor.key.array
            close(at: key)
            open = marker.after
            openEdge = key
        } else if value[0] & EntryHeader.partitionDeletion != 0 {
            take(try EntryHeader.readPartitionDeletion(value), at: cursor.key)
        } else {
            let isLive: Bool = try add(row: cursor.key, projection?.apply(to: value) ?? value)
            guard !cursor.isStaticRow else { return }
            if isLive { rowCount += 1 } else { deadRowCount += 1 }
        }
    }

    /// The key of the static row that belongs to the partition in which the run begins.
    private var staticKey: [UInt8] {
        let start = run.isReversed ? run.bounds.upper : run.bounds.lower
        return start.withView { Key.partition(of: $0).array } + [Key.staticRow]
    }

    private mutating func takeStatic(of table: TableStore) throws(StorageError) {
        try staticKey.withView { (view) throws(StorageError) in
            guard let value = try table.get(view, partitionLength: view.count - 1) else { return }
            do throws(MalformedBytes) {
                _ = try add(row: view, value)
            } catch {
                throw table.corrupt(error)
            }
        }
    }

    private mutating func takeStatic(of memtable: Memtable) throws(StorageError) {
        let key = staticKey
        let cursor = MergeCursor(
            sources: [.memtable(MemtableCursor(memtable), memtable)],
            lower: key,
            upper: key + [0],
            emitsDeletions: true
        )
        guard try cursor.next() else { return }
        do throws(MalformedBytes) {
            _ = try add(row: cursor.key, cursor.value)
        } catch {
            throw cursor.malformedEntry(error)
        }
    }

    private mutating func take(_ deletion: Deletion, at key: ByteView) {
        guard !isPurgeable(deletion, at: key) else { return }
        scratch.removeAll()
        EntryHeader.appendPartitionDeletion(deletion, to: &scratch)
        add(key, scratch.view)
        ReplicaRead.note(key, scratch.view, in: &digest)
    }

    private mutating func isPurgeable(_ deletion: Deletion, at key: ByteView) -> Bool {
        setHorizon(at: key)
        return purge.canDrop(deletion, olderThan: run.keptFrom)
    }

    private mutating func setHorizon(at key: ByteView) {
        if !horizon.isUniform { purge.graceHorizon = horizon.time(of: Key.token(of: key)) }
    }

    /// Adds what is left of a row; returns whether it is live.
    private mutating func add(row key: ByteView, _ value: ByteView) throws(MalformedBytes) -> Bool {
        if run.hashesMutation, try isLiveAndRebased(value, at: key) {
            add(key, value)
            return true
        }
        var value: ByteView = value
        if !purge.keepsAll(value) {
            scratch.removeAll()
            scratch.reserve(value.count)
            setHorizon(at: key)
            try purge.purge(value, olderThan: MinTimestamps(write: run.keptFrom, liveness: .max), into: &scratch)
            if RowMerge.isEmpty(scratch.view) { return false }
            value = scratch.view
        }
        canonical.removeAll()
        canonical.reserve(value.count + 64)
        guard !run.hashesMutation else { return try add(rebased: value, at: key) }
        let isLive = try ReplicaRead.appendCanonical(value, now: run.now, to: &canonical)
        if isLive, run.omitsLive { return false }
        add(key, value)
        ReplicaRead.note(key, canonical.view, in: &digest)
        return isLive
    }

    /// Whether all of a row is live and has one timestamp, so that neither a purge nor `add(rebased:at:)` would change it.
    private mutating func isLiveAndRebased(_ value: ByteView, at key: ByteView) throws(MalformedBytes) -> Bool {
        guard !hasHiddenCells, !value.isEmpty,
            value[0] & ~RowFragment.hasExpiry == RowFragment.hasLiveness || value[0] == RowFragment.hasBase
        else { return false }
        var row = try RowFragment(value)
        guard row.liveness?.isLive(at: run.now) ?? !row.hasNoCells else { return false }
        var expiry = Int64.max
        if let liveness = row.liveness, liveness.ttl != 0 { expiry = liveness.expiry }
        while let cell = try row.nextCell() {
            let column = Int(cell.column)
            guard column < purge.columns.count, purge.columns[column] else { return false }
            if cell.flags.rawValue == Cell.Flags.baseTimestamp.rawValue { continue }
            guard cell.flags.contains(.baseTimestamp), cell.isLive(at: run.now) else { return false }
            if cell.flags.hasLocalTime { expiry = min(expiry, cell.localTime) }
        }
        if expiry < .max { setHorizon(at: key) }
        return expiry >= purge.graceHorizon
    }

    /// Adds a row with its latest cell's timestamp as the base, much as a merge does; returns whether it is live.
    private mutating func add(rebased value: ByteView, at key: ByteView) throws(MalformedBytes) -> Bool {
        var fragment: RowFragment = try RowFragment(value)
        var (cells, base): (RowFragment, Int64?) = (fragment, nil)
        var isLive: Bool = fragment.liveness?.isLive(at: run.now) ?? false
        while let cell = try cells.nextCell() {
            isLive = isLive || cell.isLive(at: run.now)
            base = max(base ?? .min, cell.timestamp)
        }
        RowEncoder.begin(liveness: fragment.liveness, deletion: fragment.deletion, base: base, to: &canonical)
        while let cell = try fragment.nextCell() { RowEncoder.append(cell, base: base ?? 0, to: &canonical) }
        add(key, canonical.view)
        return isLive
    }

    /// Appends a row in the form that the same content always has here: without a base timestamp. Returns whether the
    /// row is live.
    static func appendCanonical(
        _ value: ByteView,
        now: Int64,
        to writer: inout ByteWriter
    ) throws(MalformedBytes) -> Bool {
        var fragment = try RowFragment(value)
        var liveness = fragment.liveness
        var isLive = liveness?.isLive(at: now) ?? false
        // Each replica of a view has it from another replica of the table, which took the row back by its own clock.
        if let taken = liveness, taken.isTakenBack { liveness = taken.takenBack(at: 0) }
        RowEncoder.begin(
            liveness: liveness,
            deletion: fragment.deletion,
            isStrict: fragment.isStrict,
            to: &writer
        )
        // Most rows have plain cells alone. A timestamp of 0 would be that of the base below, and so not be written.
        while fragment.base != 0, let (column, value) = fragment.nextPlainCell() {
            if !fragment.isStrict { isLive = true }
            writer.append(UInt8(truncatingIfNeeded: column))
            writer.append(0)
            writer.appendSignedVarint(fragment.base)
            writer.appendLengthPrefixed(value)
        }
        while let cell = try fragment.nextCell() {
            if !fragment.isStrict, cell.isLive(at: now) { isLive = true }
            var plain = cell
            plain.flags.drop(.baseTimestamp)
            RowEncoder.append(plain, base: 0, to: &writer)
        }
        return isLive
    }

    private mutating func add(_ key: ByteView, _ value: ByteView) {
        if run.marksTokens { marks.note(key, writer, rowCount: rowCount) }
        writer.add(key: key, value: value)
        isEmpty = false
    }

    /// Adds an entry to a digest, a row in its canonical form.
    static func note(_ key: ByteView, _ value: ByteView, in digest: inout (UInt64, UInt64)) {
        digest.0 = Checksum.xxh3(value, seed: Checksum.xxh3(key, seed: digest.0))
        digest.1 = Checksum.xxh3(value, seed: Checksum.xxh3(key, seed: ~digest.1))
    }

    // MARK: Range deletions

    /// Where the run ends, inside of a partition, as a place for the end of a range deletion.
    private func end(_ horizon: [UInt8]?) -> [UInt8] {
        guard let horizon else {
            let bound = run.isReversed ? run.bounds.lower : run.bounds.upper
            return RangeEdge.at(bound)
        }
        return run.isReversed ? RangeEdge.before(horizon) : RangeEdge.after(horizon)
    }

    /// Adds the range deletion that is open, as far as `edge`.
    private mutating func close(at edge: [UInt8]) {
        guard let deletion = open else { return }
        open = nil
        let (start, end) = run.isReversed ? (edge, openEdge) : (openEdge, edge)
        guard !start.withView({ isPurgeable(deletion, at: $0) }) else { return }
        let isProper = start.withView { start in end.withView { start.compare($0) < 0 } }
        guard isProper else { return }
        scratch.removeAll()
        end.withView { RangeDeletion.append(end: $0, deletion: deletion, to: &scratch) }
        start.withView { key in
            add(key, scratch.view)
            ReplicaRead.note(key, scratch.view, in: &digest)
        }
    }
}

/// The places between rows at which range deletions begin and end.
enum RangeEdge {
    /// The marker at a bound of a run, inside of a partition: no row is between the two.
    static func at(_ bound: [UInt8]) -> [UInt8] {
        let length = bound.withView { Key.partitionLength(of: $0) }
        // The end of a partition: behind all of its rows.
        if bound.count == length + 1, bound[length] > Key.clustered {
            return bound[..<length] + [Key.clustered, Key.endAfter]
        }
        // Before the first row.
        if bound.count <= length + 1 { return bound[..<length] + [Key.clustered, Key.endBefore] }
        // Right behind the last key of another run, which may be a marker itself.
        if bound.last == 0, [Key.endRow, Key.endBefore, Key.endAfter].contains(bound[bound.count - 2]) {
            return after(Array(bound.dropLast()))
        }
        if bound.last == Key.endRow { return before(bound) }
        // Right above a row, all that has a prefix, or the partition's rows, as bounds of queries are.
        if let last = bound.last, [Key.endRow + 1, Key.endAfter + 1, 0xFF].contains(last) {
            return bound.dropLast() + [Key.endAfter]
        }
        return bound.withView { Key.isMarker($0) } ? bound : bound + [Key.endBefore]
    }

    /// The marker right behind a key of a clustered row; other keys stay.
    static func after(_ key: [UInt8]) -> [UInt8] {
        key.last == Key.endRow ? key.dropLast() + [Key.endAfter] : at(key)
    }

    /// The marker right before a key of a clustered row; other keys stay.
    static func before(_ key: [UInt8]) -> [UInt8] {
        key.last == Key.endRow ? key.dropLast() + [Key.endBefore] : at(key)
    }
}
