// SPDX-License-Identifier: Apache-2.0

package import Model

/// The tokens of a shard laid end to end, so that parts of them can be measured and cut.
package struct TokenSpace: Sendable {
    /// The tokens that the shard owns, in order.
    package let ranges: [TokenRange]
    /// How many tokens stand before each range.
    private let starts: [UInt64]
    /// The place of the last token.
    private let last: UInt64

    package init(_ ranges: [TokenRange]) {
        self.ranges = ranges
        var starts: [UInt64] = []
        var next: UInt64 = 0
        for range in ranges {
            starts.append(next)
            next = next &+ (range.last.biased - range.first.biased) &+ 1
        }
        self.starts = starts
        // All 2^64 tokens: the sum has come round to 0.
        last = next &- 1
    }

    /// The part of the space that a run of tokens takes, from 0 to 1.
    package func share(of range: TokenRange) -> Double {
        ranges.reduce(0) { sum, own in
            guard let common = own.intersection(range) else { return sum }
            return sum + TokenSpace.width(common)
        } / (Double(last) + 1)
    }

    /// What `size` bytes in `range` would be in all of the space, if there were as many everywhere.
    package func density(of size: Int, in range: TokenRange) -> Double {
        // A few partitions say little of the part of the tokens that their file is for.
        Double(size) / max(share(of: range), 1.0 / 1024)
    }

    /// The last token of the slice that `token` is in, when the space is cut into `count` slices of the same number of
    /// tokens.
    ///
    /// The ends of `count` slices are among those of `2 * count`.
    package func sliceEnd(of token: Token, count: Int) -> Token {
        guard last > 0 else { return token }
        let count = UInt64(max(1, count))
        let index = last.dividingFullWidth(place(of: token).multipliedFullWidth(by: count)).quotient
        guard index + 1 < count else { return self.token(at: last) }
        let next = count.dividingFullWidth((index + 1).multipliedFullWidth(by: last))
        // The first place of the next slice is the quotient, rounded up.
        return self.token(at: next.remainder == 0 ? next.quotient - 1 : next.quotient)
    }

    /// How many tokens of the space stand before a token.
    private func place(of token: Token) -> UInt64 {
        guard let index = ranges.firstIndex(where: { token <= $0.last }) else { return last }
        let first = ranges[index].first
        return starts[index] + (max(token, first).biased - first.biased)
    }

    private func token(at place: UInt64) -> Token {
        let index = starts.lastIndex { $0 <= place } ?? 0
        return Token(biased: ranges[index].first.biased + (place - starts[index]))
    }

    /// How many tokens a run has.
    static func width(_ range: TokenRange) -> Double {
        Double(range.last.biased - range.first.biased) + 1
    }
}
