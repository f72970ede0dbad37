// SPDX-License-Identifier: Apache-2.0

package import Bytes
internal import Environment
package import Model

/// The blocks of a shard's SSTables as its reads see them: nothing here waits for the disk.
///
/// A block comes from the cache or, if the system has it in memory, from the file. One that is in
/// neither is noted as wanted, and the read ends with `StorageError.wouldBlock`. `ShardStore.read` has
/// what is wanted read elsewhere and then runs the read again, which by then finds it: in the cache, or
/// kept for it here, so that it gets on whatever the cache's size. A block that several reads want is
/// read once. Used on the shard's executor alone.
package final class ShardBlocks: BlockSource {
    /// The blocks that are kept for whoever comes.
    package let cache: BlockCache
    var tombstoneRunLimit: TombstoneRunLimit = TombstoneRunLimit()
    /// How many blocks were read at once since the system had them in memory.
    package private(set) var readAtOnceCount = 0
    /// How many were read while somebody waited, and ahead of somebody who reads in order.
    package private(set) var readElsewhereCount = 0
    /// How many were found in the cache. What a read looks for once more after it has waited doesn't count.
    package var foundCount: Int { cache.hitCount - repeatedHitCount }
    private var repeatedHitCount = 0
    /// The cache's hits when the read that is running went on.
    private var hitCountBefore = 0

    /// The blocks, and the bytes in them, that reads have looked at so far.
    package private(set) var seen = ReadCost()
    /// What was read since `beginCount`.
    private var counted: ReadUsage = ReadUsage()
    private var isCounting: Bool = false

    /// Cursors that nobody uses: enough for a scan of a table of many files, of which it opens few.
    private var idleCursors: [SSTableCursor] = []
    private static let idleCursorsMax = 256

    /// The read that is running, if it has waited before.
    private var current: WaitingRead?
    private var wanted: [BlockRun] = []
    /// Whether the read that has ended begins anew at once.
    private(set) var beginsAnew = false
    /// The files for whose damage the read that is running has begun anew.
    private var avoidedFiles: [UInt64] = []
    private var inFlight: [Place: [WaitingRead]] = [:]
    /// For blocks as they are stored.
    private(set) var scratch = ByteWriter(capacity: 32_768)
    private static let scratchSizeMax = 1 << 20

    /// Whether large blocks are read elsewhere even if the system has them in memory, and only for reads that have a slot.
    private let defersLargeBlocks: Bool
    private var isReading: Bool = false
    /// Whether the read has met a large block that it lacks. It gets one at a time, so it cannot prefetch many.
    private(set) var wantsLargeBlock: Bool = false
    /// The last keys of large blocks that were read lately.
    private var lastKeys: [Place: [UInt8]] = [:]
    private static let lastKeysMax: Int = 256
    let indexReads: IndexReadPool = IndexReadPool()
    /// The block of the last `cachedRow`, which the cache may drop meanwhile.
    private var rowBlock: Block?
    let scanBuffers: IndexScanBuffers = IndexScanBuffers()

    var cellIndexes: CellIndexes = CellIndexes()

    /// Where a block is stored.
    struct Place: Hashable {
        let file: UInt64
        let offset: Int
    }

    /// Blocks of one file that are read together, the first since somebody needs it.
    struct BlockRun: Sendable {
        let reader: SSTableReader
        var handles: [BlockHandle]
    }

    /// A read that waits for blocks, and those that have come since it last got on.
    final class WaitingRead: @unchecked Sendable {  // Owner: the shard's executor.
        /// Whether it has one of `LargeBlockSlots.reads`.
        @ShardOwned fileprivate(set) var hasSlot: Bool = false
        /// The large block that has come last, until the read has asked for it again.
        @ShardOwned fileprivate var unused: Place?
        @ShardOwned fileprivate var arrived: [Place: Result<Block, StorageError>] = [:]
        @ShardOwned fileprivate var outstanding = 0
        /// Since when it waits, in nanoseconds of the monotonic clock.
        fileprivate let start: UInt64
        fileprivate let resume: (WaitingRead) -> Void

        init(since start: UInt64, resume: @escaping (WaitingRead) -> Void) {
            self.start = start
            self.resume = resume
        }

        /// Makes it wait for `takeSlot` too.
        func expectSlot() { outstanding += 1 }

        func takeSlot() {
            hasSlot = true
            outstanding -= 1
            if outstanding == 0 { resume(self) }
        }
    }

    package init(cache: BlockCache, defersLargeBlocks: Bool = false) {
        self.cache = cache
        self.defersLargeBlocks = defersLargeBlocks
    }

    package func block(
        _ handle: BlockHandle,
        of reader: SSTableReader
    ) throws(StorageError) -> Block {
        if let block = cache.cached(handle, fileNumber: reader.fileNumber) {
            note(block, of: reader)
            return block
        }
        let block = try uncached(handle, reader)
        note(block, of: reader)
        return block
    }

    /// The same for `NarrowedBlocks`. A block that scans come back to is decoded whole, so that the cache can serve them.
    func block(_ handle: BlockHandle, of reader: SSTableReader, narrowedTo columns: [UInt32]) throws(StorageError) -> Block {
        let file: UInt64 = reader.fileNumber
        guard handle.storedCount <= LargeBlockSlots.blockSizeMin, reader.contains(handle), !cache.contains(handle, fileNumber: file),
            !cache.wasMissed(handle, fileNumber: file), current?.arrived[Place(file: file, offset: handle.offset)] == nil
        else { return try block(handle, of: reader) }
        scratch.removeAll()
        guard try StoredBlock.readIfCached(reader.file, at: handle.offset, count: handle.storedCount, into: &scratch),
            scratch.count >= SSTableFormat.trailerCount, StoredBlock.hasColumns(scratch.view),
            StoredBlock.statedCount(scratch.view) <= LargeBlockSlots.blockSizeMin
        else { return try block(handle, of: reader) }
        let block: Block = try StoredBlock.decode(scratch.view, narrowedTo: columns, at: handle.offset, of: reader)
        readAtOnceCount += 1
        cache.noteMissed(handle, fileNumber: file)
        note(block, of: reader)
        return block
    }

    /// The row at a posting's address, valid until the next call or the end of the read's turn; nil if its block is not cached.
    func cachedRow(_ key: ByteView, at address: RowAddress, of reader: SSTableReader) throws(StorageError) -> ByteView? {
        guard let block = cache.cachedBlock(at: address, fileNumber: reader.fileNumber) else { return nil }
        note(block, of: reader)
        let content = block.view
        rowBlock = consume block
        guard let row = address.value(of: key, in: content) else { throw reader.wrongAddress(address, readThrough: self) }
        return row
    }

    /// Counts a block that a `CellScan` has read by itself.
    func noteScanned(size: Int, of reader: SSTableReader) {
        readAtOnceCount += 1
        note(size: size, of: reader)
    }

    @inline(__always)
    private func note(_ block: Block, of reader: SSTableReader) { note(size: block.count, of: reader) }

    @inline(__always)
    private func note(size: Int, of reader: SSTableReader) {
        seen.blocks += 1
        seen.bytes += size
        guard isCounting else { return }
        counted.blocks += 1
        counted.note(file: reader.fileNumber)
    }

    /// Starts counting blocks and SSTables for one read. Call `endCount` in the same turn; counts do not nest.
    package func beginCount() {
        counted = ReadUsage()
        isCounting = true
    }

    /// Counts a row that was looked up by its key.
    package func countRow(isLive: Bool) {
        if isLive { counted.rowsRead += 1 } else { counted.tombstones += 1 }
    }

    /// Adds what was counted since `beginCount` to `usage`.
    package func endCount(into usage: inout ReadUsage) {
        isCounting = false
        usage.add(counted)
    }

    package func fetch(_ handle: BlockHandle, of reader: SSTableReader) {
        cache.fetch(handle, fileNumber: reader.fileNumber)
    }

    package func fetchInOrder(_ handle: BlockHandle, of reader: SSTableReader) {
        cache.fetchInOrder(handle, fileNumber: reader.fileNumber)
    }

    package func cachedBytes(
        at offset: Int,
        count: Int,
        of handle: BlockHandle,
        in reader: SSTableReader
    ) -> ByteView? {
        cache.bytes(at: offset, count: count, of: handle, fileNumber: reader.fileNumber)
    }

    package func filterPage(
        _ handle: BlockHandle,
        of reader: SSTableReader
    ) throws(StorageError) -> Block {
        try uncached(handle, reader)
    }

    @inline(never)
    private func uncached(
        _ handle: BlockHandle,
        _ reader: SSTableReader
    ) throws(StorageError) -> Block {
        let place = Place(file: reader.fileNumber, offset: handle.offset)
        if let arrived = current?.arrived[place] {
            if current?.unused == place { current?.unused = nil }
            return try arrived.get()
        }
        let sizeMax: Int = defersLargeBlocks && isReading ? LargeBlockSlots.blockSizeMin : .max
        cache.expect(handle, fileNumber: reader.fileNumber)
        if let block = try reader.readBlockIfCached(handle, scratch: &scratch, reusing: cache.takeSpare(), sizeMax: sizeMax) {
            readAtOnceCount += 1
            cache.offer(block, handle, fileNumber: reader.fileNumber)
            return block
        }
        if likelySize(ofUnread: handle, reader) > sizeMax {
            defer { wantsLargeBlock = true }
            guard current?.hasSlot == true, !wantsLargeBlock else { throw .wouldBlock }
        }
        wanted.append(BlockRun(reader: reader, handles: [handle]))
        throw .wouldBlock
    }

    /// The decompressed size of the block that `readBlockIfCached` has just declined; an estimate unless `scratch` has it.
    private func likelySize(ofUnread handle: BlockHandle, _ reader: SSTableReader) -> Int {
        guard scratch.count != handle.storedCount else { return StoredBlock.statedCount(scratch.view) }
        let ratio: Int = reader.statistics.uncompressedCount / max(reader.statistics.storedCount, 1)
        return handle.storedCount * min(max(ratio, 1), 1 << 16)
    }

    package func isBelow(_ key: ByteView, block handle: BlockHandle, of reader: SSTableReader) -> Bool {
        let place = Place(file: reader.fileNumber, offset: handle.offset)
        guard !lastKeys.isEmpty, lastKeys[place]?.withView({ $0.compare(key) < 0 }) == true else { return false }
        if current?.unused == place { current?.arrived[place] = nil }
        return true
    }

    private func noteLastKey(of block: Block, at place: Place) {
        let cursor: BlockCursor = BlockCursor()
        cursor.block = block
        guard cursor.attach(), cursor.seekToLast() else { return }
        if lastKeys.count >= Self.lastKeysMax { lastKeys.removeAll() }
        lastKeys[place] = withExtendedLifetime(cursor) { cursor.key.array }
    }

    package func readAhead(_ handles: [BlockHandle], of reader: SSTableReader) {
        // A small cache would lose them before they are used.
        let count = handles.reduce(0) { $0 + $1.storedCount }
        // Large rows that compress well take far more there than in the file.
        let isSmall = reader.statistics.meanBlockSize <= max(64 << 10, cache.capacity / 16 / max(1, handles.count))
        guard count * 16 <= cache.capacity, isSmall, let last = wanted.indices.last,
            wanted[last].reader === reader
        else { return }
        wanted[last].handles += handles
    }

    /// A read that meets the same file's damage again would do so for ever, and hold its shard. It fails instead.
    package func beginAnew(without reader: SSTableReader) -> Bool {
        guard !avoidedFiles.contains(reader.fileNumber) else { return false }
        avoidedFiles.append(reader.fileNumber)
        beginsAnew = true
        return true
    }

    // MARK: Cursors

    /// A cursor over a file that takes its blocks from here: one that was given back, if there is any.
    func cursor(_ reader: SSTableReader) -> SSTableCursor {
        guard let cursor = idleCursors.popLast() else { return SSTableCursor(reader, source: self) }
        cursor.reuse(for: reader)
        return cursor
    }

    /// Takes a cursor back; nothing that it gave may be used any more.
    func takeBack(_ cursor: consuming SSTableCursor) {
        guard idleCursors.count < ShardBlocks.idleCursorsMax else { return }
        cursor.detach()
        if cursor.source !== self { cursor.source = self }
        idleCursors.append(cursor)
    }

    /// Lets go of the cursors that nobody uses. They refer to this object, which would never be freed with them.
    func releaseCursors() {
        idleCursors.removeAll()
        indexReads.removeAll()
        scanBuffers.releaseCursors()
    }

    /// Gives back the memory that a long block has left. To be called now and then.
    func giveBackIdle() {
        scratch.removeAll(keepingAtMost: ShardBlocks.scratchSizeMax)
        indexReads.removeAll()
        scanBuffers.releaseCursors()
    }

    /// Forgets an SSTable that is gone, and its companions.
    func remove(_ sstable: LiveSSTable) {
        removeFile(sstable.number)
        for companion in sstable.companions { removeFile(companion.reader.fileNumber) }
    }

    /// Forgets a file that is gone.
    func removeFile(_ fileNumber: UInt64) {
        scanBuffers.releaseCursors()
        cache.removeFile(fileNumber)
        indexReads.removeAll()
        idleCursors.removeAll { $0.reader.fileNumber == fileNumber }
    }

    // MARK: Reads that wait

    /// When the read that is running began to wait, in nanoseconds of the monotonic clock; nil if it never has.
    var waitingSince: UInt64? { current?.start }

    /// Begins a read, or goes on with one that has waited.
    func begin(_ read: WaitingRead?) {
        if read != nil { hitCountBefore = cache.hitCount }
        current = read
        (isReading, wantsLargeBlock) = (true, false)
        if !beginsAnew, !avoidedFiles.isEmpty { avoidedFiles = [] }
        beginsAnew = false
        wanted.removeAll(keepingCapacity: true)
    }

    /// Ends a read for now. Whether it can go on only when what it wants is there, or begins anew.
    func end() -> Bool {
        if current != nil { repeatedHitCount += cache.hitCount - hitCountBefore }
        current = nil
        rowBlock = nil
        isReading = false
        return !wanted.isEmpty || beginsAnew || wantsLargeBlock
    }

    /// Lets go of what was kept for the read that is running: it has got on, and won't come back to
    /// where it needed that.
    package func release() { current?.arrived.removeAll(keepingCapacity: true) }

    /// Replaces a block of one entry, if it is kept for the read that is running, with a block of this entry.
    func replaceArrived(_ handle: BlockHandle, of reader: SSTableReader, key: ByteView, value: ByteView) {
        let place: Place = Place(file: reader.fileNumber, offset: handle.offset)
        guard current?.arrived[place] != nil else { return }
        var block: BlockBuilder = BlockBuilder(restartInterval: 1, capacity: 0)
        block.append(key: key, shared: 0, value: value)
        current?.arrived[place] = .success(Block(copying: block.finish()))
        extendLifetime(block)
    }

    /// Puts a read on the list of those that wait for the blocks that it wants.
    ///
    /// - Returns: the blocks that have to be read for it, all others being under way.
    func enlist(_ read: WaitingRead) -> [BlockRun] {
        var runs: [BlockRun] = []
        for run in wanted {
            var needed: [BlockHandle] = []
            for (index, handle) in run.handles.enumerated() {
                let place = Place(file: run.reader.fileNumber, offset: handle.offset)
                let isAhead = index > 0
                if inFlight[place] == nil {
                    if isAhead, cache.contains(handle, fileNumber: run.reader.fileNumber) { continue }
                    inFlight[place] = []
                    needed.append(handle)
                }
                if !isAhead {
                    inFlight[place]?.append(read)
                    read.outstanding += 1
                }
            }
            if !needed.isEmpty { runs.append(BlockRun(reader: run.reader, handles: needed)) }
        }
        wanted.removeAll(keepingCapacity: true)
        return runs
    }

    /// Takes the blocks of a run that was read, and resumes the reads that have all they wait for.
    func arrive(_ run: BlockRun, _ results: [Result<Block, StorageError>]) {
        var ready: [WaitingRead] = []
        for (handle, result) in zip(run.handles, results) {
            readElsewhereCount += 1
            let place = Place(file: run.reader.fileNumber, offset: handle.offset)
            var isLarge: Bool = false
            if case .success(let block) = result {
                cache.insertUnread(block, handle, fileNumber: place.file)
                isLarge = block.count > LargeBlockSlots.blockSizeMin
                if isLarge { noteLastKey(of: block, at: place) }
            }
            for read in inFlight.removeValue(forKey: place) ?? [] {
                read.arrived[place] = result
                if isLarge { read.unused = place }
                read.outstanding -= 1
                if read.outstanding == 0 { ready.append(read) }
            }
        }
        for read in ready { read.resume(read) }
    }
}

extension ShardBlocks.BlockRun {
    /// The longest stretch of a file that is read at once.
    private static let stretchMax = 1 << 20

    /// Asks the kernel to read the blocks ahead.
    func prefetch() {
        for handle in handles where reader.contains(handle) { reader.file.prefetch(at: handle.offset, count: handle.storedCount) }
    }

    /// Reads, checks and decompresses the blocks: with one access if they stand together.
    func load() -> [Result<Block, StorageError>] {
        let start = handles.map(\.offset).min() ?? 0
        let end = handles.map(\.end).max() ?? 0
        let isStretch = handles.count > 1 && end - start <= Self.stretchMax
            && handles.allSatisfy { reader.contains($0) }
        var scratch = ByteWriter(capacity: isStretch ? end - start : 16_384)
        if isStretch, (try? reader.read(at: start, count: end - start, into: &scratch)) != nil {
            let view = scratch.view
            return handles.map { handle in
                Result { () throws(StorageError) in
                    let place = handle.offset - start
                    return try reader.decode(
                        view[place..<place + handle.storedCount],
                        at: handle.offset
                    )
                }
            }
        }
        // Also when the stretch can't be read: then each block tells by itself what is wrong with it.
        return handles.map { handle in
            Result { () throws(StorageError) in
                try reader.readBlock(handle, scratch: &scratch)
            }
        }
    }
}
