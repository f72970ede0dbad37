// SPDX-License-Identifier: Apache-2.0

internal import Assembly

/// Sizes the settings that are `auto` from the node's memory (`MemoryShares`) and disk.
extension Configuration {
    /// Fills in the sizes that were not set.
    ///
    /// - Parameters:
    ///   - available: the memory of the container or machine, used unless `memory` is set.
    ///   - disk: the size of the data folder's file system; nil if it has no fixed size.
    package mutating func adapt(toMemory available: Int, disk: Int? = nil) {
        let size: Int = memory ?? available
        let disk: Int = disk ?? .max
        let shares = MemoryShares(memory: size)
        memory = size
        memtableSpace = memtableSpace ?? min(shares.memtables, disk / 32)
        blockCacheSize = blockCacheSize ?? shares.blockCache
        vectorIndexMemory = vectorIndexMemory ?? shares.vectorIndexes
        answerSpace = answerSpace ?? shares.answers
        nativeTransportRequestSpace = nativeTransportRequestSpace ?? size / 32
        if diskReserve == nil, disk < .max { compactionReserveMax = disk / 4 }
        diskReserve = diskReserve ?? min(disk / 8, 256 << 20)
        documentHistorySpace = documentHistorySpace ?? (disk == .max ? nil : disk / 10)
        auditLogSizeMax = auditLogSizeMax ?? max(1 << 20, min(disk / 64, 1 << 30))
        commitLogSegmentSize = commitLogSegmentSize ?? (disk < 512 << 20 ? max(1 << 20, disk / 32) : 32 << 20)
    }

    /// How many of the CPUs to use.
    func usableProcessors(of count: Int) -> Int { min(count, MemoryShares(memory: memory).shardCountMax) }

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
