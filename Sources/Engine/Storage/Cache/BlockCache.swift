// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// A shard's cache of decompressed blocks, bounded in bytes.
///
/// Used from the shard's thread alone.
///
/// It keeps what is used again and lets a scan pass through: S3-FIFO (Yang et al., "FIFO queues are all
/// you need for cache eviction", SOSP 2023). A new block enters a small queue; one that was asked for
/// again by the time it leaves goes on to the main queue, another is forgotten but for its
/// fingerprint; a block whose fingerprint is still known enters the main queue at once. While hardly any
/// new block is asked for again, most of those that are cheap to read again leave only a fingerprint.
///
/// All that it allocates counts: blocks, and the tables by which they are found, as much of the heap as
/// they take. The tables grow with the number of blocks, to a quarter of the capacity at most.
///
///     new ----> small (1/10) --- used again ---> main (9/10) --- not used ---> gone
///                  \------ not used ---> fingerprint --- asked again ---^
package final class BlockCache {
    /// The most memory that blocks and tables take, in bytes.
    package let capacity: Int
    /// The memory that they take now, in bytes.
    package var usedCount: Int { blockBytes + spareBytes + tableBytes }
    /// The memory that the blocks take.
    package var blockBytes: Int { small.bytes + main.bytes }
    /// The memory that the tables take.
    package var tableBytes: Int { slotBytes + ghosts.memoryCount + filledPages.memoryCount }
    private var slotBytes = 0
    /// How many blocks are cached.
    package private(set) var blockCount = 0
    /// How often a block was found.
    package private(set) var hitCount = 0

    private var slots = UnsafeMutablePointer<Slot>.filled(with: Slot(), count: 0)
    private var slotCount = 0
    /// The first of the slots without a block; the others follow as `newer`.
    private var freeSlot: Int32 = -1
    /// The blocks by file and offset.
    private var table = BlockTable()
    /// Of each file the slot of the block that came last.
    private var files = SlotTable(slotCount: 0)
    /// Files that are gone and may have blocks here still, and how many of their blocks may be forgotten now.
    private var goneFiles: [UInt64] = []
    private var forgettable = BlockCache.forgottenMax
    private var small = Queue()
    private var main = Queue()
    private var ghosts: GhostTable
    private var newBlocks = NewBlocks()
    /// The memory of the block that had to leave last, or got no place.
    private var spare: Block.Memory?
    private var spareBytes = 0
    private var filledPages: FilledPages
    /// Called with a large page of memory that blocks fill, for `LargePage.gather`.
    var onFilledPage: ((Int) -> Void)?

    private static let smallDivisor = 10
    private static let usesMax: Int8 = 3
    private static let tableDivisor = 4
    /// How many blocks of files that are gone are forgotten at once, and with each new block: some microseconds each time.
    private static let forgottenMax = 256
    private static let forgottenPerBlock = 32
    private static let slotCountMin = 8
    private static let slotCountMax = 1 << 30
    /// How many lines of a block's end are fetched: its restart points, which a cursor reads first, and in an index block the
    /// last key among them, between which and the first one a search begins.
    private static let tailLineCount = 5
    /// How many lines of its start are fetched for a walk, which fetches the others as it goes.
    private static let headLineCount = 5
    /// How many lines of memory are fetched for the next block: as far as its decompression looks ahead.
    private static let fetchedLinesMax = 8

    /// What is needed to keep a block, and to leave it; what a hit needs is in `table`.
    private struct Slot {
        /// Where the block is in `table`.
        var place: Int32 = 0
        /// The memory that the block takes; 0 without a block.
        var memoryCount: Int32 = 0
        /// The neighbours in the queue: towards its end, where blocks leave, and its start.
        var older: Int32 = -1
        var newer: Int32 = -1
        /// The neighbours among the blocks of the same file.
        var filePrevious: Int32 = -1
        var fileNext: Int32 = -1
        var isMain = false
    }

    private struct Queue {
        var oldest: Int32 = -1
        var newest: Int32 = -1
        var bytes = 0
    }

    /// A cache of at most `capacity` bytes; with 0, nothing is kept.
    package init(capacity: Int) {
        self.capacity = capacity
        ghosts = GhostTable(entryCount: max(capacity / 4096, min(capacity / 1024, 64)))
        filledPages = FilledPages(capacity: capacity)
    }

    deinit {
        table.releaseBlocks()
        table.deallocate()
        files.deallocate()
        ghosts.deallocate()
        if slotCount > 0 { slots.deallocate() }
    }

    // MARK: Reading

    /// The block if it is cached.
    package func cached(_ handle: BlockHandle, fileNumber: UInt64) -> Block? {
        guard let place = find(handle, fileNumber), let block = place.pointee.block else {
            return nil
        }
        noteUse(place)
        // Counting the reference below waits for the block's memory; its end is fetched meanwhile.
        fetchEnd(of: block, place.pointee.end)
        return Block(block.takeUnretainedValue())
    }

    /// The block with a row, if it is cached.
    func cachedBlock(at address: RowAddress, fileNumber: UInt64) -> Block? {
        guard let place = find(address, fileNumber), let block = place.pointee.block else { return nil }
        noteUse(place)
        return Block(block.takeUnretainedValue())
    }

    /// Prefetches the start of a row, and what `cachedBlock` touches; false if its block is not cached.
    func fetchRow(at address: RowAddress, fileNumber: UInt64) -> Bool {
        guard let block = find(address, fileNumber)?.pointee.block?.toOpaque() else { return false }
        prefetch(block)
        prefetch(block + Block.headerCount + address.entryOffset, lines: BlockCache.fetchedLinesMax)
        return true
    }

    private func find(_ address: RowAddress, _ file: UInt64) -> UnsafeMutablePointer<BlockTable.Place>? {
        address == .none ? nil : find(BlockHandle(offset: address.blockOffset, storedCount: 0), file)
    }

    /// Prefetches the place where a block is looked up.
    func fetchPlace(of handle: BlockHandle, fileNumber: UInt64) {
        if blockCount > 0 { table.fetch(BlockTable.hash(fileNumber, handle.offset)) }
    }

    /// Has fetched what `cached` of a block touches, and its end; the block counts as used no more than before.
    func fetch(_ handle: BlockHandle, fileNumber: UInt64) {
        guard let place = find(handle, fileNumber), let block = place.pointee.block else { return }
        prefetch(block.toOpaque())
        fetchEnd(of: block, place.pointee.end)
    }

    /// The same, with the block's first entries and the place of the block that stands behind it in the file.
    func fetchInOrder(_ handle: BlockHandle, fileNumber: UInt64) {
        guard blockCount > 0 else { return }
        table.fetch(BlockTable.hash(fileNumber, handle.end))
        guard let place = find(handle, fileNumber), let block = place.pointee.block else { return }
        prefetch(block.toOpaque(), lines: BlockCache.headLineCount)
        fetchEnd(of: block, place.pointee.end)
    }

    @inline(__always)
    private func fetchEnd(of block: Unmanaged<Block.Memory>, _ lastStep: UInt16) {
        let end = UnsafeRawPointer(block.toOpaque()) + 16 * Int(lastStep)
        prefetch(end - 64 * (BlockCache.tailLineCount - 1), lines: BlockCache.tailLineCount)
    }

    /// `count` bytes of a block from `offset` on if it is cached and has them, valid until a block is added or a file removed.
    ///
    /// It waits for no other memory of the block, as counting a reference would.
    func bytes(at offset: Int, count: Int, of handle: BlockHandle, fileNumber: UInt64) -> ByteView? {
        let start = Block.headerCount + offset
        guard let place = find(handle, fileNumber), let block = place.pointee.block,
            start + count <= 16 * (Int(place.pointee.end) + 1)
        else { return nil }
        noteUse(place)
        return ByteView(UnsafeRawPointer(block.toOpaque()) + start, count: count)
    }

    @inline(__always)
    private func noteUse(_ place: UnsafeMutablePointer<BlockTable.Place>) {
        hitCount += 1
        if place.pointee.uses < BlockCache.usesMax { place.pointee.uses += 1 }
    }

    /// Whether a block is cached; asking makes no difference to how long it stays.
    func contains(_ handle: BlockHandle, fileNumber: UInt64) -> Bool {
        find(handle, fileNumber) != nil
    }

    private func find(
        _ handle: BlockHandle,
        _ file: UInt64
    ) -> UnsafeMutablePointer<BlockTable.Place>? {
        guard blockCount > 0 else { return nil }
        return table.find(file, handle.offset, hash: BlockTable.hash(file, handle.offset))
    }

    /// Has fetched what `insert` of a block will touch, also of the one that leaves for it: for whoever reads
    /// the block first, which takes longer.
    func expect(_ handle: BlockHandle, fileNumber: UInt64) {
        ghosts.fetch(BlockTable.hash(fileNumber, handle.offset))
        // Most likely the block gets no place.
        guard !newBlocks.areSampled else { return }
        let index = isSmallNext ? small.oldest : main.oldest
        guard index >= 0 else { return }
        let slot = slots[Int(index)]
        fetchSlot(slot.newer)
        fetchSlot(slot.filePrevious)
        fetchSlot(slot.fileNext)
        let place = table[slot.place].pointee
        ghosts.fetch(BlockTable.hash(place.file, place.offset))
        // `takeSpare` asks whether anybody else has it.
        if let block = place.block { prefetch(block.toOpaque()) }
    }

    private func fetchSlot(_ index: Int32) {
        if index >= 0 { prefetch(slots + Int(index)) }
    }

    /// Adds a block that is cheap to read again, as the system has it in memory, if it seems worth its place.
    ///
    /// While hardly any new block is used again, most get a place only when they are asked for a second time. The memory of one
    /// that gets none is the next one's, which is then written where the processor has just been.
    func offer(_ block: Block, _ handle: BlockHandle, fileNumber: UInt64) {
        let memoryCount = block.memoryCount
        let hash = BlockTable.hash(fileNumber, handle.offset)
        // With room for it and a spare one, nothing has to leave. Blocks of files that are gone leave as others come.
        let isFull = blockBytes + tableBytes + 2 * memoryCount > capacity
        guard isFull, memoryCount <= capacity / 8, goneFiles.isEmpty, !ghosts.contains(hash), !newBlocks.takesNext()
        else { return insert(block, handle, fileNumber: fileNumber) }
        ghosts.insert(hash)
        while blockBytes + tableBytes + memoryCount > capacity { evict() }
        spare = block.memory
        spareBytes = memoryCount
    }

    /// Whether a block that is not cached was asked for a short while ago.
    func wasMissed(_ handle: BlockHandle, fileNumber: UInt64) -> Bool { ghosts.contains(BlockTable.hash(fileNumber, handle.offset)) }

    /// Notes a block that was read without being offered.
    func noteMissed(_ handle: BlockHandle, fileNumber: UInt64) {
        ghosts.insert(BlockTable.hash(fileNumber, handle.offset))
        // The ghosts take their memory with the first.
        while blockCount > 0, blockBytes + tableBytes > capacity { evict() }
    }

    /// Adds a block that its reader has already; one that is cached already stays.
    package func insert(_ block: Block, _ handle: BlockHandle, fileNumber: UInt64) {
        insert(block, handle, fileNumber: fileNumber, uses: 0)
    }

    /// Adds a block that its reader has yet to look up.
    ///
    /// That first hit is no reuse. If it counted, every block from the disk would enter the main queue.
    func insertUnread(_ block: Block, _ handle: BlockHandle, fileNumber: UInt64) {
        insert(block, handle, fileNumber: fileNumber, uses: -1)
    }

    private func insert(_ block: Block, _ handle: BlockHandle, fileNumber: UInt64, uses: Int8) {
        let memoryCount = block.memoryCount
        // `bytes` looks for them there.
        assert(block.view.base == UnsafeRawPointer(Unmanaged.passUnretained(block.memory).toOpaque()) + Block.headerCount)
        // A block that would push out much of the cache isn't worth it.
        guard memoryCount <= min(capacity / 8, Int(Int32.max)), find(handle, fileNumber) == nil
        else { return }
        forgettable = min(forgettable + BlockCache.forgottenPerBlock, BlockCache.forgottenMax)
        while let file = goneFiles.last, forget(file) { goneFiles.removeLast() }
        guard let index = takeSlot() else { return }
        let hash = BlockTable.hash(fileNumber, handle.offset)
        var place = BlockTable.Place(file: fileNumber, offset: handle.offset, slot: index)
        place.block = Unmanaged.passRetained(block.memory)
        place.uses = uses
        place.end = UInt16(clamping: (Block.headerCount + block.count - 1) / 16)
        var slot = Slot(place: table.insert(place, hash: hash), memoryCount: Int32(memoryCount))
        slot.isMain = ghosts.remove(hash)
        slots[Int(index)] = slot
        blockCount += 1
        joinFile(index)
        append(index)
        if let page = filledPages.note(block.view.base) { onFilledPage?(page) }
        // So that one block leaves for each that comes, and its memory is there for the next. Without room for that too, none
        // would leave for one block and two for the next.
        while blockBytes + tableBytes + max(spareBytes, memoryCount) > capacity { evict() }
    }

    /// The memory of the block that had to leave last, or got no place, if nobody reads it any more: for the next one that is
    /// read, which then costs the allocator nothing.
    ///
    /// Its beginning is fetched, as it hasn't been touched for long: for whoever reads the block first, which takes longer.
    /// The rest is fetched while the block is decompressed.
    func takeSpare() -> Block.Memory? {
        spareBytes = 0
        var memory: Block.Memory?
        swap(&memory, &spare)
        guard isKnownUniquelyReferenced(&memory) else { return nil }
        if let memory {
            prefetch(Unmanaged.passUnretained(memory).toOpaque(), lines: BlockCache.fetchedLinesMax)
        }
        return memory
    }

    /// Forgets the blocks of a file that is gone: of a large one only some, and the others as new blocks come, since the
    /// shard does nothing else meanwhile.
    package func removeFile(_ fileNumber: UInt64) {
        if !forget(fileNumber) { goneFiles.append(fileNumber) }
        _ = takeSpare()
    }

    /// Forgets as many blocks of a file as it may; false if some are left.
    private func forget(_ fileNumber: UInt64) -> Bool {
        while let place = filePlace(fileNumber) {
            guard forgettable > 0 else { return false }
            forgettable -= 1
            let index = files[place]
            unlink(index)
            release(index)
        }
        return true
    }

    // MARK: Files

    private static func hash(_ file: UInt64) -> UInt64 { BlockTable.hash(file, 0) }

    /// The file of a slot's block.
    private func file(of index: Int32) -> UInt64 { table[slots[Int(index)].place].pointee.file }

    /// Where in `files` a file's is.
    private func filePlace(_ file: UInt64) -> Int? {
        guard slotCount > 0 else { return nil }
        var place = files.start(BlockCache.hash(file))
        while true {
            let index = files[place]
            if index < 0 { return nil }
            if self.file(of: index) == file { return place }
            place = files.after(place)
        }
    }

    private func joinFile(_ index: Int32) {
        let file = file(of: index)
        slots[Int(index)].filePrevious = -1
        guard let place = filePlace(file) else {
            slots[Int(index)].fileNext = -1
            return files.insert(index, hash: BlockCache.hash(file))
        }
        let next = files[place]
        slots[Int(index)].fileNext = next
        slots[Int(next)].filePrevious = index
        files[place] = index
    }

    private func leaveFile(_ index: Int32) {
        let file = file(of: index)
        let previous = slots[Int(index)].filePrevious
        let next = slots[Int(index)].fileNext
        if next >= 0 { slots[Int(next)].filePrevious = previous }
        if previous >= 0 {
            slots[Int(previous)].fileNext = next
        } else if next >= 0 {
            if let place = filePlace(file) { files[place] = next }
        } else {
            files.remove(index, hash: BlockCache.hash(file)) {
                BlockCache.hash(self.file(of: $0))
            }
        }
    }

    // MARK: Slots

    /// A slot without a block, after growing the tables or leaving another block; nil in a cache that is
    /// too small for any.
    private func takeSlot() -> Int32? {
        if freeSlot < 0, !grow() {
            while freeSlot < 0, blockCount > 0 { evict() }
        }
        guard freeSlot >= 0 else { return nil }
        let index = freeSlot
        freeSlot = slots[Int(index)].newer
        return index
    }

    /// Makes room for twice as many blocks; false when the tables would take too much.
    private func grow() -> Bool {
        let count = max(2 * slotCount, BlockCache.slotCountMin)
        let bytes =
            HeapCount.elements(count, of: Slot.self)
            + BlockTable.memoryCount(slotCount: count) + SlotTable.memoryCount(slotCount: count)
        let room = capacity / BlockCache.tableDivisor
        guard bytes + ghosts.memoryCountMax <= room, count <= BlockCache.slotCountMax else {
            return false
        }
        // The old tables are there until the new ones are filled.
        while usedCount + bytes > capacity, blockCount > 0 { evict() }
        let (old, oldCount, oldTable) = (slots, slotCount, table)
        slots = .filled(with: Slot(), count: count)
        slotCount = count
        table = BlockTable(slotCount: count)
        files.deallocate()
        files = SlotTable(slotCount: count)
        freeSlot = -1
        for index in stride(from: count - 1, through: 0, by: -1) {
            if index < oldCount, old[index].memoryCount > 0 {
                slots[index] = old[index]
                let place = oldTable[old[index].place].pointee
                let hash = BlockTable.hash(place.file, place.offset)
                slots[index].place = table.insert(place, hash: hash)
                if old[index].filePrevious < 0 {
                    files.insert(Int32(index), hash: BlockCache.hash(place.file))
                }
            } else {
                slots[index].newer = freeSlot
                freeSlot = Int32(index)
            }
        }
        oldTable.deallocate()
        if oldCount > 0 { old.deallocate() }
        slotBytes = bytes
        return true
    }

    // MARK: Eviction

    /// Whether the next block that leaves its queue is one of the small queue.
    private var isSmallNext: Bool {
        small.bytes * BlockCache.smallDivisor > capacity - tableBytes || main.oldest < 0
    }

    private func evict() {
        if isSmallNext {
            let index = small.oldest
            unlink(index)
            let place = table[slots[Int(index)].place]
            newBlocks.note(wasUsed: place.pointee.uses > 0)
            if place.pointee.uses > 0 {
                place.pointee.uses = 0
                slots[Int(index)].isMain = true
                append(index)
            } else {
                ghosts.insert(BlockTable.hash(place.pointee.file, place.pointee.offset))
                leave(index)
            }
            fetchPlace(small.oldest)
        } else {
            let index = main.oldest
            unlink(index)
            let place = table[slots[Int(index)].place]
            if place.pointee.uses > 0 {
                place.pointee.uses -= 1
                append(index)
            } else {
                leave(index)
            }
            fetchPlace(main.oldest)
        }
    }

    /// Has the place of the block fetched that is looked at next when room is needed.
    private func fetchPlace(_ index: Int32) {
        if index >= 0 { prefetch(table[slots[Int(index)].place]) }
    }

    private func append(_ index: Int32) {
        if slots[Int(index)].isMain { append(index, to: &main) } else { append(index, to: &small) }
    }

    private func append(_ index: Int32, to queue: inout Queue) {
        let newest = queue.newest
        slots[Int(index)].older = newest
        slots[Int(index)].newer = -1
        if newest >= 0 { slots[Int(newest)].newer = index } else { queue.oldest = index }
        queue.newest = index
        queue.bytes += Int(slots[Int(index)].memoryCount)
    }

    private func unlink(_ index: Int32) {
        if slots[Int(index)].isMain { unlink(index, from: &main) } else { unlink(index, from: &small) }
    }

    private func unlink(_ index: Int32, from queue: inout Queue) {
        let older = slots[Int(index)].older
        let newer = slots[Int(index)].newer
        if older >= 0 { slots[Int(older)].newer = newer } else { queue.oldest = newer }
        if newer >= 0 { slots[Int(newer)].older = older } else { queue.newest = older }
        queue.bytes -= Int(slots[Int(index)].memoryCount)
    }

    private func leave(_ index: Int32) {
        spareBytes = Int(slots[Int(index)].memoryCount)
        spare = release(index)
    }

    @discardableResult
    private func release(_ index: Int32) -> Block.Memory? {
        leaveFile(index)
        let memory = table.remove(slots[Int(index)].place) { slots[Int($0)].place = $1 }
        slots[Int(index)].memoryCount = 0
        slots[Int(index)].newer = freeSlot
        freeSlot = index
        blockCount -= 1
        return memory
    }
}
