// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// A key range of one partition in which a read has found no live row, such as that before the head of a queue.
///
/// Later reads that need no tombstones begin behind it. Unlike a `TombstoneSegment`, it has no digest, and so outlasts deletions.
struct DeadRange {
    /// A shorter range is not worth keeping, in units of `ReadCost.work`.
    static let workMin: Int = 32

    var lower: [UInt8]
    var upper: [UInt8]
    /// The direction of the read.
    let isReversed: Bool
    /// An earlier read may find rows that had expired by then, in seconds since 1970.
    var since: Int64

    /// Moves the start of a read behind the range, if it is within it. The bounds are equal if nothing is left.
    func skip(_ start: inout [UInt8], _ end: inout [UInt8], isReversed: Bool, now: Int64) {
        guard now >= since else { return }
        if isReversed {
            if lower.sortsBefore(end), !upper.sortsBefore(end) { end = lower.sortsBefore(start) ? start : lower }
        } else if start.sortsBefore(upper), !start.sortsBefore(lower) {
            start = end.sortsBefore(upper) ? end : upper
        }
    }

    /// Includes another range, if the two touch.
    mutating func join(_ other: DeadRange) {
        guard !upper.sortsBefore(other.lower), !other.upper.sortsBefore(lower) else { return }
        if other.lower.sortsBefore(lower) { lower = other.lower }
        if upper.sortsBefore(other.upper) { upper = other.upper }
        since = max(since, other.since)
    }

    /// Ends the range before a row that may be live now.
    mutating func exclude(_ key: ByteView) {
        guard upper.withView({ key.compare($0) < 0 }), lower.withView({ key.compare($0) >= 0 }) else { return }
        if isReversed { lower = key.array + [0] } else { upper = key.array }
    }
}

extension TableStore {
    /// Whether a partition is known to begin with many deleted rows. Only a cursor that begins behind the static row skips them.
    package func beginsWithDeadRange(_ partition: ArraySlice<UInt8>) -> Bool {
        guard !tombstoneRuns.isEmpty else { return false }
        let firstRow: [UInt8] = partition + [Key.clustered]
        return tombstoneRuns.deadRange(near: firstRow)?.lower == firstRow
    }
}

extension MergeCursor {
    /// Caches what the first `next` has passed, if that was much.
    func noteDeadRange(in table: TableStore, hasRow: Bool) {
        guard cost.work >= DeadRange.workMin, let now else { return }
        var range = DeadRange(lower: lower, upper: upper, isReversed: isReversed, since: now)
        // The static row may be live.
        let firstRow: [UInt8] = lower.withView { Key.partition(of: $0).array } + [Key.clustered]
        if lower.sortsBefore(firstRow) { range.lower = firstRow }
        if hasRow {
            range.exclude(key)
        } else if let resumeKey {
            if isReversed { range.lower = resumeKey } else { range.upper = resumeKey + [0] }
        }
        guard range.lower.sortsBefore(range.upper) else { return }
        table.tombstoneRuns.insert(range)
        table.blocks.tombstoneRunLimit.noteGrowth(of: table)
    }
}
