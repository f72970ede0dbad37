// SPDX-License-Identifier: Apache-2.0

internal import Words

/// Decides the phrases of a query for a row, by the positions in a segment's postings.
///
/// A phrase is left to the row if the postings lack its positions, or if comparing them would take more than a turn.
final class PhraseCheck {
    /// The most positions that a phrase may have in a row, and the bytes of those.
    private static let positionCountMax: Int = 8 * WordPositions.frequencyMax
    static let size: Int = positionCountMax * MemoryLayout<Int32>.size
    /// The most looks at positions for all phrases in a row. Four of them are a unit of the budget.
    private static let stepsMax: Int = 200_000

    private let clauses: [(clause: WordQuery.Clause, scoring: WordQuery.Scoring)]
    /// By leaf. `LeafCursors` keeps the cursors.
    private let leaves: [(cursor: Unmanaged<WordCursor>?, offset: Int)]
    private let positions: UnsafeMutablePointer<Int32>
    private let words: UnsafeMutablePointer<Phrase.Word>

    /// Nil unless the query has a phrase that an index may decide.
    init?(_ query: WordQuery, cursors: [WordCursor?]) {
        let phrases: [WordQuery.Clause] = query.clauses.filter(\.usesPositions)
        guard let longest = phrases.map(\.count).max() else { return nil }
        clauses = phrases.map { ($0, query.leaves[$0.first].scoring) }
        leaves = zip(cursors, query.leaves).map { cursor, leaf in (cursor.map(Unmanaged.passUnretained), leaf.position) }
        positions = .allocate(capacity: Self.positionCountMax)
        words = .allocate(capacity: longest)
    }

    deinit {
        positions.deallocate()
        words.deallocate()
    }

    /// Evaluates a row whose leaves the scorer has. The cursors of those that it has must stand on it.
    func evaluate(_ scorer: WordScorer, _ budget: inout Int) -> WordScorer.Match {
        var stepsLeft: Int = Self.stepsMax
        for (clause, scoring) in clauses {
            scorer.phrases[clause.first] = match(of: clause, scoring, scorer.leaves, &stepsLeft) ?? .unknown
        }
        let match: WordScorer.Match = scorer.evaluate()
        for (clause, _) in clauses { scorer.phrases[clause.first] = .unknown }
        budget -= 2 * clauses.count + (Self.stepsMax - stepsLeft) / 4
        return match
    }

    /// Nil if the positions do not tell.
    @inline(__always)
    private func match(
        of clause: WordQuery.Clause,
        _ scoring: WordQuery.Scoring,
        _ known: UnsafeMutableBufferPointer<WordScorer.Match>,
        _ stepsLeft: inout Int
    ) -> WordScorer.Match? {
        var (total, lengthCode): (Int, UInt8) = (0, 0)
        for leaf in clause.first..<clause.first + clause.count {
            guard case .yes = known[leaf].certainty, let cursor = leaves[leaf].cursor else { return nil }
            let posting: WordPosting = cursor._withUnsafeGuaranteedRef { $0.posting }
            (words + (leaf - clause.first)).initialize(
                to: Phrase.Word(places: total..<total + posting.frequency, offset: leaves[leaf].offset)
            )
            (total, lengthCode) = (total + posting.frequency, posting.lengthCode)
        }
        guard total <= Self.positionCountMax, case let steps = total * (clause.bound == 0 ? 2 : 4 * clause.count),
            steps <= stepsLeft
        else { return nil }
        stepsLeft -= steps
        let (positions, words) = (positions, UnsafeMutableBufferPointer(start: words, count: clause.count))
        for number in words.indices {
            let isKnown: Bool? = leaves[clause.first + number].cursor?._withUnsafeGuaranteedRef {
                $0.readPositions(into: positions + words[number].next)
            }
            guard isKnown == true else { return nil }
        }
        let frequency: Float = Phrase.frequency(of: words, slop: clause.bound) { _, place in
            Int(positions[place])
        } mayGoOn: { _ in
            true
        }
        return frequency > 0 ? WordScorer.Match(.yes, scoring.value(frequency: frequency, lengthCode: lengthCode)) : .some(.none)
    }
}
