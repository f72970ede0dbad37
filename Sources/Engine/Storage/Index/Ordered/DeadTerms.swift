// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// The ranges of one table's indexes in which scans have found nothing but stale postings, as before the head of a work queue.
///
/// Later scans skip these ranges. A new posting splits the range that it falls into. Use it on the shard's executor only.
final class DeadTerms {
    typealias State = (ranges: [UInt32: [KeyBounds]], since: Int64)

    /// The most ranges of one index.
    private static let countMax: Int = 256

    /// By index id; ascending and disjoint.
    private var ranges: [UInt32: [KeyBounds]] = [:]
    /// The latest time of a scan that added a range, in seconds since 1970: its rows may have expired only then.
    private var since: Int64 = .min
    /// The ranges with a known number of live postings, which the same events outdate.
    let counted: CountedBlocks = CountedBlocks()

    /// What a snapshot copies.
    var state: State {
        get { (ranges, since) }
        set { (ranges, since) = newValue }
    }

    var isEmpty: Bool { ranges.isEmpty && counted.isEmpty }

    /// Call it when rows arrive or vanish other than through a memtable. Flushes and compactions only move them.
    func removeAll() {
        ranges = [:]
        counted.removeAll()
    }

    /// The ranges that are dead at `now`.
    func ranges(of index: UInt32, at now: Int64) -> [KeyBounds] { ranges.isEmpty || now < since ? [] : ranges[index] ?? [] }

    /// Adds a range, which replaces those that it overlaps.
    func add(_ range: KeyBounds, of index: UInt32, at now: Int64) {
        var list: [KeyBounds] = ranges.removeValue(forKey: index) ?? []
        let start: Int = range.lower.withView { lower in list.prefixCount { !$0.endsAbove(lower) } }
        let end: Int = list.prefixCount { $0.lower.lexicographicallyPrecedes(range.upper) }
        list.replaceSubrange(start..<end, with: [range])
        ranges[index] = Self.trimmed(list)
        since = max(since, now)
    }

    /// Takes the term of a new posting out of the ranges.
    func revive(_ term: ByteView, of index: UInt32) {
        counted.notePosting(term, of: index)
        guard let place = ranges[index]?.place(of: term), var list = ranges.removeValue(forKey: index) else { return }
        let parts: [KeyBounds] = [
            KeyBounds(lower: list[place].lower, upper: term.array), KeyBounds(lower: term.array + [0], upper: list[place].upper),
        ]
        list.replaceSubrange(place...place, with: parts.filter { $0.lower.lexicographicallyPrecedes($0.upper) })
        if !list.isEmpty { ranges[index] = Self.trimmed(list) }
    }

    /// Keeps the wider half of too many ranges.
    ///
    /// The bounds of a gap between two successive writes share a long prefix.
    private static func trimmed(_ list: [KeyBounds]) -> [KeyBounds] {
        guard list.count > countMax else { return list }
        let shared: [Int] = list.map { range in range.lower.withView { a in range.upper.withView(a.commonPrefixCount) } }
        return list.indices.sorted { shared[$0] < shared[$1] }.prefix(countMax / 2).sorted().map { list[$0] }
    }
}

extension [KeyBounds] {
    /// Which of these ascending, disjoint ranges contains a term.
    func place(of term: ByteView) -> Int? {
        let place: Int = prefixCount { !$0.endsAbove(term) }
        return place < count && self[place].lower.withView({ $0.compare(term) <= 0 }) ? place : nil
    }
}

/// The stale postings and dead ranges that a scan has passed since the last live posting of one of its ranges.
struct DeadRun {
    /// Fewer stale postings are not worth a range.
    private static let countMin: Int = 16
    /// Longer terms would make the ranges too large to keep.
    private static let boundLengthMax: Int = 2048

    private var lower: [UInt8] = []
    private var upper: [UInt8] = []
    private var count: Int = 0

    var isEmpty: Bool { count == 0 }

    mutating func add(_ term: ByteView, isReversed: Bool) {
        if isEmpty || isReversed { lower.refill(term) }
        if isEmpty || !isReversed {
            upper.refill(term)
            upper.append(0)
        }
        count += 1
    }

    /// A known range is worth noting again as soon as anything joins it.
    mutating func add(_ known: KeyBounds) {
        if isEmpty || known.lower.lexicographicallyPrecedes(lower) { lower = known.lower }
        if isEmpty || upper.lexicographicallyPrecedes(known.upper) { upper = known.upper }
        count += Self.countMin - 1
    }

    /// Ends the run, and gives its range if that is worth noting.
    mutating func end() -> KeyBounds? {
        defer { count = 0 }
        guard count >= Self.countMin, max(lower.count, upper.count) <= Self.boundLengthMax else { return nil }
        return KeyBounds(lower: lower, upper: upper)
    }
}
