// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// Where a memtable has many deleted rows one behind the other, as a queue has before its head.
///
/// A read that has walked through such a run notes it, and the next ones go on behind it, or where another source has something:
/// of that nothing is said here. Only the shard does that: whoever flushes the memtable meanwhile doesn't look here.
struct DeletedRuns {
    /// All rows of one token from one to another, of which nothing is live.
    private struct Run {
        /// Entries of the map: they and their keys stay where they are.
        var first: UInt32
        var last: UInt32
        /// From when on that holds, in seconds since 1970: some may have had a TTL.
        var since: Int64
    }

    /// One for each of some tokens. No memory is taken until there is one.
    private var runs: [Run?] = []

    private static let slotCount = 64
    /// From how many rows on a run is noted.
    private static let countMin = 16

    /// Whether none is noted.
    var isEmpty: Bool { runs.isEmpty }

    private static func slot(of key: ByteView) -> Int { Int(truncatingIfNeeded: key.leadingWord()) & (slotCount - 1) }

    private static func contains(_ run: Run, _ key: ByteView, _ rows: OrderedMap) -> Bool {
        key.compare(rows.key(ofEntry: run.last)) <= 0 && key.compare(rows.key(ofEntry: run.first)) >= 0
    }

    /// The last row of the run that a row is in; none if nothing is known of it that holds at `now`.
    func last(from row: OrderedMap.Position, at now: Int64, in rows: OrderedMap) -> OrderedMap.Position {
        guard !runs.isEmpty else { return .none }
        let key = rows.key(row)
        guard let run = runs[DeletedRuns.slot(of: key)], run.since <= now, DeletedRuns.contains(run, key, rows) else {
            return .none
        }
        return rows.find(rows.key(ofEntry: run.last))
    }

    /// Notes that of all rows from one to another nothing is live at `now`.
    ///
    /// - Parameter count: how many of them weren't known yet.
    mutating func note(
        from first: OrderedMap.Position,
        to last: OrderedMap.Position,
        count: Int,
        at now: Int64,
        in rows: OrderedMap
    ) {
        let key = rows.key(first)
        let slot = DeletedRuns.slot(of: key)
        // A run of two tokens would be missed by a write between them, whose slot is another.
        if !runs.isEmpty, let run = runs[slot], rows.key(ofEntry: run.last).leadingWord() == key.leadingWord() {
            // A read that was interrupted goes on directly behind what it has noted.
            let before = rows.previous(first)
            if DeletedRuns.contains(run, key, rows) || before.isValid && rows.entry(before) == run.last {
                runs[slot] = Run(first: run.first, last: rows.entry(last), since: max(run.since, now))
                return
            }
        }
        guard count >= DeletedRuns.countMin else { return }
        if runs.isEmpty { runs = Array(repeating: nil, count: DeletedRuns.slotCount) }
        runs[slot] = Run(first: rows.entry(first), last: rows.entry(last), since: now)
    }

    /// Takes note of a write after which something of a row may be live: a run that it was in ends before it.
    mutating func end(before key: ByteView, in rows: OrderedMap) {
        let slot = DeletedRuns.slot(of: key)
        guard !runs.isEmpty, let run = runs[slot], DeletedRuns.contains(run, key, rows) else { return }
        guard key.compare(rows.key(ofEntry: run.first)) > 0 else {
            runs[slot] = nil
            return
        }
        runs[slot]?.last = rows.entry(rows.lastBefore(key))
    }
}
