// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// Caches the first terms that one table's multikey rows have in recent scans, so that their other postings are passed unread.
///
/// It lasts across pages, also those that another node asks for. Rows, scans and terms are known by 64-bit hashes with a secret
/// seed. Use it on the shard's executor only.
final class FirstTerms {
    /// A set-associative cache of fixed size, which the tables of a shard share.
    final class Slots {
        private static let wayCount: Int = 8

        fileprivate struct Slot {
            var row: UInt64 = 0
            var scan: UInt64 = 0
            var term: UInt64 = 0
        }

        private let setCount: Int
        /// Empty until the first insertion.
        fileprivate var all: [Slot] = []
        /// Numbers the epochs, and chooses the slot to evict.
        private var counter: UInt64 = 0

        /// - Parameter size: in bytes.
        init(size: Int) { setCount = min(max(size, 64 << 10), 8 << 20) / (Self.wayCount * MemoryLayout<Slot>.stride) }

        fileprivate func nextNumber() -> UInt64 {
            if all.isEmpty { all = Array(repeating: Slot(), count: setCount * Self.wayCount) }
            counter += 1
            return counter
        }

        fileprivate func set(of row: UInt64) -> Range<Int> {
            let start: Int = Int(row % UInt64(setCount)) * Self.wayCount
            return start..<start + Self.wayCount
        }
    }

    /// Stands for the term of a row that has none in the scan.
    static let none: UInt64 = 0
    /// Swift seeds its hashes anew in each process.
    private static let seed: UInt64 = UInt64(truncatingIfNeeded: 0.hashValue)

    var slots: Slots = Slots(size: 0)
    /// Tells this table's valid slots from all others; 0 while it has none.
    private var epoch: UInt64 = 0

    /// Never 0.
    static func hash(_ bytes: ByteView, after previous: UInt64 = 0) -> UInt64 {
        max(Checksum.xxh3(bytes, seed: seed &+ previous), 1)
    }

    /// Call it when rows arrive or vanish other than through a memtable.
    func removeAll() { epoch = 0 }

    /// Call it for each write.
    func forget(_ key: ByteView) {
        guard epoch != 0, case let row = Self.hash(key) else { return }
        for place in slots.set(of: row) where slots.all[place].row == row { slots.all[place] = Slots.Slot() }
    }

    private func label(of scan: OrderedScan) -> UInt64 { (scan.series ?? scan.identity) &+ epoch }

    /// The hash of a row's first term, or `none`; nil if it is not known.
    func term(ofRow row: UInt64, in scan: OrderedScan) -> UInt64? {
        guard epoch != 0 else { return nil }
        let own = label(of: scan)
        let all = slots.all
        for place in slots.set(of: row) where all[place].row == row && all[place].scan == own { return all[place].term }
        return nil
    }

    func insert(_ term: ByteView?, of key: ByteView, in scan: OrderedScan) {
        let (row, number): (UInt64, UInt64) = (Self.hash(key), slots.nextNumber())
        if epoch == 0 { epoch = number }
        let set: Range<Int> = slots.set(of: row)
        let own = label(of: scan)
        let start = set.lowerBound + Int(number % UInt64(set.count))
        let place: Int = slots.all.withUnsafeBufferPointer { all in
            // Most slots of other scans belong to those that have ended.
            func other(in places: Range<Int>) -> Int? { places.first { all[$0].scan != own } }
            let free = set.first { all[$0].row == 0 || (all[$0].row == row && all[$0].scan == own) }
            return free ?? other(in: start..<set.upperBound) ?? other(in: set) ?? start
        }
        slots.all[place] = Slots.Slot(row: row, scan: own, term: term.map { Self.hash($0) } ?? Self.none)
    }
}
