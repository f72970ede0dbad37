// SPDX-License-Identifier: Apache-2.0

/// The figures of one shard's engine, apart from its tables.
package struct ShardMetrics: Sendable {
    /// Of active memtables and those being flushed.
    package let memtableBytes: Int
    package let cache: CacheMeasures
    package let backlog: Backlog
    package let heldWrites: Int
    package let commitLogSegments: Int
    /// The bytes of mutations appended since the start.
    package let commitLogWrittenBytes: Int
    package let commitLogFailure: String?
    /// The last failure of a flush or compaction that no success has followed.
    package let backgroundFailure: String?

    /// Call it on the shard's executor.
    package init(_ store: ShardStore) {
        memtableBytes = store.unflushedBytes
        cache = CacheMeasures(store.blocks)
        backlog = store.backlog
        heldWrites = store.heldWriteCount
        commitLogSegments = store.log?.segmentCount ?? 0
        commitLogWrittenBytes = store.loggedBytes
        commitLogFailure = store.logFault()
        backgroundFailure = store.lastBackgroundError.map { "\($0)" }
    }
}

/// The figures of one table in one shard, or in several together.
package struct TableMetrics: Sendable {
    package private(set) var data: TableMeasures = TableMeasures()
    /// Local reads and writes since the start.
    package private(set) var reads: Int = 0
    package private(set) var writes: Int = 0
    /// How far its compactions are behind, as in `Backlog`; the worst of the shards.
    package private(set) var compactionBacklog: Double = 0
    /// Whether an operator has disabled its automatic compactions.
    package private(set) var isCompactionDisabled: Bool = false
    /// An estimate of the bytes that are past their grace period, and kept for a replica that was down.
    package private(set) var heldTombstoneBytes: Int = 0

    package init() {}

    /// Call it on the shard's executor.
    package init(_ table: TableStore, in store: ShardStore) {
        data = store.measures(table)
        (reads, writes) = (table.latencies.readCount, table.latencies.partitionWrites)
        compactionBacklog = max(table.backlog.files, table.backlog.replaced)
        isCompactionDisabled = table.isCompactionOff
        heldTombstoneBytes = table.heldTombstoneBytes(now: store.environment.clock.secondsSinceEpoch())
    }

    /// Adds the figures of another shard.
    package mutating func add(_ other: TableMetrics) {
        data.add(other.data)
        reads += other.reads
        writes += other.writes
        heldTombstoneBytes += other.heldTombstoneBytes
        compactionBacklog = max(compactionBacklog, other.compactionBacklog)
        isCompactionDisabled = isCompactionDisabled || other.isCompactionDisabled
    }
}

extension ShardStore {
    /// Why the commit log makes no write durable; nil if it works.
    ///
    /// - Parameter patience: after so many nanoseconds, a write to the disk counts as hanging.
    package func logFault(patience: UInt64 = 10_000_000_000) -> String? {
        if let failure = log?.failed { return "\(failure)" }
        guard let duration = log?.writeDuration, duration > patience else { return nil }
        return "a write has waited \(duration / 1_000_000_000) s for the disk"
    }

    /// For how many nanoseconds the commit log's current write has waited for the disk.
    package var logDelay: UInt64 { log?.writeDuration ?? 0 }

    /// Notes that the process has not run for some nanoseconds, which say nothing about its disk.
    package func discount(pause: UInt64) { log?.discount(pause: pause) }

    /// Why writes are refused because flushes fail on a disk that is not full; nil if they are not.
    package var flushFault: String? {
        guard !hasRoom, !isDiskFull, let cause = lastBackgroundError, tables.values.contains(where: { $0.flushFailures > 1 }) else {
            return nil
        }
        return WriteError.flushFailing(cause).description
    }
}
