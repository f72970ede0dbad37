// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// A row's place in a ranking, by words or by vectors.
package protocol RankedHit {
    var key: [UInt8] { get }

    /// A total order, with the best hit first.
    func precedes(_ other: Self) -> Bool
}

extension WordHit: RankedHit {}

/// Decides which hit of a search is judged next, so that rows leave best first and each once (docs/internals/search.md).
///
/// A hit is only a promise: its row may have changed, or score less than its bound. Such a row goes back into the queue with its true
/// score. A row leaves when neither a queued hit nor one of a later round can precede it.
package struct HitQueue<Hit: RankedHit> {
    package struct Entry {
        package let hit: Hit
        /// Whether the score is from the row. If that has changed once more, it keeps this place.
        package let isRescored: Bool
    }

    /// The place up to which the rounds have named all rows; nil before the first.
    package private(set) var horizon: Hit?
    /// Whether no round can name a further row.
    package private(set) var isExhausted: Bool = false
    /// The hits of the last round that are left. The first of them has not been judged.
    private var hits: ArraySlice<Hit> = []
    /// A heap.
    private var rescored: [Hit] = []
    /// Hashes of the keys that were judged. Several replicas may name a key, and so may a later round.
    private var seen: Set<SIMD2<UInt64>> = []

    package init() {}

    /// The entries that it holds.
    package var count: Int { hits.count + rescored.count }

    package var judgedCount: Int { seen.count }

    /// Takes the hits of a round, best first, in the place of those of the last.
    package mutating func take(_ round: [Hit], upTo horizon: Hit?, isLast: Bool) {
        (hits, self.horizon, isExhausted) = (round[...], horizon, isLast)
        if seen.isEmpty { seen.reserveCapacity(round.count) }
        dropJudged()
    }

    /// The best entry, unless a later round may have a better one.
    package var first: Entry? {
        if let hit = hits.first, rescored.first?.precedes(hit) != true { return Entry(hit: hit, isRescored: false) }
        guard let hit = rescored.first, !hits.isEmpty || isExhausted || horizon?.precedes(hit) == false else { return nil }
        return Entry(hit: hit, isRescored: true)
    }

    /// The keys of the rows that are likely to be judged next, from that of `first` on.
    package func keys(count: Int) -> [[UInt8]] {
        guard let first else { return [] }
        var later: ArraySlice<Hit> = hits.prefix(count)
        if !rescored.isEmpty { later = (later + rescored.prefix(count)).sorted { $0.precedes($1) }[...] }
        var keys: [[UInt8]] = []
        keys.reserveCapacity(later.count + 1)
        keys.append(first.hit.key)
        for hit in later where keys.count < count && hit.key != first.hit.key { keys.append(hit.key) }
        return keys
    }

    /// Takes out `first`, whose row has been judged.
    package mutating func remove(_ first: Entry) {
        guard !first.isRescored else { return removeFirstRescored() }
        seen.insert(Self.hash(hits.removeFirst().key))
        dropJudged()
    }

    /// Puts back a row that scores less than its hit has promised.
    package mutating func push(rescored hit: Hit) {
        rescored.append(hit)
        var child: Int = rescored.count - 1
        while child > 0, case let parent = (child - 1) / 2, rescored[child].precedes(rescored[parent]) {
            rescored.swapAt(child, parent)
            child = parent
        }
    }

    private mutating func removeFirstRescored() {
        rescored.swapAt(0, rescored.count - 1)
        rescored.removeLast()
        var parent: Int = 0
        while case var child = 2 * parent + 1, child < rescored.count {
            if child + 1 < rescored.count, rescored[child + 1].precedes(rescored[child]) { child += 1 }
            guard rescored[child].precedes(rescored[parent]) else { return }
            rescored.swapAt(child, parent)
            parent = child
        }
    }

    private mutating func dropJudged() {
        while let hit = hits.first, seen.contains(Self.hash(hit.key)) { hits.removeFirst() }
    }

    private static func hash(_ key: [UInt8]) -> SIMD2<UInt64> {
        let (high, low): (UInt64, UInt64) = key.withView { Checksum.xxh3Words($0) }
        return SIMD2(high, low)
    }
}
