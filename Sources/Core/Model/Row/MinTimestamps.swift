// SPDX-License-Identifier: Apache-2.0

package import Bytes

/// The smallest write timestamps of some rows and deletions: a deletion that is older than them hides none of these.
package struct MinTimestamps: Equatable, Sendable {
    /// Of everything.
    package private(set) var write: Int64
    /// Of the livenesses of strict rows alone. Those may be sums of timestamps, and are compared with nothing else.
    package private(set) var liveness: Int64

    package init(write: Int64, liveness: Int64) {
        self.write = write
        self.liveness = liveness
    }

    /// Written out as that of `UUID`, and for the same reason.
    package static func == (a: MinTimestamps, b: MinTimestamps) -> Bool { a.write == b.write && a.liveness == b.liveness }

    /// Those of nothing at all.
    package static var max: MinTimestamps { MinTimestamps(write: .max, liveness: .max) }
    /// Those of what may have anything.
    package static var min: MinTimestamps { MinTimestamps(write: .min, liveness: .min) }

    /// Those of what has these and what has `other`, taken together.
    package func lowered(to other: MinTimestamps) -> MinTimestamps {
        MinTimestamps(write: Swift.min(write, other.write), liveness: Swift.min(liveness, other.liveness))
    }

    /// Takes note of a write.
    package mutating func note(_ timestamp: Int64) { write = Swift.min(write, timestamp) }

    /// Takes note of all that the value of an entry has that is a row or the deletion of a partition.
    ///
    /// - Returns: the entry's latest timestamp.
    @discardableResult
    package mutating func note(allOf value: ByteView) throws(MalformedBytes) -> Int64 {
        var deletions = DeletionTimes()
        return try note(allOf: value, deletions: &deletions)
    }

    /// The same, and adds its tombstones and expiring values to `deletions` in the same pass.
    @inline(__always)
    package mutating func note(allOf value: ByteView, deletions: inout DeletionTimes) throws(MalformedBytes) -> Int64 {
        var latest = Int64.min
        func add(_ timestamp: Int64) {
            note(timestamp)
            latest = Swift.max(latest, timestamp)
        }
        if value[0] & EntryHeader.partitionDeletion != 0 {
            let deletion = try EntryHeader.readPartitionDeletion(value)
            add(deletion.timestamp)
            deletions.note(deletion)
            return latest
        }
        var fragment = try RowFragment(value)
        if let own = fragment.liveness {
            add(own.timestamp)
            deletions.note(own)
            if fragment.isStrict { liveness = Swift.min(liveness, own.timestamp) }
        }
        if let deletion = fragment.deletion {
            add(deletion.timestamp)
            deletions.note(deletion)
        }
        if fragment.skipPlainCells() { add(fragment.base) }
        while let cell = try fragment.nextCell() {
            add(cell.timestamp)
            deletions.note(cell)
        }
        return latest
    }
}

extension EntryHeader {
    /// The latest timestamp in any entry of a table or of a mutation.
    package static func latestTimestamp(key: ByteView, value: ByteView) throws(MalformedBytes) -> Int64 {
        if value[0] == RangeDeletion.header { return try RangeDeletion(start: key, value: value).deletion.timestamp }
        if value[0] & marker != 0 {
            let bound = try RangeMarker(value)
            return max(bound.before?.timestamp ?? .min, bound.after?.timestamp ?? .min)
        }
        var earliest = MinTimestamps.max
        return try earliest.note(allOf: value)
    }
}
