// SPDX-License-Identifier: Apache-2.0

/// Counts the occurrences of a phrase from the positions of its words. Postings and rows share it, so that their scores agree.
@usableFromInline
package enum Phrase {
    /// The positions of one word of a phrase in a row, which ascend. They are named by their places in a list of the caller's.
    @usableFromInline
    package struct Word {
        @usableFromInline package var next: Int
        @usableFromInline package var end: Int
        /// Its position in the phrase.
        @usableFromInline package var offset: Int

        @_alwaysEmitIntoClient
        package init(places: Range<Int>, offset: Int) {
            self.next = places.lowerBound
            self.end = places.upperBound
            self.offset = offset
        }
    }

    /// The first position of a text in an array is so far from the last word of the one before, as in MongoDB.
    package static let textDistance: Int = 101

    /// Each occurrence counts 1 / (1 + d), where d is how far its words must move to stand as in the phrase.
    ///
    /// - Parameters:
    ///   - words: each with at least one position. They are used up.
    ///   - position: gets the number of a word and one of its places.
    ///   - mayGoOn: is told about how many positions the next step looks at.
    @_alwaysEmitIntoClient @inline(__always)
    package static func frequency(
        of words: UnsafeMutableBufferPointer<Word>,
        slop: Int,
        position: (Int, Int) -> Int,
        mayGoOn: (Int) -> Bool
    ) -> Float {
        guard slop > 0 else { return Float(exactCount(of: words, position, mayGoOn)) }
        var (total, rarest): (Float, Int) = (0, .max)
        for word in words { rarest = min(rarest, word.end - word.next) }
        while mayGoOn(words.count) {
            var (moved, least, greatest): (Int, Int, Int) = (0, .max, .min)
            for number in words.indices {
                let start: Int = position(number, words[number].next) - words[number].offset
                if start < least { (moved, least) = (number, start) }
                greatest = max(greatest, start)
            }
            // A word that the phrase repeats needs two occurrences.
            if let repeated = firstRepeated(among: words.count, { position($0, words[$0].next) }) {
                moved = repeated
            } else if greatest - least <= slop {
                total += 1 / Float(1 + greatest - least)
            }
            words[moved].next += 1
            guard words[moved].next < words[moved].end else { break }
        }
        return min(total, Float(rarest))
    }

    /// The words take turns to catch up with the latest start that any of them allows.
    @_alwaysEmitIntoClient @inline(__always)
    static func exactCount(
        of words: UnsafeMutableBufferPointer<Word>,
        _ position: (Int, Int) -> Int,
        _ mayGoOn: (Int) -> Bool
    ) -> Int {
        var (count, target, agreedCount, number): (Int, Int, Int, Int) = (0, .min, 0, 0)
        while words[number].next < words[number].end, mayGoOn(1) {
            let start: Int = position(number, words[number].next) - words[number].offset
            guard start >= target else {
                words[number].next += 1
                continue
            }
            (target, agreedCount) = (start, start == target ? agreedCount + 1 : 1)
            if agreedCount == words.count { (count, target, agreedCount) = (count + 1, target + 1, 0) }
            number = number + 1 == words.count ? 0 : number + 1
        }
        return count
    }

    /// The first word that stands where an earlier one does.
    @_alwaysEmitIntoClient @inline(__always)
    static func firstRepeated(among count: Int, _ position: (Int) -> Int) -> Int? {
        // Up to here, comparing all pairs costs less than hashing.
        guard count <= 16 else {
            var used: Set<Int> = Set(minimumCapacity: count)
            return (0..<count).first { !used.insert(position($0)).inserted }
        }
        for later in 0..<count {
            for earlier in 0..<later where position(earlier) == position(later) { return later }
        }
        return nil
    }
}
