// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Words

/// Finds all live rows of a segment that match a query, without scores. Each clause becomes a bitmap, which joins its compound's.
///
/// Where the postings leave open whether a row has a clause, the row counts as a match if it can be one.
final class MatchSet {
    /// What a clause is to the whole query.
    private struct Use {
        /// Its compound; nil for the root.
        var parent: Int?
        var role: WordQuery.Role
        /// Whether it is within an odd number of `mustNot`.
        var isNegated: Bool = false
        /// Whether it only adds to the score.
        var isIdle: Bool = false
        /// How many of its children with the role `should` must match.
        var neededCount: Int = 0
    }

    /// What the children of a compound have come to so far.
    private struct Compound {
        /// Nil for all rows.
        var allowed: RowBitmap?
        /// The rows that have at least one of the children with the role `should`, at least two, and so on.
        var levels: [RowBitmap] = []
    }

    /// A query whose bitmaps would take more bytes is left to the rows.
    private static let sizeMax: Int = 32 << 20
    private static let walkSize: Int = 16 << 10

    /// Complete once `work` says so; nil then if the query is too large.
    private(set) var rows: RowBitmap?
    /// Whether all of `rows` match for certain.
    private(set) var isExact: Bool = true
    private let query: WordQuery
    private let uses: [Use]
    private let state: SegmentState
    private let index: UInt32
    private let blocks: ShardBlocks
    private var compounds: [Int: Compound] = [:]
    /// The present clause, how many of its leaves are done, and the rows that have all of those.
    private var number: Int = 0
    private var leafCount: Int = 0
    private var common: RowBitmap?
    private var walk: RangeWalk?
    private var phrase: PhraseRows?
    /// The rows before it are free of masked ones.
    private var unmaskedCount: Int = 0

    init(_ query: WordQuery, in state: SegmentState, of index: UInt32, _ blocks: ShardBlocks) {
        (self.query, uses, self.state, self.index, self.blocks) = (query, Self.uses(in: query), state, index, blocks)
        if Self.size(uses, rowCount: state.rowCount) > Self.sizeMax { number = uses.count }
    }

    /// About the most bytes that it takes in any of some segments.
    static func size(of query: WordQuery, rowCountMax: Int, recent: RecentWords) -> Int {
        let phraseSizes: [Int] = query.clauses.indices.filter { query.clauses[$0].kind == .phrase }.map {
            LeafCursors.size(of: query.phrase(at: $0), rowCountMax: rowCountMax, recent: recent)
        }
        return (phraseSizes.max() ?? 0) + walkSize + 128 * query.clauses.count
            + min(size(uses(in: query), rowCount: rowCountMax), sizeMax)
    }

    /// Returns whether it is done. After `.wouldBlock`, it goes on where it was.
    func work(_ budget: inout Int) throws(StorageError) -> Bool {
        while number < uses.count {
            if !uses[number].isIdle {
                guard let found = try rows(of: query.clauses[number], &budget) else { return false }
                add(found, &budget)
            }
            number += 1
            guard budget > 0 else { return false }
        }
        guard !state.mask.isEmpty, var live = rows.take() else { return true }
        defer { rows = live }
        let mask: RowMask = state.mask
        while unmaskedCount < state.rowCount {
            live.keep(among: unmaskedCount..<unmaskedCount + RowBitmap.stride) { !mask.contains($0) }
            unmaskedCount += RowBitmap.stride
            budget -= 20 + live.count * RowBitmap.stride / state.rowCount / 4
            guard budget > 0 else { break }
        }
        return unmaskedCount >= state.rowCount
    }

    /// Nil if the budget has run out.
    private func rows(of clause: WordQuery.Clause, _ budget: inout Int) throws(StorageError) -> RowBitmap? {
        guard clause.kind != .compound else { return end(compounds.removeValue(forKey: number) ?? Compound()) }
        while leafCount < clause.count, common?.count != 0 {
            let walk: RangeWalk =
                walk ?? RangeWalk(Self.ranges(of: query.leaves[clause.first + leafCount]), in: state, of: index, blocks)
            self.walk = walk
            guard try walk.work(&budget) else { return nil }
            if common == nil { common = walk.rows } else { common?.combine(with: walk.rows, by: &) }
            (self.walk, leafCount) = (nil, leafCount + 1)
            budget -= 100 + state.rowCount / 256
        }
        var found: RowBitmap = common ?? RowBitmap(rowCount: state.rowCount)
        let isNegated: Bool = uses[number].isNegated
        if clause.kind == .phrase, clause.usesPositions, found.count > 0 {
            let phrase: PhraseRows =
                phrase
                ?? PhraseRows(query.phrase(at: number), among: found, keepsUndecided: !isNegated, in: state, of: index, blocks)
            self.phrase = phrase
            guard try phrase.work(&budget) else { return nil }
            (found, isExact) = (phrase.rows, isExact && phrase.isExact)
        } else if clause.kind != .leaf, found.count > 0 {
            isExact = false
            if isNegated { found = RowBitmap(rowCount: state.rowCount) }
        }
        (common, phrase, leafCount) = (nil, nil, 0)
        return found
    }

    /// Joins the present clause's rows to those of its compound.
    private func add(_ found: consuming RowBitmap, _ budget: inout Int) {
        var found: RowBitmap = found
        guard let parent = uses[number].parent else {
            if state.ordinals != [0..<state.rowCount] {
                found.combine(with: RowBitmap(state.ordinals, rowCount: state.rowCount), by: &)
            }
            return rows = found
        }
        var compound: Compound = compounds.removeValue(forKey: parent) ?? Compound()
        switch uses[number].role {
        case .must, .filter:
            if let allowed = compound.allowed { found.combine(with: allowed, by: &) }
            compound.allowed = found
        case .mustNot:
            found.combine(with: compound.allowed ?? allRows) { $1 & ~$0 }
            compound.allowed = found
        case .should:
            // The rows that had reached a level before move on to the next.
            for level in compound.levels.indices {
                let before: RowBitmap? = level + 1 < uses[parent].neededCount ? compound.levels[level] : nil
                compound.levels[level].combine(with: found, by: |)
                if let before { found.combine(with: before, by: &) }
            }
            if compound.levels.count < uses[parent].neededCount { compound.levels.append(found) }
        }
        budget -= (1 + compound.levels.count) * (10 + state.rowCount / 256)
        compounds[parent] = compound
    }

    private func end(_ compound: consuming Compound) -> RowBitmap {
        guard uses[number].neededCount > 0 else { return compound.allowed ?? allRows }
        guard compound.levels.count == uses[number].neededCount else { return RowBitmap(rowCount: state.rowCount) }
        var found: RowBitmap = compound.levels.removeLast()
        if let allowed = compound.allowed { found.combine(with: allowed, by: &) }
        return found
    }

    private var allRows: RowBitmap { RowBitmap([0..<state.rowCount], rowCount: state.rowCount) }

    private static func ranges(of leaf: WordQuery.Leaf) -> [WordRange] {
        switch leaf.test {
        case .term(let term): [WordRange(term)]
        case .ranges(let ranges): ranges
        case .similar: []
        }
    }

    private static func uses(in query: WordQuery) -> [Use] {
        var (uses, open): ([Use], [Int]) = ([], [])
        for (number, clause) in query.clauses.enumerated() {
            uses.append(Use(role: clause.role))
            if clause.kind == .compound {
                let children: ArraySlice<Int> = open.suffix(clause.count)
                let needsAll: Bool = children.count { uses[$0].role == .should } == clause.bound
                uses[number].neededCount = needsAll ? 0 : min(clause.bound, clause.count + 1)
                for child in children {
                    uses[child].parent = number
                    if needsAll, uses[child].role == .should { uses[child].role = .must }
                }
                open.removeLast(clause.count)
            }
            open.append(number)
        }
        for number in uses.indices.reversed() {
            guard let parent = uses[number].parent else { continue }
            uses[number].isNegated = uses[parent].isNegated != (uses[number].role == .mustNot)
            uses[number].isIdle = uses[parent].isIdle || uses[number].role == .should && uses[parent].neededCount == 0
        }
        return uses
    }

    /// The bytes of the bitmaps that exist at once: those of the compounds around a clause, and a few for the clause.
    private static func size(_ uses: [Use], rowCount: Int) -> Int {
        var counts: [Int] = uses.map { _ in 0 }
        for number in uses.indices.reversed() {
            counts[number] = (uses[number].parent.map { counts[$0] } ?? 2) + 1 + uses[number].neededCount
        }
        return (counts.max() ?? 0) * RowBitmap.size(rowCount: rowCount)
    }
}
