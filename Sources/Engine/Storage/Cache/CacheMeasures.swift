// SPDX-License-Identifier: Apache-2.0

/// What the block cache of a shard, or those of several together, has and has done since the start: for tools.
package struct CacheMeasures: Sendable {
    /// The bytes of memory that it takes, and how many it may.
    package private(set) var usedCount = 0
    package private(set) var capacity = 0
    package private(set) var blockCount = 0
    /// How many blocks reads have found there.
    package private(set) var hitCount = 0
    /// How many were read from files, and how many of these from the disk, since the system didn't have them in memory either.
    package private(set) var missCount = 0
    package private(set) var diskReadCount = 0

    package init() {}

    package init(_ blocks: ShardBlocks) {
        usedCount = blocks.cache.usedCount + blocks.tombstoneRunLimit.byteCount
        capacity = blocks.cache.capacity + blocks.tombstoneRunLimit.bytesMax
        blockCount = blocks.cache.blockCount
        hitCount = blocks.foundCount
        missCount = blocks.readAtOnceCount + blocks.readElsewhereCount
        diskReadCount = blocks.readElsewhereCount
    }

    /// Adds what another shard has.
    package mutating func add(_ other: CacheMeasures) {
        usedCount += other.usedCount
        capacity += other.capacity
        blockCount += other.blockCount
        hitCount += other.hitCount
        missCount += other.missCount
        diskReadCount += other.diskReadCount
    }
}
