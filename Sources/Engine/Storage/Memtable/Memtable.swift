// SPDX-License-Identifier: Apache-2.0

package import Bytes
internal import Environment
package import Model

/// The writes of one table that are not in an SSTable yet, in key order.
///
/// Rows, static rows and partition deletions are in one map; the markers of range deletions in
/// another, as a step function over the positions of a partition: each marker says which deletion is
/// open before and after it. Used by its shard only; when a flush has begun it no longer changes and
/// may be read from the flushing thread too.
///
/// A write of a few cells to a long row is only put behind it (`OrderedMap.add`). Whoever reads the row next merges all that
/// was, and so does the write for which there is no room left. So rows are read by `row` and cursors, not from the map.
package final class Memtable: @unchecked Sendable {  // Owner: the shard; read-only once rotated.
    private let arena: Arena
    /// Rows, static rows and partition deletions.
    package private(set) var rows: OrderedMap
    /// Markers of range deletions.
    package private(set) var markers: OrderedMap
    /// The postings of the table's secondary indexes; nil without any.
    package let postings: MemtablePostings?
    /// The vectors of the table's vector indexes; nil without any.
    let vectors: MemtableVectors?
    /// What the `RecentWords` of its table have taken while it was the newest.
    var wordBytes: Int = 0
    /// What reads have noted of deleted rows.
    var deletedRuns = DeletedRuns()
    private var tokens: TokenFilter = TokenFilter()
    private var scratch = ByteWriter(capacity: 1024)
    /// The most bytes of a row and its key.
    ///
    /// A flush that meets a larger one would fail for ever.
    private let rowSizeMax: Int
    /// How many markers deletions of ranges have gone past and left there, and from how many on no more such deletions are taken.
    ///
    /// Mostly a deletion takes those away that are within it. But if it was written before theirs they stay, and each one around
    /// all of those before would go past more and more of them.
    private var passedMarkerCount = 0
    private let passedMarkersMax: Int

    /// From how many bytes on a row is long.
    static let longRowMin = 4096
    /// How many bytes may wait to be merged with a row.
    private static let addedMax = 256 << 10

    /// Whether it was set aside to be flushed, and so may be read by two threads.
    var isRotated = false
    /// Set if a reader relies on it as it is. Its table rotates it before the next write.
    var isSealed: Bool = false
    /// The bytes of the largest row that was written at once.
    private(set) var largestWriteSize: Int = 0
    /// How many of `rows` were inserted without a TTL and not deleted since.
    private(set) var lastingRowCount: Int = 0
    /// About the bytes of the keys and values of `rows`.
    private(set) var rowBytes: Int = 0
    /// How many partition deletions it holds.
    package private(set) var partitionDeletionCount = 0
    /// The smallest write timestamps in it.
    package private(set) var minTimestamps = MinTimestamps.max
    /// The latest write timestamp in it.
    private(set) var maxTimestamp: Int64 = .min
    /// The first commit-log position whose record is in it.
    package private(set) var firstPosition: CommitLogPosition?
    /// The last commit-log position whose record is in it.
    package var lastPosition: CommitLogPosition?
    /// The segments, of any shard's log, that it pins for its rows of shared records.
    var sharedSegments: [SharedSegment] = []
    /// Set while views read an earlier state of it.
    var undo: UndoLog?
    /// Nil unless its table keeps tombstones for absent replicas.
    var arrivals: DeletionArrivals?
    /// The row that was inserted last. The rows of a batch mostly belong next to each other.
    private var lastInsertion: (token: UInt64, hint: OrderedMap.Hint) = (0, OrderedMap.Hint())
    /// Whether a row was ever inserted with a TTL.
    private(set) var hasExpiringRows: Bool = false
    #if DEBUG || CHECKED
        private var isBound: Bool = false
        /// Reading it checks the executor.
        @ShardOwned private var ownership: Bool = true

        /// Makes the current executor the owner. Until then it may be handed over, as recovery and scratch memtables need.
        func bindToShard() { isBound = ownership }
    #endif

    /// An empty memtable that can hold up to `capacity` bytes, of which only the used are taken; with
    /// postings for the indexes of `table`.
    ///
    /// - Parameters:
    ///   - initialCapacity: the address space to reserve now, if less than `capacity`. Call `makeRoom` before each write then.
    ///   - reserve: keeps its memory for the next large one.
    ///   - isLarge: whether it will probably take as much, and so begins with what the reserve has.
    ///   - rowSizeMax: up to how many bytes, with its key, a row grows by merging.
    ///   - passedMarkersMax: how many markers deletions of ranges may go past in vain before the next one is refused.
    package init(
        capacity: Int,
        initialCapacity: Int = .max,
        table: TableSchema? = nil,
        extractors: TermExtractorFactory? = nil,
        reserve: ArenaReserve? = nil,
        isLarge: Bool = false,
        rowSizeMax: Int = SSTableWriter.entryCountMax,
        passedMarkersMax: Int = 1 << 20
    ) {
        self.rowSizeMax = min(rowSizeMax, OrderedMap.valueCountMax)
        self.passedMarkersMax = passedMarkersMax
        postings = table.flatMap { MemtablePostings($0, arenaCapacity: capacity, extractors: extractors) }
        vectors = table.flatMap { MemtableVectors($0, extractors: extractors) }
        arena = Arena(capacity: capacity, initialCapacity: initialCapacity, reserve: reserve, isLarge: isLarge)
        rows = OrderedMap(arena: arena)
        markers = OrderedMap(arena: arena)
    }

    /// Stops a checked build if another executor than the owner reads it before its rotation.
    @inline(__always)
    func checkReader() {
        #if DEBUG || CHECKED
            if isBound, !isRotated { _ = ownership }
        #endif
    }

    /// Stops a checked build if it is written after its rotation, or by another executor than the owner.
    @inline(__always)
    private func checkWriter() {
        #if DEBUG || CHECKED
            invariant(!isRotated, "a rotated memtable was written to")
            checkReader()
        #endif
    }

    /// The bytes that the memtable takes.
    package var byteCount: Int { arena.used + (postings?.byteCount ?? 0) + (vectors?.byteCount ?? 0) + wordBytes }

    /// The same, with the memory that it has taken over from an earlier memtable and not used yet.
    var residentCount: Int { byteCount - arena.used + arena.touchedCount + tokens.byteCount }

    /// Whether nothing has been written.
    package var isEmpty: Bool { rows.count == 0 && markers.count == 0 }

    /// Whether an entry of these sizes surely fits, merged with what is there already.
    package func hasRoom(keyCount: Int, valueCount: Int) -> Bool {
        arena.hasRoom(for: Memtable.sizeMax(keyCount, valueCount))
    }

    /// Grows until `hasRoom` holds; false if it cannot. Like a write, this invalidates views of keys and values.
    package func makeRoom(keyCount: Int, valueCount: Int) -> Bool { makeRoom(for: Memtable.sizeMax(keyCount, valueCount)) }

    private func makeRoom(for count: Int) -> Bool {
        checkWriter()
        if arena.hasRoom(for: count) { return true }
        guard arena.grow(for: count) else { return false }
        rows.rebase()
        markers.rebase()
        return true
    }

    /// The address space with which a table's memtable begins, in bytes.
    package static let initialCapacity: Int = 128 << 10

    /// The most bytes that an entry with a key and a value of these lengths takes by itself.
    static func sizeMax(_ keyCount: Int, _ valueCount: Int) -> Int {
        3 * (keyCount + 64 + 2 * OrderedMap.insertionOverheadMax) + 2 * valueCount
    }

    /// Gives back what it has of an earlier one's memory and doesn't come to need. To be called now and then.
    func giveBackIdle() { arena.giveBackIdle() }

    /// Takes note that what the record at `position` of the commit log says is in it.
    func note(_ position: CommitLogPosition) {
        // A write that was hidden until its sync comes after later ones.
        firstPosition = min(firstPosition ?? position, position)
        lastPosition = max(lastPosition ?? position, position)
    }

    /// Has the processor fetch where a key belongs that will be written in a moment.
    func approach(_ key: ByteView) { rows.approach(key) }

    /// Prepares for the lookup of a key that is probably absent.
    func expectMiss(of key: ByteView) {
        tokens.cover(rows)
        fetchFilter(of: key)
    }

    func fetchFilter(of key: ByteView) { tokens.prefetchWord(of: key.leadingWord()) }

    /// False if it has no row with the token of a key.
    func mayHold(_ key: ByteView) -> Bool { tokens.mayContain(key.leadingWord()) }

    /// Merges one entry of a mutation in.
    ///
    /// - Returns: false when what comes of the merge doesn't fit, here or in an SSTable, and for the deletion of a range that would
    ///   take too long here; nothing is changed then.
    /// - Throws: `MalformedBytes` when the value is not what its header says; nothing is changed then.
    package func apply(key: ByteView, value: ByteView) throws(MalformedBytes) -> Bool {
        checkWriter()
        guard value.count > 0 else { throw MalformedBytes(offset: 0, expected: "an entry's value") }
        if value[0] & EntryHeader.marker != 0 {
            let range = try RangeDeletion(start: key, value: value)
            // It may have to rewrite every marker that there is, beside its own.
            let size = Memtable.sizeMax(key.count, value.count) + markers.count * Memtable.markerSizeMax
            guard passedMarkerCount <= passedMarkersMax, makeRoom(for: size) else { return false }
            minTimestamps.note(range.deletion.timestamp)
            maxTimestamp = max(maxTimestamp, range.deletion.timestamp)
            var deletions = DeletionTimes()
            deletions.note(range.deletion)
            arrivals?.note(deletions)
            apply(range)
            return true
        }
        largestWriteSize = max(largestWriteSize, value.count)
        if value[0] & RowFragment.hasExpiry != 0 { hasExpiringRows = true }
        let plain = PlainRow(value)
        if let plain {
            minTimestamps.note(plain.timestamp)
            maxTimestamp = max(maxTimestamp, plain.timestamp)
        } else {
            var deletions = DeletionTimes()
            maxTimestamp = max(maxTimestamp, try minTimestamps.note(allOf: value, deletions: &deletions))
            if !deletions.isEmpty { arrivals?.note(deletions) }
        }
        try postings?.add(key: key, value: value)
        try vectors?.add(key: key, value: value)
        // What is deleted stays so by another deletion.
        if !deletedRuns.isEmpty, !SSTableCursor.isDeletedRow(value, at: nil) { deletedRuns.end(before: key, in: rows) }
        let token = key.leadingWord()
        let slot = (token == lastInsertion.token ? rows.slot(key, beside: lastInsertion.hint) : nil) ?? rows.slot(key)
        postings?.note(key: key, value: value, isRewrite: slot.isTaken)
        guard slot.isTaken else {
            if value[0] & EntryHeader.partitionDeletion != 0 { partitionDeletionCount += 1 }
            lastingRowCount &+= RowFragment.isLasting(value) ? 1 : 0
            rowBytes &+= key.count &+ value.count
            let entry: UInt32 = rows.insert(key, value, at: slot)
            postings?.setAddresses(to: entry)
            lastInsertion = (token, rows.hint(at: slot))
            tokens.insert(token)
            return true
        }
        let position = slot.taken
        let old = rows.value(position)
        guard old.count < Memtable.longRowMin else { return try applyToLong(position, value, plain) }
        return try merge(value, plain, with: old, at: position)
    }

    /// Puts the merge of a write and a row in the row's place; false if there is no room for it.
    private func merge(
        _ value: ByteView,
        _ plain: PlainRow?,
        with old: ByteView,
        at position: OrderedMap.Position,
        isAddedTo: Bool = false
    ) throws(MalformedBytes) -> Bool {
        if let plain, plain.replaces(old) { return replaceValue(position, with: value) }
        if RowMerge.winner(value, old)?.base == value.base { return replaceValue(position, with: value) }
        scratch.removeAll()
        defer { scratch.removeAll(keepingAtMost: LargeBlockSlots.blockSizeMin) }
        try RowMerge.merge(old, value, into: &scratch)
        return replaceValue(position, with: scratch.view, isAddedTo: isAddedTo)
    }

    /// Puts a value in the place of a row's; false if there is no room for it.
    private func replaceValue(_ position: OrderedMap.Position, with value: ByteView, isAddedTo: Bool = false) -> Bool {
        // A row that keeps growing gets spare room only if the arena has four times its size.
        guard makeRoom(for: 4 * value.count) || makeRoom(for: value.count), rows.key(position).count + value.count <= rowSizeMax
        else { return false }
        let old: ByteView = rows.value(position)
        lastingRowCount &+= (RowFragment.isLasting(value) ? 1 : 0) - (RowFragment.isLasting(old) ? 1 : 0)
        rowBytes &+= value.count &- old.count
        rows.replaceValue(position, with: value, isAddedTo: isAddedTo)
        return true
    }

    // MARK: Long rows

    /// Merges a write with a long row, now or later.
    private func applyToLong(
        _ position: OrderedMap.Position,
        _ value: ByteView,
        _ plain: PlainRow?
    ) throws(MalformedBytes) -> Bool {
        let count = rows.value(position).count
        // Cells and nothing else. Merged, they and the row's may have a timestamp more each, and be five times as long.
        let isAdded = value[0] & ~RowFragment.hasBase == 0 && value.count <= count / 16 && count <= rowSizeMax / 8
        if isAdded, try add(value, to: position) { return true }
        var buffer = ByteWriter(capacity: 0)
        let old = self.value(position, through: &buffer)
        return try merge(value, plain, with: old, at: position, isAddedTo: isAdded)
    }

    /// Puts the cells of a write behind a row; false if there is no room for them, or if too much is there already.
    private func add(_ value: ByteView, to position: OrderedMap.Position) throws(MalformedBytes) -> Bool {
        let addedCount = rows.added(position).count
        guard addedCount < Memtable.addedMax else { return false }
        scratch.removeAll()
        // All of it can be read as one fragment, whose cells are in no order. Since none has that base timestamp, each has its
        // own, and takes no more room when it is merged.
        if addedCount == 0 { RowEncoder.begin(liveness: nil, base: .min, to: &scratch) }
        var fragment = try RowFragment(value)
        while let cell = try fragment.nextCell() { RowEncoder.append(cell, base: .min, to: &scratch) }
        return rows.add(scratch.view, to: position)
    }

    /// The value of a row at a valid place, with all that was written to it; valid until the next write.
    ///
    /// - Parameter buffer: where the value may be instead of in the memtable: then it is valid as long as that isn't written to.
    func value(_ position: OrderedMap.Position, through buffer: inout ByteWriter) -> ByteView {
        checkReader()
        let value = rows.value(position)
        return value.count < Memtable.longRowMin ? value : longValue(position, through: &buffer)
    }

    /// The same of a long row. What was added is merged then, in place unless somebody else may be reading it.
    private func longValue(_ position: OrderedMap.Position, through buffer: inout ByteWriter) -> ByteView {
        let (value, added) = (rows.value(position), rows.added(position))
        guard !added.isEmpty else { return value }
        var newer = ByteWriter(capacity: added.count)
        RowEncoder.begin(liveness: nil, to: &newer)
        buffer.removeAll()
        buffer.reserve(value.count + added.count)
        do throws(MalformedBytes) {
            var fragment = try RowFragment(added)
            var cells: [Cell] = []
            while let cell = try fragment.nextCell() { cells.append(cell) }
            RowMerge.mergeCells(&cells, base: 0, into: &newer)
            try RowMerge.mergeRows(value, newer.view, shadow: nil, into: &buffer)
        } catch {
            invariantFailure("a memtable holds a malformed entry: \(error)")
        }
        guard !isRotated, rows.overwriteValue(position, with: buffer.view) else { return buffer.view }
        return rows.value(position)
    }

    /// The row of a key, valid until the next write or the next call; nil if there is none.
    package func row(_ key: ByteView) -> ByteView? {
        checkReader()
        guard tokens.mayContain(key.leadingWord()) else { return nil }
        let position = rows.find(key)
        return position.isValid ? value(position, through: &scratch) : nil
    }

    /// The most bytes that a marker's value takes: a header and two deletions of two varints, and half as many to grow.
    private static let markerSizeMax = (1 + 4 * Varint.lengthMax) * 3 / 2

    // MARK: Range deletions

    /// Lays a range deletion over the step function of its partition.
    private func apply(_ range: RangeDeletion) {
        let partition = Key.partition(of: range.start)
        let opened = openDeletion(before: range.end, in: partition)
        put(
            range.start,
            before: openDeletion(before: range.start, in: partition),
            deletion: range.deletion,
            isStart: true
        )
        var position = markers.next(markers.find(range.start))
        while position.isValid, markers.key(position).compare(range.end) < 0 {
            if let marker = try? RangeMarker(markers.value(position)) {
                let changed = RangeMarker(
                    before: Deletion.stronger(marker.before, range.deletion),
                    after: Deletion.stronger(marker.after, range.deletion)
                )
                // Nothing changes there any more. Else each deletion of "all up to here", as of a queue, would have to go
                // through those of all before it.
                if changed.before == changed.after, let next = markers.remove(position) {
                    position = next
                    continue
                }
                passedMarkerCount += 1
                if changed != marker { replace(position, changed) }
            }
            position = markers.next(position)
        }
        put(range.end, before: opened, deletion: range.deletion, isStart: false)
    }

    /// Makes sure of a marker at one end of a range. Without one there yet, `before` was open on both
    /// sides of the place.
    private func put(_ key: ByteView, before: Deletion?, deletion: Deletion, isStart: Bool) {
        let position = markers.find(key)
        var marker = RangeMarker(before: before, after: before)
        if position.isValid, let old = try? RangeMarker(markers.value(position)) { marker = old }
        let changed = RangeMarker(
            before: isStart ? marker.before : Deletion.stronger(marker.before, deletion),
            after: isStart ? Deletion.stronger(marker.after, deletion) : marker.after
        )
        if position.isValid {
            replace(position, changed)
        } else {
            scratch.removeAll()
            changed.append(to: &scratch)
            markers.insert(key, scratch.view)
        }
    }

    private func replace(_ position: OrderedMap.Position, _ marker: RangeMarker) {
        scratch.removeAll()
        marker.append(to: &scratch)
        markers.replaceValue(position, with: scratch.view)
    }

    /// The range deletion that is open just before `key` in its partition.
    package func openDeletion(before key: ByteView, in partition: ByteView) -> Deletion? {
        checkReader()
        guard markers.count > 0 else { return nil }
        let position = markers.lastBefore(key)
        guard position.isValid, Key.belongs(markers.key(position), to: partition) else { return nil }
        return (try? RangeMarker(markers.value(position)))?.after
    }

    /// The deletion of a whole partition, if there is one.
    package func partitionDeletion(of partition: ByteView) -> Deletion? {
        checkReader()
        guard partitionDeletionCount > 0 else { return nil }
        let position = rows.lowerBound(partition)
        guard position.isValid else { return nil }
        let key = rows.key(position)
        guard key.count == partition.count + 1, key.hasPrefix(partition),
            key[partition.count] == Key.partitionDeletion
        else { return nil }
        return try? EntryHeader.readPartitionDeletion(rows.value(position))
    }
}
