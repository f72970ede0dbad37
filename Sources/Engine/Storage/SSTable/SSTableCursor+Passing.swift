// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// Which entries a read needn't see.
enum PassRule {
    /// All in blocks where nothing is later than a timestamp: a deletion of another source hides them.
    case writtenBy(Int64)
    /// Deleted rows, and blocks with nothing but deletions: there is nothing that they could hide. With `partitions`, also
    /// blocks with deletions of partitions: who asks for that looks up the one that still matters
    /// (`SSTableCursor.hasPassedPartitions`). What has expired by `now`, in seconds since 1970, counts as deleted; nil for
    /// nothing.
    case deleted(partitions: Bool, now: Int64?)

    /// Whether no entry of a block has to be seen.
    func passes(_ block: IndexEntry) -> Bool {
        switch self {
        case .writtenBy(let timestamp):
            !block.hasPartitionDeletions && !block.hasMarkers && block.maxTimestamp <= timestamp
        case .deleted(let partitions, let now):
            block.isOver(at: now ?? .min) && (partitions || !block.hasPartitionDeletions)
        }
    }

    /// Whether a row in any other block needn't be seen.
    func passes(row value: ByteView) -> Bool {
        guard case .deleted(_, let now) = self else { return false }
        return SSTableCursor.isDeletedRow(value, at: now)
    }
}

extension SSTableCursor {
    /// How many entries of a block that is passed as a whole are looked at before a search for what comes behind it: that costs as
    /// much, and the next entry of another source is often near.
    private static let walkedMax = 8

    /// Moves to the next entry that the rule doesn't pass over, or to the first entry of a block that
    /// isn't passed as a whole: such blocks aren't read.
    ///
    /// Only entries below `limit` are passed, which lies behind the current one. What is open at the new place is in `openDeletion`
    /// as always, also when markers were passed.
    ///
    /// - Returns: how many entries were passed one by one.
    func next(passing rule: PassRule, below limit: ByteView?) throws(StorageError) -> Int {
        invariant(isValid, "next of a cursor that stands nowhere")
        let start = place
        // Deletions of partitions are passed with their blocks only.
        let passesAll = rule.passes(block) && !block.hasPartitionDeletions
        var passed = 0
        while !passesAll || passed < SSTableCursor.walkedMax {
            try leaveMarker()
            guard data.next() else {
                isValid = false
                try checkData()
                guard try advanceIndex() else { return passed }
                break
            }
            if let limit, data.key.compare(limit) >= 0 { return passed }
            guard passesAll || rule.passes(row: data.value) else { return passed }
            // A marker that is passed still says what is open behind it.
            passed += 1
        }
        if try passBlocks(rule, to: limit, isReversed: false) {
            try enterFirstOfBlock()
        } else if let limit, reader.statistics.lastKey.withView({ $0.compare(limit) >= 0 }) {
            try seek(atOrAfter: limit)
            try checkProgress(from: start)
        }
        return passed
    }

    /// As `next(passing:below:)`, backward: only entries above `limit` are passed, which lies before the current one.
    func previous(passing rule: PassRule, above limit: ByteView) throws(StorageError) -> Int {
        invariant(isValid, "previous of a cursor that stands nowhere")
        let start = place
        let passesAll = rule.passes(block)
        var passed = 0
        while !passesAll || passed < SSTableCursor.walkedMax {
            guard data.previous() else {
                isValid = false
                try checkData()
                guard try retreatIndex() else { return passed }
                break
            }
            try enterMarker()
            guard data.key.compare(limit) > 0, passesAll || rule.passes(row: data.value) else {
                return passed
            }
            passed += 1
        }
        if try passBlocks(rule, to: limit, isReversed: true) {
            try enterLastOfBlock()
        } else {
            try seek(atOrBefore: limit)
            try checkProgress(from: start, isReversed: true)
        }
        return passed
    }

    /// Moves the index, from the data block at which it stands on, to the first one that the rule doesn't pass as a whole.
    ///
    /// - Returns: false when there is none up to `limit`: then all that lies before that is passed.
    private func passBlocks(_ rule: PassRule, to limit: ByteView?, isReversed: Bool) throws(StorageError) -> Bool {
        isValid = false
        // If all that an index block lists is passed, its entries aren't looked at: it needn't even be read.
        if try !passes(topEntry(), rule), try passListed(rule, to: limit, isReversed: isReversed) { return true }
        while SSTableCursor.step(top, to: limit, isReversed: isReversed) {
            if try passes(topEntry(), rule) { continue }
            try loadIndex()
            guard isReversed ? index.seekToLast() : index.seekToFirst() else { break }
            block = try indexEntry()
            if try passListed(rule, to: limit, isReversed: isReversed) { return true }
        }
        try checkIndex()
        try end(top)
        return false
    }

    /// As `passBlocks`, among the data blocks that the index block lists.
    private func passListed(_ rule: PassRule, to limit: ByteView?, isReversed: Bool) throws(StorageError) -> Bool {
        while passes(block, rule) {
            guard SSTableCursor.step(index, to: limit, isReversed: isReversed) else {
                try checkIndex()
                return false
            }
            block = try indexEntry()
        }
        return true
    }

    /// Whether the rule passes a data block, or all that an index block lists. Takes note of it then.
    private func passes(_ block: IndexEntry, _ rule: PassRule) -> Bool {
        guard rule.passes(block) else { return false }
        blocksPassed += 1
        if block.hasPartitionDeletions { hasPassedPartitions = true }
        return true
    }

    /// Moves a cursor in an index from a block that is passed to the next one, backward to the one before. False when there is
    /// none, and when the limit is in the block that is passed: it ends where the next one begins.
    private static func step(_ cursor: BlockCursor, to limit: ByteView?, isReversed: Bool) -> Bool {
        guard let limit else { return isReversed ? cursor.previous() : cursor.next() }
        if isReversed { return cursor.key.compare(limit) > 0 && cursor.previous() }
        return cursor.next() && cursor.key.compare(limit) <= 0
    }

    /// Whether an entry is a row of which nothing is live at `now`; with nil, one of which there is nothing but its deletion.
    @inline(__always)
    static func isDeletedRow(_ value: ByteView, at now: Int64?) -> Bool {
        guard value.count > 0, !RowFragment.isLasting(value) else { return false }
        return RowFragment.isPlainDeletion(value) || isOver(value, at: now)
    }

    private static func isOver(_ value: ByteView, at now: Int64?) -> Bool {
        guard let now else {
            let isDeletion = value[0] & ~RowFragment.hasBase == RowFragment.hasDeletion
            return isDeletion && (try? RowFragment(value))?.hasNoCells == true
        }
        guard var row = try? RowFragment(value) else { return false }
        if let liveness = row.liveness, liveness.isLive(at: now) { return false }
        if row.isStrict { return true }
        do throws(MalformedBytes) {
            if row.skipPlainCells() { return false }
            while let cell = try row.nextCell() {
                if cell.isLive(at: now) { return false }
            }
            return true
        } catch {
            // Whoever reads the row says so.
            return false
        }
    }
}
