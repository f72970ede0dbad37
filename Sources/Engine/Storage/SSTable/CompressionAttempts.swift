// SPDX-License-Identifier: Apache-2.0

/// Says which of a file's data blocks are given to the codec.
///
/// Blocks of what is compressed or encrypted already are stored as they are, and to find that out is a large part of their
/// compaction. So after many such blocks only some are tried, until one of them gets smaller.
struct CompressionAttempts {
    /// How many attempts in a row were in vain.
    private var vainCount = 0
    /// How many blocks are left out before the next one.
    private var leftOutCount = 0

    /// From how many vain attempts in a row on blocks are left out: one more after each.
    private static let patience = 8
    /// The most blocks that are left out at once, and so stay larger than they need where the data changes.
    private static let leftOutMax = 15

    /// Whether the next block is tried; if so, `note` has to follow.
    mutating func triesNext() -> Bool {
        guard leftOutCount > 0 else { return true }
        leftOutCount -= 1
        return false
    }

    /// Takes note of whether a block that was tried is stored compressed.
    mutating func note(isCompressed: Bool) {
        vainCount = isCompressed ? 0 : vainCount + 1
        leftOutCount = min(max(vainCount - Self.patience + 1, 0), Self.leftOutMax)
    }
}
