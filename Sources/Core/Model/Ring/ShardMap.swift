// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// Which shard of a node owns a token: the published biased-token rule, so that shard-aware drivers find the owner by themselves.
///
///     shard = (((token + 2^63) << ignoredBits) mod 2^64) · count >> 64
///
/// So the ring has 2^ignoredBits equal *windows*, and each shard owns one range in each.
package struct ShardMap: Hashable, Sendable {
    /// With so many bits, the shards of a node get equal parts of what it owns in a large ring. `ShardBalanceTests` measures it.
    package static let interleavedBits: Int = 10

    /// The number of shards, at least 1.
    package let count: Int
    /// How many high bits of a biased token are ignored. With 0, a shard owns one run of tokens.
    package let ignoredBits: Int

    package init(count: Int, ignoredBits: Int = 0) {
        invariant(count >= 1 && count <= 65_536, "shard count out of range")
        invariant(ignoredBits >= 0 && ignoredBits < 48, "ignored bits out of range")
        self.count = count
        self.ignoredBits = ignoredBits
    }

    /// Whether a shard has too many ranges to read and record each by itself.
    package var isInterleaved: Bool { count > 1 && ignoredBits > 1 }

    /// The shard that owns `token`.
    package func shard(of token: Token) -> Int { shard(ofShifted: token.biased << UInt64(ignoredBits)) }

    private func shard(ofShifted token: UInt64) -> Int { Int(token.multipliedFullWidth(by: UInt64(count)).high) }

    /// The shards that own the keys of a stripe; nil if it is of another rule.
    package func shards(of stripe: TokenStripe) -> ClosedRange<Int>? {
        stripe.ignoredBits == ignoredBits ? shard(ofShifted: stripe.lowest)...shard(ofShifted: stripe.highest) : nil
    }

    /// The runs of tokens that `shard` owns, in order: 2^ignoredBits of them, or one if it is the only shard.
    package func ranges(of shard: Int) -> [TokenRange] { ranges(of: shard...shard) }

    /// The same for neighbouring shards together.
    package func ranges(of shards: ClosedRange<Int>) -> [TokenRange] {
        guard shards.count < count else { return [.all] }
        let (low, high) = (offsets(of: shards.lowerBound).lowerBound, offsets(of: shards.upperBound).upperBound)
        return (0..<(1 << ignoredBits)).map { window in
            let start = UInt64(window) &* (offsetMask &+ 1)
            return TokenRange(Token(biased: start + low), Token(biased: start + high))
        }
    }

    /// The range of a shard that has a token, or else its next one; nil if it has none from there on.
    package func range(of shard: Int, reaching token: Token) -> TokenRange? {
        guard count > 1 else { return .all }
        let own = offsets(of: shard)
        var start = token.biased & ~offsetMask
        if token.biased & offsetMask > own.upperBound {
            guard token.biased | offsetMask < .max else { return nil }
            start += offsetMask + 1
        }
        return TokenRange(Token(biased: start + own.lowerBound), Token(biased: start + own.upperBound))
    }

    /// The range of the shard that owns a token.
    package func range(containing token: Token) -> TokenRange { range(of: shard(of: token), reaching: token) ?? .all }

    /// A shard's first token in a range.
    package func firstToken(of shard: Int, in tokens: TokenRange) -> Token? {
        range(of: shard, reaching: tokens.first)?.intersection(tokens)?.first
    }

    /// Whether the rule is interleaved, and a run of keys goes beyond the range in which it begins.
    package func interleaves(_ bounds: KeyBounds) -> Bool {
        guard isInterleaved else { return false }
        let tokens = bounds.tokens
        return tokens.first < tokens.last && range(containing: tokens.first).last < tokens.last
    }

    /// For each shard, the part of all tokens that it owns in some ranges.
    package func shares(of ranges: [TokenRange]) -> [Double] {
        (0..<count).map { shard in
            let own = offsets(of: shard)
            let width = Double(own.upperBound - own.lowerBound) + 1
            func ownedBelow(_ token: Token) -> Double {
                let window = Double(token.biased >> UInt64(64 - ignoredBits))
                return window * width + min(max(Double(token.biased & offsetMask) - Double(own.lowerBound), 0), width)
            }
            return ranges.reduce(0) { $0 + ownedBelow($1.last) - ownedBelow($1.first) } * 0x1p-64
        }
    }

    /// The bits of a biased token that tell its place in its window.
    private var offsetMask: UInt64 { .max >> UInt64(ignoredBits) }

    /// The places that a shard owns in each window.
    private func offsets(of shard: Int) -> ClosedRange<UInt64> {
        firstOffset(of: shard)...(shard + 1 == count ? offsetMask : firstOffset(of: shard + 1) - 1)
    }

    /// The smallest x with ((x << ignoredBits) · count) >> 64 >= shard.
    private func firstOffset(of shard: Int) -> UInt64 {
        guard shard > 0 else { return 0 }
        let (quotient, remainder) = UInt64(count).dividingFullWidth((UInt64(shard), 0))
        let start = remainder == 0 ? quotient : quotient + 1
        return ((start - 1) >> UInt64(ignoredBits)) + 1
    }
}

/// The part of each window of a `ShardMap` in which some tokens lie. It tells their shards, for any number of shards.
package struct TokenStripe: Equatable, Sendable {
    package let ignoredBits: Int
    /// The least and the greatest of the biased tokens, shifted left by `ignoredBits`.
    package private(set) var lowest: UInt64
    package private(set) var highest: UInt64

    /// By default it has no token yet.
    package init(ignoredBits: Int, lowest: UInt64 = .max, highest: UInt64 = 0) {
        self.ignoredBits = ignoredBits
        self.lowest = lowest
        self.highest = highest
    }

    package var isEmpty: Bool { lowest > highest }

    package mutating func add(_ token: Token) {
        let shifted = token.biased << UInt64(ignoredBits)
        (lowest, highest) = (min(lowest, shifted), max(highest, shifted))
    }
}

extension KeyBounds {
    /// The tokens of which it may have keys.
    package var tokens: TokenRange {
        let first = Token(biased: lower.withView { $0.leadingWord() })
        guard !upper.isEmpty else { return TokenRange(first, .max) }
        let end = upper.withView { $0.leadingWord() }
        // A bare token is below all of its keys.
        return TokenRange(first, max(first, Token(biased: upper.count > 8 || end == 0 ? end : end - 1)))
    }

    /// Its keys from a token on, up to another. Both must be among `tokens`.
    package func limited(to range: TokenRange) -> KeyBounds {
        let (own, cut) = (tokens, KeyBounds(range))
        return KeyBounds(lower: range.first > own.first ? cut.lower : lower, upper: range.last < own.last ? cut.upper : upper)
    }
}
