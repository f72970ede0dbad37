// SPDX-License-Identifier: Apache-2.0

package import Model

/// An SSTable as a compaction strategy sees it.
package struct SSTableFacts: Sendable, Equatable {
    package let number: UInt64
    /// The bytes of it that are live in the shard.
    package var size: Int
    /// About how many more those would be without the column codec.
    package var savedSize: Int = 0
    /// What strategies compare. By its size, a merge with columns would fall back into the level of its inputs.
    var weight: Int { size + savedSize }
    /// From its first to its last token in the shard.
    package var tokens: TokenRange
    /// Write timestamps, in the table's unit.
    package var minTimestamp: Int64 = 0
    package var maxTimestamp: Int64 = 0
    /// When everything in it is dead, in seconds since 1970: its last deletion or end of a TTL; nil when
    /// something in it has no end.
    package var deadAt: Int64?
    /// The oldest deletion or end of a TTL in it, in seconds since 1970; nil without any.
    package var oldestDeletion: Int64?
    /// The latest of them.
    package var latestDeletion: Int64 = 0
    /// The part of its values that have a TTL, from 0 to 1.
    package var expiringShare = 0.0
    /// When it was written, in seconds since 1970.
    package var createdAt: Int64 = 0
    /// Whether a flush wrote it.
    package var isFlushed = false
    /// Whether another node wrote it for this one.
    package var isStreamed: Bool = false
    var repairKind: RepairMarks.Kind = .unproven
    /// How many rows and partitions it has anything of, and how many of them it deletes.
    package var rowCount = 0
    package var partitionCount = 0
    package var deletedRowCount = 0
    package var deletedPartitionCount = 0
    /// About how many of its bytes are of one partition, the largest.
    package var largestPartition = 0
    /// Data blocks, and those that are mostly deletions.
    package var blockCount = 1
    package var deadBlockCount = 0
    /// Whether none may have it now: one is reading it, it is damaged, or one with it has just failed.
    package var isBusy = false
    /// About what part of it deletes or replaces something in older files, from 0 to 1; nil if that is not known.
    package var replacingShare: Double?

    /// About what part of its data blocks is mostly deletions of before `time`, from 0 to 1. None of them is later than the
    /// file, however long its TTLs are.
    func deadShare(before time: Int64) -> Double {
        let latest = min(latestDeletion, createdAt)
        return Double(deadBlockCount) / Double(max(1, blockCount)) * part(before: time, latest: latest)
    }

    /// About what part of its values has ended before `time`, from 0 to 1.
    func endedShare(before time: Int64) -> Double { expiringShare * part(before: time, latest: latestDeletion) }

    /// The part of its deletions or ends of TTLs that come before `time`: as if they came evenly between the first and
    /// `latest`.
    private func part(before time: Int64, latest: Int64) -> Double {
        guard let oldest = oldestDeletion, oldest < time else { return 0 }
        let span = max(1, Double(latest) - Double(oldest))
        return min(1, (Double(time) - Double(oldest)) / span)
    }

    /// Whether they have tokens in common.
    func overlaps(_ other: SSTableFacts) -> Bool {
        tokens.intersection(other.tokens) != nil
    }

    /// From the first to the last token of some files; nil for none.
    static func span(of files: [SSTableFacts]) -> TokenRange? {
        guard let first = files.map(\.tokens.first).min(), let last = files.map(\.tokens.last).max() else { return nil }
        return TokenRange(first, last)
    }
}

/// The files that an absence does not concern, and the time before which their tombstones may be purged.
struct UnheldFiles: Sendable {
    let numbers: Set<UInt64>
    let horizon: Int64
}

/// What a strategy is told beside the files.
package struct CompactionConditions: Sendable {
    /// The tokens of the shard.
    package var space: TokenSpace
    /// Seconds since 1970.
    package var now: Int64
    /// Before which moments deletions may be purged.
    package var graceHorizon: PurgeHorizon
    /// If set, whole SSTables expire by this one instead (`SetAsideFiles`).
    var setAsideHorizon: PurgeHorizon?
    /// The smallest write timestamp in memtables.
    package var memtableMinTimestamp: Int64 = .max
    /// The bytes of an SSTable that a flush makes; where no flushed one is there to measure.
    package var flushSize: Int
    /// What part of what was merged into the largest level was found to replace or delete something
    /// there, the last time; nil when that isn't known.
    package var replacedShare: Double?
    /// The most bytes that a compaction may have now. While everything together has more, levels are merged.
    package var sizeMax = Int.max
    /// The bytes that a slice should have even if that is more than a sixteenth of the table.
    package var sliceSizeMin: Int = 0
    var unheld: UnheldFiles?

    /// The time before which all tombstones of a file may be purged.
    func horizon(of file: SSTableFacts) -> Int64 {
        if let unheld, unheld.numbers.contains(file.number) { return unheld.horizon }
        return graceHorizon.earliest(in: file.tokens)
    }
}

/// What to compact, and why.
///
/// Files that overlap no other are in no choice: where they belong is said by their density, so that
/// nothing need be done to move one to a lower level.
package struct CompactionChoice: Sendable, Equatable {
    package enum Reason: Sendable, Equatable {
        /// Everything in the files is deleted or has ended: they are dropped unread.
        case expired
        /// A level has as many overlapping files as it may have.
        case level(Int)
        /// What lies above the largest level may replace too much of it.
        case replaced
        /// A time window that is over has more than one file.
        case window(Int64)
        /// Much of the file is deletions that may be purged.
        case tombstones
        /// Somebody asked for it.
        case request
        /// The file lacks postings of an index.
        case index

        /// The level of what comes out, at least; nil for the lowest there is.
        var outputLevel: Int? {
            guard case .level(let level) = self else { return nil }
            return level + 1
        }
    }

    package let reason: Reason
    /// The files' numbers, in ascending order.
    package let inputs: [UInt64]
    /// In how many slices of the shard's tokens the output is written, each a file of its own.
    package let sliceCount: Int
    /// With `.replaced`, the bytes of the largest level that the other inputs may replace.
    package let upperSize: Int

    package init(reason: Reason, inputs: [UInt64], sliceCount: Int, upperSize: Int = 0) {
        self.reason = reason
        self.inputs = inputs.sorted()
        self.sliceCount = sliceCount
        self.upperSize = upperSize
    }

    /// Its inputs, of some files. There may be thousands of both.
    func inputs(among files: [SSTableFacts]) -> [SSTableFacts] {
        let numbers = Set(inputs)
        return files.filter { numbers.contains($0.number) }
    }
}
