// SPDX-License-Identifier: Apache-2.0

package import Model

/// The settings of a shard's store. Sizes are in bytes and a shard's own share.
package struct StoreOptions: Sendable {
    /// Memtables are flushed when together they take more than this.
    package var memtableSpace = 64 << 20
    /// Memtables that are being flushed and active ones together take at most about this: on the way there
    /// writes are held up more and more, and at last wait.
    package var unflushedSpaceMax = 256 << 20
    /// The most bytes of writes that are held up: more are refused.
    package var heldSpaceMax = 64 << 20
    /// The most bytes of decompressed blocks that are kept.
    package var blockCacheSize = 64 << 20
    /// The largest mutation that is accepted.
    package var mutationSizeMax = 16 << 20
    /// The same for the tables of documents. A write may hold a 16 MiB document four times: in its row, in a receipt, and as the
    /// two images of its history. A Paxos commit holds the write twice.
    package static let documentMutationSizeMax = 144 << 20
    /// Whether SSTables are compacted by themselves, as their table's strategy chooses.
    package var compactsAutomatically = true
    /// The most bytes a second that compactions may handle; 0 for no bound.
    package var compactionThroughput = 0
    /// Bytes of the disk that are kept free for deletions and compactions: with less, other writes are
    /// refused.
    package var diskReserve = 0
    /// The most bytes by which the reserve grows, so that `compact` has room (`CompactionReserve`).
    package var compactionReserveMax: Int = 0
    /// How many compactions may run at once.
    package var concurrentCompactions = 2
    /// The memory for the input blocks of one compaction, which merges fewer files at once if their rows are large.
    /// Its inputs share as much again for read-ahead, and it caches up to a quarter as much of other files' filters.
    package var compactionMemory: Int = .max
    /// Nil for no limit; reads then decompress large blocks on the shard.
    package var largeBlockSlots: LargeBlockSlots?
    /// Seconds between two looks for SSTables that have expired or are full of old deletions.
    package var maintenanceInterval: UInt64 = 60

    /// The bounds of reads through secondary indexes.
    package var indexes = IndexLimits()
    /// The memory in which the postings and the filter of a file that is written are built; beyond it they go to temporary files.
    package var postingMemory = 32 << 20
    /// The memory of `ResidentFilters`. It is that of all shards together.
    package var filterMemory: Int = .max
    /// The memory for the vectors and graphs of SSTables. It is that of all shards together.
    package var vectorMemory: Int = .max
    /// Makes the extractors of indexes that have a definition. Without it such indexes get no postings and aren't built.
    package var termExtractors: TermExtractorFactory?

    package init() {}

    /// The part of `blockCacheSize` that is for `TombstoneRuns`.
    var tombstoneCacheSize: Int { min(blockCacheSize / 32, 4 << 20) }

    /// With a longer commit log the memtables are flushed that keep its oldest part, whatever their size.
    var logSpace: Int { 4 * memtableSpace }

    /// The size up to which a memtable may grow: room for what may come while a flush goes on.
    var memtableCapacity: Int { min(max(unflushedSpaceMax * 2, 64 << 20), 1 << 32) }
}
