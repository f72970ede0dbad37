// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Words

/// Tests the rows that have all words of a phrase by the positions of those.
final class PhraseRows {
    /// Those that have the phrase, once `work` is done.
    private(set) var rows: RowBitmap
    /// Whether the positions have decided on all rows.
    private(set) var isExact: Bool = true
    private let keepsUndecided: Bool
    private let lists: LeafCursors
    private let scorer: WordScorer
    private var next: Int = 0

    /// - Parameter phrase: a query of one phrase that `usesPositions`.
    init(
        _ phrase: WordQuery,
        among rows: RowBitmap,
        keepsUndecided: Bool,
        in state: SegmentState,
        of index: UInt32,
        _ blocks: ShardBlocks
    ) {
        (self.rows, self.keepsUndecided) = (rows, keepsUndecided)
        lists = LeafCursors(phrase, limit: 1, in: state, of: index, blocks)
        scorer = WordScorer(phrase)
        for leaf in phrase.leaves.indices { scorer.leaves[leaf] = WordScorer.Match(.yes, 1) }
    }

    /// Returns whether it is done. After `.wouldBlock`, it goes on where it was.
    func work(_ budget: inout Int) throws(StorageError) -> Bool {
        guard try lists.open(&budget) else { return false }
        guard let check = lists.phrases else { invariantFailure("a phrase without positions is tested by them") }
        let cursors: [WordCursor] = lists.cursors.compactMap(\.self)
        while let ordinal = rows.first(from: next) {
            for cursor in cursors { try cursor.advance(to: ordinal) }
            let certainty: WordScorer.Match.Certainty = check.evaluate(scorer, &budget).certainty
            if case .maybe = certainty { isExact = false }
            switch certainty {
            case .yes: break
            case .maybe where keepsUndecided: break
            case .maybe, .no: rows.remove(ordinal)
            }
            budget -= cursors.count * (2 + min(ordinal - next, WordEntry.postingsPerChunk) / 2)
            next = ordinal + 1
            guard budget > 0 else { return false }
        }
        return true
    }
}
