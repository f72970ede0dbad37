// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// The search for a key: by halves among the restart points, and then by lengths alone, without keys put together.
extension BlockCursor {
    /// Moves to the first entry whose key is not below `target`; false when there is none.
    func seek(atOrAfter target: ByteView) -> Bool {
        guard let restart = self.restart(atOrBefore: target) else { return false }
        guard restartCount > 0, jump(to: max(restart, 0)) else { return leave() }
        let matched = key.commonPrefixCount(target)
        guard isBelow(key, target, from: matched) else { return true }
        // The way to the entry, or the most of it.
        for line in 1...6 { prefetch(base + entryOffset + 64 * line) }
        var walk = Walk(matched: matched, keyCount: keyCount, offset: nextOffset)
        while let lengths = advance(&walk, to: target) {
            guard lengths.isBelow else { return enter(lengths.entry, at: walk.offset, target) }
            walk.offset = lengths.entry.end
        }
        return isMalformed ? false : leave()
    }

    /// Moves to the last entry whose key is not above `target`; false when there is none.
    func seek(atOrBefore target: ByteView) -> Bool {
        guard let restart = self.restart(atOrBefore: target) else { return false }
        guard restart >= 0 else { return leave() }
        guard jump(to: restart) else { return false }
        let end = restart + 1 < restartCount ? restartOffset(restart + 1) : entriesEnd
        let matched = key.commonPrefixCount(target)
        // How far to go is found without putting keys together; then the way is gone.
        var last = entryOffset
        var walk = Walk(matched: matched, keyCount: keyCount, offset: nextOffset)
        while walk.offset < end, let lengths = advance(&walk, to: target) {
            guard lengths.isBelow || lengths.isEqual else { break }
            last = walk.offset
            guard lengths.isBelow else { break }
            walk.offset = lengths.entry.end
        }
        guard !isMalformed else { return false }
        while entryOffset < last {
            guard next() else { return false }
        }
        return true
    }

    /// Moves to the restart point from which `approach` leads to `target`; false when there is none.
    func beginApproach(to target: ByteView) -> Bool {
        guard let restart = self.restart(atOrBefore: target), restart >= 0, jump(to: restart) else { return false }
        prefetch(base + nextOffset)
        return true
    }

    /// Moves one entry towards `target` and prefetches the next, so that searches in several blocks can take turns.
    ///
    /// - Returns: whether the cursor has come to `target`; nil while it is on its way.
    func approach(_ target: ByteView) -> Bool? {
        let order: Int = key.compare(target)
        guard order < 0 else {
            prefetch(base + entryOffset, lines: min((nextOffset - entryOffset) / 64 + 2, 16))
            return order == 0
        }
        guard next() else { return false }
        prefetch(base + nextOffset)
        return nil
    }

    /// Has the memory of the current entry fetched, and of some that follow.
    func fetchEntries() { prefetch(base + entryOffset, lines: BlockCursor.fetchedEntryLines) }

    /// A walk has fetched what is further ahead.
    private static let fetchedEntryLines = 5

    /// The last restart point whose key is not above `target`; -1 when there is none, nil when the block
    /// is malformed.
    private func restart(atOrBefore target: ByteView) -> Int? {
        var low = 0
        var high = restartCount
        if restartCount >= BlockCursor.guessedRestartsMin {
            guard narrow(&low, &high, to: target) else {
                _ = fail()
                return nil
            }
        }
        while low < high {
            let middle = (low + high) / 2
            if high - low > BlockCursor.guessedRestartsMin {
                // One of them is compared next.
                prefetch(base + restartOffset((low + middle) / 2))
                prefetch(base + restartOffset((middle + 1 + high) / 2))
            } else if restartCount > BlockCursor.guessedRestartsMin, high - low > 4 {
                for near in low..<high { prefetch(base + restartOffset(near)) }
            }
            guard let key = restartKey(middle) else {
                _ = fail()
                return nil
            }
            let order = key.compare(target)
            if order == 0 { return middle }
            if order < 0 { low = middle + 1 } else { high = middle }
        }
        return low - 1
    }

    /// With so many restart points a search begins where the target would be if keys were spread evenly: the keys at fewer are
    /// all fetched when the cursor turns to the block.
    private static let guessedRestartsMin = 9

    /// Narrows a search among all restart points: those before `low` are not above `target`, those from
    /// `high` on are above it. False when the block is malformed.
    ///
    /// Keys begin with tokens, which are spread evenly, so an index block's place for a key is known
    /// but for one or two restart points. Halving would wait for a line of memory with nearly each step;
    /// these are fetched together. Where the guess is wrong, growing steps lead away from it.
    private func narrow(_ low: inout Int, _ high: inout Int, to target: ByteView) -> Bool {
        // Both ends of the block are waited for at once.
        prefetch(base + restartOffset(restartCount - 1))
        guard let first = restartKey(0), let last = restartKey(restartCount - 1) else {
            return false
        }
        let shared = first.commonPrefixCount(last)
        let start = first.leadingWord(from: shared)
        let end = last.leadingWord(from: shared)
        let wanted = target.leadingWord(from: shared)
        guard start < wanted, wanted < end else { return true }
        let share = Double(wanted - start) / Double(end - start)
        var place = min(Int(share * Double(restartCount - 1)), restartCount - 1)
        for near in max(place - 2, 0)...min(place + 2, restartCount - 1) {
            prefetch(base + restartOffset(near))
        }
        var step = 1
        while place >= low, place < high {
            guard let key = restartKey(place) else { return false }
            if key.compare(target) <= 0 {
                low = place + 1
                if high < restartCount { break }
                place += step
            } else {
                high = place
                if low > 0 { break }
                place -= step
            }
            step *= 2
        }
        return true
    }

    /// Where a search by lengths alone stands: keys are not put together on the way.
    private struct Walk {
        /// How many bytes the entry before `offset`, whose key is below the target, has in common with
        /// the target.
        var matched: Int
        /// The length of that entry's key.
        var keyCount: Int
        var offset: Int
    }

    /// How the entry at a walk's offset stands to the target.
    private struct WalkStep {
        let entry: Lengths
        let isBelow: Bool
        let isEqual: Bool
    }

    /// Looks at the entry at the walk's offset; nil at the end, and when the entry is malformed.
    ///
    /// An entry that shares more with the one before it than that one with the target differs from the
    /// target at the same byte, and so is below it too. Of any other the beginning is the target's.
    @inline(__always)
    private func advance(_ walk: inout Walk, to target: ByteView) -> WalkStep? {
        guard walk.offset < entriesEnd else { return nil }
        guard let entry = readLengths(at: walk.offset), entry.shared <= walk.keyCount else {
            _ = fail()
            return nil
        }
        walk.keyCount = entry.shared + entry.unshared
        if entry.shared > walk.matched {
            return WalkStep(entry: entry, isBelow: true, isEqual: false)
        }
        let suffix = ByteView(base + entry.bodyOffset, count: entry.unshared)
        let rest = ByteView(target.base + entry.shared, count: target.count - entry.shared)
        let common = suffix.commonPrefixCount(rest)
        walk.matched = entry.shared + common
        return WalkStep(
            entry: entry,
            isBelow: isBelow(suffix, rest, from: common),
            isEqual: common == suffix.count && common == rest.count
        )
    }

    /// Whether `key` sorts before `target`, with which it has exactly `common` bytes in common.
    @inline(__always)
    private func isBelow(_ key: ByteView, _ target: ByteView, from common: Int) -> Bool {
        guard common < key.count else { return key.count < target.count }
        return common < target.count && key[common] < target[common]
    }
}
