// SPDX-License-Identifier: Apache-2.0

package import Bytes

/// A position on the ring: Murmur3Partitioner's 64-bit hash of a serialized partition key.
package struct Token: Hashable, Comparable, Sendable, CustomStringConvertible {
    /// The signed number that users see.
    package let value: Int64

    package init(_ value: Int64) { self.value = value }

    /// The token of a serialized partition key. `Int64.min` is never a key's token: Cassandra keeps
    /// it for the ring's start and moves such a key to `Int64.max`.
    package init(partitionKey: ByteView) {
        let hash = Murmur3.hash(partitionKey)
        self.value = hash == Int64.min ? Int64.max : hash
    }

    /// The smallest token.
    package static let min = Token(Int64.min)
    /// The largest token.
    package static let max = Token(Int64.max)

    /// The token with its sign bit flipped: sorts as an unsigned number.
    package var biased: UInt64 { UInt64(bitPattern: value) ^ (1 << 63) }

    /// The token of a biased number.
    package init(biased: UInt64) { self.value = Int64(bitPattern: biased ^ (1 << 63)) }

    /// Written out as that of `UUID`, and for the same reason.
    package static func == (a: Token, b: Token) -> Bool { a.value == b.value }

    package static func < (a: Token, b: Token) -> Bool { a.value < b.value }
    package var description: String { String(value) }
}

/// A run of tokens, both ends included.
package struct TokenRange: Hashable, Sendable, CustomStringConvertible {
    package let first: Token
    package let last: Token

    package init(_ first: Token, _ last: Token) {
        self.first = first
        self.last = last
    }

    /// All tokens.
    package static let all = TokenRange(.min, .max)

    /// Whether `token` is in the range.
    package func contains(_ token: Token) -> Bool { first <= token && token <= last }

    /// The tokens in both ranges; nil if there are none.
    package func intersection(_ other: TokenRange) -> TokenRange? {
        let low = Swift.max(first, other.first)
        let high = Swift.min(last, other.last)
        return low <= high ? TokenRange(low, high) : nil
    }

    package var description: String { "[\(first), \(last)]" }
}
