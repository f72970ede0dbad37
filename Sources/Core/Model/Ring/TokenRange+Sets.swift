// SPDX-License-Identifier: Apache-2.0

// A set of tokens is a list of ranges that are in order and apart. Those of a shard have a thousand, so nothing here is quadratic.

extension TokenRange {
    /// The tokens of any ranges, in order and joined where they overlap or touch.
    package static func joined(_ ranges: [TokenRange]) -> [TokenRange] {
        var result: [TokenRange] = []
        for range in ranges.areInOrder ? ranges : ranges.sorted(by: { $0.first < $1.first }) {
            if let last = result.last, !last.endsWellBefore(range) {
                result[result.count - 1] = TokenRange(last.first, max(last.last, range.last))
            } else {
                result.append(range)
            }
        }
        return result
    }

    /// The ranges with `added`, joined where they overlap or touch.
    package static func union(_ ranges: [TokenRange], _ added: TokenRange) -> [TokenRange] { joined(ranges + [added]) }

    /// Whether a token lies between its end and the start of another.
    fileprivate func endsWellBefore(_ other: TokenRange) -> Bool { last < other.first && last.value + 1 < other.first.value }

    /// The ranges without the tokens of `removed`.
    package static func subtract(_ ranges: [TokenRange], _ removed: TokenRange) -> [TokenRange] { subtract(ranges, [removed]) }

    /// The ranges without the tokens of several others.
    package static func subtract(_ ranges: [TokenRange], _ removed: [TokenRange]) -> [TokenRange] {
        let removed = removed.areInOrder ? removed : joined(removed.filter { $0.first <= $0.last })
        var result: [TokenRange] = []
        for range in ranges {
            var rest: Token? = range.first
            for gap in removed[removed.places(overlapping: range)] {
                if let first = rest, first < gap.first { result.append(TokenRange(first, Token(gap.first.value - 1))) }
                rest = gap.last < range.last ? Token(gap.last.value + 1) : nil
            }
            if let rest { result.append(TokenRange(rest, range.last)) }
        }
        return result
    }
}

extension Array where Element == TokenRange {
    /// Whether the ranges ascend and do not overlap.
    fileprivate var areInOrder: Bool {
        indices.allSatisfy { self[$0].first <= self[$0].last && ($0 == 0 || self[$0 - 1].last < self[$0].first) }
    }

    fileprivate func places(overlapping range: TokenRange) -> Range<Int> {
        let start = prefixCount { $0.last < range.first }
        return start..<Swift.max(start, prefixCount { $0.first <= range.last })
    }

    /// The tokens that are also in other runs; both are in order and apart.
    package func common(with others: [TokenRange]) -> [TokenRange] {
        let isSearchable = count > 1 && others.areInOrder
        return flatMap { range in
            others[isSearchable ? others.places(overlapping: range) : others.indices].compactMap { $0.intersection(range) }
        }
    }

    /// Of ranges in order, the first that does not end before a token.
    package func first(reaching token: Token) -> TokenRange? {
        let index = prefixCount { $0.last < token }
        return index < count ? self[index] : nil
    }

    /// Whether ranges in order have a token.
    package func holds(_ token: Token) -> Bool { first(reaching: token).map { $0.first <= token } ?? false }

    /// Adds tokens to ranges that are in order and do not touch, and keeps them so.
    package mutating func unite(_ range: TokenRange) {
        let start = prefixCount { $0.endsWellBefore(range) }
        let end = prefixCount { !range.endsWellBefore($0) }
        guard start < end else { return insert(range, at: start) }
        let whole = TokenRange(Swift.min(self[start].first, range.first), Swift.max(self[end - 1].last, range.last))
        replaceSubrange(start..<end, with: CollectionOfOne(whole))
    }

    /// Takes tokens from ranges that are in order.
    package mutating func subtract(_ range: TokenRange) {
        let overlap = places(overlapping: range)
        let rest = TokenRange.subtract(Array(self[overlap]), range)
        replaceSubrange(overlap, with: rest)
    }
}
