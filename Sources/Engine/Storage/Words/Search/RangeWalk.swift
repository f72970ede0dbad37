// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Words

/// Collects the rows of a segment that have a term in some ranges.
///
/// It reads their lists. For one range with many terms of a file, it tests each row's values in the field's column instead.
final class RangeWalk {
    /// Testing so many rows of a column costs about as much as one more list.
    private static let rowsPerList: Int = 256
    private static let listsMin: Int = 64

    private(set) var rows: RowBitmap
    /// Whether the rest costs the same for any number of rows.
    private(set) var isCheap: Bool = false
    private let lists: ListWalk
    private let state: SegmentState
    /// The range, and the column that may still stand in for its lists.
    private var wide: (range: WordRange, column: WordColumn)?
    private var listsLeft: Int
    private var next: Int = 0
    private let index: UInt32
    private let blocks: ShardBlocks
    private var build: ColumnBuild?

    init(_ ranges: [WordRange], in state: SegmentState, of index: UInt32, _ blocks: ShardBlocks) {
        (rows, self.state, self.index, self.blocks) = (RowBitmap(rowCount: state.rowCount), state, index, blocks)
        lists = ListWalk(ranges, in: state.segment, of: index, blocks)
        listsLeft = max(state.rowCount / Self.rowsPerList, Self.listsMin)
        if ranges.count == 1, ranges[0] != WordRange(ranges[0].lower), state.segment.isOrdered {
            wide = WordColumn(around: ranges[0]).map { (ranges[0], $0) }
        }
    }

    /// Returns whether it has all rows. After `.wouldBlock`, it goes on where it was.
    func work(_ budget: inout Int) throws(StorageError) -> Bool {
        if wide == nil || listsLeft > 0 {
            var (rows, left): (RowBitmap, Int) = (exchange(&self.rows, with: RowBitmap(rowCount: 0)), listsLeft)
            defer { (self.rows, listsLeft) = (rows, left) }
            let isDone: Bool = try lists.work(&budget, listsMax: wide == nil ? .max : left) {
                (_, _, postings) throws(MalformedBytes) in
                left -= 1
                return try rows.insert(postings: &postings)
            }
            guard !isDone, wide != nil, left <= 0 else { return isDone }
        }
        guard let (range, column) = wide else { return false }
        let build: ColumnBuild = build ?? state.columns.column(column, in: state, of: index, blocks)
        (self.build, isCheap) = (build, true)
        guard try build.work(&budget) else { return false }
        guard let values = build.values else {
            (wide, isCheap) = (nil, false)
            return false
        }
        let lower: Int = values.firstNumber(from: column.value(of: range.lower) ?? [])
        let upper: Int = column.value(of: range.upper).map(values.firstNumber) ?? values.count
        return test(values, for: lower..<max(lower, upper), &budget)
    }

    private func test(_ values: ValueColumn, for numbers: Range<Int>, _ budget: inout Int) -> Bool {
        if next == 0 { rows = RowBitmap([0..<state.rowCount], rowCount: state.rowCount) }
        while next < state.rowCount {
            rows.keep(among: next..<next + RowBitmap.stride) { values.row($0, hasOneOf: numbers) }
            next += RowBitmap.stride
            budget -= RowBitmap.stride / 6
            guard budget > 0 else { break }
        }
        return next >= state.rowCount
    }
}
