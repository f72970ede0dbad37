// SPDX-License-Identifier: Apache-2.0

package import Bytes

/// Finds most texts that have none of a few words, at a small part of the cost of analyzing them.
///
/// It searches for the beginnings of all words at once, in any case, by the bitap algorithm. So it suits only analyzers that change
/// nothing but the case of a word.
package struct WordSieve: Sendable {
    /// With more, the beginnings would be too short to be rare.
    private static let wordsMax: Int = 15
    /// U+0130 and U+212A, whose lower cases are ASCII letters, have one of these bytes each. A text with one always passes.
    private static let doubtfulBytes: [Int] = [0xC4, 0x84]

    /// For each byte, the places in the beginnings at which it stands. Bit 0 is for `doubtfulBytes`.
    private var places: [UInt64] = Array(repeating: 0, count: 256)
    private var (firsts, lasts): (UInt64, UInt64) = (1, 1)

    /// Nil if the words are too many, or if one does not begin with ASCII.
    package init?(_ words: [[UInt8]]) {
        guard words.count <= Self.wordsMax else { return nil }
        for byte in Self.doubtfulBytes { places[byte] = 1 }
        var bit: UInt64 = 1
        for word in words {
            let beginning: ArraySlice<UInt8> = word.prefix(63 / words.count).prefix { $0 < 0x80 }
            guard !beginning.isEmpty else { return nil }
            firsts |= bit << 1
            for byte in beginning {
                bit <<= 1
                places[Int(byte)] |= bit
                if (0x61...0x7A).contains(byte) { places[Int(byte) - 0x20] |= bit }
            }
            lasts |= bit
        }
    }

    /// False only if the text has none of the words.
    package func passes(_ text: ByteView) -> Bool {
        var (state, reached): (UInt64, UInt64) = (0, 0)
        for byte in text.buffer {
            state = (state &<< 1 | firsts) & places[Int(byte)]
            reached |= state
        }
        return reached & lasts != 0
    }
}
