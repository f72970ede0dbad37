// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Words

/// Finds the best rows of a segment, by block-max MaxScore over any tree of clauses.
///
/// The leaves that cannot make a row competitive by themselves are *optional*: only the others suggest rows. So a search passes
/// over most of a common word's list, and a conjunction follows its rarest clause. Bounds come from evaluating the query with
/// whatever is unknown set to its best.
final class SegmentRanking: SegmentTask {
    private typealias Match = WordScorer.Match

    private struct Leaf {
        let number: Int
        /// `LeafCursors` keeps it. Counting its references would take a quarter of a ranking.
        let borrowed: Unmanaged<WordCursor>
        let scoring: WordQuery.Scoring
        let best: Match
        let rowCount: Int
        /// The last ordinal of the chunk whose bound was last found competitive.
        var checkedChunk: Int = -1
        /// Up to this value, it cannot make a row competitive that has only optional leaves besides.
        var weakValue: Float = -1

        var cursor: WordCursor { borrowed.takeUnretainedValue() }

        @inline(__always)
        func withCursor<Value>(_ body: (WordCursor) throws(StorageError) -> Value) throws(StorageError) -> Value {
            try borrowed._withUnsafeGuaranteedRef { (cursor) -> Result<Value, StorageError> in
                do throws(StorageError) { return .success(try body(cursor)) } catch { return .failure(error) }
            }.get()
        }

        @inline(__always)
        var posting: WordPosting { borrowed._withUnsafeGuaranteedRef { $0.posting } }

        @inline(__always)
        func advance(to ordinal: Int) throws(StorageError) {
            try withCursor { (cursor) throws(StorageError) in try cursor.advance(to: ordinal) }
        }
    }

    /// Trying each leaf as an optional one takes quadratic time. Of more leaves, only the commonest are tried, together.
    private static let triedLeavesMax: Int = 32
    /// A row's bound is computed anew before each of so many leaves is read.
    private static let sparedLeavesMax: Int = 4

    private let state: SegmentState
    private let query: WordQuery
    private let limit: Int
    private let after: WordHit?
    private let lists: LeafCursors
    private let scorer: WordScorer
    private var isOpen: Bool = false
    /// The optional ones come first.
    private var leaves: [Leaf] = []
    private var optionalCount: Int = 0
    /// Whether a row without any leaf that is not optional can be competitive.
    private var visitsAll: Bool = false
    /// The lowest competitive score.
    private var least: Float = 0
    /// In a file, the first ordinal that follows `after` at an equal score.
    private var afterOrdinal: Int = 0
    private var next: Int = 0
    /// Of the leaves that are not optional, the one at the last candidate, and the first row of any other.
    private var leader: (place: Int, aloneBefore: Int) = (0, 0)
    private var found: [(ordinal: Int, match: Match)] = []
    private var isScanned: Bool = false
    private var hits: [WordHit] = []

    init(_ query: WordQuery, limit: Int, after: WordHit?, in state: SegmentState, of index: UInt32, _ blocks: ShardBlocks) {
        (self.query, self.limit, self.after, self.state) = (query, limit, after, state)
        lists = LeafCursors(query, limit: limit, in: state, of: index, blocks)
        scorer = WordScorer(query)
    }

    func work(_ budget: inout Int, into answer: inout WordAnswer) throws(StorageError) -> Bool {
        if !isOpen {
            guard try lists.open(&budget) else { return false }
            // An equal score may still win by its key.
            try open(least: answer.hits.count < limit ? 0 : answer.hits[limit - 1].score)
        }
        if !isScanned {
            guard try scan(&budget) else { return false }
            keepBest()
            hits.reserveCapacity(found.count)
            isScanned = true
        }
        while hits.count < found.count {
            let (ordinal, match): (Int, Match) = found[hits.count]
            let (key, version): (ByteView, UInt64) = try state.segment.row(ordinal)
            hits.append(WordHit(score: match.score, key: key.array, version: version, isExact: match.certainty == .yes))
            budget -= 60
            guard budget > 0 else { return false }
        }
        answer.hits = answer.hits.isEmpty ? hits : merged(with: answer.hits)
        return true
    }

    /// The best of its hits and of those of other segments. Both are in order.
    private func merged(with others: [WordHit]) -> [WordHit] {
        guard !hits.isEmpty else { return others }
        var (all, own, other): ([WordHit], Int, Int) = ([], 0, 0)
        all.reserveCapacity(min(hits.count + others.count, limit))
        while all.count < min(hits.count + others.count, limit) {
            let takesOwn: Bool = other == others.count || own < hits.count && hits[own].precedes(others[other])
            all.append(takesOwn ? hits[own] : others[other])
            if takesOwn { own += 1 } else { other += 1 }
        }
        return all
    }

    private func open(least: Float) throws(StorageError) {
        if let after, let file = state.segment as? FileWords {
            afterOrdinal = try (after.key + [0]).withView { (key) throws(StorageError) in try file.firstRow(atOrAfter: key).ordinal
            }
        }
        leaves.reserveCapacity(lists.cursors.count)
        found.reserveCapacity(min(2 * limit, 64))
        for (number, cursor) in lists.cursors.enumerated() {
            scorer.leaves[number] = cursor == nil ? Match(.maybe, 1) : .none
            guard let cursor, cursor.whole.count.rows > 0 else { continue }
            let scoring: WordQuery.Scoring = query.leaves[number].scoring
            let best: Match = Match(.maybe, cursor.whole.bound(scoring))
            leaves.append(
                Leaf(
                    number: number,
                    borrowed: .passUnretained(cursor),
                    scoring: scoring,
                    best: best,
                    rowCount: cursor.whole.count.rows
                )
            )
        }
        (self.least, isOpen) = (least, true)
        chooseOptional()
        // If all rows score the same, earlier rounds have had those before `after`.
        if let after, let root = query.clauses.last, root.isConstant, root.weight == after.score, next == 0 { next = afterOrdinal }
    }

    @inline(__always)
    private func competitiveMatch() -> Match? { competitive(scorer.evaluate()) }

    @inline(__always)
    private func competitive(_ match: Match) -> Match? {
        if case .no = match.certainty { return nil }
        return match.score >= least ? match : nil
    }

    private func isCompetitive() -> Bool { competitiveMatch().map { _ in true } ?? false }

    private func chooseOptional() {
        func isCompetitive(with count: Int) -> Bool {
            for place in leaves.indices { scorer.leaves[leaves[place].number] = place < count ? leaves[place].best : .none }
            return self.isCompetitive()
        }
        leaves.sort { $0.rowCount > $1.rowCount }
        for place in leaves.indices { (leaves[place].checkedChunk, leaves[place].weakValue) = (-1, -1) }
        guard isCompetitive(with: leaves.count) else { return next = WordCursor.end }
        visitsAll = isCompetitive(with: 0)
        optionalCount = visitsAll ? leaves.count : Array(leaves.indices).prefixCount { !isCompetitive(with: $0 + 1) }
        guard leaves.count <= Self.triedLeavesMax else { return }
        for place in leaves.indices.dropFirst(optionalCount + 1) {
            leaves.swapAt(optionalCount, place)
            if !isCompetitive(with: optionalCount + 1) { optionalCount += 1 }
        }
    }

    // MARK: Rows

    /// Returns whether it has passed all rows.
    private func scan(_ budget: inout Int) throws(StorageError) -> Bool {
        let (mask, phrases): (RowMask, PhraseCheck?) = (state.mask, lists.phrases)
        let cost: Int = 2 + query.clauses.count / 2
        while let run = state.run(reaching: next) {
            next = max(next, run.lowerBound)
            while next < run.upperBound {
                let ordinal: Int = visitsAll ? next : try nextCandidate()
                guard ordinal < run.upperBound else {
                    next = ordinal
                    break
                }
                next = visitsAll ? ordinal : try passWeakRows(&budget)
                if next == ordinal {
                    var match: Match? = mask.contains(ordinal) ? nil : try evaluate(ordinal)
                    if case .maybe? = match?.certainty, let phrases { match = competitive(phrases.evaluate(scorer, &budget)) }
                    next = ordinal + 1
                    if let match { keep(ordinal, match) }
                }
                budget -= cost
                guard budget > 0 else { return false }
            }
        }
        return true
    }

    /// The first row from `next` on that has a leaf which is not optional, in a chunk that can be competitive.
    @inline(__always)
    private func nextCandidate() throws(StorageError) -> Int {
        var (first, second, leading): (Int, Int, Int) = (WordCursor.end, WordCursor.end, 0)
        for place in optionalCount..<leaves.count {
            let leaf: Leaf = leaves[place]
            try leaf.advance(to: next)
            if leaf.borrowed._withUnsafeGuaranteedRef({ $0.chunkLast }) != leaf.checkedChunk { try skipWeakChunks(place) }
            let ordinal: Int = leaf.posting.ordinal
            if ordinal < first { (first, second, leading) = (ordinal, first, place) } else { second = min(second, ordinal) }
        }
        leader = (leading, second)
        return first
    }

    /// Passes the leader's rows that an evaluation would only refuse again, and returns the first row that may be left.
    @inline(__always)
    private func passWeakRows(_ budget: inout Int) throws(StorageError) -> Int {
        let leaf: Leaf = leaves[leader.place]
        return try leaf.withCursor { (cursor) throws(StorageError) in
            try cursor.pass(before: leader.aloneBefore, upTo: leaf.weakValue, by: leaf.scoring, &budget)
        }
    }

    @inline(never)
    private func skipWeakChunks(_ place: Int) throws(StorageError) {
        let leaf: Leaf = leaves[place]
        // The search for a chunk may have been interrupted, which leaves the cursor in none.
        if leaf.scoring != .constant, least > 0, leaf.cursor.chunkLast >= 0 {
            for other in leaves { scorer.leaves[other.number] = other.best }
            // A few at a time, so that the turn stays short.
            for _ in 0..<16 where leaf.cursor.chunkLast != WordCursor.end {
                scorer.leaves[leaf.number].score = leaf.cursor.chunk.bound(leaf.scoring)
                guard !isCompetitive() else { break }
                try leaf.cursor.advance(to: leaf.cursor.chunkLast + 1)
                leaves[place].checkedChunk = -1
            }
            guard leaf.cursor.chunkLast == WordCursor.end || isCompetitive() else { return }
        }
        leaves[place].checkedChunk = leaf.cursor.chunkLast
    }

    /// Nil unless the row is competitive.
    @inline(__always)
    private func evaluate(_ ordinal: Int) throws(StorageError) -> Match? {
        for place in optionalCount..<leaves.count { note(leaves[place], at: ordinal) }
        for place in 0..<optionalCount { scorer.leaves[leaves[place].number] = leaves[place].best }
        guard let bound = competitiveMatch() else {
            if !visitsAll, ordinal < leader.aloneBefore {
                leaves[leader.place].weakValue = scorer.leaves[leaves[leader.place].number].score
            }
            return nil
        }
        guard optionalCount > 0 else { return bound }
        for place in (0..<optionalCount).reversed() {
            try leaves[place].advance(to: ordinal)
            note(leaves[place], at: ordinal)
            // The commonest lists are the dearest to read, and most rows fail without them.
            guard place == 0 || place > Self.sparedLeavesMax || isCompetitive() else { return nil }
        }
        return competitiveMatch()
    }

    @inline(__always)
    private func note(_ leaf: Leaf, at ordinal: Int) {
        let posting: WordPosting = leaf.posting
        guard posting.ordinal == ordinal else { return scorer.leaves[leaf.number] = .none }
        scorer.leaves[leaf.number] = Match(
            .yes,
            leaf.scoring.value(frequency: Float(posting.frequency), lengthCode: posting.lengthCode)
        )
    }

    private func keep(_ ordinal: Int, _ match: Match) {
        if let after, match.score >= after.score {
            guard match.score == after.score else { return }
            let follows: Bool =
                recent.map { recent in after.key.withView { recent.row(ordinal).key.compare($0) > 0 } } ?? (ordinal >= afterOrdinal)
            guard follows else { return }
        }
        found.append((ordinal, match))
        // The sooner the threshold rises, the sooner a common word is optional. Raising it costs more with more hits and leaves.
        guard found.count >= limit + limit / 4 + leaves.count / 2 + 2 else { return }
        keepBest()
        // In a file, later rows lose a tie.
        guard let last = found.last?.match.score, case let bound = state.segment.isOrdered ? last.nextUp : last, bound > least
        else { return }
        least = bound
        chooseOptional()
    }

    private var recent: RecentWords? { state.segment.isOrdered ? nil : state.segment as? RecentWords }

    private func keepBest() {
        let recent: RecentWords? = recent
        found.sort { a, b in
            guard a.match.score == b.match.score else { return a.match.score > b.match.score }
            return recent.map { $0.row(a.ordinal).key.compare($0.row(b.ordinal).key) < 0 } ?? (a.ordinal < b.ordinal)
        }
        found.removeLast(max(found.count - limit, 0))
    }
}
