// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Words

/// Opens the lists of a query's leaves in a segment.
///
/// A range of terms becomes one list in memory. If that would be long, rows decide instead: most of them probably match.
final class LeafCursors {
    private static let termsMax: Int = 4096
    private static let rowsMax: Int = 1 << 15

    /// Nil for a leaf that any row may have.
    private(set) var cursors: [WordCursor?] = []
    private let leaves: [WordQuery.Leaf]
    private let segment: any WordSegment
    /// Of the range that is being read.
    private var terms: (any TermCursor)?
    private var (termCount, ordinals): (Int, [Int]) = (0, [])

    init(_ leaves: [WordQuery.Leaf], in segment: any WordSegment) { (self.leaves, self.segment) = (leaves, segment) }

    /// Returns whether all are open.
    func open(_ budget: inout Int) throws(StorageError) -> Bool {
        while cursors.count < leaves.count {
            switch leaves[cursors.count].test {
            case .term(let term): cursors.append(try term.withView { (view) throws(StorageError) in try segment.cursor(of: view) })
            case .ranges(let ranges): guard try gather(ranges, &budget) else { return false }
            case .similar: cursors.append(WordCursor([]))
            }
            budget -= 150
            guard budget > 0 else { return false }
        }
        return true
    }

    private func gather(_ ranges: [WordRange], _ budget: inout Int) throws(StorageError) -> Bool {
        let terms: any TermCursor = terms ?? segment.terms(in: ranges)
        self.terms = terms
        while let term = try terms.current(&budget) {
            let cursor: WordCursor = try segment.cursor(of: term)
            guard termCount < Self.termsMax, ordinals.count + cursor.whole.count.rows <= Self.rowsMax else { return end(with: nil) }
            var found: [Int] = []
            try cursor.advance(to: 0)
            while cursor.posting.ordinal != WordCursor.end {
                found.append(cursor.posting.ordinal)
                try cursor.advance(to: cursor.posting.ordinal + 1)
            }
            ordinals += found
            termCount += 1
            terms.advance(sharing: nil)
            budget -= 150 + 6 * found.count
            guard budget > 0 else { return false }
        }
        var (list, last): ([UInt8], Int) = ([], -1)
        for ordinal in ordinals.sorted() where ordinal > last {
            WordPosting(ordinal: ordinal).encode(after: last) { list.append($0) }
            last = ordinal
        }
        return end(with: WordCursor(list))
    }

    private func end(with cursor: WordCursor?) -> Bool {
        cursors.append(cursor)
        (terms, termCount, ordinals) = (nil, 0, [])
        return true
    }
}
