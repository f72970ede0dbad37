// SPDX-License-Identifier: Apache-2.0

package import Bytes

/// A map of byte keys to byte values in key order, as a B+tree in an arena.
///
/// A node holds up to 31 keys, each by its first eight bytes (a table's keys begin with their token,
/// so that these nearly always decide) and the offset of its entry, which has the whole key. An entry's
/// memory is never used again. A value is overwritten by one for which there is room; for a longer one its entry is pointed
/// elsewhere. Leaves are linked both ways. Owned by one shard; once nothing is written any more, it may be read from
/// anywhere.
package struct OrderedMap {
    /// How many entries before it is reached an entry is fetched.
    private static let lookahead = 6
    /// How many lines of an entry and its value are fetched. The processor itself goes on with more.
    private static let entryLines = 4

    /// Not counted: each look and each write would count it up and down.
    let arena: Unmanaged<Arena>
    /// The arena's.
    private(set) var base: UnsafeMutableRawPointer
    private var root: UInt32
    private var height = 0
    private let firstLeaf: UInt32
    private var lastLeaf: UInt32
    /// The leaf that `approach` has found last; 0 if none.
    private var nearLeaf: UInt32 = 0
    /// The number of entries.
    package private(set) var count = 0

    /// The most arena bytes that one insertion of a key takes, beside the key and the value.
    package static let insertionOverheadMax = 16 * (innerSize + lineSize)

    /// An empty map in `arena`, which its owner has to keep as long as the map.
    package init(arena: Arena) {
        self.arena = .passUnretained(arena)
        base = arena.base
        root = OrderedMap.makeNode(arena, isLeaf: true)
        firstLeaf = root
        lastLeaf = root
    }

    /// Follows the arena after `Arena.grow`.
    mutating func rebase() { base = arena.takeUnretainedValue().base }

    /// A place in the map: an entry, or past either end (leaf 0).
    package struct Position {
        var leaf: UInt32
        var index: Int
        /// Whether it is at an entry.
        package var isValid: Bool { leaf != 0 }
        /// Past the ends.
        package static let none = Position(leaf: 0, index: 0)
    }

    // MARK: Reading

    /// The place of the first entry whose key is not less than `key`.
    package func lowerBound(_ key: ByteView) -> Position {
        let prefix = OrderedMap.prefix(of: key)
        let leaf = self.leaf(prefix, key)
        return settled(Position(leaf: leaf, index: lowerIndex(leaf, prefix, key)))
    }

    /// The place of the last entry whose key is less than `key`.
    package func lastBefore(_ key: ByteView) -> Position {
        let position = lowerBound(key)
        return position.isValid ? previous(position) : last
    }

    /// About how many keys are less than `key`: as if all nodes had as many.
    package func estimatedRank(of key: ByteView) -> Int {
        let prefix = OrderedMap.prefix(of: key)
        var node = root
        var (rank, width) = (0.0, Double(count))
        for _ in 0..<height {
            let child = upperIndex(node, prefix, key)
            width /= Double(nodeCount(node) + 1)
            rank += Double(child) * width
            node = load(node, OrderedMap.children + 4 * child)
        }
        let index = lowerIndex(node, prefix, key)
        return Int(rank + width * Double(index) / Double(max(nodeCount(node), 1)))
    }

    /// The place of `key`, or none.
    package func find(_ key: ByteView) -> Position {
        let slot = self.slot(key)
        return slot.isTaken ? slot.position : .none
    }

    /// Where a key is, or where `insert` would put it; until the map changes.
    package struct Slot {
        fileprivate let position: Position
        /// Whether the key is there.
        package let isTaken: Bool
        /// The place of a key that is there.
        package var taken: Position { isTaken ? position : .none }
    }

    /// The slot of a key.
    package func slot(_ key: ByteView) -> Slot {
        let prefix = OrderedMap.prefix(of: key)
        // Rows often come in the order of their keys: a look at the last one saves the descent.
        if count > 0 {
            let last = self.last
            let lastPrefix = loadPrefix(last.leaf, last.index)
            if lastPrefix < prefix || lastPrefix == prefix && self.key(last).compare(key) < 0 {
                return Slot(position: Position(leaf: last.leaf, index: last.index + 1), isTaken: false)
            }
        }
        return slot(in: isInside(nearLeaf, prefix) ? nearLeaf : leaf(prefix, key), prefix, key)
    }

    /// An entry, and the leaf in which it was when it was inserted.
    struct Hint {
        fileprivate(set) var leaf: UInt32 = 0
        fileprivate(set) var entry: UInt32 = 0
    }

    /// The slot of a new key if it is directly before or after a hint's entry; else nil. Only for maps that remove nothing.
    func slot(_ key: ByteView, beside hint: Hint) -> Slot? {
        guard hint.leaf != 0 else { return nil }
        var near = Position(leaf: hint.leaf, index: nodeCount(hint.leaf) - 1)
        while near.index >= 0, entry(near) != hint.entry { near.index -= 1 }
        guard near.index >= 0 else { return nil }
        let prefix = OrderedMap.prefix(of: key)
        let side = order(near.leaf, near.index, prefix, key)
        guard side < 0 else {
            let isBefore = side > 0 && near.index > 0 && order(near.leaf, near.index - 1, prefix, key) < 0
            return isBefore ? Slot(position: near, isTaken: false) : nil
        }
        near.index += 1
        // The first key of the next leaf is also its separator, so a lower key belongs in this one.
        let next = settled(near)
        return !next.isValid || order(next.leaf, next.index, prefix, key) > 0 ? Slot(position: near, isTaken: false) : nil
    }

    /// The hint for the key that was just inserted at a slot.
    func hint(at slot: Slot) -> Hint {
        var position = slot.position
        // A split has moved the upper part of the leaf to the next one.
        if case let count = nodeCount(position.leaf), position.index >= count {
            position = Position(leaf: load(position.leaf, OrderedMap.nextLeaf), index: position.index - count)
        }
        return Hint(leaf: position.leaf, entry: entry(position))
    }

    /// Has the processor fetch what `slot(_:beside:)` reads first.
    func fetch(_ hint: Hint) {
        prefetch(base + Int(hint.leaf), lines: OrderedMap.leafSize / OrderedMap.lineSize)
        prefetch(base + Int(hint.entry), lines: 2)
    }

    /// Has the processor fetch the leaf of a key that will be inserted in a moment, and doesn't wait for it.
    package mutating func approach(_ key: ByteView) {
        let prefix = OrderedMap.prefix(of: key)
        // Behind the last key nothing has to be looked for.
        guard height > 0, prefix < loadPrefix(last.leaf, last.index), !isInside(nearLeaf, prefix) else { return }
        nearLeaf = leaf(prefix, key)
        prefetch(base + Int(nearLeaf), lines: OrderedMap.entries / OrderedMap.lineSize)
    }

    /// Finds the leaf of a key that will be read in a moment, and has the processor fetch it.
    func prefetchLeaf(of key: ByteView) -> UInt32 {
        let leaf = self.leaf(OrderedMap.prefix(of: key), key)
        prefetch(base + Int(leaf), lines: OrderedMap.leafSize / OrderedMap.lineSize)
        return leaf
    }

    /// Has the processor fetch the entry of that key, with a value of the size of a small document.
    func prefetchEntry(of key: ByteView, in leaf: UInt32) {
        let prefix = OrderedMap.prefix(of: key)
        let index = firstIndex(leaf, notBelow: prefix)
        guard index < nodeCount(leaf), loadPrefix(leaf, index) == prefix else { return }
        prefetch(base + Int(load(leaf, OrderedMap.entries + 4 * index)), lines: 10)
    }

    /// Whether keys with a prefix stand between those of a leaf, and so in no other.
    private func isInside(_ leaf: UInt32, _ prefix: UInt64) -> Bool {
        guard leaf != 0 else { return false }
        return loadPrefix(leaf, 0) < prefix && prefix < loadPrefix(leaf, nodeCount(leaf) - 1)
    }

    private func slot(in leaf: UInt32, _ prefix: UInt64, _ key: ByteView) -> Slot {
        let count = nodeCount(leaf)
        let first = firstIndex(leaf, notBelow: prefix)
        guard first < count, loadPrefix(leaf, first) == prefix else {
            return Slot(position: Position(leaf: leaf, index: first), isTaken: false)
        }
        let entry = load(leaf, OrderedMap.entries + 4 * first)
        // Who asks for a key reads its value next.
        prefetch(base + Int(entry), lines: OrderedMap.entryLines)
        guard isTied(leaf, first, count, prefix) else {
            let order = self.key(ofEntry: entry).compare(key)
            return Slot(position: Position(leaf: leaf, index: order < 0 ? first + 1 : first), isTaken: order == 0)
        }
        let position = Position(leaf: leaf, index: tiedIndex(leaf, first, count, prefix, key, isUpper: false))
        let isTaken = position.index < count && self.key(position).equals(key)
        return Slot(position: position, isTaken: isTaken)
    }

    /// The leaf in which a key is, or would be.
    private func leaf(_ prefix: UInt64, _ key: ByteView) -> UInt32 {
        var node = root
        for level in 0..<height {
            let child = upperIndex(node, prefix, key)
            node = load(node, OrderedMap.children + 4 * child)
            // The search reads all prefixes at once, and then where one of them leads: the second needn't wait for it.
            let isLeaf = level + 1 == height
            prefetch(base + Int(node) + (isLeaf ? OrderedMap.entries : OrderedMap.children), lines: 2)
        }
        return node
    }

    /// The first entry.
    package var first: Position { count == 0 ? .none : Position(leaf: firstLeaf, index: 0) }

    /// The last entry.
    package var last: Position {
        count == 0 ? .none : Position(leaf: lastLeaf, index: nodeCount(lastLeaf) - 1)
    }

    /// The place after `position`.
    ///
    /// - Parameter lines: how much of the entries ahead is fetched.
    @inline(__always)
    package func next(_ position: Position, lines: Int = 3) -> Position {
        // Entries stand in the order in which they came: each is somewhere else.
        let (ahead, count) = (position.index + OrderedMap.lookahead, nodeCount(position.leaf))
        let following = load(position.leaf, OrderedMap.nextLeaf)
        if position.index == 0 { prefetch(base + Int(following), lines: OrderedMap.leafSize / OrderedMap.lineSize) }
        if ahead < count {
            prefetch(base + Int(load(position.leaf, OrderedMap.entries + 4 * ahead)), lines: lines)
        } else if following != 0, ahead - count < nodeCount(following) {
            prefetch(base + Int(load(following, OrderedMap.entries + 4 * (ahead - count))), lines: lines)
        }
        return settled(Position(leaf: position.leaf, index: position.index + 1))
    }

    /// Fetches the start of a value ahead, whose entry `next` has fetched. A value that has grown no longer follows its key.
    func prefetchValue(after position: Position) {
        let ahead = position.index + OrderedMap.lookahead / 2
        guard ahead < nodeCount(position.leaf) else { return }
        let value = value(Position(leaf: position.leaf, index: ahead))
        prefetch(value.base, lines: min(value.count / OrderedMap.lineSize + 2, 16))
    }

    /// The place before `position`.
    package func previous(_ position: Position) -> Position {
        let ahead = position.index - OrderedMap.lookahead
        if ahead >= 0 { prefetch(base + Int(load(position.leaf, OrderedMap.entries + 4 * ahead)), lines: 3) }
        if position.index > 0 { return Position(leaf: position.leaf, index: position.index - 1) }
        let leaf = load(position.leaf, OrderedMap.previousLeaf)
        return leaf == 0 ? .none : Position(leaf: leaf, index: nodeCount(leaf) - 1)
    }

    /// The key at a valid place; it is valid until the arena grows.
    package func key(_ position: Position) -> ByteView { key(ofEntry: entry(position)) }

    /// The value at a valid place; it is there until it is replaced.
    @inline(__always)
    package func value(_ position: Position) -> ByteView { value(ofEntry: entry(position)) }

    /// What was added to the value at a valid place since it was put there; no bytes if nothing was.
    package func added(_ position: Position) -> ByteView {
        let entry = entry(position)
        let length = load(entry, 4)
        guard length & OrderedMap.hasAdded != 0 else { return .empty }
        let start = base + Int(load(entry, 0)) + Int(length & OrderedMap.lengthBits) + OrderedMap.addedStart
        return ByteView(start, count: Int((start - 4).loadUnaligned(as: UInt32.self)))
    }

    // MARK: Writing

    /// Puts a copy of `value` at a valid place, over the old one if there is room, so that rows that are written again and
    /// again take no more memory. What was added to the old one is gone.
    ///
    /// `value` must not lie in the arena, which has room for it. It has no more than `valueCountMax` bytes.
    ///
    /// - Parameter isAddedTo: whether `add` will follow, and so there should be spare room.
    package func replaceValue(_ position: Position, with value: ByteView, isAddedTo: Bool = false) {
        let entry = entry(position)
        let old = load(entry, 0)
        let room = room(ofValue: old, length: load(entry, 4))
        // A quarter of what it would get is enough.
        let spare = isAddedTo ? (roomToGrow(value.count) - value.count) / 4 : 0
        guard value.count + spare > room else { return put(value, room: room, of: entry) }
        arena._withUnsafeGuaranteedRef { $0.reclaim(old, count: room) }
        // At first it stands behind its key.
        let hasMoved = old != entry + 12 + load(entry, 8)
        // A few bytes often follow, as when a Paxos proposal becomes a commit.
        let newRoom = min(roomToGrow(value.count), hasMoved || isAddedTo ? .max : value.count + min(value.count / 16, 32))
        store(arena._withUnsafeGuaranteedRef { $0.allocateUnaligned(newRoom) }, at: entry, 0)
        put(value, room: newRoom, of: entry)
    }

    /// The same if there is room for `value` where the old one is; else does nothing and returns false.
    package func overwriteValue(_ position: Position, with value: ByteView) -> Bool {
        let entry = entry(position)
        let room = room(ofValue: load(entry, 0), length: load(entry, 4))
        guard value.count <= room else { return false }
        put(value, room: room, of: entry)
        return true
    }

    /// Puts a copy of a value where its entry says, and where there is so much room.
    private func put(_ value: ByteView, room: Int, of entry: UInt32) {
        let place = load(entry, 0)
        (base + Int(place)).copyMemory(from: value.base, byteCount: value.count)
        store(lengthOfValue(place, value.count, room: room), at: entry, 4)
    }

    /// Puts a copy of some bytes behind what was added to the value at a valid place, which stays as it is, until the value is
    /// replaced. Takes no memory: without spare room for them it does nothing and returns false.
    ///
    /// They must not lie in the arena.
    package func add(_ bytes: ByteView, to position: Position) -> Bool {
        let entry = entry(position)
        let (value, length) = (load(entry, 0), load(entry, 4))
        let count = Int(length & OrderedMap.lengthBits)
        let addedCount = added(position).count
        let spare = room(ofValue: value, length: length) - count
        // Less is noted in one byte.
        guard spare >= 255, OrderedMap.addedStart + addedCount + bytes.count <= spare else { return false }
        let start = base + Int(value) + count + OrderedMap.addedStart
        (start + addedCount).copyMemory(from: bytes.base, byteCount: bytes.count)
        (start - 4).storeBytes(of: UInt32(addedCount + bytes.count), as: UInt32.self)
        store(length | OrderedMap.hasAdded, at: entry, 4)
        return true
    }

    /// The bytes for a value of `count` that outgrows its place not for the first time: half as many again, so that a collection
    /// to which elements are added one by one doesn't take all that it was with each. No more than it has where the arena is
    /// nearly full.
    private func roomToGrow(_ count: Int) -> Int {
        arena._withUnsafeGuaranteedRef { $0.hasRoom(for: 4 * count) } ? count + count / 2 : count
    }

    /// Adds `key`, which is not in the map, with a copy of `value`.
    ///
    /// The caller has checked that the arena has room for both and `insertionOverheadMax`.
    package mutating func insert(_ key: ByteView, _ value: ByteView) {
        insert(key, value, at: slot(key))
    }

    /// Adds `key` at its slot, which is not taken; else as `insert` without a slot.
    ///
    /// - Returns: its entry, which never moves, and is never 0.
    @discardableResult
    package mutating func insert(_ key: ByteView, _ value: ByteView, at slot: Slot) -> UInt32 {
        invariant(!slot.isTaken, "a key is inserted once")
        let entry = makeEntry(key, value)
        let prefix = OrderedMap.prefix(of: key)
        if nodeCount(slot.position.leaf) < OrderedMap.fanout {
            let leaf = slot.position.leaf
            _ = insertKey(prefix, entry, child: nil, into: leaf, at: slot.position.index)
            count += 1
            return entry
        }
        if let (right, separator) = insert(prefix, key, entry, into: root, height: height) {
            let top = makeNode(isLeaf: false)
            store(root, at: top, OrderedMap.children)
            store(right, at: top, OrderedMap.children + 4)
            setKey(top, 0, loadPrefix(ofEntry: separator), separator)
            setNodeCount(top, 1)
            root = top
            height += 1
        }
        count += 1
        return entry
    }

    /// Inserts below `node`; returns the new right sibling and its first entry if the node split.
    private mutating func insert(
        _ prefix: UInt64,
        _ key: ByteView,
        _ entry: UInt32,
        into node: UInt32,
        height: Int
    ) -> (UInt32, UInt32)? {
        if height == 0 {
            return insertKey(prefix, entry, child: nil, into: node, at: lowerIndex(node, prefix, key))
        }
        let index = upperIndex(node, prefix, key)
        let child = load(node, OrderedMap.children + 4 * index)
        guard
            let (right, separator) = insert(prefix, key, entry, into: child, height: height - 1)
        else { return nil }
        return insertKey(
            loadPrefix(ofEntry: separator),
            separator,
            child: right,
            into: node,
            at: index
        )
    }

    /// Puts a key (and, in an inner node, the child to its right) at `index`, splitting a full node.
    private mutating func insertKey(
        _ prefix: UInt64,
        _ entry: UInt32,
        child: UInt32?,
        into node: UInt32,
        at index: Int
    ) -> (UInt32, UInt32)? {
        if nodeCount(node) < OrderedMap.fanout {
            shift(node, from: index, isLeaf: child == nil)
            setKey(node, index, prefix, entry)
            if let child { store(child, at: node, OrderedMap.children + 4 * (index + 1)) }
            return nil
        }
        guard let child else { return insertSplitting(prefix, entry, leaf: node, at: index) }
        let keep = OrderedMap.fanout / 2
        let (right, separator) = split(node, keep: keep, isLeaf: false)
        if index > keep {
            _ = insertKey(prefix, entry, child: child, into: right, at: index - keep - 1)
        } else {
            _ = insertKey(prefix, entry, child: child, into: node, at: index)
        }
        return (right, separator)
    }

    /// Splits a full leaf and puts a key in its half; the separator is the right half's first key.
    ///
    /// Appending in order, as bulk loads do, leaves full leaves behind instead of half-full ones.
    private mutating func insertSplitting(
        _ prefix: UInt64,
        _ entry: UInt32,
        leaf: UInt32,
        at index: Int
    ) -> (UInt32, UInt32)? {
        let keep = index == OrderedMap.fanout ? OrderedMap.fanout : OrderedMap.fanout / 2
        let (right, _) = split(leaf, keep: keep, isLeaf: true)
        if index > keep || keep == OrderedMap.fanout {
            _ = insertKey(prefix, entry, child: nil, into: right, at: index - keep)
        } else {
            _ = insertKey(prefix, entry, child: nil, into: leaf, at: index)
        }
        return (right, self.entry(Position(leaf: right, index: 0)))
    }

    /// Moves the keys from `keep` on to a new right sibling. In an inner node the key at `keep` moves
    /// up instead: it is the separator that is returned.
    private mutating func split(
        _ node: UInt32,
        keep: Int,
        isLeaf: Bool
    ) -> (right: UInt32, separator: UInt32) {
        let right = makeNode(isLeaf: isLeaf)
        let total = nodeCount(node)
        let from = isLeaf ? keep : keep + 1
        let moved = total - from
        copy(node, OrderedMap.prefixes + 8 * from, to: right, OrderedMap.prefixes, 8 * moved)
        copy(node, OrderedMap.entries + 4 * from, to: right, OrderedMap.entries, 4 * moved)
        let separator = keep < total ? load(node, OrderedMap.entries + 4 * keep) : 0
        clearPrefixes(node, from: keep)
        if isLeaf {
            let next = load(node, OrderedMap.nextLeaf)
            store(next, at: right, OrderedMap.nextLeaf)
            store(node, at: right, OrderedMap.previousLeaf)
            store(right, at: node, OrderedMap.nextLeaf)
            if next != 0 { store(right, at: next, OrderedMap.previousLeaf) } else { lastLeaf = right }
        } else {
            copy(
                node,
                OrderedMap.children + 4 * from,
                to: right,
                OrderedMap.children,
                4 * (moved + 1)
            )
        }
        setNodeCount(node, keep)
        setNodeCount(right, moved)
        return (right, separator)
    }

    /// Takes out the entry at a valid place, unless it is the only one of its leaf: no leaf but the first ever is empty. Its
    /// memory stays taken.
    ///
    /// - Returns: the place of the entry after it; nil if it has to stay.
    package mutating func remove(_ position: Position) -> Position? {
        let total = nodeCount(position.leaf)
        guard total > 1 else { return nil }
        let moved = total - position.index - 1
        let base = self.base + Int(position.leaf)
        let prefixes = base + OrderedMap.prefixes + 8 * position.index
        prefixes.copyMemory(from: prefixes + 8, byteCount: 8 * moved)
        let entries = base + OrderedMap.entries + 4 * position.index
        entries.copyMemory(from: entries + 4, byteCount: 4 * moved)
        clearPrefixes(position.leaf, from: total - 1)
        setNodeCount(position.leaf, total - 1)
        count -= 1
        return settled(position)
    }
}
