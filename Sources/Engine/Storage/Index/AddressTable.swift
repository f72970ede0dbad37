// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// The addresses of a flush's rows by their tokens, for a memtable's postings, which were sorted before the rows had addresses.
///
/// Rows that share a token have none.
struct AddressTable {
    private struct Slot {
        /// 0 while the slot is free.
        var token: UInt64 = 0
        var address: RowAddress = .none
    }

    /// Clients can choose keys whose tokens crowd together. Such rows go without an address.
    private static let probesMax: Int = 64

    private var slots: [Slot]
    /// How many more rows get a slot.
    private var freeCount: Int
    /// The last row that was inserted, which is in no slot yet.
    private var pending: Slot?

    /// - Parameter memory: its most bytes. The rows that do not fit go without an address until they are compacted.
    init(rowCount: Int, memory: Int = .max) {
        freeCount = min(rowCount, memory / MemoryLayout<Slot>.stride / 3 * 2)
        slots = Array(repeating: Slot(), count: freeCount + freeCount / 2 + Self.probesMax)
    }

    /// Call it for every row, also for those without an address.
    mutating func insert(_ address: RowAddress, of key: ByteView) {
        // Each slot is a cache miss, so a row waits for its own until the next one comes.
        fetch(key)
        if let earlier = exchange(&pending, with: Slot(token: key.leadingWord(), address: address)) { store(earlier) }
    }

    /// Has the processor fetch the slot of a row that is looked up soon.
    func fetch(_ key: ByteView) {
        slots.withUnsafeBytes { bytes in
            if let base = bytes.baseAddress { prefetch(base + start(of: key.leadingWord()) * MemoryLayout<Slot>.stride) }
        }
    }

    private mutating func store(_ slot: Slot) {
        let (token, address) = (slot.token, slot.address)
        guard let index = index(of: token) else { return }
        if slots[index].token == token {
            slots[index].address = .none
        } else if freeCount > 0 {
            slots[index] = Slot(token: token, address: address)
            freeCount -= 1
        }
    }

    mutating func address(of key: ByteView) -> RowAddress {
        if let last = pending.take() { store(last) }
        return index(of: key.leadingWord()).map { slots[$0].address } ?? .none
    }

    /// The high bits of a token choose the node and the shard, so only the low ones are spread evenly.
    private func start(of token: UInt64) -> Int {
        Int(token.byteSwapped.multipliedFullWidth(by: UInt64(slots.count - Self.probesMax)).high)
    }

    /// The slot that has a token, or else the free one for it.
    private func index(of token: UInt64) -> Int? {
        let start = start(of: token)
        for index in start..<start + Self.probesMax where slots[index].token == token || slots[index].token == 0 { return index }
        return nil
    }
}
