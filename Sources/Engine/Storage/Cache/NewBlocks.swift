// SPDX-License-Identifier: Apache-2.0

/// Whether blocks that a cache sees for the first time are worth a place in it, by what became of those before them.
///
/// Where reads go everywhere, nearly all blocks leave as they came. Giving them a place then costs time, and has each one
/// written into memory that hasn't been touched for long.
struct NewBlocks {
    /// Whether few of them are used again, so that only a sample gets a place.
    private(set) var areSampled = false
    /// Of those that left, how many had been used again, in parts of `whole`. The later ones count more.
    private var usedShare = NewBlocks.whole
    private var seenCount = 0

    private static let whole = 1 << 16
    /// Sampling begins below the lower share. It ends above the higher one, since a sample stays longer, and so is used again
    /// more often.
    private static let sampledMax = whole / 16
    private static let sampledEnd = whole / 2
    /// The last one to leave counts as one of so many.
    private static let notedCount = 256
    private static let sampleInterval = 8

    /// Takes note of a block that leaves the place it was given as a new one.
    mutating func note(wasUsed: Bool) {
        usedShare += ((wasUsed ? NewBlocks.whole : 0) - usedShare) / NewBlocks.notedCount
        areSampled = usedShare < (areSampled ? NewBlocks.sampledEnd : NewBlocks.sampledMax)
    }

    /// Whether the next one gets a place.
    mutating func takesNext() -> Bool {
        guard areSampled else { return true }
        seenCount &+= 1
        return seenCount % NewBlocks.sampleInterval == 0
    }
}
