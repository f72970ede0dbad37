// SPDX-License-Identifier: Apache-2.0

package import Node
internal import Storage

/// How a node divides its memory, in bytes for all shards together.
///
/// At their limits the memtables take 3/16 of the memory and keep 1/16 for reuse, the block cache takes 1/8, requests in
/// flight 1/32 on each port, and vector indexes 1/4. All else that clients control, responses included, shares the 1/4 of the
/// `MemoryBudget`. The filters of SSTables take up to 1/32, and what waits for other nodes 1/8. The rest is for the program,
/// connections, the indexes of SSTables, flushes and compactions.
package struct MemoryShares {
    /// Nil for no limit.
    package var memory: Int?
    package var memtables: Int
    package var blockCache: Int
    package var vectorIndexes: Int
    /// Nil for the node's default.
    package var answers: Int?

    /// The default shares of `memory`, or those of a node that does not know its memory.
    package init(memory: Int?) {
        self.memory = memory
        // Larger memtables gain little, and take the memory from the system's page cache.
        memtables = memory.map { min($0 / 16, max(256 << 20, $0 / 128)) } ?? 256 << 20
        // Queries by index read rows all over a table, and each miss decompresses a block for one row.
        blockCache = memory.map { min($0 / 8, max(256 << 20, $0 / 16)) } ?? 256 << 20
        vectorIndexes = memory.map { $0 / 4 } ?? .max
        answers = memory.map { min($0 / 16, 512 << 20) }
    }

    /// The messages that wait for other nodes, on all connections together.
    package var peerQueues: Int { memory.map { max($0 / 8, 16 << 20) } ?? .max }

    /// Each shard needs memory of its own for the largest request and for compactions.
    package var shardCountMax: Int { memory.map { max(1, $0 / (256 << 20)) } ?? .max }
}

extension NodeOptions {
    /// Divides the shares among the shards.
    package mutating func limit(to shares: MemoryShares) {
        if let space = shares.answers { answerSpaceMax = space }
        memory = shares.memory
        if let memory {
            store.postingMemory = min(store.postingMemory, max(1 << 20, memory / 32 / shardCount))
            store.filterMemory = memory / 32
            store.compactionMemory = memory / 16 / shardCount
            store.largeBlockSlots = LargeBlockSlots(count: max(1, memory / (512 << 20)))
        }
        store.memtableSpace = max(shares.memtables / shardCount, 1 << 20)
        store.unflushedSpaceMax = store.memtableSpace * 3
        // On a machine of many cores the shards together would hold up far more than all memtables may have.
        store.heldSpaceMax = min(store.heldSpaceMax, max(store.memtableSpace, store.mutationSizeMax))
        store.blockCacheSize = shares.blockCache / shardCount
        store.vectorMemory = shares.vectorIndexes
    }
}
