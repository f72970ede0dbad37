// SPDX-License-Identifier: Apache-2.0

package import Bytes
internal import Model

/// Merges memtables and SSTables into one ordered run of rows, with all deletions applied.
///
/// Forward or backward over the keys in [lower, upper), an empty upper bound being above all keys. Rows and static rows come
/// out merged, without what row, range and partition deletions hide; a row of which nothing is left is passed over. For a
/// compaction, the deletions themselves come out too (`emitsDeletions`).
///
/// The state for each source is the range deletion that is open at its place: sources hold step
/// functions (`RangeMarker`), and what covers a row is the strongest of all sources' and the
/// partition's deletion. Backward reads stay within one partition. The sources must not change while
/// the cursor is used.
package final class MergeCursor {
    let sources: [SourceCursor]
    /// The range deletion that is open at each source's place, and whether there may be any. Empty until one is met, which most
    /// reads never do.
    private(set) var open: [Deletion?] = []
    private var hasOpen = false
    let lower: [UInt8]
    let upper: [UInt8]
    let isReversed: Bool
    let emitsDeletions: Bool
    /// What has expired by then, in seconds since 1970, is left out.
    let now: Int64?
    private var hasStarted = false

    /// Where a source stands.
    struct Head {
        /// Whether it stands within the bounds.
        var isLive = false
        /// Whether it was moved to its first entry. A file that begins behind the start of the read is
        /// only opened when the read gets there; until then its first key stands for it.
        var isOpen = true
        /// The eight bytes of its key behind those that all keys of the read have in common
        /// (`commonCount`), as a number; backward its complement. The least comes next, and only equal
        /// ones have to be compared as keys.
        var word: UInt64 = 0
        var key = ByteView.empty
        /// `SourceCursor.wholeFile`, which `sources` holds.
        var file: Unmanaged<SSTableCursor>?
        /// `SourceCursor.memtableCursor`, likewise.
        var memtable: Unmanaged<MemtableCursor>?
    }

    /// One for each source. Not in arrays, nor is `pending`: each step would ask several times whether they are shared.
    let heads: UnsafeMutableBufferPointer<Head>
    private var unopenedCount = 0
    /// Set it before the first `next`.
    var laterFiles: LaterFiles?
    /// Only for a cursor over one row. Set it before the first `next`.
    var elementFilter: ElementFilter?
    /// The table that caches the `DeadRange` before the first row. Set it before the first `next`.
    var deadRangeOwner: TableStore?
    /// The least word of the files that aren't open yet.
    private(set) var unopenedWord = UInt64.max
    /// Behind the last source that is open.
    private(set) var openEnd = 0
    let commonCount: Int
    /// A head whose word is below this is certainly before the end of the read.
    private let endWord: UInt64
    /// The first `pendingCount` are the sources that stand at the entry given out last and have to move
    /// on.
    let pending: UnsafeMutableBufferPointer<Int>
    private var pendingCount = 0
    /// The only pending source, or -1; as long as its head is below `limit`, the least of all others,
    /// these need not be looked at.
    private var leader = -1
    private var limit: UInt64 = 0
    /// The source that comes next among those with the leader's word, or -1. In a scan, all rows of a partition have one word.
    private var runnerUp: Int = -1
    /// The partition part of the current key; empty before the first.
    private(set) var partition = ByteWriter(capacity: 64)
    var partitionDeletion: Deletion?
    private(set) var rangeDeletion: Deletion?
    /// Without memory until rows are merged: most reads find each in one source.
    private var merged = ByteWriter(capacity: 0)
    var spare = ByteWriter(capacity: 0)
    private static let mergedCapacity = 512

    /// The key of the current entry; valid until `next`.
    package private(set) var key = ByteView.empty
    /// The value of the current entry; valid until `next`.
    package private(set) var value = ByteView.empty
    /// After an error of `next`: the last key that the cursor is done with, behind which (backward:
    /// before which) another cursor can go on; nil when it is at its start.
    package internal(set) var resumeKey: [UInt8]?
    /// The key of all sources that move on, before one does that may change it without coming to rest.
    private(set) var keyBeforePass = ByteWriter(capacity: 0)
    /// Whether the last `next` ended since it had done `workMax`, and not at the end.
    package private(set) var isPaused = false
    /// How many row fragments and deletions it may look at in all. After that, it pauses at the first entry that gives no row.
    package var workMax = Int.max
    /// Whether the last entry was in one source, and the deletion of a row or a partition with nothing else, or a row that has
    /// expired.
    private(set) var isInDeletedRun = false
    /// A source that has passed over entries and may have another range deletion open than is noted.
    var passedSource: Int?
    /// Where cursors are taken back.
    let blocks: ShardBlocks?
    /// How far a source may pass over.
    var passLimit = ByteWriter(capacity: 0)
    /// What the cursor has cost so far.
    package internal(set) var cost = ReadCost()
    /// After the first `next`: the deletions that hold where the read begins, if that is inside of a
    /// partition.
    private(set) var deletionsAtStart: (partition: Deletion?, range: Deletion?) = (nil, nil)
    /// With it, long rows may lack the other elements of its collections. Set it before the first `next`.
    package var elementSlices: ElementSlices?

    /// A cursor over [lower, upper). Backward, both bounds are of one partition. Cursors over SSTables
    /// are given back to `blocks` in the end. Rows of which nothing is live at `now` don't come out, unless that is nil or the
    /// cursor `emitsDeletions`.
    package init(
        sources: [SourceCursor],
        lower: [UInt8],
        upper: [UInt8],
        isReversed: Bool = false,
        emitsDeletions: Bool = false,
        now: Int64? = nil,
        blocks: ShardBlocks? = nil
    ) {
        self.sources = sources
        self.blocks = blocks
        heads = .allocate(capacity: sources.count)
        for index in sources.indices {
            heads.initializeElement(at: index, to: Head(file: sources[index].wholeFile, memtable: sources[index].memtableCursor))
        }
        pending = .allocate(capacity: sources.count)
        pending.initialize(repeating: 0)
        let commonCount = lower.withView { a in upper.withView { a.commonPrefixCount($0) } }
        self.commonCount = commonCount
        let end = (isReversed ? lower : upper).withView { $0.leadingWord(from: commonCount) }
        endWord = isReversed ? ~end : upper.isEmpty ? .max : end
        self.lower = lower
        self.upper = upper
        self.isReversed = isReversed
        self.emitsDeletions = emitsDeletions
        self.now = now
    }

    deinit {
        heads.deallocate()
        pending.deallocate()
        guard let blocks else { return }
        // The next read is given the last one first: so a file often gets the cursor that it had.
        for index in sources.indices.reversed() {
            switch sources[index] {
            case .memtable, .past: break
            case .sstable(let cursor, _), .partial(let cursor, _, _): blocks.takeBack(cursor)
            }
        }
    }

    /// The length of the current key's partition part.
    package var partitionLength: Int { partition.count }

    /// How many sources have the current entry.
    var sourceCount: Int { pendingCount }

    /// Whether the current entry is the partition's static row.
    package var isStaticRow: Bool { key[partition.count] == Key.staticRow }

    /// Moves to the next entry; false when there is none, or when it has done its work (`isPaused`).
    package func next() throws(StorageError) -> Bool {
        invariant(!isPaused, "next of a cursor that has paused")
        if pendingCount == 1, nextPlainRow() { return true }
        return try nextEntry()
    }

    /// What `nextEntry` does for a row that lasts and is in one source alone, behind one in a file's block or a memtable, where nothing is
    /// deleted: most steps of a scan or a compaction.
    ///
    /// False for any other step, which `nextEntry` then takes, or completes.
    @inline(__always)
    private func nextPlainRow() -> Bool {
        guard !isReversed || unopenedCount == 0, advanceInBlock(leader, below: unopenedWord) else { return false }
        pendingCount = 0
        guard findLeader(), heads[leader].word < endWord else { return false }
        let (key, value) = (heads[leader].key, valueOfSource(leader))
        guard RowFragment.isLasting(value), value.count < Memtable.longRowMin || elementSlices == nil else { return false }
        if !isInPartition(key, word: heads[leader].word) { enterPartition(of: key) }
        guard key.count > partition.count, key[partition.count] == Key.clustered, !Key.isMarker(key) else { return false }
        (self.key, self.value) = (key, value)
        pending[0] = leader
        pendingCount = 1
        cost.fragments += 1
        cost.rows += 1
        return true
    }

    @inline(never)
    private func nextEntry() throws(StorageError) -> Bool {
        if !hasStarted { try start() }
        // No row has come yet, but perhaps the static one.
        if deadRangeOwner != nil, let table = deadRangeOwner.take(), cost.rows <= 1 {
            let hasRow = try nextEntry()
            if hasRow, isStaticRow { deadRangeOwner = table } else { noteDeadRange(in: table, hasRow: hasRow) }
            return hasRow
        }
        try advancePending()
        while try gather() {
            let key = heads[pending[0]].key
            guard heads[pending[0]].word < endWord || isWithinBounds(key) else {
                // They stay where they are.
                pendingCount = 0
                return false
            }
            if !isInPartition(key, word: heads[pending[0]].word) { enterPartition(of: key) }
            if let source = passedSource { try synchronize(source) }
            if try take(key) { return true }
            if cost.work >= workMax {
                isPaused = true
                resumeKey = key.array
                return false
            }
            try advancePending()
        }
        return false
    }

    // MARK: Moving

    private func start() throws(StorageError) {
        hasStarted = true
        var isBlocked = false
        // Nothing is pending yet, so there is room to note files.
        var fileCount = 0
        for index in sources.indices {
            if putOff(index) { continue }
            openEnd = index + 1
            if !isReversed, heads[index].file != nil {
                pending[fileCount] = index
                fileCount += 1
                continue
            }
            do throws(StorageError) {
                try seek(index)
                noteHead(index, sources[index].currentKey)
            } catch .wouldBlock {
                // The others say what they want too, so that all of it is read at once.
                isBlocked = true
            }
        }
        guard try seekFiles(fileCount), !isBlocked else { throw .wouldBlock }
        try startInsidePartition()
    }

    /// Leaves a source closed for now if it is a file that begins behind the start of the read.
    private func putOff(_ index: Int) -> Bool {
        var isPutOff: Bool = false
        withFirstKey(of: index) { first in
            isPutOff = isReversed ? upper.withView { first.compare($0) < 0 } : lower.withView { first.compare($0) > 0 }
            guard isPutOff else { return }
            noteHead(index, first)
            guard heads[index].isLive else { return }
            heads[index].isOpen = false
            heads[index].key = .empty
            unopenedCount += 1
            unopenedWord = min(unopenedWord, heads[index].word)
        }
        return isPutOff
    }

    /// Gives a key before which a file has nothing in the direction of the read, if one is known.
    func withFirstKey(of index: Int, _ body: (ByteView) -> Void) {
        if let laterFiles, index >= laterFiles.start, let reader = sources[index].reader {
            body(laterFiles.firstKey(of: reader))
        } else if !isReversed {
            sources[index].firstKey?.withView(body)
        }
    }

    /// Moves a source to its first entry that was put off.
    private func open(_ index: Int) throws(StorageError) {
        do throws(StorageError) {
            try seek(index)
        } catch {
            if keyBeforePass.count > 0 { resumeKey = keyBeforePass.array }
            throw error
        }
        unopenedCount -= 1
        if let laterFiles, index >= laterFiles.start { laterFiles.noteOpened() }
        heads[index].isOpen = true
        openEnd = max(openEnd, index + 1)
        unopenedWord = leastUnopenedWord()
        noteHead(index, sources[index].currentKey)
    }

    /// Finds what is open where the read begins, if that is inside of a partition.
    private func startInsidePartition() throws(StorageError) {
        let start = lower.withView { Key.partitionLength(of: $0) }
        guard isReversed || start < lower.count else { return }
        partition.removeAll()
        lower.withView { partition.append($0.prefix(start)) }
        // What is put off begins behind the start, with entries and deletions alike.
        for index in sources.indices where heads[index].isOpen {
            let deletion = try sources[index].partitionDeletion(of: partition.view)
            partitionDeletion = Deletion.stronger(partitionDeletion, deletion)
            guard sources[index].isValid, Key.belongs(sources[index].key, to: partition.view) else {
                continue
            }
            setOpen(sources[index].openDeletion, at: index)
            if isReversed, let marker = try marker(at: index) { setOpen(marker.after, at: index) }
        }
        refreshRangeDeletion()
        deletionsAtStart = (partitionDeletion, visible(rangeDeletion))
    }

    private func advancePending() throws(StorageError) {
        if unopenedCount > 0, pendingCount > 0 {
            // Below the files that are still closed none has to be opened, which could fail and need the key.
            if pendingCount == 1, !isReversed, advanceInBlock(pending[0], below: unopenedWord) {
                pendingCount = 0
                return
            }
            keepKey(of: pending[0])
        }
        for place in 0..<pendingCount {
            if !advanceInBlock(pending[place], below: .max) { try advance(pending[place]) }
        }
        pendingCount = 0
    }

    private func advance(_ index: Int) throws(StorageError) {
        var isKeyKept = false
        do throws(StorageError) {
            if isInDeletedRun || rangeDeletion != nil || partitionDeletion != nil {
                keepKey(of: index)
                isKeyKept = true
                if try passOver(index) { return noteHead(index, sources[index].currentKey) }
            } else if case .partial = sources[index] {
                keepKey(of: index)
                isKeyKept = true
            }
            noteHead(index, try sources[index].step(isReversed: isReversed, lower: lower, upper: upper))
        } catch {
            // All sources that have to move on stand, or stood, at one key.
            resumeKey = isKeyKept ? keyBeforePass.array : sources[index].keyBeforeStep.array
            throw error
        }
    }

    private func keepKey(of index: Int) {
        keyBeforePass.removeAll()
        keyBeforePass.append(heads[index].key)
    }

    func noteHead(_ index: Int, _ key: ByteView?) {
        // A key that doesn't begin as all others do is beyond the bounds, and so is what comes after it.
        guard let key, commonCount == 0 || beginsAsAll(key) else {
            heads[index].isLive = false
            return
        }
        let word = key.leadingWord(from: commonCount)
        (heads[index].isLive, heads[index].isOpen) = (true, true)
        (heads[index].word, heads[index].key) = (isReversed ? ~word : word, key)
    }

    /// Finds the next key in the direction of the read, and makes the sources that have it pending;
    /// false when there is none.
    private func gather() throws(StorageError) -> Bool {
        if findLeader() {
            pending[0] = leader
            pendingCount = 1
            return true
        }
        let best = try nearest()
        guard best >= 0 else { return false }
        let first = heads[best]
        limit = .max
        runnerUp = -1
        for index in heads.indices where heads[index].isLive {
            let isFirst = heads[index].word == first.word && heads[index].key.equals(first.key)
            if isFirst {
                pending[pendingCount] = index
                pendingCount += 1
            } else {
                limit = min(limit, heads[index].word)
                if heads[index].word == first.word, runnerUp < 0 || comesBefore(index, runnerUp) { runnerUp = index }
            }
        }
        leader = pendingCount == 1 ? best : -1
        return true
    }

    /// Makes the one source that has the next key the `leader`; false when all keys must be compared for that.
    @inline(__always)
    private func findLeader() -> Bool {
        if leader >= 0, heads[leader].isLive {
            if heads[leader].word < limit || runnerUp >= 0 && comesBefore(leader, runnerUp) { return true }
        }
        runnerUp = -1
        guard let found = nearestByWord() else { return false }
        (leader, limit) = found
        return true
    }

    /// The source with the next key in the direction of the read; -1 when none is live.
    private func nearest() throws(StorageError) -> Int {
        while true {
            var best = -1
            for index in heads.indices where heads[index].isLive {
                if best < 0 || comesBefore(index, best) { best = index }
            }
            guard best >= 0, !heads[best].isOpen else { return best }
            try open(best)
        }
    }

    /// Makes the row current to which the only pending source has moved by itself, where nothing is deleted.
    func follow(_ index: Int, rowCount: Int) {
        (key, value) = (sources[index].key, sources[index].value)
        noteHead(index, key)
        enterPartition(of: key)
        cost.fragments += rowCount
        cost.rows += rowCount
    }

    @inline(__always)
    private func enterPartition(of key: ByteView) {
        partition.removeAll()
        partition.append(Key.partition(of: key))
        partitionDeletion = nil
        rangeDeletion = nil
        if hasOpen { closeAll() }
    }

    @inline(never)
    private func closeAll() {
        for index in open.indices { open[index] = nil }
        hasOpen = false
    }

    // MARK: Taking an entry

    /// Takes the entries of the pending sources, all of one key; true when something comes out.
    private func take(_ key: ByteView) throws(StorageError) -> Bool {
        guard key.count > partition.count else {
            throw malformed("a kind after the partition key")
        }
        self.key = key
        let kind = key[partition.count]
        if kind == Key.partitionDeletion { return try takePartitionDeletion() }
        if kind == Key.clustered, Key.isMarker(key) { return try takeMarkers() }
        return try takeRow(shadow: shadow(kind))
    }

    private func shadow(_ kind: UInt8) -> Deletion? {
        kind == Key.staticRow
            ? partitionDeletion : Deletion.stronger(partitionDeletion, rangeDeletion)
    }

    private func takePartitionDeletion() throws(StorageError) -> Bool {
        var strongest: Deletion?
        for index in pending[..<pendingCount] {
            do throws(MalformedBytes) {
                let deletion = try EntryHeader.readPartitionDeletion(sources[index].value)
                strongest = Deletion.stronger(strongest, deletion)
            } catch {
                throw sources[index].corrupt(error)
            }
        }
        partitionDeletion = Deletion.stronger(partitionDeletion, strongest)
        cost.tombstones += 1
        isInDeletedRun = pendingCount == 1
        guard emitsDeletions, let strongest else { return false }
        merged.removeAll()
        EntryHeader.appendPartitionDeletion(strongest, to: &merged)
        value = merged.view
        return true
    }

    private func takeMarkers() throws(StorageError) -> Bool {
        let before = visible(rangeDeletion)
        for index in pending[..<pendingCount] {
            guard let marker = try marker(at: index) else { continue }
            setOpen(isReversed ? marker.before : marker.after, at: index)
        }
        refreshRangeDeletion()
        cost.tombstones += 1
        let after = visible(rangeDeletion)
        guard emitsDeletions, before != after else { return false }
        merged.removeAll()
        RangeMarker(before: before, after: after).append(to: &merged)
        value = merged.view
        return true
    }

    /// A range deletion that the partition's deletion doesn't make pointless.
    private func visible(_ deletion: Deletion?) -> Deletion? {
        guard let deletion, let partitionDeletion else { return deletion }
        return deletion.timestamp > partitionDeletion.timestamp ? deletion : nil
    }

    func marker(at index: Int) throws(StorageError) -> RangeMarker? {
        let value = sources[index].value
        guard value.count > 0, value[0] & EntryHeader.marker != 0 else { return nil }
        do throws(MalformedBytes) {
            return try RangeMarker(value)
        } catch {
            throw sources[index].corrupt(error)
        }
    }

    func setOpen(_ deletion: Deletion?, at index: Int) {
        if open.isEmpty {
            guard deletion != nil else { return }
            open = Array(repeating: nil, count: sources.count)
        }
        open[index] = deletion
    }

    func refreshRangeDeletion() {
        rangeDeletion = nil
        for deletion in open where deletion != nil {
            rangeDeletion = Deletion.stronger(rangeDeletion, deletion)
        }
        hasOpen = rangeDeletion != nil
    }

    private func takeRow(shadow: Deletion?) throws(StorageError) -> Bool {
        cost.fragments += pendingCount
        let first = pending[0]
        isInDeletedRun = false
        if let row = elementSlices?.row(at: self, shadow: shadow) {
            value = row
            cost.rows += 1
            return true
        }
        if pendingCount == 1, shadow == nil, elementFilter == nil {
            value = valueOfSource(first)
            if !emitsDeletions, SSTableCursor.isDeletedRow(value, at: now) {
                isInDeletedRun = true
                cost.tombstones += 1
                return false
            }
            cost.rows += 1
            return true
        }
        do throws(MalformedBytes) {
            value = try mergePending(shadow: shadow)
        } catch {
            throw malformedEntry(error)
        }
        // What is left of a row may be its deletion, which only a compaction needs.
        if RowMerge.isEmpty(value) || !emitsDeletions && SSTableCursor.isDeletedRow(value, at: now) {
            cost.tombstones += 1
            return false
        }
        cost.rows += 1
        return true
    }

    private func mergePending(shadow: Deletion?) throws(MalformedBytes) -> ByteView {
        var row: ByteView = sources[pending[0]].value
        if let elementFilter { row = try elementFilter.apply(to: row) }
        merged.removeAll()
        if pendingCount == 1, let shadow {
            merged.reserve(Self.mergedCapacity)
            try RowMerge.filter(row, shadow: shadow, into: &merged)
            return merged.view
        }
        for index in pending[1..<pendingCount] {
            var other: ByteView = sources[index].value
            if let elementFilter { other = try elementFilter.apply(to: other) }
            if shadow == nil, let whole = RowMerge.winner(row, other) {
                row = whole
                continue
            }
            // Most rows are merged once, and need only one buffer.
            if merged.count > 0 { swap(&merged, &spare) }
            merged.removeAll()
            merged.reserve(Self.mergedCapacity)
            try RowMerge.mergeRows(row, other, shadow: shadow, into: &merged)
            row = merged.view
            spare.removeAll(keepingAtMost: LargeBlockSlots.blockSizeMin)
        }
        return row
    }

    private func malformed(_ expected: String) -> StorageError {
        malformedEntry(MalformedBytes(offset: 0, expected: expected))
    }
}
