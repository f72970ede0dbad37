// SPDX-License-Identifier: Apache-2.0

internal import Model

/// Remembers the row counts of short token ranges of one table, and how many writes each has had since it was counted.
///
/// A table has none until it is first counted. Flushes and compactions do not change the counts. Use it on the shard's executor only.
final class SegmentCounts {
    struct Count {
        var tally: RowTally = RowTally()
        /// Of the rows' keys and fragments.
        var storedBytes: Int = 0
        /// The older versions of the rows in other sources.
        var shadowed: Int = 0

        mutating func add(_ other: Count) {
            tally.add(other.tally)
            storedBytes += other.storedBytes
            shadowed += other.shadowed
        }
    }

    final class Segment {
        let tokens: TokenRange
        fileprivate let bucket: Int
        fileprivate(set) var count: Count = Count()
        /// The bucket's writes when the count began; nil before the first count.
        fileprivate var version: Int?

        fileprivate init(_ tokens: TokenRange, bucket: Int) { (self.tokens, self.bucket) = (tokens, bucket) }
    }

    private static let bucketRows: Int = 256
    private static let bucketCountMax: Int = 4096

    /// Whether a count runs in the background.
    var isRecounting: Bool = false
    /// The last exact answer, until a write comes.
    var answer: (ranges: [[TokenRange]], tallies: [RowTally])?
    private let span: TokenRange
    /// The tokens of a bucket differ in this many low bits.
    private let shift: UInt64
    private var writes: [Int]
    /// The buckets in order, divided further where a requested range has begun or ended.
    private var segments: [Segment] = []

    /// - Parameters:
    ///   - span: contains all tokens of the shard.
    ///   - entries: about how many rows there are.
    init(span: TokenRange, entries: Int) {
        let width: UInt64 = span.last.biased - span.first.biased
        let wanted: UInt64 = UInt64(min(max(entries / Self.bucketRows, 1), Self.bucketCountMax))
        self.span = span
        shift = UInt64(UInt64.bitWidth - (width / wanted).leadingZeroBitCount)
        writes = [Int](repeating: 0, count: Int(width >> shift) + 1)
        for bucket in writes.indices {
            let first: UInt64 = span.first.biased + UInt64(bucket) << shift
            let last: UInt64 = first + min(~(UInt64.max << shift), span.last.biased - first)
            segments.append(Segment(TokenRange(Token(biased: first), Token(biased: last)), bucket: bucket))
        }
    }

    /// Whether the table has grown so much that finer buckets are worth losing the counts.
    func isTooCoarse(for entries: Int) -> Bool { min(entries / Self.bucketRows, Self.bucketCountMax) > 8 * writes.count }

    func noteWrite(_ token: Token) {
        if answer != nil { answer = nil }
        if span.contains(token) { writes[Int((token.biased - span.first.biased) >> shift)] += 1 }
    }

    func version(of segment: Segment) -> Int { writes[segment.bucket] }

    /// By how many rows its count can be off; nil if it has none.
    func drift(of segment: Segment) -> Int? { segment.version.map { version(of: segment) - $0 } }

    /// Of two counts that ran at once, the one that began later is kept.
    func store(_ count: Count, of segment: Segment, version: Int) {
        if version >= segment.version ?? 0 { (segment.count, segment.version) = (count, version) }
    }

    /// The segments that make up a range within the span.
    func segments(of range: TokenRange) -> [Segment] {
        let start: Int = split(before: range.first)
        let end: Int = range.last == span.last ? segments.count : split(before: Token(range.last.value + 1))
        return Array(segments[start..<end])
    }

    /// The index of the segment that begins with a token, which is made if need be.
    private func split(before token: Token) -> Int {
        let index: Int = segments.prefixCount { $0.tokens.last < token }
        let old: Segment = segments[index]
        guard old.tokens.first < token else { return index }
        let parts: [TokenRange] = [TokenRange(old.tokens.first, Token(token.value - 1)), TokenRange(token, old.tokens.last)]
        segments.replaceSubrange(index...index, with: parts.map { Segment($0, bucket: old.bucket) })
        return index + 1
    }
}
