// SPDX-License-Identifier: Apache-2.0

package import Bytes

/// Where a cursor gets blocks from: those of a shard (`ShardBlocks`), or straight from the file.
///
/// Used from one thread.
package protocol BlockSource: AnyObject {
    /// The block at `handle`, checked and decompressed.
    ///
    /// - Throws: `.corruption` when the file holds something else there; `.file` when it can't be read;
    ///   `.wouldBlock` when the source doesn't wait for the disk, and would have to.
    func block(_ handle: BlockHandle, of reader: SSTableReader) throws(StorageError) -> Block

    /// Has the processor fetch what `block` and a cursor look at first, if the source has the block in memory: for whoever is
    /// about to ask for several blocks.
    func fetch(_ handle: BlockHandle, of reader: SSTableReader)

    /// The same for whoever walks through the file: also the block's first entries, and what finds the one behind it.
    func fetchInOrder(_ handle: BlockHandle, of reader: SSTableReader)

    /// `count` bytes of a block from `offset` on, valid until the source is asked for a block or a page of a filter; nil if it
    /// doesn't have the block in memory, or the block has fewer.
    ///
    /// For a look at a few bytes, for which the block need not be held.
    func cachedBytes(
        at offset: Int,
        count: Int,
        of handle: BlockHandle,
        in reader: SSTableReader
    ) -> ByteView?

    /// A page of a filter, when `cachedBytes` has nothing of it: as `block`, but not counted among the blocks that a read has
    /// looked at.
    func filterPage(_ handle: BlockHandle, of reader: SSTableReader) throws(StorageError) -> Block

    /// After `.wouldBlock`: blocks that stand near the one that was asked for and are likely to be
    /// asked for next.
    func readAhead(_ handles: [BlockHandle], of reader: SSTableReader)

    /// Has the read that is running begin anew at once, if the source can: it went by something that is damaged, and is done
    /// without from now on.
    ///
    /// - Returns: whether it does; then the read ends with `.wouldBlock`.
    func beginAnew(without reader: SSTableReader) -> Bool

    /// Whether the source knows that all keys of a data block are below `key`, so that a seek need not load the block.
    func isBelow(_ key: ByteView, block handle: BlockHandle, of reader: SSTableReader) -> Bool
}

extension BlockSource {
    package func fetch(_ handle: BlockHandle, of reader: SSTableReader) {}

    package func fetchInOrder(_ handle: BlockHandle, of reader: SSTableReader) {}

    package func cachedBytes(
        at offset: Int,
        count: Int,
        of handle: BlockHandle,
        in reader: SSTableReader
    ) -> ByteView? { nil }

    package func filterPage(
        _ handle: BlockHandle,
        of reader: SSTableReader
    ) throws(StorageError) -> Block {
        try block(handle, of: reader)
    }

    package func readAhead(_ handles: [BlockHandle], of reader: SSTableReader) {}

    package func beginAnew(without reader: SSTableReader) -> Bool { false }

    package func isBelow(_ key: ByteView, block handle: BlockHandle, of reader: SSTableReader) -> Bool { false }
}

/// Reads each block from the file and keeps none: for tests and tools.
package final class UncachedBlocks: BlockSource {
    private var scratch = ByteWriter(capacity: 32_768)
    /// How many blocks were read.
    package private(set) var readCount = 0

    package init() {}

    package func block(
        _ handle: BlockHandle,
        of reader: SSTableReader
    ) throws(StorageError) -> Block {
        readCount += 1
        return try reader.readBlock(handle, scratch: &scratch)
    }
}

/// Keeps blocks in a cache of its own, for a background job: the shard's cache belongs to the shard's thread.
final class CachedBlocks: BlockSource {
    private let cache: BlockCache
    private let files: UncachedBlocks = UncachedBlocks()

    init(capacity: Int) { cache = BlockCache(capacity: capacity) }

    func block(_ handle: BlockHandle, of reader: SSTableReader) throws(StorageError) -> Block {
        if let block = cache.cached(handle, fileNumber: reader.fileNumber) { return block }
        let block: Block = try files.block(handle, of: reader)
        cache.insert(block, handle, fileNumber: reader.fileNumber)
        return block
    }
}

/// Reads ahead in large pieces, for a scan of one file (compaction): it leaves the shard's cache
/// alone.
///
/// A block that lies elsewhere is read by itself.
package final class SequentialBlocks: BlockSource {
    private let windowCount: Int
    private var window = ByteWriter(capacity: 64)
    private var windowOffset = 0
    private var scratch = ByteWriter(capacity: 64)
    private var owner: ObjectIdentifier?
    /// Up to where blocks are read one by one, since the disk doesn't give all of them: each tells by itself whether it is one
    /// that can't be read. Who is told of another would find that sound later, and come back for nothing.
    private var singleEnd = 0
    /// Whether the last block lay beyond the window, and was read by itself.
    private var hasLookedAhead: Bool = false
    /// The first byte that was asked for, and the end of what was asked for last.
    private var firstOffset = Int.max
    private var lastEnd = 0

    /// How many bytes of the file a scan has gone through.
    package var scannedCount: Int { max(0, lastEnd - firstOffset) }

    /// The bytes of all blocks that were asked for, some of them more than once.
    private var askedCount = 0

    /// How many bytes a scan has read: less than it has gone through if it has passed some over.
    package var readCount: Int { min(scannedCount, askedCount) }

    /// Reads `windowCount` bytes at a time.
    package init(windowCount: Int = 1 << 20) {
        self.windowCount = windowCount
    }

    package func block(
        _ handle: BlockHandle,
        of reader: SSTableReader
    ) throws(StorageError) -> Block {
        firstOffset = min(firstOffset, handle.offset)
        lastEnd = handle.end
        askedCount += handle.storedCount
        // A merge has one of these for each input.
        defer { scratch.removeAll(keepingAtMost: windowCount) }
        let isInside =
            owner == ObjectIdentifier(reader) && handle.offset >= windowOffset
            && handle.end <= windowOffset + window.count
        // An index block follows its data blocks, which the scan needs next. Only a second block beyond the window moves that.
        let isAhead: Bool = owner == ObjectIdentifier(reader) && handle.offset > windowOffset + window.count
        hasLookedAhead = isAhead && !hasLookedAhead
        if !isInside {
            guard !hasLookedAhead, handle.storedCount <= windowCount, handle.end > singleEnd, reader.contains(handle) else {
                return try reader.readBlock(handle, scratch: &scratch)
            }
            // A scan backwards gets the window that ends with the block.
            let isBackwards = owner == ObjectIdentifier(reader) && handle.offset < windowOffset
            let start =
                isBackwards
                ? max(handle.end - windowCount, SSTableFormat.headerCount) : handle.offset
            owner = nil
            window.removeAll()
            let count = min(windowCount, reader.count - start)
            guard (try? reader.read(at: start, count: count, into: &window)) != nil else {
                singleEnd = start + count
                return try reader.readBlock(handle, scratch: &scratch)
            }
            windowOffset = start
            owner = ObjectIdentifier(reader)
        }
        let start = handle.offset - windowOffset
        return try reader.decode(window.view[start..<start + handle.storedCount], at: handle.offset)
    }
}
