// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Words

/// Counts the live postings of some terms in a segment.
final class TermCounting: SegmentTask {
    /// The counts of longer lists are kept.
    private static let keptRowsMin: Int = 1024
    private static let keptMax: Int = 256

    private let state: SegmentState
    private let terms: [[UInt8]]
    private var number: Int = 0
    /// The list that is being counted.
    private var cursor: WordCursor?
    private var (next, count): (Int, TermCount) = (0, TermCount())

    init(_ terms: [[UInt8]], in state: SegmentState) { (self.terms, self.state) = (terms, state) }

    func work(_ budget: inout Int, into answer: inout WordAnswer) throws(StorageError) -> Bool {
        while number < terms.count {
            guard let found = try count(terms[number], &budget) else { return false }
            answer.counts[number].add(rows: found.rows, occurrences: found.occurrences)
            number += 1
            guard budget > 0 else { break }
        }
        return number == terms.count
    }

    /// Nil if the budget has run out.
    private func count(_ term: [UInt8], _ budget: inout Int) throws(StorageError) -> TermCount? {
        let file: FileWords? = state.segment as? FileWords
        if cursor == nil {
            budget -= 150
            if let file, state.mask.isEmpty, state.ordinals.count == 1, state.ordinals[0].count == state.rowCount {
                return try term.withView { (view) throws(StorageError) in try file.count(of: view) }
            }
            let opened: WordCursor = try term.withView { (view) throws(StorageError) in try state.segment.cursor(of: view) }
            if let file, opened.whole.count.rows >= Self.keptRowsMin, let known = try catchUp(term, opened, in: file) {
                return known
            }
            (cursor, next, count) = (opened, 0, TermCount())
        }
        guard let cursor, try walk(cursor, &budget) else { return nil }
        self.cursor = nil
        if let file, cursor.whole.count.rows >= Self.keptRowsMin {
            if file.knownCounts.count >= Self.keptMax { file.knownCounts = [:] }
            file.knownCounts[key(term)] = FileWords.KnownCount(count: count, maskedCount: state.mask.count)
        }
        return count
    }

    private func key(_ term: [UInt8]) -> FileWords.CountKey { FileWords.CountKey(term: term, ordinals: state.ordinals) }

    /// Returns whether it has come to the list's end.
    private func walk(_ cursor: WordCursor, _ budget: inout Int) throws(StorageError) -> Bool {
        let mask: RowMask = state.mask
        while let run = state.run(reaching: next) {
            next = max(next, run.lowerBound)
            try cursor.advance(to: next)
            while cursor.posting.ordinal < run.upperBound {
                if !mask.contains(cursor.posting.ordinal) { count.add(rows: 1, occurrences: cursor.posting.frequency) }
                next = cursor.posting.ordinal + 1
                budget -= 1
                guard budget > 0 else { return false }
                try cursor.advance(to: next)
            }
            next = cursor.posting.ordinal
        }
        return true
    }

    /// A kept count, less the rows that were masked since.
    private func catchUp(_ term: [UInt8], _ cursor: WordCursor, in file: FileWords) throws(StorageError) -> TermCount? {
        guard var known = file.knownCounts[key(term)], let masked = state.mask.ordinals(after: known.maskedCount) else {
            return nil
        }
        guard !masked.isEmpty else { return known.count }
        for ordinal in masked where state.run(reaching: ordinal)?.contains(ordinal) == true {
            try cursor.advance(to: ordinal)
            if cursor.posting.ordinal == ordinal { known.count.add(rows: -1, occurrences: -cursor.posting.frequency) }
        }
        known.maskedCount = state.mask.count
        file.knownCounts[key(term)] = known
        return known.count
    }
}
