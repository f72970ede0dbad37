// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// Tells whether a row may have been written since some moment, in a fixed amount of memory.
struct RecentWrites {
    private struct Slot {
        var row: UInt32 = 0
        var serial: Int = 0
        /// Of the last write of any other row in this slot.
        var othersSerial: Int = 0
    }

    /// The number of the last write.
    private(set) var serial: Int = 0
    /// A power of two.
    private let slotCount: Int
    /// Empty until the first write.
    private var slots: [Slot] = []

    /// - Parameter size: the most bytes.
    init(size: Int) { slotCount = 1 << (Int.bitWidth - 1 - max(size / MemoryLayout<Slot>.stride, 1).leadingZeroBitCount) }

    /// A key begins with its token, which is a hash already.
    static func hash(_ key: ByteView) -> UInt32 { UInt32(truncatingIfNeeded: key.leadingWord()) }

    mutating func add(_ key: ByteView) {
        if slots.isEmpty { slots = Array(repeating: Slot(), count: slotCount) }
        let row = Self.hash(key)
        let place = Int(row) & (slotCount - 1)
        let old = slots[place]
        serial += 1
        slots[place] = Slot(row: row, serial: serial, othersSerial: old.row == row ? old.othersSerial : old.serial)
    }

    /// False is certain.
    func mayInclude(anyOf rows: [UInt32], after known: Int) -> Bool {
        guard known < serial else { return false }
        return rows.contains { row in
            let slot = slots[Int(row) & (slotCount - 1)]
            return (slot.row == row ? slot.serial : slot.othersSerial) > known
        }
    }
}
