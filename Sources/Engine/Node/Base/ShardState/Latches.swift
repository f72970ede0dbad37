// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// The partitions of one shard that a `LocalCommit` or a vote has tested and not written yet. Nobody else may write them.
struct Latches {
    /// Of two commits that want one latch, the lesser is the older.
    typealias Holder = (age: Int64, number: UInt64)

    /// Partitions with one token share a latch.
    struct Name: Equatable {
        let table: UUID
        let token: Token
    }

    private typealias Entry = (name: Name, holder: Holder)

    /// Open addressing, at most half full. A `Dictionary` would spend most of its time hashing the tokens again.
    private struct Segment {
        var slots: [Entry?] = Array(repeating: nil, count: Latches.slotCountMin)
        var count: Int = 0
    }

    /// Each segment grows by itself, so that no turn moves all latches of a large commit.
    private static let segmentBits: UInt64 = 5
    private static let slotCountMin: Int = 8
    /// After a large commit, a segment gives back more memory than for so many.
    private static let idleSlotCountMax: Int = 256

    private var segments: [Segment] = Array(repeating: Segment(), count: 1 << Latches.segmentBits)
    /// It differs between processes, so that no client can choose keys that collide. No result depends on it.
    private let multiplier: UInt64 = UInt64(truncatingIfNeeded: 0.hashValue) | 1
    private(set) var count: Int = 0

    func covers(_ key: ByteView, of table: TableSchema) -> Bool { count > 0 && holder(of: key, in: table) != nil }

    func holder(of key: ByteView, in table: TableSchema) -> Holder? {
        holder(of: Name(table: table.storageID, token: Key.token(of: key)))
    }

    func holder(of name: Name) -> Holder? {
        let segment: Int = segment(of: name)
        return segments[segment].slots[slot(of: name, in: segment)]?.holder
    }

    func coversAnyPartition(of storageID: UUID) -> Bool {
        count > 0 && segments.contains { $0.slots.contains { $0?.name.table == storageID } }
    }

    /// Takes a latch, or returns who has it.
    mutating func take(_ name: Name, for holder: Holder) -> Holder? {
        let segment: Int = segment(of: name)
        if case let size = segments[segment].slots.count, 2 * segments[segment].count >= size { resize(segment, to: 2 * size) }
        let index = slot(of: name, in: segment)
        if let other = segments[segment].slots[index] { return other.holder }
        segments[segment].slots[index] = (name, holder)
        segments[segment].count += 1
        count += 1
        return nil
    }

    /// Does nothing if another has the latch: a commit may name one twice, and release them in different turns.
    mutating func release(_ name: Name, of holder: Holder) {
        let segment: Int = segment(of: name)
        var gap = slot(of: name, in: segment)
        guard segments[segment].slots[gap]?.holder.number == holder.number else { return }
        let size: Int = segments[segment].slots.count
        let mask = size - 1
        var next = (gap + 1) & mask
        // A search ends at an empty slot, so the entries whose search passes the gap move into it.
        while let entry = segments[segment].slots[next] {
            if (next - firstSlot(of: entry.name, among: size)) & mask >= (next - gap) & mask {
                segments[segment].slots[gap] = entry
                gap = next
            }
            next = (next + 1) & mask
        }
        segments[segment].slots[gap] = nil
        segments[segment].count -= 1
        count -= 1
        if segments[segment].count == 0, size > Self.idleSlotCountMax { resize(segment, to: Self.slotCountMin) }
    }

    private func hash(of name: Name) -> UInt64 { (name.token.biased ^ name.table.low) &* multiplier }

    private func segment(of name: Name) -> Int { Int(hash(of: name) >> (64 - Self.segmentBits)) }

    private func firstSlot(of name: Name, among slotCount: Int) -> Int {
        Int((hash(of: name) << Self.segmentBits) >> UInt64(64 - slotCount.trailingZeroBitCount))
    }

    /// The slot that has the name, or else the empty one where it belongs.
    private func slot(of name: Name, in segment: Int) -> Int {
        let size: Int = segments[segment].slots.count
        var index = firstSlot(of: name, among: size)
        while let other = segments[segment].slots[index], other.name != name { index = (index + 1) & (size - 1) }
        return index
    }

    private mutating func resize(_ segment: Int, to slotCount: Int) {
        let old = exchange(&segments[segment].slots, with: Array(repeating: nil, count: slotCount))
        for case let entry? in old { segments[segment].slots[slot(of: entry.name, in: segment)] = entry }
    }
}
