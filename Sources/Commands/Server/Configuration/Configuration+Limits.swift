// SPDX-License-Identifier: Apache-2.0

/// Sizes the settings that are `auto` from the node's memory and disk.
///
/// At their limits the memtables take 3/16 of the memory and keep 1/16 for reuse, the block cache takes 1/8, requests in
/// flight 1/32 on each port, and vector indexes 1/4. All else that clients control, responses included, shares the 1/4 of the
/// `MemoryBudget`. The rest is for the program, connections, the indexes and filters of SSTables, flushes and compactions.
extension Configuration {
    /// Fills in the sizes that were not set.
    ///
    /// - Parameters:
    ///   - available: the memory of the container or machine, used unless `memory` is set.
    ///   - disk: the size of the data folder's file system; nil if it has no fixed size.
    package mutating func adapt(toMemory available: Int, disk: Int? = nil) {
        let size: Int = memory ?? available
        let disk: Int = disk ?? .max
        // Larger memtables gain little, and take the memory from the system's page cache.
        let ceiling: Int = max(256 << 20, size / 128)
        memory = size
        memtableSpace = memtableSpace ?? min(size / 16, ceiling, disk / 32)
        // Queries by index read rows all over a table, and each miss decompresses a block for one row.
        blockCacheSize = blockCacheSize ?? min(size / 8, max(256 << 20, size / 16))
        vectorIndexMemory = vectorIndexMemory ?? size / 4
        answerSpace = answerSpace ?? min(size / 16, 512 << 20)
        nativeTransportRequestSpace = nativeTransportRequestSpace ?? size / 32
        diskReserve = diskReserve ?? min(disk / 8, 256 << 20)
        documentHistorySpace = documentHistorySpace ?? (disk == .max ? nil : disk / 10)
        auditLogSizeMax = auditLogSizeMax ?? max(1 << 20, min(disk / 64, 1 << 30))
        commitLogSegmentSize = commitLogSegmentSize ?? (disk < 512 << 20 ? max(1 << 20, disk / 32) : 32 << 20)
    }

    /// How many of the CPUs to use: each shard needs memory of its own for the largest request and for compactions.
    func usableProcessors(of count: Int) -> Int { memory.map { min(count, max(1, $0 / (256 << 20))) } ?? count }

    /// A warning if the settings allow more memory than the node has; nil otherwise.
    func memoryWarning(available: Int) -> String? {
        guard let memory else { return nil }
        let explicit: Int = 3 * (memtableSpace ?? 0) + (blockCacheSize ?? 0)
        if memory > available {
            return "memory (\(memory >> 20) MiB) is more than the \(available >> 20) MiB that this process can get"
        }
        guard explicit > memory else { return nil }
        return "memtable_space and block_cache_size allow \(explicit >> 20) MiB, more than memory (\(memory >> 20) MiB)"
    }
}
