// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// The blocks of one table's indexes that later counts pass at once.
///
/// A block's count changes only if a posting is added to its range, or one of its rows is written. The first removes the block
/// at once, and the next count finds out about the second. Use it on the shard's executor only.
final class CountedBlocks {
    /// What the tables of a shard share.
    final class Pool {
        fileprivate struct Member { weak var blocks: CountedBlocks? }

        fileprivate var writes: RecentWrites
        fileprivate var members: [ObjectIdentifier: Member] = [:]
        fileprivate var usedSize: Int = 0
        private var refusedSize: Int = 0
        private let size: Int

        /// - Parameter size: in bytes.
        init(size: Int) {
            self.size = min(max(size, 64 << 10), 8 << 20)
            writes = RecentWrites(size: self.size / 16)
        }

        /// A full pool is emptied only after many refusals, so that a count that exceeds it still passes a part of its blocks.
        fileprivate func reserve(_ count: Int) -> Bool {
            if usedSize + count <= size {
                usedSize += count
                return true
            }
            refusedSize += count
            guard refusedSize > 4 * size else { return false }
            for member in exchange(&members, with: [:]).values { member.blocks?.removeAll() }
            usedSize = 0
            refusedSize = 0
            return false
        }
    }

    private struct List {
        let index: UInt32
        /// Only rows with these tokens were counted.
        let tokens: [TokenRange]
        /// Ascending and disjoint.
        var blocks: [CountedBlock] = []
    }

    /// Longer bounds take too much memory, and may have been cut in their postings.
    private static let boundLengthMax: Int = 512
    /// After so many writes without a count, the blocks are no longer worth their upkeep.
    private static let idleWritesMax: Int = 1 << 15

    var pool: Pool = Pool(size: 0)
    private var lists: [List] = []
    private var lastWriteSerial: Int = 0
    private var idleWriteCount: Int = 0
    /// The number of the table's last frozen snapshot.
    var snapshotSerial: Int = 0

    var isEmpty: Bool { lists.isEmpty }

    func removeAll() {
        for number in lists.indices { remove(lists[number].blocks.indices, from: number) }
        lists = []
    }

    /// Call it for each write.
    func noteWrite(_ key: ByteView) {
        guard !isEmpty else { return }
        pool.writes.add(key)
        lastWriteSerial = pool.writes.serial
        idleWriteCount += 1
        if idleWriteCount > Self.idleWritesMax { removeAll() }
    }

    /// Call it for each new posting.
    func notePosting(_ term: ByteView, of index: UInt32) {
        for number in lists.indices where lists[number].index == index {
            let end = lists[number].blocks.prefixCount { $0.lower.withView(term.compare) >= 0 }
            if end > 0, lists[number].blocks[end - 1].upper.withView(term.compare) < 0 { remove(end - 1..<end, from: number) }
        }
    }

    /// The first few blocks within a range whose counts still hold.
    func blocks(in range: KeyBounds, of index: UInt32, tokens: [TokenRange]) -> [CountedBlock] {
        idleWriteCount = 0
        guard let number = lists.firstIndex(where: { $0.index == index && $0.tokens == tokens }) else { return [] }
        let start = lists[number].blocks.prefixCount { $0.lower.lexicographicallyPrecedes(range.lower) }
        let limit = lists[number].blocks.prefixCount { !range.upper.lexicographicallyPrecedes($0.upper) }
        var valid: [CountedBlock] = []
        var end = start
        while end < limit, valid.count < 256 {
            let block = lists[number].blocks[end]
            end += 1
            if block.checkedSerial < lastWriteSerial, pool.writes.mayInclude(anyOf: block.rows, after: block.checkedSerial) {
                pool.usedSize -= block.byteCount
            } else {
                block.checkedSerial = pool.writes.serial
                valid.append(block)
            }
        }
        if valid.count < end - start { lists[number].blocks.replaceSubrange(start..<end, with: valid) }
        return valid
    }

    /// Keeps a block that was counted in this turn, unless it overlaps a known one.
    func add(_ block: CountedBlock, of index: UInt32, tokens: [TokenRange]) {
        guard max(block.lower.count, block.upper.count, block.lastTerm.count) <= Self.boundLengthMax, pool.reserve(block.byteCount)
        else { return }
        if isEmpty { pool.members[ObjectIdentifier(self)] = Pool.Member(blocks: self) }
        let number = lists.firstIndex { $0.index == index } ?? lists.count
        if number == lists.count {
            lists.append(List(index: index, tokens: tokens))
        } else if lists[number].tokens != tokens {
            remove(lists[number].blocks.indices, from: number)
            lists[number] = List(index: index, tokens: tokens)
        }
        let place = lists[number].blocks.prefixCount { $0.lower.lexicographicallyPrecedes(block.upper) }
        if place > 0, block.lower.lexicographicallyPrecedes(lists[number].blocks[place - 1].upper) {
            pool.usedSize -= block.byteCount
            return
        }
        block.checkedSerial = pool.writes.serial
        block.snapshotSerial = snapshotSerial
        lists[number].blocks.insert(block, at: place)
    }

    private func remove(_ places: Range<Int>, from number: Int) {
        for place in places { pool.usedSize -= lists[number].blocks[place].byteCount }
        lists[number].blocks.removeSubrange(places)
    }
}
