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

    /// - Parameter memory: its most bytes. The rows that do not fit go without an address until they are compacted.
    init(rowCount: Int, memory: Int = .max) {
        freeCount = min(rowCount, memory / MemoryLayout<Slot>.stride / 3 * 2)
        slots = Array(repeating: Slot(), count: freeCount + freeCount / 2 + Self.probesMax)
    }

    /// Call it for every row, also for those without an address.
    mutating func insert(_ address: RowAddress, of key: ByteView) {
        let token = key.leadingWord()
        guard let index = index(of: token) else { return }
        if slots[index].token == token {
            slots[index].address = .none
        } else if freeCount > 0 {
            slots[index] = Slot(token: token, address: address)
            freeCount -= 1
        }
    }

    func address(of key: ByteView) -> RowAddress { index(of: key.leadingWord()).map { slots[$0].address } ?? .none }

    /// The slot that has a token, or else the free one for it.
    private func index(of token: UInt64) -> Int? {
        // The high bits of a token choose the node and the shard, so only the low ones are spread evenly.
        let start = Int(token.byteSwapped.multipliedFullWidth(by: UInt64(slots.count - Self.probesMax)).high)
        for index in start..<start + Self.probesMax where slots[index].token == token || slots[index].token == 0 { return index }
        return nil
    }
}
