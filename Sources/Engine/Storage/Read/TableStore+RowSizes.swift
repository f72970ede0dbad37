// SPDX-License-Identifier: Apache-2.0

/// Estimates of a table's row sizes, which need no read. They suit tables with one row in each partition.
extension TableStore {
    /// About the bytes of the largest row.
    package var largestRowSize: Int {
        var size: Int = active?.largestWriteSize ?? 0
        for memtable in flushing { size = max(size, memtable.largestWriteSize) }
        for sstable in sstables { size = max(size, sstable.reader.statistics.largestPartitions.first?.byteCount ?? 0) }
        return size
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
}
