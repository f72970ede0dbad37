// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// Some ordinals of a segment.
struct RowBitmap {
    /// A loop over a segment's rows looks at its budget after so many.
    static let stride: Int = 4096

    private(set) var count: Int = 0
    let rowCount: Int
    private var words: [UInt64]

    init(rowCount: Int) { (self.rowCount, words) = (rowCount, Array(repeating: 0, count: Self.size(rowCount: rowCount) / 8)) }

    /// In bytes.
    static func size(rowCount: Int) -> Int { (rowCount + 63) / 64 * 8 }

    /// Takes the rows of a list, except those that came after its own. Returns how many postings it has read.
    mutating func insert(postings reader: inout ByteReader) throws(MalformedBytes) -> Int {
        var (rest, newCount): (ByteReader, Int) = (reader, 0)
        defer { (reader, count) = (rest, count + newCount) }
        return try words.withUnsafeMutableBufferPointer { [rowCount] (words) throws(MalformedBytes) in
            try rest.forEachOrdinal(below: rowCount) { ordinal in
                let word: UInt64 = words[ordinal &>> 6]
                newCount &+= Int(truncatingIfNeeded: ~word &>> UInt64(truncatingIfNeeded: ordinal) & 1)
                words[ordinal &>> 6] = word | 1 &<< UInt64(truncatingIfNeeded: ordinal)
            }
        }
    }

    /// The rows of some runs.
    init(_ runs: [Range<Int>], rowCount: Int) {
        self.init(rowCount: rowCount)
        for run in runs.lazy.map({ $0.clamped(to: 0..<rowCount) }) where !run.isEmpty {
            let (first, last): (Int, Int) = (run.lowerBound >> 6, (run.upperBound - 1) >> 6)
            let (head, tail): (UInt64, UInt64) = (.max << (run.lowerBound & 63), .max >> (-run.upperBound & 63))
            for place in min(first + 1, last)..<last { words[place] = .max }
            words[first] |= first == last ? head & tail : head
            if first < last { words[last] |= tail }
        }
        count = words.reduce(0) { $0 &+ $1.nonzeroBitCount }
    }

    /// Replaces each 64 rows with what `merge` makes of them and of another bitmap's.
    @inline(__always)
    mutating func combine(with other: RowBitmap, by merge: (UInt64, UInt64) -> UInt64) {
        invariant(rowCount == other.rowCount, "two bitmaps are of different segments")
        other.words.withUnsafeBufferPointer { others in change(0..<words.count) { merge($1, others[$0]) } }
    }

    /// Drops those of some ordinals that fail a test. The ordinals begin at a multiple of 64.
    @inline(__always)
    mutating func keep(among ordinals: Range<Int>, where isKept: (Int) -> Bool) {
        change(places(of: ordinals)) { place, word in
            var (rest, kept): (UInt64, UInt64) = (word, 0)
            while rest != 0 {
                let bit: Int = rest.trailingZeroBitCount
                kept |= (isKept(place &<< 6 | bit) ? 1 : 0) &<< UInt64(truncatingIfNeeded: bit)
                rest &= rest &- 1
            }
            return kept
        }
    }

    /// Passes on the rows that it has of some ordinals, which begin at a multiple of 64.
    @inline(__always)
    func forEach(among ordinals: Range<Int>, _ body: (Int) -> Void) {
        for place in places(of: ordinals) {
            var rest: UInt64 = words[place]
            while rest != 0 {
                body(place &<< 6 | rest.trailingZeroBitCount)
                rest &= rest &- 1
            }
        }
    }

    func contains(_ ordinal: Int) -> Bool { words[ordinal >> 6] &>> UInt64(ordinal) & 1 == 1 }

    mutating func remove(_ ordinal: Int) { change(ordinal >> 6..<ordinal >> 6 + 1) { $1 & ~(1 &<< UInt64(ordinal)) } }

    /// Its first ordinal from `start` on.
    func first(from start: Int) -> Int? {
        guard start < rowCount else { return nil }
        for place in start >> 6..<words.count {
            let word: UInt64 = place == start >> 6 ? words[place] & UInt64.max << UInt64(start & 63) : words[place]
            if word != 0 { return place << 6 + word.trailingZeroBitCount }
        }
        return nil
    }

    private func places(of ordinals: Range<Int>) -> Range<Int> {
        assert(ordinals.lowerBound & 63 == 0 && (ordinals.upperBound & 63 == 0 || ordinals.upperBound >= rowCount))
        return (ordinals.lowerBound >> 6..<(ordinals.upperBound + 63) >> 6).clamped(to: words.indices)
    }

    @inline(__always)
    private mutating func change(_ places: Range<Int>, to new: (_ place: Int, _ word: UInt64) -> UInt64) {
        count += words.withUnsafeMutableBufferPointer { words in
            var growth: Int = 0
            for place in places {
                let (old, word): (UInt64, UInt64) = (words[place], new(place, words[place]))
                growth &+= word.nonzeroBitCount &- old.nonzeroBitCount
                words[place] = word
            }
            return growth
        }
    }

    /// Writes its first ordinals from `start` on as a list. Returns the last of them, or nil if they were fewer than `countMax`.
    func encode(from start: Int, countMax: Int, to list: inout ByteWriter) -> Int? {
        guard start < rowCount else { return nil }
        var (last, left): (Int, Int) = (-1, countMax)
        for place in start >> 6..<words.count {
            var word: UInt64 = place == start >> 6 ? words[place] & UInt64.max << UInt64(start & 63) : words[place]
            while word != 0 {
                let ordinal: Int = place << 6 + word.trailingZeroBitCount
                WordPosting(ordinal: ordinal).encode(after: last) { list.append($0) }
                (last, left, word) = (ordinal, left - 1, word & (word - 1))
                guard left > 0 else { return last }
            }
        }
        return nil
    }
}

extension ByteReader {
    /// Reads the postings of a list, up to the first that is not below a bound. Returns how many it has passed on.
    @inline(__always)
    mutating func forEachOrdinal(below bound: Int, _ body: (Int) -> Void) throws(MalformedBytes) -> Int {
        var (posting, postingCount): (WordPosting, Int) = (WordPosting(), 0)
        while !isAtEnd {
            try posting.readNext(from: &self)
            guard posting.ordinal >= 0, posting.ordinal < bound else { break }
            body(posting.ordinal)
            postingCount &+= 1
        }
        return postingCount
    }
}
