// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

// What a scan with conditions on regular columns passes over: docs/internals/storage.md says why that
// is right.

extension SSTableReader {
    /// The first key, not below `key`, from which on the file may have a cell that meets `bounds`; nil
    /// when there is none. What the file doesn't say counts as a cell that does.
    func firstCandidate(_ bounds: ColumnBounds, from key: [UInt8]) -> [UInt8]? {
        guard mayMeet(bounds), !statistics.lastKey.lexicographicallyPrecedes(key) else { return nil }
        // The index says neither where the first block begins nor where the last one ends.
        let key = key.lexicographicallyPrecedes(statistics.firstKey) ? statistics.firstKey : key
        guard let sets = rangeSets, statistics.columnRanges?.columns[bounds.column] != nil else {
            return key
        }
        let top = BlockCursor()
        var reader = ByteReader(sets.view)
        guard top.attach(topIndex), top.seekToFirst() else { return key }
        repeat {
            guard let set = try? reader.readLengthPrefixed() else { return key }
            // The keys below the next index block's are of this one.
            let end = top.keyOfNext()
            if let end, !key.lexicographicallyPrecedes(end) { continue }
            guard let ranges = try? ColumnRanges(set) else { return key }
            if ranges.columns[bounds.column]?.meets(bounds) ?? false {
                return key.withView { top.key.compare($0) > 0 } ? top.key.array : key
            }
        } while top.next()
        return top.isMalformed ? key : nil
    }

    /// The end, not above `upper`, of the keys from `lower` on among which the file may have cells that meet `bounds`; nil when
    /// there are none. What the file doesn't say counts as a cell that does.
    func lastCandidateEnd(_ bounds: ColumnBounds, lower: [UInt8], upper: [UInt8]) -> [UInt8]? {
        guard mayMeet(bounds), statistics.firstKey.lexicographicallyPrecedes(upper),
            !statistics.lastKey.lexicographicallyPrecedes(lower)
        else { return nil }
        let upper = statistics.lastKey.lexicographicallyPrecedes(upper) ? statistics.lastKey + [0] : upper
        guard let sets = rangeSets, statistics.columnRanges?.columns[bounds.column] != nil else {
            return upper
        }
        let top = BlockCursor()
        var reader = ByteReader(sets.view)
        guard top.attach(topIndex), top.seekToFirst() else { return upper }
        // The index blocks that have keys within the bounds, and where each ends: below the next one's first key.
        var parts: [(set: ByteView, end: [UInt8])] = []
        repeat {
            let key = top.key.array
            guard key.lexicographicallyPrecedes(upper) else { break }
            if let last = parts.indices.last {
                if lower.lexicographicallyPrecedes(key) { parts[last].end = key } else { parts.removeLast() }
            }
            guard let set = try? reader.readLengthPrefixed() else { return upper }
            parts.append((set: set, end: upper))
        } while top.next()
        guard !top.isMalformed else { return upper }
        for part in parts.reversed() {
            guard let ranges = try? ColumnRanges(part.set) else { return part.end }
            if ranges.columns[bounds.column]?.meets(bounds) ?? false { return part.end }
        }
        return nil
    }

    /// Whether the file as a whole may have a cell that meets `bounds`.
    private func mayMeet(_ bounds: ColumnBounds) -> Bool {
        // Cells are counted by column for ids below this.
        if bounds.column < 4096, statistics.columnCellCounts[bounds.column] == nil { return false }
        let range = statistics.columnRanges?.columns[bounds.column] ?? statistics.coarseRanges.columns[bounds.column]
        return range?.meets(bounds) ?? true
    }
}

extension TableStore {
    /// What is left of the keys in [lower, upper) without those at which a read would begin and no row meets all
    /// `conditions`; nil when nothing is.
    func candidates(
        _ conditions: [ColumnBounds],
        lower: [UInt8],
        upper: [UInt8],
        isReversed: Bool,
        _ readers: [SSTableReader]
    ) -> (lower: [UInt8], upper: [UInt8])? {
        if isReversed {
            let end = narrow(upper, by: conditions) { lastCandidateEnd($0, lower: lower, upper: $1, readers) }
            return end.map { (lower: lower, upper: $0) }
        }
        let start = narrow(lower, by: conditions) { firstCandidate($0, from: $1, readers) }
        return start.map { (lower: $0, upper: upper) }
    }

    /// Moves a bound to where `next` has it for each condition, until that changes nothing for any; nil when one has no rows.
    private func narrow(
        _ bound: [UInt8],
        by conditions: [ColumnBounds],
        _ next: (ColumnBounds, [UInt8]) -> [UInt8]?
    ) -> [UInt8]? {
        var bound = bound
        var isSettled = false
        while !isSettled {
            isSettled = true
            for condition in conditions {
                guard let moved = next(condition, bound) else { return nil }
                guard moved != bound else { continue }
                bound = moved
                isSettled = false
            }
        }
        return bound
    }

    /// The end, not above `upper`, of the keys from `lower` on among which there may be rows that meet a condition; nil when
    /// there are none.
    private func lastCandidateEnd(
        _ condition: ColumnBounds,
        lower: [UInt8],
        upper: [UInt8],
        _ readers: [SSTableReader]
    ) -> [UInt8]? {
        var farthest: [UInt8]?
        func consider(_ end: [UInt8]) {
            if farthest.map({ $0.lexicographicallyPrecedes(end) }) ?? true { farthest = end }
        }
        for memtable in memtables {
            // Of a memtable only its keys are known.
            let cursor = MemtableCursor(memtable)
            upper.withView { cursor.seek(before: $0) }
            guard cursor.isValid, lower.withView({ cursor.key.compare($0) >= 0 }) else { continue }
            consider(cursor.key.array + [0])
        }
        for reader in readers {
            guard let end = reader.lastCandidateEnd(condition, lower: lower, upper: upper) else { continue }
            consider(end)
        }
        return farthest
    }

    /// The first key, not below `key`, at which there may be a row that meets a condition; nil when there is none above.
    private func firstCandidate(
        _ condition: ColumnBounds,
        from key: [UInt8],
        _ readers: [SSTableReader]
    ) -> [UInt8]? {
        var nearest: [UInt8]?
        func consider(_ candidate: [UInt8]) {
            if nearest.map({ candidate.lexicographicallyPrecedes($0) }) ?? true {
                nearest = candidate
            }
        }
        for memtable in memtables {
            // Of a memtable only its keys are known.
            let cursor = MemtableCursor(memtable)
            key.withView { cursor.seek(atOrAfter: $0) }
            if cursor.isValid { consider(cursor.key.array) }
        }
        for reader in readers {
            guard let found = reader.firstCandidate(condition, from: key) else { continue }
            consider(found)
        }
        guard let found = nearest, !schema.statics.isEmpty else { return nearest }
        // A row is shown with its partition's static columns: the partition is read from its beginning.
        let partition = found.withView { Key.partition(of: $0).array }
        return key.lexicographicallyPrecedes(partition) ? partition : key
    }
}
