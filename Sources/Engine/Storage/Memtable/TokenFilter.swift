// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// A Bloom filter of the tokens in a memtable, which spares the lookup of a new key its way down the tree.
///
/// It takes 1 to 4 bytes for each row. Tokens are hashes already, and all bits of one are in the same word.
struct TokenFilter {
    /// Empty while the filter is off. It then passes all keys.
    private var words: [UInt64] = []

    var byteCount: Int { 8 * words.count }

    /// Turns the filter on, or enlarges it if the rows have outgrown it.
    mutating func cover(_ rows: OrderedMap) {
        // Filling a larger one would hold up the shard.
        guard rows.count > byteCount, rows.count < 1 << 20 else { return }
        words = Array(repeating: 0, count: 1 << (Int.bitWidth - (rows.count / 4).leadingZeroBitCount))
        var position: OrderedMap.Position = rows.first
        while position.isValid {
            insert(rows.loadPrefix(position.leaf, position.index))
            position = rows.settled(OrderedMap.Position(leaf: position.leaf, index: position.index + 1))
        }
    }

    mutating func insert(_ token: UInt64) { if !words.isEmpty { words[index(of: token)] |= Self.bits(of: token) } }

    func mayContain(_ token: UInt64) -> Bool { words.isEmpty || ~words[index(of: token)] & Self.bits(of: token) == 0 }

    func prefetchWord(of token: UInt64) {
        words.withUnsafeBytes { if let base = $0.baseAddress, !words.isEmpty { prefetch(base + 8 * index(of: token)) } }
    }

    private func index(of token: UInt64) -> Int { Int(token >> 18) & (words.count - 1) }

    private static func bits(of token: UInt64) -> UInt64 { 1 &<< token | 1 &<< (token >> 6) | 1 &<< (token >> 12) }
}
