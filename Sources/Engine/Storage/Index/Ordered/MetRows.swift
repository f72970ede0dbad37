// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Model

/// The rows whose postings a shard has met since the start of a scan, by `FirstTerms.hash`.
///
/// Every term has a posting. So if a row's first posting is current, it has the row's first term, and no terms need be extracted.
package final class MetRows: @unchecked Sendable {  // Owner: the shard's executor.
    enum State {
        case new
        /// Its first posting was current, so the others are repeats.
        case taken
        /// Only its terms tell where it belongs.
        case unknown
    }

    /// Where a page has ended.
    struct End: Equatable {
        let scan: UInt64
        let position: [UInt8]?
        let tokens: [TokenRange]
    }

    /// So many take 1 MiB. Further rows are `unknown`.
    private static let countMax: Int = 1 << 16

    var end: End?
    /// A hash table with linear probing, at most half full. The lowest bit of an entry stands for `taken`, and the next is set.
    @ShardOwned private var slots: [UInt64] = Array(repeating: 0, count: 64)
    @ShardOwned private var count: Int = 0

    func state(of row: UInt64) -> State {
        let entry = slots[place(of: row)]
        if entry == 0 { return count < Self.countMax ? .new : .unknown }
        return entry & 1 == 1 ? .taken : .unknown
    }

    /// Adds a row that is `new`.
    func insert(_ row: UInt64, isTaken: Bool) {
        count += 1
        if 2 * count > slots.count {
            let old = slots
            slots = Array(repeating: 0, count: 2 * old.count)
            for entry in old where entry != 0 { slots[place(of: entry)] = entry }
        }
        slots[place(of: row)] = (row & ~1) | (isTaken ? 3 : 2)
    }

    private func place(of row: UInt64) -> Int {
        let mask = slots.count - 1
        var place = Int(truncatingIfNeeded: row >> 2) & mask
        while slots[place] != 0, slots[place] >> 2 != row >> 2 { place = (place + 1) & mask }
        return place
    }
}
