// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// The partitions of one shard that a `LocalCommit` has tested and not written yet. Nobody else may write them.
struct Latches {
    /// Of two commits that want one latch, the lesser is the older.
    typealias Holder = (age: Int64, number: UInt64)

    /// Partitions with one token share a latch.
    struct Name: Equatable {
        let table: UUID
        let token: Token
    }

    private typealias Entry = (name: Name, holder: Holder)

    private static let slotCountMin: Int = 64
    /// After a large commit, more memory than for so many is given back.
    private static let idleSlotCountMax: Int = 8192

    /// Open addressing, at most half full. A `Dictionary` would spend most of its time hashing the tokens again.
    private var slots: [Entry?] = Array(repeating: nil, count: Latches.slotCountMin)
    /// It differs between processes, so that no client can choose keys that collide. No result depends on it.
    private let multiplier: UInt64 = UInt64(truncatingIfNeeded: 0.hashValue) | 1
    private(set) var count: Int = 0

    func covers(_ key: ByteView, of table: TableSchema) -> Bool { count > 0 && holder(of: key, in: table) != nil }

    func holder(of key: ByteView, in table: TableSchema) -> Holder? {
        slots[slot(of: Name(table: table.storageID, token: Key.token(of: key)))]?.holder
    }

    func coversAnyPartition(of storageID: UUID) -> Bool { count > 0 && slots.contains { $0?.name.table == storageID } }

    /// Takes a latch, or returns who has it.
    mutating func take(_ name: Name, for holder: Holder) -> Holder? {
        if 2 * count >= slots.count { resize(to: 2 * slots.count) }
        let index = slot(of: name)
        if let other = slots[index] { return other.holder }
        slots[index] = (name, holder)
        count += 1
        return nil
    }

    mutating func release(_ name: Name) {
        var gap = slot(of: name)
        guard slots[gap] != nil else { return }
        let mask = slots.count - 1
        var next = (gap + 1) & mask
        // A search ends at an empty slot, so the entries whose search passes the gap move into it.
        while let entry = slots[next] {
            if (next - firstSlot(of: entry.name)) & mask >= (next - gap) & mask {
                slots[gap] = entry
                gap = next
            }
            next = (next + 1) & mask
        }
        slots[gap] = nil
        count -= 1
        if count == 0, slots.count > Self.idleSlotCountMax { resize(to: Self.slotCountMin) }
    }

    private func firstSlot(of name: Name) -> Int {
        Int(((name.token.biased ^ name.table.low) &* multiplier) >> UInt64(64 - slots.count.trailingZeroBitCount))
    }

    /// The slot that has the name, or else the empty one where it belongs.
    private func slot(of name: Name) -> Int {
        var index = firstSlot(of: name)
        while let other = slots[index], other.name != name { index = (index + 1) & (slots.count - 1) }
        return index
    }

    private mutating func resize(to slotCount: Int) {
        let old = exchange(&slots, with: Array(repeating: nil, count: slotCount))
        for case let entry? in old { slots[slot(of: entry.name)] = entry }
    }
}
