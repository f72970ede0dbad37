// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Model

/// Asks for the next page of an index with extracted terms, in term order.
///
/// Each row comes once: at the first of its terms, in scan direction, that lies in `ranges`.
///
/// An *interleaved* scan orders the terms by their *suffixes*, which follow the prefix that each range fixes. It serves an `$in` on
/// the first field with a sort on the second.
package struct OrderedScan: Sendable {
    /// Decides whether a row belongs in the page.
    ///
    /// Gets its whole key and its fragment, both borrowed; called on any shard.
    package typealias Predicate = @Sendable (_ key: ByteView, _ fragment: ByteView) -> Bool

    /// Gives the length of the prefix that the terms of a row's group share; nil if the row cannot stand for its group.
    package typealias Grouping = @Sendable (_ term: ByteView, _ fragment: ByteView) -> Int?

    /// Consumes a row in place of the page, on its shard. False ends the page behind it.
    package typealias Sink = @Sendable (_ term: ByteView, _ key: ByteView, _ fragment: ByteView) -> Bool

    /// Reduces a row that has passed the predicate to a part of one cell, before it is copied.
    package struct Projection: Sendable {
        let column: UInt32
        let write: @Sendable (ByteView, inout ByteWriter) -> Void

        /// - Parameter write: replaces the content of a writer with the part of a value.
        package init(column: UInt32, write: @escaping @Sendable (_ value: ByteView, _ part: inout ByteWriter) -> Void) {
            self.column = column
            self.write = write
        }
    }

    /// A page stays within a window of this many ranges.
    package static let windowSize: Int = 1024
    /// The most ranges of an interleaved scan, since each has a cursor in every file, and the most bytes of a prefix.
    package static let interleavingMax: (ranges: Int, prefix: Int) = (32, 4096)

    /// The index's id.
    package let index: UInt32
    /// Ranges of terms as the extractor makes them, ascending. Unless they are interleaved, there is a gap between any two.
    ///
    /// An empty `upper` is above every term.
    package private(set) var ranges: [KeyBounds]
    /// For each range, the length of its prefix; empty unless the scan is interleaved.
    package private(set) var prefixLengths: [Int] = []
    package let isReversed: Bool
    /// Resumes behind this position: `IndexPage.next`, or the `position` of any row.
    ///
    /// Nil starts at the beginning.
    package var after: [UInt8]?
    /// The most rows of a page.
    package var rowsMax = 1024
    /// A page ends with the row that reaches this size.
    package var bytesMax = 4 << 20
    /// A shard's page ends after this many postings, so that other requests get their turn.
    package var keysMax = 2048
    /// The fields (`TermList.multikeyFields`) that the plan takes to have one value in each row.
    ///
    /// If one of them is multikey, the page is refused. Clear it after the first page to go on regardless: only rows that
    /// were written during the scan can be missed then.
    package var singleKeyFields: UInt32 = 0
    /// If not 0, a row may come with only these fields, which a `CoveringExtractor` rebuilds from its term. Replicas ignore it.
    package var coveredFields: UInt32 = 0
    package var predicate: Predicate?
    /// It must keep what the predicate and the extractor read. A row that is read again by key comes whole.
    package var projection: Projection?
    package var termTest: TermTest?
    /// The first so many rows of a page may come without their fragment. The terms must prove the predicate.
    package var skipCount: Int = 0
    /// Rows behind so many may come without their fragment too, for `OrderedIndexCursor.readRows` to add those that are needed.
    ///
    /// If reading a row is costly, all may. Set it only if there is no predicate.
    package var eagerCount: Int?
    /// Whether rows may be left out, and added to `IndexPage.tally`. There must be no predicate.
    package var isCount: Bool = false
    /// Whether such a count passes its rows to the fold of `program`. It cannot resume: a page with a `next` has failed.
    package var isFold: Bool = false
    /// In a fold, one shard's consumer for one page.
    package var sink: Sink?
    /// Makes what replicas need to apply `predicate`, `termTest` and `grouping` themselves; it may give nil.
    package var program: (@Sendable () -> [UInt8]?)?
    /// Makes the keys for `IndexPage.writeTimes`, if a snapshot wants those.
    package var writeKeys: (@Sendable () -> [UInt32])?
    /// Resumes a count: `IndexPage.nextInShards`.
    package var afterInShards: [[UInt8]?] = []
    /// Set it if one row of each group of terms is enough: the scan may then jump to the next group.
    ///
    /// A multikey row may come once for each group. If one has too many terms for that, the page is refused as multikey.
    package var grouping: Grouping?
    /// Set it if the predicate alone decides and the order does not matter: rows may then come at stale postings.
    package var seen: SeenRows?
    /// A random number that the pages of one scan share, for each of which only the terms after its position count.
    ///
    /// A row may then be left out if it has come in an earlier page of the series, and has not been written since.
    package var series: UInt64?
    /// A hash of the index, the ranges and their order.
    private(set) var identity: UInt64

    /// A scan of `ranges`, which may overlap and be in any order.
    package init(index: UInt32, ranges: [KeyBounds] = [KeyBounds(lower: [], upper: [])], isReversed: Bool = false) {
        self.index = index
        self.ranges = Self.normalized(ranges)
        self.isReversed = isReversed
        identity = self.ranges.reduce(UInt64(index) << 1 | (isReversed ? 1 : 0)) { hash, range in
            range.upper.withView { upper in FirstTerms.hash(upper, after: range.lower.withView { FirstTerms.hash($0, after: hash) })
            }
        }
    }

    /// An interleaved scan; nil unless the ranges are ascending, disjoint, and within `interleavingMax`.
    ///
    /// All terms of a range must start with its prefix.
    package init?(index: UInt32, interleaving ranges: [KeyBounds], prefixLengths: [Int], isReversed: Bool) {
        guard (1...Self.interleavingMax.ranges).contains(ranges.count), prefixLengths.count == ranges.count,
            zip(ranges, prefixLengths).allSatisfy({ $1 <= min($0.lower.count, Self.interleavingMax.prefix) }),
            zip(ranges, ranges.dropFirst()).allSatisfy({ !$0.endsAbove($1.lower) })
        else { return nil }
        self.init(index: index, ranges: ranges, isReversed: isReversed)
        self.ranges = ranges
        self.prefixLengths = prefixLengths
        for (range, length) in zip(ranges, prefixLengths) {
            identity = range.lower.withView { [identity] in FirstTerms.hash($0.prefix(length), after: identity) }
        }
    }

    package var isInterleaved: Bool { !prefixLengths.isEmpty }

    private static func normalized(_ ranges: [KeyBounds]) -> [KeyBounds] {
        let isNormal: Bool = ranges.indices.allSatisfy {
            ranges[$0].endsAbove(ranges[$0].lower) && ($0 == 0 || !ranges[$0 - 1].reaches(ranges[$0].lower))
        }
        if isNormal { return ranges }
        var result: [KeyBounds] = []
        let sorted = ranges.filter { $0.endsAbove($0.lower) }.sorted { $0.lower.lexicographicallyPrecedes($1.lower) }
        for range in sorted {
            guard let last = result.last, last.reaches(range.lower) else {
                result.append(range)
                continue
            }
            guard !last.upper.isEmpty, range.endsAbove(last.upper) else { continue }
            result[result.count - 1] = KeyBounds(lower: last.lower, upper: range.upper)
        }
        return result
    }

    /// Whether position `a` comes before position `b` in scan direction.
    package func precedes(_ a: ByteView, _ b: ByteView) -> Bool {
        var order: Int = isInterleaved ? suffix(of: a).compare(suffix(of: b)) : 0
        if order == 0 { order = a.compare(b) }
        return isReversed ? order > 0 : order < 0
    }

    private func suffix(of term: ByteView) -> ByteView {
        ranges.place(of: term).map { term.dropFirst(min(prefixLengths[$0], term.count)) } ?? term
    }

    func contains(_ term: ByteView) -> Bool {
        ranges.place(of: term) != nil && (series == nil || after?.withView { precedes($0, term) } != false)
    }

    /// The window of ranges in which the scan goes on behind a position, ascending.
    ///
    /// - Returns: also the position at which the next window begins; nil for the last.
    package func window(after position: ByteView?) -> (ranges: [KeyBounds], end: [UInt8]?) {
        guard ranges.count > Self.windowSize else { return (ranges, nil) }
        let next: Int =
            isReversed
            ? (position.map { position in ranges.prefixCount { $0.lower.withView { $0.compare(position) < 0 } } } ?? ranges.count)
                - 1
            : position.map { position in ranges.prefixCount { !$0.endsAbove(position) } } ?? 0
        guard ranges.indices.contains(next) else { return ([], nil) }
        let start: Int = next - next % Self.windowSize
        let window: [KeyBounds] = Array(ranges[start...].prefix(Self.windowSize))
        if isReversed { return (window, start == 0 ? nil : window.first?.lower) }
        return (window, start + window.count == ranges.count ? nil : window.last?.upper)
    }

    /// What is left of a window behind a position, in scan direction. Interleaved ranges keep their places.
    package func rest(of ranges: [KeyBounds], after position: ByteView?) -> [KeyBounds] {
        if isInterleaved { return position.map(interleavedRanges(after:)) ?? ranges }
        guard let position else { return isReversed && ranges.count > 1 ? ranges.reversed() : ranges }
        if isReversed {
            let count = ranges.prefixCount { range in range.lower.withView { $0.compare(position) < 0 } }
            var rest = Array(ranges[..<count].reversed())
            if let first = rest.first, first.endsAbove(position) { rest[0] = KeyBounds(lower: first.lower, upper: position.array) }
            return rest
        }
        var rest = Array(ranges[ranges.prefixCount { !$0.endsAbove(position) }...])
        if let first = rest.first, first.lower.withView({ $0.compare(position) <= 0 }) {
            rest[0] = KeyBounds(lower: position.array + [0], upper: first.upper)
        }
        return rest
    }

    private func interleavedRanges(after position: ByteView) -> [KeyBounds] {
        let suffix: ByteView = suffix(of: position)
        return zip(ranges, prefixLengths).map { range, length in
            var bound = Array(range.lower.prefix(length))
            bound += suffix.buffer
            // The whole terms decide between equal suffixes.
            let order: Int = bound.withView { $0.compare(position) }
            if order < 0 || (order == 0 && !isReversed) { bound.append(0) }
            if isReversed { return range.endsAbove(bound) ? KeyBounds(lower: range.lower, upper: bound) : range }
            return range.lower.lexicographicallyPrecedes(bound) ? KeyBounds(lower: bound, upper: range.upper) : range
        }
    }
}

extension KeyBounds {
    func endsAbove(_ term: ByteView) -> Bool { upper.isEmpty || upper.withView { term.compare($0) < 0 } }

    fileprivate func endsAbove(_ term: [UInt8]) -> Bool { term.withView { endsAbove($0) } }

    fileprivate func reaches(_ term: [UInt8]) -> Bool { endsAbove(term) || upper == term }
}

/// What an `OrderedScan` gives.
package enum OrderedScanResult: Sendable {
    case page(IndexPage)
    /// Some of `singleKeyFields` are multikey. Has all multikey fields that were seen; plan again with them.
    case multikey(fields: UInt32)
    /// The index is still being built, is being rebuilt after damage, or was dropped. Read the table in another way.
    case notBuilt
}
