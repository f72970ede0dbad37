// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Model

/// Where a file came from.
package enum SSTableOrigin: UInt8, Sendable, CaseIterable {
    case flush = 0
    case compaction = 1
    case bulkLoad = 2
    case streaming = 3

    package var name: String {
        switch self {
        case .flush: "flush"
        case .compaction: "compaction"
        case .bulkLoad: "bulk load"
        case .streaming: "streaming"
        }
    }
}

/// What an SSTable says of its content: for choosing what to read and to compact, and for people.
///
/// `SSTableStatistics+Coding.swift` writes and reads it.
package struct SSTableStatistics: Sendable, Equatable {
    // MARK: Counts

    /// Partitions, entries of all kinds, and among them rows (fragments) and static rows.
    package var partitionCount = 0
    package var entryCount = 0
    package var rowCount = 0
    package var staticRowCount = 0
    /// Cells of all kinds, tombstones included.
    package var cellCount = 0
    /// Cells and livenesses that have a TTL.
    package var expiringCellCount = 0
    package var expiringRowCount = 0
    package var cellTombstoneCount = 0
    package var collectionDeletionCount = 0
    package var rowDeletionCount = 0
    /// Bounds of range deletions; a range deletion has at least two.
    package var rangeMarkerCount = 0
    package var partitionDeletionCount = 0
    /// Values and livenesses without TTL: what never goes away by itself.
    package var permanentCount = 0
    /// Cells by column id, only those above 0.
    package var columnCellCounts: [UInt32: Int] = [:]

    /// Between what the values of regular columns lie, of all whose type has an order that is kept but for `coarseRanges`; nil
    /// in files of before this was recorded, or without a schema.
    package var columnRanges: ColumnRanges?
    /// The same, of columns that have none by index block, since those would take too much memory.
    package var coarseRanges = ColumnRanges()

    // MARK: Times

    /// Write timestamps, in microseconds since 1970; min above max without any.
    package var minTimestamp = Int64.max
    package var maxTimestamp = Int64.min
    /// The smallest timestamp of a strict row's liveness, which may be a sum of timestamps (`ViewProjection`); nil without any,
    /// and in files of before this was recorded.
    package var minLiveness: Int64?
    /// When deletions were made and TTLs end, in seconds since 1970; min above max without any.
    package var minLocalTime = Int64.max
    package var maxLocalTime = Int64.min
    /// TTLs in seconds; 0 without any.
    package var minTTL: UInt32 = 0
    package var maxTTL: UInt32 = 0

    // MARK: Keys

    /// The first and the last key; empty without entries.
    package var firstKey: [UInt8] = []
    package var lastKey: [UInt8] = []
    /// Where its keys lie among interleaved shards; nil if no such shard has written it.
    package var stripe: TokenStripe?
    /// The least and the greatest of the keys' parts after the kind byte, among rows and range-deletion
    /// markers (static rows and partition deletions concern all clusterings); empty without any.
    package var minClustering: [UInt8] = []
    package var maxClustering: [UInt8] = []

    // MARK: Partitions

    /// Partitions by size: bucket i counts those with 2^(i-1) < size <= 2^i; bucket 0 has sizes 0 and 1.
    package var partitionRowHistogram = SizeHistogram()
    package var partitionBytesHistogram = SizeHistogram()
    /// The partitions with the most bytes, the largest first.
    package var largestPartitions: [PartitionSize] = []
    /// Only in files of `system.paxos`, from version 1.4 on.
    package var paxos: PaxosSummary?

    // MARK: The file

    /// Bytes of keys and values, and of the region's blocks as they are stored.
    package var rawCount = 0
    package var regionCount = 0
    package var dataBlockCount = 0
    package var indexBlockCount = 0
    /// Where deletions lie; nil without any, and in files of before this was recorded.
    package var deadEntries: DeadEntries?
    /// Data blocks with at least as many deletions as values, which rows may have among their cells; 0 also in files of
    /// before this was recorded.
    package var tombstoneBlockCount = 0
    /// The sum of the data blocks before and after compression.
    package var uncompressedCount = 0
    package var storedCount = 0
    package var codec = Codec.lz4
    package var columns: ColumnStatistics = ColumnStatistics()
    package var blockCount = 16_384
    /// How many bytes of blocks the file's dictionary was trained from; 0 without one.
    package var dictionarySampleCount = 0
    package var filterFalsePositiveChance = 0.01
    /// 0 without a filter.
    package var filterProbeCount = 0
    package var origin = SSTableOrigin.flush
    /// The level for which it was written, as the file states it; see `isOfLastLevel`.
    package var level = 0
    /// Whether it was written for the last level, whatever number that has. It states 0 then, which is else that of flushed files.
    package var isOfLastLevel: Bool { level == 0 && origin != .flush }
    /// Microseconds since 1970.
    package var createdAt: Int64 = 0
    package var createdBy = ""
    /// The `createdBy` of a file that may lack rows of the one that it replaces.
    package static let salvageTool: String = "tholos sstable salvage"
    /// The number that the writer named the file by.
    package var identity: UInt64 = 0
    /// What is said of its table, not of the file: how much of what was last merged into the largest level had replaced something
    /// there, in percent. Nil if that wasn't known.
    package var replacedPercentage: Int?
    /// The range of all keys of a collection's file, tombstones included; nil in other files, and before version 1.9.
    package var ids: IDRange?
    /// About how many thousandths of its bytes were deletions, or had an older version in another file; nil if not measured.
    ///
    /// It comes from a sample, so it may steer compaction and nothing else.
    package var replacingShare: Int?

    package init() {}

    /// All deletions: of cells, collections, rows, ranges (markers) and partitions.
    package var tombstoneCount: Int {
        cellTombstoneCount + collectionDeletionCount + rowDeletionCount + rangeMarkerCount
            + partitionDeletionCount
    }

    /// The mean size of a decompressed data block, in bytes; at least 1.
    var meanBlockSize: Int { max(1, rawCount / max(1, dataBlockCount)) }

    /// About the size of the largest one: a large row is a block of its own.
    var largestBlockSize: Int { largestPartitions.reduce(meanBlockSize) { max($0, $1.byteCount / max(1, $1.rowCount)) } }

    /// Data blocks that are mostly deletions, by entries or by what is in them.
    package var deletedBlockCount: Int { max(deadEntries?.blockCount ?? 0, tombstoneBlockCount) }

    /// The part of the values and livenesses that have a TTL, from 0 to 1.
    package var expiringShare: Double {
        let expiring = expiringCellCount + expiringRowCount
        return Double(expiring) / Double(max(1, expiring + permanentCount))
    }

    /// About the bytes that the largest partition takes in the file.
    var largestPartitionSize: Int {
        let share = Double(largestPartitions.first?.byteCount ?? 0) / Double(max(1, rawCount))
        return Int(min(1, share) * Double(storedCount))
    }

    package var hasPartitionDeletions: Bool { partitionDeletionCount > 0 }

    /// The tokens of the first and last partition; nil without entries.
    package var tokens: TokenRange? {
        guard firstKey.count >= 8, lastKey.count >= 8 else { return nil }
        return TokenRange(
            firstKey.withView { Key.token(of: $0) },
            lastKey.withView { Key.token(of: $0) }
        )
    }

    /// Stored size over uncompressed size of the data blocks; 1 without data.
    package var compressionRatio: Double {
        uncompressedCount == 0 ? 1 : Double(storedCount) / Double(uncompressedCount)
    }
}

/// How densely the entries of a file that are nothing but deletions lie. A part of all entries would say
/// little: they hurt where they are many in a row.
package struct DeadEntries: Sendable, Equatable {
    /// Data blocks of which at least half of the entries are nothing but deletions.
    package var blockCount = 0
    /// The most such entries in a row, over all blocks.
    package var runMax = 0
}

/// The size of one partition.
package struct PartitionSize: Sendable, Equatable {
    /// The partition part of its keys.
    package let partition: [UInt8]
    /// Bytes of its keys and values.
    package let byteCount: Int
    package let rowCount: Int
}
