// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// Estimates of a table's row sizes, which need no read. They suit tables with one row in each partition.
extension TableStore {
    /// About the bytes of the largest row.
    package var largestRowSize: Int {
        var size: Int = active?.largestWriteSize ?? 0
        for memtable in flushing { size = max(size, memtable.largestWriteSize) }
        for sstable in sstables { size = max(size, sstable.reader.statistics.largestPartitions.first?.byteCount ?? 0) }
        return size
    }

    /// False if every row surely has fewer bytes. It holds for tables whose writes replace whole rows.
    package func mayHaveRows(from size: Int) -> Bool {
        largestRowSize >= size || !unreadable.isEmpty || !withheld.isEmpty
            || sstables.contains { $0.reader.statistics.largestPartitions.isEmpty }
    }

    /// About the mean bytes of a row.
    package var meanRowSize: Int {
        var (size, count): (Int, Int) = (active?.byteCount ?? 0, active?.rows.count ?? 0)
        for memtable in flushing { (size, count) = (size + memtable.byteCount, count + memtable.rows.count) }
        for sstable in sstables {
            (size, count) = (size + sstable.reader.statistics.rawCount, count + sstable.reader.statistics.entryCount)
        }
        // Memtables count replaced values too.
        return min(size / max(count, 1), largestRowSize)
    }

    /// About the mean bytes of a row on disk, with its postings.
    var meanStoredRowSize: Int {
        sstables.reduce(0) { $0 + $1.reader.count } / sstables.reduce(1) { $0 + $1.reader.statistics.entryCount }
    }

    /// Whether the SSTables are larger than the block cache, so that a read by key is likely to decompress a block.
    var exceedsCache: Bool { sstables.reduce(0) { $0 + $1.reader.statistics.rawCount } > blocks.cache.capacity }
}

extension Memtable {
    /// Judged by the first rows, which are a fair sample since partitions are in the order of their hashes.
    var roughPartitionCount: Int {
        var rowCount: Int = 0
        var partitionCount: Int = 0
        var lastToken: UInt64?
        var position: OrderedMap.Position = rows.first
        while position.isValid, rowCount < 1024 {
            let token: UInt64 = rows.key(position).leadingWord()
            if token != lastToken { partitionCount += 1 }
            lastToken = token
            rowCount += 1
            position = rows.next(position)
        }
        return partitionCount * rows.count / max(rowCount, 1)
    }
}
