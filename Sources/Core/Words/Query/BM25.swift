// SPDX-License-Identifier: Apache-2.0

#if canImport(Glibc)
    import Glibc
#endif

/// Lucene's variant of Okapi BM25, with k1 = 1.2 and b = 0.75, in 32-bit floats.
///
/// A term scores its `weight` times its `saturation`. Postings and rows both get them from here, so that they round alike.
@usableFromInline
package enum BM25 {
    /// Lengths below this are their own codes.
    private static let exactLengths: Int = 24

    /// The length of a field in one byte. Above 39, the length less 24 keeps its four leading bits.
    package static func code(ofLength length: Int) -> UInt8 {
        guard case let rest = length - exactLengths, rest >= 8 else { return UInt8(truncatingIfNeeded: length) }
        let shift: Int = Int.bitWidth - rest.leadingZeroBitCount - 4
        return UInt8(clamping: exactLengths + ((shift + 1) << 3 | (rest >> shift) & 7))
    }

    @_alwaysEmitIntoClient @inline(__always)
    package static func length(ofCode code: UInt8) -> Int {
        guard case let rest = Int(code) - 24, rest >= 8 else { return Int(code) }
        return 24 + ((rest & 7 | 8) << (rest >> 3 - 1))
    }

    /// The inverse document frequency of a term that `rowCount` of the `total` rows with its field have.
    package static func weight(rowCount: Int, of total: Int) -> Float {
        // During writes the two counts may be of different moments.
        Float(log(1 + (Double(max(total - rowCount, 0)) + 0.5) / (Double(rowCount) + 0.5)))
    }

    /// About the fraction of the rows that have a term of this `weight`.
    package static func share(ofWeight weight: Float) -> Double { exp(-Double(weight)) }

    /// Between 0 and 1.
    @_alwaysEmitIntoClient @inline(__always)
    package static func saturation(frequency: Float, lengthCode: UInt8, averageLength: Float) -> Float {
        frequency / (frequency + 1.2 * (0.25 + 0.75 * Float(length(ofCode: lengthCode)) / averageLength))
    }
}

/// How many live rows have a term, and how often they have it in all.
package struct TermCount: Hashable, Sendable {
    package var rows: Int
    package var occurrences: Int

    package init(rows: Int = 0, occurrences: Int = 0) { (self.rows, self.occurrences) = (rows, occurrences) }

    package mutating func add(rows: Int, occurrences: Int) {
        (self.rows, self.occurrences) = (self.rows &+ rows, self.occurrences &+ occurrences)
    }
}
