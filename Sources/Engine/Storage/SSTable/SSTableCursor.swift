// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Model

/// A position among the entries of one SSTable, moved in both directions.
///
/// Used from one thread. After an error the cursor is invalid and may be moved with a seek. It keeps
/// the blocks that it stands in, whatever its source does.
///
///     top index (in memory) -> index block -> data block
package final class SSTableCursor {
    package private(set) var reader: SSTableReader
    /// Change it only while the cursor is detached.
    var source: any BlockSource
    let top = BlockCursor()
    let index = BlockCursor()
    let data = BlockCursor()
    /// What the index says of the data block.
    var block: IndexEntry
    private var indexOffset = -1
    private var dataOffset = -1
    /// Whether it was moved since it last let go of its blocks.
    private var isAttached = false
    /// Whether the cursor stands on an entry.
    package internal(set) var isValid = false
    /// The range deletion that is open just before the current entry, in key order, whichever way
    /// the cursor came.
    ///
    /// Nil across partitions, since a range deletion ends in its partition.
    package private(set) var openDeletion: Deletion?
    /// How many blocks, of data and of index, were asked of the source.
    package private(set) var blocksRead = 0
    /// How many blocks were passed over from where the cursor came to them, an index block with all that it lists counting as one.
    package internal(set) var blocksPassed = 0
    /// Whether there were deletions of partitions in them. For who passes over them to ask and to set back.
    var hasPassedPartitions = false
    /// How many data blocks the cursor has gone through one after the other, and which way: what it
    /// reads ahead by.
    private var runLength = 0
    private var isRunReversed = false

    /// A cursor that stands nowhere yet; it takes its blocks from `source`.
    package init(_ reader: SSTableReader, source: any BlockSource) {
        self.reader = reader
        self.source = source
        block = IndexEntry(handle: BlockHandle(offset: 0, storedCount: 0))
    }

    /// Turns to another file, in the memory that the cursor has. It must have been detached.
    func reuse(for reader: SSTableReader) {
        if self.reader !== reader { self.reader = reader }
    }

    /// Lets go of the blocks; the cursor then stands nowhere.
    func detach() {
        // Many files are left closed by the merge that would have opened them.
        guard isAttached else { return }
        isAttached = false
        isValid = false
        openDeletion = nil
        hasPassedPartitions = false
        indexOffset = -1
        dataOffset = -1
        top.detach()
        index.detach()
        data.detach()
    }

    /// The current entry's key; valid until the cursor moves.
    package var key: ByteView { data.key }

    /// The current entry's value; valid until the cursor moves.
    package var value: ByteView { data.value }

    /// The key at which the cursor stood before a step that ended with an error of its source.
    var keyBeforeStep: ByteView { data.key }

    // MARK: Seeking

    /// Moves to the first entry of the file.
    package func seekToFirst() throws(StorageError) {
        try beginSeek()
        guard top.seekToFirst() else { return try end(top) }
        try loadIndex()
        guard index.seekToFirst() else { return try end(index) }
        block = try indexEntry()
        try enterFirstOfBlock()
    }

    /// Moves to the last entry of the file.
    package func seekToLast() throws(StorageError) {
        try beginSeek()
        guard top.seekToLast() else { return try end(top) }
        try loadIndex()
        guard index.seekToLast() else { return try end(index) }
        block = try indexEntry()
        try enterLastOfBlock()
    }

    /// Moves to the first entry whose key is not below `target`; invalid when there is none.
    package func seek(atOrAfter target: ByteView) throws(StorageError) {
        try beginSeek()
        guard try findBlock(target, orFirst: true) else { return }
        try findEntry(atOrAfter: target)
    }

    /// The steps of `seek(atOrAfter:)` in their order, and between them what has the memory fetched that the next one looks at.
    ///
    /// Whoever seeks in several files takes each step in all of them before the next: so the memory of all is waited for at
    /// once, not of one after the other.
    enum SeekStep: CaseIterable {
        case findIndexBlock, fetchIndexBlock, findDataBlock, fetchDataBlock, loadDataBlock, findEntry, fetchNextBlock
    }

    /// Takes one step of a seek to the first entry whose key is not below `target`.
    ///
    /// - Returns: the error with which it ended, after which the other steps must be left out. It isn't thrown, since the closure
    ///   in which a merge calls this can throw none of a known type.
    func take(_ step: SeekStep, atOrAfter target: ByteView) -> StorageError? {
        do throws(StorageError) {
            try seek(by: step, atOrAfter: target)
            return nil
        } catch {
            return error
        }
    }

    private func seek(by step: SeekStep, atOrAfter target: ByteView) throws(StorageError) {
        if step == .findIndexBlock {
            try beginSeek()
            _ = try findIndexBlock(target, orFirst: true)
        }
        // It stands nowhere in a file without blocks.
        guard top.isValid else { return }
        switch step {
        case .findIndexBlock: break
        case .fetchIndexBlock:
            // One that is malformed is for the next step to complain of.
            if let handle = try? IndexEntry.handle(in: top.value) { source.fetch(handle, of: reader) }
        case .findDataBlock: try findDataBlock(target, orFirst: true)
        case .fetchDataBlock: source.fetchInOrder(block.handle, of: reader)
        case .loadDataBlock: try loadData()
        case .findEntry:
            try findEntry(atOrAfter: target)
            // The rows are read when all files have been searched.
            if isValid { data.fetchEntries() }
        case .fetchNextBlock: if isValid { fetchNextBlock() }
        }
    }

    /// Moves to the last entry whose key is not above `target`; invalid when there is none.
    package func seek(atOrBefore target: ByteView) throws(StorageError) {
        try beginSeek()
        guard try findBlock(target, orFirst: false) else { return }
        if data.seek(atOrBefore: target) {
            try enter(openDeletion: try openDeletionInBlock())
        } else {
            try checkData()
            try retreatBlock()
        }
    }

    /// Moves to the last entry whose key is below `target`; invalid when there is none.
    package func seek(before target: ByteView) throws(StorageError) {
        try seek(atOrBefore: target)
        if isValid, key.equals(target) { try previous() }
    }

    // MARK: Stepping

    /// Moves to the next entry; invalid after the last.
    ///
    /// - Parameter end: where the read ends: a block that begins there or behind it isn't read, and the cursor is invalid as at
    ///   the end of the file. Empty for the end of the file.
    package func next(below end: [UInt8] = []) throws(StorageError) {
        invariant(isValid, "next of a cursor that stands nowhere")
        try leaveMarker()
        guard !data.next() else { return }
        isValid = false
        try checkData()
        guard try advanceIndex(), end.isEmpty || end.withView({ index.key.compare($0) < 0 }) else { return releaseLargeBlock() }
        try enterFirstOfBlock()
    }

    /// A merge keeps the cursors of the files that it has finished, and there may be many.
    private func releaseLargeBlock() {
        guard data.entriesEnd > RowMerge.largeSizeMin else { return }
        data.detach()
        dataOffset = -1
    }

    /// Moves to the next entry as `BlockCursor.next(below:from:word:)` does, in a block without markers: then no range deletion
    /// begins or ends on the way, and no error can. Nil, and nothing has changed, for any other step.
    @inline(__always)
    func nextInBlock(below limit: UInt64, from start: Int, word: inout UInt64) -> ByteView? {
        isValid && !block.hasMarkers ? data.next(below: limit, from: start, word: &word) : nil
    }

    /// The same backward, as `BlockCursor.previous(sharing:)` does.
    @inline(__always)
    func previousInBlock(sharing count: Int) -> Bool {
        isValid && !block.hasMarkers && data.previous(sharing: count)
    }

    /// Moves to the entry before; invalid before the first.
    ///
    /// - Parameter start: where a read backward ends, as for `next(below:)`. Empty for the start of the file.
    package func previous(above start: [UInt8] = []) throws(StorageError) {
        invariant(isValid, "previous of a cursor that stands nowhere")
        guard data.previous() else {
            isValid = false
            try checkData()
            // All blocks before this one end below its key in the index.
            if start.isEmpty || start.withView({ index.key.compare($0) > 0 }) { try retreatBlock() }
            return
        }
        try enterMarker()
    }

    /// Before a step forward: takes over what a marker opens or closes.
    @inline(__always)
    func leaveMarker() throws(StorageError) {
        if block.hasMarkers, hasMarkerHeader(data.value) { openDeletion = try marker().after }
    }

    /// After a step backward: takes over what was open before a marker.
    @inline(__always)
    func enterMarker() throws(StorageError) {
        if block.hasMarkers, hasMarkerHeader(data.value) { openDeletion = try marker().before }
    }

    // MARK: Blocks

    private func beginSeek() throws(StorageError) {
        isAttached = true
        isValid = false
        openDeletion = nil
        runLength = 0
        // The reader holds it.
        guard top.attach(held: reader.topIndex.view) else { throw malformed(topHandle, "a top index") }
    }

    /// Loads the block in which `target` belongs.
    ///
    /// When it belongs before all blocks: the first one or none.
    private func findBlock(
        _ target: ByteView,
        orFirst: Bool
    ) throws(StorageError) -> Bool {
        guard try findIndexBlock(target, orFirst: orFirst) else { return false }
        try findDataBlock(target, orFirst: orFirst)
        try loadData()
        return true
    }

    /// Moves in the top index to the index block in which `target` belongs; false when it belongs in none.
    private func findIndexBlock(_ target: ByteView, orFirst: Bool) throws(StorageError) -> Bool {
        if top.seek(atOrBefore: target) { return true }
        guard !top.isMalformed else { throw malformed(topHandle, "a top index") }
        return orFirst && top.seekToFirst()
    }

    /// Moves in the index block that was found to the data block in which `target` belongs, without reading that.
    private func findDataBlock(_ target: ByteView, orFirst: Bool) throws(StorageError) {
        try loadIndex()
        if !index.seek(atOrBefore: target) {
            guard !index.isMalformed, orFirst, index.seekToFirst() else {
                // An index block's key in the top index is its first key.
                throw malformed(indexHandle, "an index block that begins at its key")
            }
        }
        block = try indexEntry()
        // A scan of large rows resumes just behind one, in each of its files.
        if block.entryCount == 1, orFirst, index.valueOfNext != nil, source.isBelow(target, block: block.handle, of: reader) {
            guard index.next() else { throw malformed(indexHandle, "an index block") }
            block = try indexEntry()
        }
    }

    /// Moves to the first entry whose key is not below `target`, from the data block in which it belongs.
    private func findEntry(atOrAfter target: ByteView) throws(StorageError) {
        if data.seek(atOrAfter: target) {
            try enter(openDeletion: try openDeletionInBlock())
        } else {
            try checkData()
            try advanceBlock()
        }
    }

    private func advanceBlock() throws(StorageError) {
        if try advanceIndex() { try enterFirstOfBlock() }
    }

    /// Moves the index to the next data block, without reading that; false at the end.
    func advanceIndex() throws(StorageError) -> Bool {
        runLength += 1
        isRunReversed = false
        if !index.next() {
            try checkIndex()
            guard top.next() else {
                try end(top)
                return false
            }
            try loadIndex()
            guard index.seekToFirst() else {
                try end(index)
                return false
            }
        }
        block = try indexEntry()
        return true
    }

    private func retreatBlock() throws(StorageError) {
        if try retreatIndex() { try enterLastOfBlock() }
    }

    /// Moves the index to the data block before, without reading that; false at the end.
    func retreatIndex() throws(StorageError) -> Bool {
        runLength += 1
        isRunReversed = true
        if !index.previous() {
            try checkIndex()
            guard top.previous() else {
                try end(top)
                return false
            }
            try loadIndex()
            guard index.seekToLast() else {
                try end(index)
                return false
            }
        }
        block = try indexEntry()
        return true
    }

    func checkIndex() throws(StorageError) {
        guard !index.isMalformed else { throw malformed(indexHandle, "an index block") }
    }

    /// What the entry at which the index stands says of its data block.
    func indexEntry() throws(StorageError) -> IndexEntry {
        try IndexEntry.read(index) {
            malformed(indexHandle, "an index entry with \($0.expected)")
        }
    }

    /// What the entry at which the top index stands says of all blocks that its index block lists.
    func topEntry() throws(StorageError) -> IndexEntry {
        try IndexEntry.read(top) {
            malformed(topHandle, "an index entry with \($0.expected)")
        }
    }

    func enterFirstOfBlock() throws(StorageError) {
        try loadData()
        data.fetchStart()
        guard data.seekToFirst() else { throw malformed(block.handle, "a block with entries") }
        try enter(openDeletion: block.openDeletion)
        fetchNextBlock()
    }

    /// Has the data block behind the current one fetched, so that a walk doesn't wait for memory with each.
    private func fetchNextBlock() {
        // An entry that is malformed is complained of when the walk gets there.
        guard let value = index.valueOfNext, let handle = try? IndexEntry.handle(in: value) else { return }
        source.fetchInOrder(handle, of: reader)
    }

    func enterLastOfBlock() throws(StorageError) {
        try loadData()
        guard data.seekToLast() else { throw malformed(block.handle, "a block with entries") }
        try enter(openDeletion: try openDeletionInBlock())
    }

    /// Stands at the last entry of the block at which the index stands, which the caller has decoded. It must have no markers.
    func enterLast(of content: Block) -> Bool {
        dataOffset = -1
        isValid = data.attach(content) && data.seekToLast()
        return isValid
    }

    private func enter(openDeletion: Deletion?) throws(StorageError) {
        self.openDeletion = openDeletion
        isValid = true
    }

    /// The range deletion that is open before the entry at which `data` stands.
    private func openDeletionInBlock() throws(StorageError) -> Deletion? {
        guard block.hasMarkers else { return block.openDeletion }
        if hasMarkerHeader(data.value) { return try marker().before }
        guard let value = data.lastValue(beforeCurrentWith: EntryHeader.marker) else {
            // Else rows that a range deletion hides would be back.
            try checkData()
            return block.openDeletion
        }
        return try marker(value).after
    }

    func loadIndex() throws(StorageError) {
        let handle: BlockHandle
        do throws(MalformedBytes) {
            handle = try IndexEntry.handle(in: top.value)
        } catch {
            throw malformed(topHandle, "an index entry with \(error.expected)")
        }
        // The block in which the cursor stands already needs no search in the cache.
        if handle.offset == indexOffset { return }
        indexOffset = -1
        blocksRead += 1
        index.block = try read(handle)
        guard index.attach() else { throw malformed(handle, "an index block") }
        indexOffset = handle.offset
    }

    /// Loads the data block that `block` tells of.
    private func loadData() throws(StorageError) {
        if block.handle.offset == dataOffset { return }
        dataOffset = -1
        blocksRead += 1
        data.block = try readData()
        guard data.attach() else { throw malformed(block.handle, "a data block") }
        dataOffset = block.handle.offset
    }

    private func readData() throws(StorageError) -> Block {
        do throws(StorageError) {
            return try read(block.handle)
        } catch .wouldBlock {
            if runLength > 0 { source.readAhead(handlesAhead(), of: reader) }
            throw .wouldBlock
        }
    }

    /// The data blocks that come next in the index block: the more, the more have come.
    private func handlesAhead() -> [BlockHandle] {
        var handles: [BlockHandle] = []
        let limit = min(2 + 2 * runLength, SSTableCursor.readAheadMax)
        guard let ahead = index.copy() else { return [] }
        while handles.count < limit, isRunReversed ? ahead.previous() : ahead.next() {
            guard let entry = try? IndexEntry(ahead.value) else { break }
            handles.append(entry.handle)
        }
        return handles
    }

    /// The most blocks that are read ahead at once.
    private static let readAheadMax = 32

    private func read(_ handle: BlockHandle) throws(StorageError) -> Block {
        do throws(StorageError) {
            return try source.block(handle, of: reader)
        } catch {
            if error == .wouldBlock { throw error }
            throw reader.unusable(handle, error, keys: keySpan())
        }
    }

    private func marker() throws(StorageError) -> RangeMarker { try marker(data.value) }

    private func marker(_ value: ByteView) throws(StorageError) -> RangeMarker {
        do throws(MalformedBytes) {
            return try RangeMarker(value)
        } catch {
            isValid = false
            throw malformed(block.handle, error.expected)
        }
    }

    @inline(__always)
    private func hasMarkerHeader(_ value: ByteView) -> Bool {
        value.count > 0 && value[0] & EntryHeader.marker != 0
    }

    // MARK: Errors

    private var topHandle: BlockHandle {
        let section = reader.sections.first { $0.id == SectionID.topIndex.rawValue }
        return section?.handle ?? reader.directory
    }

    private var indexHandle: BlockHandle {
        BlockHandle(offset: max(indexOffset, 0), storedCount: 0)
    }

    /// Leaves the cursor invalid at the end of the file, or reports that a block is malformed.
    func end(_ cursor: BlockCursor) throws(StorageError) {
        guard !cursor.isMalformed else {
            throw malformed(cursor === top ? topHandle : indexHandle, "an index block")
        }
    }

    /// What to throw when the entry at which the cursor stands can't be decoded.
    func malformedEntry(_ error: MalformedBytes) -> StorageError {
        let found = reader.corruption(block.handle, "well-formed entries", error.description)
        return reader.unusable(block.handle, found, keys: keySpan(), isLasting: true)
    }

    /// Where the cursor stands, whatever the keys are: steps forward make it greater, steps backward less.
    var place: (Int, Int, Int) { (top.entryOffset, index.entryOffset, data.entryOffset) }

    /// Throws if a search from `start` for a key further on has led nowhere else, or back: keys are out of order, and whoever
    /// goes on from here would come here again for ever.
    func checkProgress(from start: (Int, Int, Int), isReversed: Bool = false) throws(StorageError) {
        guard isValid, isReversed ? place >= start : place <= start else { return }
        throw malformed(block.handle, "keys in order")
    }

    func checkData() throws(StorageError) {
        guard !data.isMalformed else { throw malformed(block.handle, "a data block") }
    }

    @inline(never)
    private func malformed(_ handle: BlockHandle, _ expected: String) -> StorageError {
        isValid = false
        let error = reader.corruption(handle, expected, "malformed bytes")
        return reader.unusable(handle, error, keys: keySpan(), isLasting: true)
    }

    /// The keys that the block at which the index stands may hold.
    private func keySpan() -> KeySpan {
        let isInIndex = index.isValid && indexOffset >= 0
        let cursor = isInIndex ? index : top
        return KeySpan(
            first: cursor.isValid ? cursor.key.array : [],
            last: cursor.keyOfNext() ?? top.keyOfNext() ?? reader.statistics.lastKey
        )
    }
}
