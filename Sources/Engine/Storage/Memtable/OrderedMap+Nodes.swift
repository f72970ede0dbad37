// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// The map's nodes and entries as they lie in the arena, and the search in a node.
///
///     entry = value-offset (4) value-length (4) key-length (4) key
///     leaf  = count (2) 0 (2) next (4) prefixes (31 x 8) entries (31 x 4) previous (4)
///     inner = count (2) 0 (6)          prefixes (31 x 8) entries (31 x 4) 0 (4) children (32 x 4)
///
/// A value that is shorter than one before it has spare room behind it, and the first bytes of that say how much it is: one
/// byte, or 255 and four more. The highest bit of its length is set then. The next one is if something was added to it, which
/// stands in the spare room:
///
///     value 255 spare-room (4) added-length (4) added
///
/// The places of prefixes that a node hasn't got yet have all bits set. Nodes begin where a line of memory does: the first
/// four lines have the count and the prefixes (`firstIndex` goes by that), the next two the entries, the last the children.
///
/// An inner node's key i was the first key below its child i + 1 when that was made: all below it are at or above it.
extension OrderedMap {
    static let fanout = 31
    static let lineSize = 64
    static let nextLeaf = 4
    static let prefixes = 8
    static let entries = prefixes + 8 * fanout
    static let previousLeaf = entries + 4 * fanout
    static let children = previousLeaf + 4
    static let leafSize = children
    static let innerSize = children + 4 * (fanout + 1)
    /// The bit of a value's length that says that there is spare room behind it.
    static let hasSpare: UInt32 = 1 << 31
    /// The bit that says that something was added.
    static let hasAdded: UInt32 = 1 << 30
    /// The bits of the length itself.
    static let lengthBits = hasAdded - 1
    /// The most bytes of a value.
    static let valueCountMax = Int(lengthBits)
    /// Where what was added begins, from the end of the value on.
    static let addedStart = 9

    /// An entry with copies of a key and its value, the value behind the key.
    func makeEntry(_ key: ByteView, _ value: ByteView) -> UInt32 {
        let valueStart = 12 + key.count
        let entry = arena._withUnsafeGuaranteedRef { $0.allocate(valueStart + value.count) }
        store(entry + UInt32(valueStart), at: entry, 0)
        store(UInt32(value.count), at: entry, 4)
        store(UInt32(key.count), at: entry, 8)
        (base + Int(entry) + 12).copyMemory(from: key.base, byteCount: key.count)
        (base + Int(entry) + valueStart).copyMemory(from: value.base, byteCount: value.count)
        return entry
    }

    /// How many bytes a value may have where it is, from its length as its entry has it.
    func room(ofValue value: UInt32, length: UInt32) -> Int {
        guard length & OrderedMap.hasSpare != 0 else { return Int(length) }
        let count = Int(length & OrderedMap.lengthBits)
        let end = base + Int(value) + count
        let spare = end.load(as: UInt8.self)
        return count + (spare < .max ? Int(spare) : Int((end + 1).loadUnaligned(as: UInt32.self)))
    }

    /// The length for the entry of a value that has `count` bytes where there is room for `room`. Notes behind it what is spare.
    func lengthOfValue(_ value: UInt32, _ count: Int, room: Int) -> UInt32 {
        let spare = room - count
        guard spare > 0 else { return UInt32(count) }
        let end = base + Int(value) + count
        end.storeBytes(of: UInt8(min(spare, 255)), as: UInt8.self)
        if spare >= 255 { (end + 1).storeBytes(of: UInt32(spare), as: UInt32.self) }
        return UInt32(count) | OrderedMap.hasSpare
    }

    func makeNode(isLeaf: Bool) -> UInt32 {
        OrderedMap.makeNode(arena.takeUnretainedValue(), isLeaf: isLeaf)
    }

    static func makeNode(_ arena: Arena, isLeaf: Bool) -> UInt32 {
        let node = arena.allocate(isLeaf ? leafSize : innerSize, alignment: lineSize)
        let base = arena.base + Int(node)
        base.initializeMemory(as: UInt8.self, repeating: 0, count: prefixes)
        (base + prefixes).initializeMemory(as: UInt8.self, repeating: 0xFF, count: 8 * fanout)
        (base + previousLeaf).storeBytes(of: 0, as: UInt32.self)
        return node
    }

    /// Fills the place of the prefixes from `index` on, whose keys have gone.
    func clearPrefixes(_ node: UInt32, from index: Int) {
        let prefixes = base + Int(node) + OrderedMap.prefixes + 8 * index
        prefixes.initializeMemory(as: UInt8.self, repeating: 0xFF, count: 8 * (OrderedMap.fanout - index))
    }

    static func prefix(of key: ByteView) -> UInt64 {
        if key.count >= 8 { return key.loadBigEndian(0, as: UInt64.self) }
        var prefix: UInt64 = 0
        for index in 0..<key.count { prefix |= UInt64(key[index]) << UInt64(56 - 8 * index) }
        return prefix
    }

    /// A place past a leaf's last entry is the first of the next leaf.
    func settled(_ position: Position) -> Position {
        guard position.index >= nodeCount(position.leaf) else { return position }
        let next = load(position.leaf, OrderedMap.nextLeaf)
        return next == 0 ? .none : Position(leaf: next, index: 0)
    }

    /// The index of the first key that is not less than `key`.
    func lowerIndex(_ node: UInt32, _ prefix: UInt64, _ key: ByteView) -> Int {
        let count = nodeCount(node)
        let first = firstIndex(node, notBelow: prefix)
        guard first < count, loadPrefix(node, first) == prefix else { return first }
        return tiedIndex(node, first, count, prefix, key, isUpper: false)
    }

    /// The index of the first key that is greater than `key`.
    func upperIndex(_ node: UInt32, _ prefix: UInt64, _ key: ByteView) -> Int {
        let count = nodeCount(node)
        let first = firstIndex(node, notBelow: prefix)
        guard first < count, loadPrefix(node, first) == prefix else { return first }
        return tiedIndex(node, first, count, prefix, key, isUpper: true)
    }

    /// The index of the first prefix that is not below `prefix`: how many are.
    ///
    /// Without a branch that depends on the keys, since a wrong guess of the processor costs more than the whole search, and
    /// with as few loads as can be that wait for another: the prefixes at 7, 15 and 23, where lines begin, say in
    /// which line the place is, and the line's other seven say where.
    @inline(__always)
    func firstIndex(_ node: UInt32, notBelow prefix: UInt64) -> Int {
        let prefixes = UnsafeRawPointer(base + Int(node) + OrderedMap.prefixes)
        @inline(__always)
        func isBelow(_ place: Int) -> Int {
            prefixes.load(fromByteOffset: 8 &* place, as: UInt64.self) < prefix ? 1 : 0
        }
        let start = 8 &* (isBelow(7) &+ isBelow(15) &+ isBelow(23))
        let low = isBelow(start) &+ isBelow(start &+ 1) &+ isBelow(start &+ 2)
        let high = isBelow(start &+ 3) &+ isBelow(start &+ 4) &+ isBelow(start &+ 5)
        return start &+ low &+ high &+ isBelow(start &+ 6)
    }

    /// Whether the key behind the one at `first` has its prefix too. Few have: most tokens have a single key.
    @inline(__always)
    func isTied(_ node: UInt32, _ first: Int, _ count: Int, _ prefix: UInt64) -> Bool {
        first + 1 < count && loadPrefix(node, first + 1) == prefix
    }

    /// Among keys from `first` on, of which some have the same prefix as `key`: the index of the first
    /// that is not less than `key`, or with `isUpper` greater.
    func tiedIndex(
        _ node: UInt32,
        _ first: Int,
        _ count: Int,
        _ prefix: UInt64,
        _ key: ByteView,
        isUpper: Bool
    ) -> Int {
        var low = first
        var high = isTied(node, first, count, prefix) ? count : first + 1
        while low < high {
            let middle = (low + high) / 2
            // Each key of a wide partition is in its entry, somewhere else: fetch both that may be compared next.
            prefetch(base + Int(load(node, OrderedMap.entries + 4 * ((low + middle) / 2))))
            prefetch(base + Int(load(node, OrderedMap.entries + 4 * ((middle + high) / 2))))
            let order = self.order(node, middle, prefix, key)
            if isUpper ? order <= 0 : order < 0 { low = middle + 1 } else { high = middle }
        }
        return low
    }

    /// Negative, zero or positive as the node's key sorts before, with or after `key`.
    func order(_ node: UInt32, _ index: Int, _ prefix: UInt64, _ key: ByteView) -> Int {
        let own = loadPrefix(node, index)
        if own != prefix { return own < prefix ? -1 : 1 }
        return self.key(ofEntry: load(node, OrderedMap.entries + 4 * index)).compare(key)
    }

    func loadPrefix(_ node: UInt32, _ index: Int) -> UInt64 {
        let prefixes = base + Int(node) + OrderedMap.prefixes
        return prefixes.load(fromByteOffset: 8 * index, as: UInt64.self)
    }

    func entry(_ position: Position) -> UInt32 {
        load(position.leaf, OrderedMap.entries + 4 * position.index)
    }

    func key(ofEntry entry: UInt32) -> ByteView {
        ByteView(base + Int(entry) + 12, count: Int(load(entry, 8)))
    }

    @inline(__always)
    func value(ofEntry entry: UInt32) -> ByteView {
        ByteView(base + Int(load(entry, 0)), count: Int(load(entry, 4) & OrderedMap.lengthBits))
    }

    /// Has the processor fetch an entry and its key.
    func fetch(entry: UInt32) { prefetch(base + Int(entry), lines: 2) }

    /// Overwrites the last four bytes of an entry's value.
    func setEnd(ofEntry entry: UInt32, to word: UInt32) {
        let value: ByteView = value(ofEntry: entry)
        invariant(value.count >= 4, "a value has no room for its end")
        UnsafeMutableRawPointer(mutating: value.base + value.count - 4).storeBytes(of: word.littleEndian, as: UInt32.self)
    }

    func loadPrefix(ofEntry entry: UInt32) -> UInt64 {
        OrderedMap.prefix(of: key(ofEntry: entry))
    }

    func nodeCount(_ node: UInt32) -> Int {
        Int((base + Int(node)).load(as: UInt16.self))
    }

    func setNodeCount(_ node: UInt32, _ count: Int) {
        (base + Int(node)).storeBytes(of: UInt16(count), as: UInt16.self)
    }

    func setKey(_ node: UInt32, _ index: Int, _ prefix: UInt64, _ entry: UInt32) {
        let address = base + Int(node) + OrderedMap.prefixes + 8 * index
        address.storeBytes(of: prefix, as: UInt64.self)
        store(entry, at: node, OrderedMap.entries + 4 * index)
    }

    /// Makes room for one key at `index` and counts it.
    func shift(_ node: UInt32, from index: Int, isLeaf: Bool) {
        let count = nodeCount(node)
        let moved = count - index
        let base = self.base + Int(node)
        let prefixes = base + OrderedMap.prefixes + 8 * index
        (prefixes + 8).copyMemory(from: prefixes, byteCount: 8 * moved)
        let entries = base + OrderedMap.entries + 4 * index
        (entries + 4).copyMemory(from: entries, byteCount: 4 * moved)
        if !isLeaf {
            let children = base + OrderedMap.children + 4 * (index + 1)
            (children + 4).copyMemory(from: children, byteCount: 4 * moved)
        }
        setNodeCount(node, count + 1)
    }

    func copy(_ from: UInt32, _ a: Int, to: UInt32, _ b: Int, _ count: Int) {
        let source = base + Int(from) + a
        (base + Int(to) + b).copyMemory(from: source, byteCount: count)
    }

    func load(_ node: UInt32, _ offset: Int) -> UInt32 {
        (base + Int(node) + offset).load(as: UInt32.self)
    }

    func store(_ value: UInt32, at node: UInt32, _ offset: Int) {
        (base + Int(node) + offset).storeBytes(of: value, as: UInt32.self)
    }
}
