// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// A posting that is being sorted in memory, whose key is elsewhere.
///
/// Records are sorted by *ranks* of fixed width: the first 16 bytes in which their keys may differ. Those hold all of an ObjectId or a
/// number, so whole keys are read again only for ties, and a radix sort needs no comparisons.
struct PostingRecord {
    typealias Buffer = UnsafeMutableBufferPointer<PostingRecord>

    /// So many records are sorted by insertion.
    private static let fewMax: Int = 24
    /// Keys that still tie after so many ranks are compared whole.
    private static let roundsMax: Int = 4

    let offset: Int
    let count: UInt32
    let placeOffset: UInt32
    private var high: UInt64 = 0
    private var low: UInt64 = 0

    init(offset: Int, count: UInt32, placeOffset: UInt32) {
        (self.offset, self.count, self.placeOffset) = (offset, count, placeOffset)
    }

    func key(in bytes: ByteView) -> ByteView { ByteView(bytes.base + offset, count: Int(count)) }

    /// Sorts records by their keys, which are in `bytes`.
    static func sort(_ records: Buffer, in bytes: ByteView, round: Int = 0) {
        var records: Buffer = records
        guard records.count > 1 else { return }
        guard round < roundsMax else { return records.sort { $0.key(in: bytes).compare($1.key(in: bytes)) < 0 } }
        let shared: ByteView = records.reduce(records[0].key(in: bytes)) { $0.prefix($0.commonPrefixCount($1.key(in: bytes))) }
        for index in records.indices {
            let key: ByteView = records[index].key(in: bytes)
            (records[index].high, records[index].low) = (
                key.leadingWord(from: shared.count), key.leadingWord(from: shared.count + 8)
            )
        }
        sortByRanks(records, in: bytes, round: round)
    }

    /// Divides records in place by the first eight bits in which their ranks differ, and then sorts each part.
    private static func sortByRanks(_ records: Buffer, in bytes: ByteView, round: Int) {
        guard records.count > fewMax else { return sortByInsertion(records, in: bytes) }
        let first: PostingRecord = records[0]
        var (highBits, lowBits): (UInt64, UInt64) = (0, 0)
        for record in records { (highBits, lowBits) = (highBits | (record.high ^ first.high), lowBits | (record.low ^ first.low)) }
        guard highBits | lowBits != 0 else { return sort(records, in: bytes, round: round + 1) }
        let isHigh: Bool = highBits != 0
        let shift: UInt64 = UInt64(max(56 - (isHigh ? highBits : lowBits).leadingZeroBitCount, 0))
        func digit(_ record: PostingRecord) -> Int { Int((isHigh ? record.high : record.low) &>> shift & 0xFF) }
        // For each digit, the next free place of its part and the end of that.
        withUnsafeTemporaryAllocation(of: (next: Int, end: Int).self, capacity: 256) { parts in
            parts.initialize(repeating: (0, 0))
            for record in records { parts[digit(record)].end += 1 }
            var start: Int = 0
            for number in 0..<256 {
                parts[number] = (start, start + parts[number].end)
                start = parts[number].end
            }
            start = 0
            for number in 0..<256 {
                while parts[number].next < parts[number].end {
                    let target: Int = digit(records[parts[number].next])
                    records.swapAt(parts[number].next, parts[target].next)
                    parts[target].next += 1
                }
                let part: Range<Int> = exchange(&start, with: parts[number].end)..<parts[number].end
                if part.count > 1 { sortByRanks(Buffer(rebasing: records[part]), in: bytes, round: round) }
            }
        }
    }

    private static func sortByInsertion(_ records: Buffer, in bytes: ByteView) {
        for index in 1..<records.count {
            let record: PostingRecord = records[index]
            var place: Int = index
            while place > 0, record.precedes(records[place - 1], in: bytes) {
                records[place] = records[place - 1]
                place -= 1
            }
            records[place] = record
        }
    }

    @inline(__always)
    private func precedes(_ other: PostingRecord, in bytes: ByteView) -> Bool {
        if high != other.high { return high < other.high }
        return low != other.low ? low < other.low : key(in: bytes).compare(other.key(in: bytes)) < 0
    }
}
