// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model
internal import Words

/// The rows of a word index in one SSTable, or those that are only in memtables. Used on the shard's executor.
///
/// Whatever throws `.wouldBlock` has changed nothing, and may be called again.
protocol WordSegment: AnyObject {
    var rowCount: Int { get }
    /// The rows that are stale.
    var mask: RowMask { get set }
    /// No unmasked row expires earlier, in seconds since 1970.
    var nextExpiry: Int64 { get set }
    /// Whether its ordinals ascend with its keys, and its terms come in order.
    var isOrdered: Bool { get }

    func cursor(of term: ByteView) throws(StorageError) -> WordCursor

    /// One that has the term's positions, as far as the segment has them.
    func cursor(withPositionsOf term: ByteView) throws(StorageError) -> WordCursor

    /// - Parameter ranges: in order and apart.
    func terms(in ranges: [WordRange]) -> any TermCursor

    /// The key is valid until the next call.
    func row(_ ordinal: Int) throws(StorageError) -> (key: ByteView, version: UInt64)

    /// The runs of ordinals whose rows have some tokens.
    func ordinals(of tokens: [TokenRange]) throws(StorageError) -> [Range<Int>]
}

/// Walks some terms of a segment.
protocol TermCursor: AnyObject {
    /// The term at which it stands, until it moves; nil at the end.
    func current(_ budget: inout Int) throws(StorageError) -> ByteView?

    /// Leaves that term, and maybe all that share so many bytes with it.
    func advance(sharing size: Int?)
}

/// A set of ordinals that only grows. A copy stays as it was.
struct RowMask {
    /// A count catches up with so many newly masked rows. After more, counting again costs less.
    private static let catchUpMax: Int = 512

    private(set) var count: Int = 0
    /// The last ordinals, in the order of their insertion.
    private var log: [UInt32] = []
    private var words: [UInt64] = []

    var isEmpty: Bool { count == 0 }

    @inline(__always)
    func contains(_ ordinal: Int) -> Bool { ordinal >> 6 < words.count && words[ordinal >> 6] >> UInt64(ordinal & 63) & 1 == 1 }

    mutating func insert(_ ordinal: Int) {
        guard !contains(ordinal) else { return }
        if ordinal >> 6 >= words.count { words += repeatElement(0, count: ordinal >> 6 + 1 - words.count) }
        words[ordinal >> 6] |= 1 << UInt64(ordinal & 63)
        if log.count == 2 * Self.catchUpMax { log.removeFirst(Self.catchUpMax) }
        log.append(UInt32(truncatingIfNeeded: ordinal))
        count += 1
    }

    mutating func insert(_ run: Range<Int>) {
        guard run.count > Self.catchUpMax else { return run.forEach { insert($0) } }
        let (last, oldCount): (Int, Int) = ((run.upperBound - 1) >> 6, count)
        if last >= words.count { words += repeatElement(0, count: last + 1 - words.count) }
        for place in run.lowerBound >> 6...last {
            let (low, high): (Int, Int) = (max(run.lowerBound - place << 6, 0), min(run.upperBound - place << 6, 64))
            let bits: UInt64 = (UInt64.max >> (64 - high + low)) << low
            count += (bits & ~words[place]).nonzeroBitCount
            words[place] |= bits
        }
        if count > oldCount { log = [] }
    }

    /// The ordinals that came after it had so many, ascending; nil if they are too many.
    func ordinals(after oldCount: Int) -> [Int]? {
        (0...min(Self.catchUpMax, log.count)).contains(count - oldCount) ? log.suffix(count - oldCount).map(Int.init).sorted() : nil
    }

    /// The first ordinal from `start` on that it lacks.
    func firstAbsent(from start: Int) -> Int {
        var ordinal: Int = start
        while contains(ordinal) { ordinal += ordinal & 63 == 0 && words[ordinal >> 6] == .max ? 64 : 1 }
        return ordinal
    }
}
