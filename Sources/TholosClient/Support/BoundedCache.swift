// SPDX-License-Identifier: Apache-2.0

/// A dictionary of at most `capacity` bytes, which evicts by the CLOCK algorithm: an entry that was read gets a second chance.
package struct BoundedCache<Value> {
    private struct Entry {
        let key: [UInt8]
        let value: Value
        let size: Int
        var wasRead: Bool = false
    }

    /// About what the allocations and the tables' spare room take for an entry.
    private static var overhead: Int { 128 + 2 * MemoryLayout<Entry>.stride }

    private let capacity: Int
    private var entries: [Entry] = []
    private var positions: [[UInt8]: Int] = [:]
    private var hand: Int = 0
    /// The bytes of all entries.
    package private(set) var size: Int = 0

    package init(capacity: Int) { self.capacity = capacity }

    package mutating func value(for key: [UInt8]) -> Value? {
        guard let position = positions[key] else { return nil }
        entries[position].wasRead = true
        return entries[position].value
    }

    /// A value that is larger than the cache only removes the one that it replaces.
    package mutating func insert(_ value: Value, size valueSize: Int, for key: [UInt8]) {
        remove(key)
        let entry = Entry(key: key, value: value, size: valueSize + key.count + Self.overhead)
        guard entry.size <= capacity else { return }
        while size + entry.size > capacity {
            // Moving on first spares the newest entry, which the last removal has put under the hand.
            hand = (hand + 1) % entries.count
            if entries[hand].wasRead { entries[hand].wasRead = false } else { remove(entries[hand].key) }
        }
        positions[key] = entries.count
        entries.append(entry)
        size += entry.size
    }

    package mutating func remove(_ key: [UInt8]) {
        guard let position = positions.removeValue(forKey: key) else { return }
        entries.swapAt(position, entries.count - 1)
        size -= entries.removeLast().size
        if position < entries.count { positions[entries[position].key] = position }
    }

    package mutating func removeAll() { self = BoundedCache(capacity: capacity) }
}
