// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Model

/// A search for the rows of a table that are nearest to a vector.
package struct VectorQuery: Sendable {
    /// Tests a merged row, with its partition's static row if that is wanted.
    ///
    /// Used by one thread at a time. Its outcome is discarded if it is stopped by `Work`.
    package typealias Predicate = (_ key: ByteView, _ fragment: ByteView, _ statics: ByteView?) throws(MalformedBytes) -> Bool

    package var index: UInt32
    /// Big-endian floats.
    package var vector: [UInt8]
    package var limit: Int
    /// In seconds since 1970.
    package var now: Int64
    /// The fewest candidates that the search of a graph keeps.
    package var breadth: Int = 0
    /// Whether all rows are compared.
    package var isExact: Bool = false
    /// The tokens and the keys to search, ascending and disjoint.
    ///
    /// No bounds stand for all keys.
    package var tokens: [TokenRange] = [.all]
    package var bounds: [KeyBounds] = []
    /// What rows have to meet, each with what it is on.
    ///
    /// Secondary indexes find such rows where they are built.
    package var conditions: [(index: IndexSchema, condition: IndexCondition)] = []
    /// A filter for `TermExtractor.matcher`; empty for none.
    package var program: [UInt8] = []
    /// Called once for each shard.
    package var makePredicate: (@Sendable () -> Predicate)?
    package var wantsStatics: Bool = false
    /// The most bytes of rows that a shard keeps. Further matches have only their keys and distances.
    package var rowBytesMax: Int = .max

    package init(index: UInt32, vector: [UInt8], limit: Int, now: Int64) {
        self.index = index
        self.vector = vector
        self.limit = limit
        self.now = now
    }

    package var isFiltered: Bool { !conditions.isEmpty || !program.isEmpty || makePredicate != nil || !bounds.isEmpty }

    package func contains(_ key: [UInt8]) -> Bool {
        let token: Token = key.withView { Key.token(of: $0) }
        let place: Int = tokens.prefixCount { $0.last < token }
        guard place < tokens.count, tokens[place].contains(token) else { return false }
        return bounds.isEmpty || bounds.contains(key: key)
    }

    /// The runs of keys that are within both the tokens and the bounds.
    package var keyRanges: [KeyBounds] {
        let owned: [KeyBounds] = tokens.map { KeyBounds($0) }
        guard !bounds.isEmpty else { return owned }
        var common: [KeyBounds] = []
        var (a, b): (Int, Int) = (0, 0)
        while a < owned.count, b < bounds.count {
            let lower: [UInt8] = owned[a].lower.lexicographicallyPrecedes(bounds[b].lower) ? bounds[b].lower : owned[a].lower
            let endsFirst: Bool =
                bounds[b].upper.isEmpty || !owned[a].upper.isEmpty && owned[a].upper.lexicographicallyPrecedes(bounds[b].upper)
            let upper: [UInt8] = endsFirst ? owned[a].upper : bounds[b].upper
            if upper.isEmpty || lower.lexicographicallyPrecedes(upper) { common.append(KeyBounds(lower: lower, upper: upper)) }
            if endsFirst { a += 1 } else { b += 1 }
        }
        return common
    }
}

extension [KeyBounds] {
    /// They must be ascending and disjoint.
    package func contains(key: [UInt8]) -> Bool {
        let count: Int = prefixCount { !key.lexicographicallyPrecedes($0.lower) }
        return count > 0 && (self[count - 1].upper.isEmpty || key.lexicographicallyPrecedes(self[count - 1].upper))
    }
}

/// A live row that a search has found.
package struct VectorMatch: Sendable {
    /// See `VectorMetric.similarity`. A search for words has its negated score here.
    package let distance: Double
    package let key: [UInt8]
    /// The merged row; empty beyond `VectorQuery.rowBytesMax`.
    package let fragment: [UInt8]
    package let statics: [UInt8]?

    package init(distance: Double, key: [UInt8], fragment: [UInt8], statics: [UInt8]?) {
        self.distance = distance
        self.key = key
        self.fragment = fragment
        self.statics = statics
    }

    package func passes(_ predicate: VectorQuery.Predicate) throws(MalformedBytes) -> Bool {
        try key.withView { (key) throws(MalformedBytes) in
            try fragment.withView { (row) throws(MalformedBytes) in
                try (statics ?? []).withView { (view) throws(MalformedBytes) in
                    try predicate(key, row, statics == nil ? nil : view)
                }
            }
        }
    }

    package var byteCount: Int { fragment.count + (statics?.count ?? 0) }

    /// By distance, then by key.
    package func precedes(_ other: VectorMatch) -> Bool {
        distance == other.distance ? key.lexicographicallyPrecedes(other.key) : distance < other.distance
    }
}

/// The nearest matches so far, nearest first.
package struct NearestMatches: Sendable {
    package let limit: Int
    package private(set) var matches: [VectorMatch] = []
    /// The bytes of their rows.
    package private(set) var byteCount: Int = 0
    private let rowBytesMax: Int

    package init(of query: VectorQuery) {
        limit = query.limit
        rowBytesMax = query.rowBytesMax
    }

    /// The distance beyond which a row is not among them.
    package var bound: Double { matches.count < limit ? .infinity : matches[limit - 1].distance }

    package mutating func add(_ match: VectorMatch) {
        let fits = match.byteCount <= rowBytesMax - byteCount
        let kept = fits ? match : VectorMatch(distance: match.distance, key: match.key, fragment: [], statics: nil)
        byteCount += kept.byteCount
        matches.insert(kept, at: matches.prefixCount { $0.precedes(match) })
        if matches.count > limit { byteCount -= matches.removeLast().byteCount }
    }
}
