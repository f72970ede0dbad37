// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Words

/// Opens the lists of a query's leaves in a segment. A range of terms becomes a bitmap of the segment's rows.
final class LeafCursors {
    /// A cursor with the block that it keeps from leaving memory, in bytes.
    private static let cursorSize: Int = 6 << 10
    /// Once the ranges of a query take so many bytes, the rows decide on the others.
    private static let rangesSizeMax: Int = 16 << 20
    /// Reading and scoring a row costs about as much as so many postings.
    private static let postingsPerRow: Double = 256

    /// Nil for a leaf that any row may have.
    private(set) var cursors: [WordCursor?] = []
    /// Set once all are open, if the query has phrases.
    private(set) var phrases: PhraseCheck?
    private let query: WordQuery
    private let placedLeaves: Set<Int>
    private let state: SegmentState
    private let index: UInt32
    private let blocks: ShardBlocks
    /// A range with more rows is left to the rows.
    private let commonCount: Int
    private var walk: RangeWalk?
    private var rangesSize: Int = 0

    /// - Parameter limit: how many hits are wanted.
    init(_ query: WordQuery, limit: Int, in state: SegmentState, of index: UInt32, _ blocks: ShardBlocks) {
        (self.query, self.state, self.index, self.blocks) = (query, state, index, blocks)
        placedLeaves = Set(query.leavesWithPositions)
        // If n rows are in a range, the hits take limit · rowCount / n reads of rows. Here that costs as much as n postings.
        let balance: Double = (Self.postingsPerRow * Double(limit) * Double(state.rowCount)).squareRoot()
        commonCount = query.clauses.contains { $0.role == .mustNot } ? .max : max(Int(balance), 1 << 15)
    }

    /// About the most bytes that the cursors of a query take in any of some segments.
    static func size(of query: WordQuery, rowCountMax: Int, recent: RecentWords) -> Int {
        var (size, rangeCount): (Int, Int) = (query.leaves.count * cursorSize, 0)
        for leaf in query.leaves {
            if case .ranges = leaf.test { rangeCount += 1 }
            guard case .term(let term) = leaf.test else { continue }
            size += 4 * term.count + (recent.rowCount == 0 ? 0 : term.withView { recent.table.list(of: $0).count })
        }
        if case let placed = query.leavesWithPositions, !placed.isEmpty {
            size += PhraseCheck.size
            for case .term(let term) in placed.lazy.map({ query.leaves[$0].test }) {
                size += term.withView { recent.table.positions(of: $0).count }
            }
        }
        let bitmapSize: Int = RowBitmap.size(rowCount: rowCountMax)
        return size + min(rangeCount * bitmapSize, rangesSizeMax + bitmapSize)
    }

    /// Returns whether all are open.
    func open(_ budget: inout Int) throws(StorageError) -> Bool {
        while cursors.count < query.leaves.count {
            switch query.leaves[cursors.count].test {
            case .term(let term) where placedLeaves.contains(cursors.count):
                cursors.append(try term.withView { (view) throws(StorageError) in try state.segment.cursor(withPositionsOf: view) })
            case .term(let term):
                cursors.append(try term.withView { (view) throws(StorageError) in try state.segment.cursor(of: view) })
            case .ranges(let ranges): guard try gather(ranges, &budget) else { return false }
            case .similar: cursors.append(WordCursor([]))
            }
            budget -= 150
            guard budget > 0 else { return false }
        }
        if phrases == nil, !placedLeaves.isEmpty { phrases = PhraseCheck(query, cursors: cursors) }
        return true
    }

    private func gather(_ ranges: [WordRange], _ budget: inout Int) throws(StorageError) -> Bool {
        guard rangesSize < Self.rangesSizeMax else { return end(with: nil) }
        let walk: RangeWalk = walk ?? RangeWalk(ranges, in: state, of: index, blocks)
        self.walk = walk
        let isDone: Bool = try walk.work(&budget)
        // Also if it is done, so that all rounds with this limit give a row the same score, wherever their turns end.
        guard walk.rows.count <= commonCount || walk.isCheap else { return end(with: nil) }
        guard isDone else { return false }
        let size: Int = RowBitmap.size(rowCount: state.rowCount)
        budget -= size / 32
        guard 8 * walk.rows.count < size else {
            rangesSize += size
            return end(with: WordCursor(rows: walk.rows))
        }
        // A few rows take less memory as a list.
        var list: ByteWriter = ByteWriter()
        _ = walk.rows.encode(from: 0, countMax: .max, to: &list)
        rangesSize += list.count
        return end(with: WordCursor(list.array))
    }

    private func end(with cursor: WordCursor?) -> Bool {
        cursors.append(cursor)
        walk = nil
        return true
    }
}
