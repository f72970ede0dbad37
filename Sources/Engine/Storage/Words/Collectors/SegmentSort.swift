// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Words

/// Finds the matches in a segment that come first by a column.
final class SegmentSort: SegmentTask {
    private let sort: WordSort
    private let state: SegmentState
    private let index: UInt32
    private let blocks: ShardBlocks
    private let matches: MatchSet
    private var build: ColumnBuild?
    /// Each has a row's rank in its upper half, and its ordinal in the lower. Ranks begin at 1, and unknown values have 0.
    private var found: [UInt64] = []
    /// The ranks that are still wanted, beside 0; nil before the first row.
    private var ranks: (least: Int, end: Int)?
    private var next: Int = 0
    private var hits: [WordSort.Hit] = []

    init(_ sort: WordSort, in state: SegmentState, of index: UInt32, _ blocks: ShardBlocks) {
        (self.sort, self.state, self.index, self.blocks) = (sort, state, index, blocks)
        matches = MatchSet(sort.query, in: state, of: index, blocks)
    }

    func work(_ budget: inout Int, into answer: inout WordAnswer) throws(StorageError) -> Bool {
        guard try matches.work(&budget) else { return false }
        guard matches.rows?.count != 0 else { return true }
        let build: ColumnBuild = build ?? state.columns.column(sort.column, in: state, of: index, blocks)
        self.build = build
        guard try build.work(&budget) else { return false }
        guard let rows = matches.rows, let values = build.values else {
            answer.isUndecided = true
            return true
        }
        if ranks == nil {
            // Rows that only tie with the last hit so far would add nothing.
            let last: [UInt8]? = answer.sorted.count < sort.limit ? nil : answer.sorted.last?.value
            guard last?.isEmpty != true else { return true }
            ranks = (sort.start.isEmpty ? 1 : rank(of: sort.start, in: values), last.map { rank(of: $0, in: values) } ?? .max)
        }
        guard scan(rows, values, &budget) else { return false }
        while hits.count < found.count {
            let (rank, ordinal): (Int, Int) = (Int(found[hits.count] >> 32), Int(found[hits.count] & 0xFFFF_FFFF))
            let number: Int = sort.isDescending ? values.count - rank : rank - 1
            let value: [UInt8] = rank == 0 ? [] : values.withName(number) { Self.cut($0).array }
            let (key, version): (ByteView, UInt64) = try state.segment.row(ordinal)
            hits.append(WordSort.Hit(value: value, key: key.array, version: version, isExact: matches.isExact))
            budget -= 80
            guard budget > 0 else { return false }
        }
        if !hits.isEmpty { answer.sorted = sort.first(of: answer.sorted + hits) }
        return true
    }

    /// The first rank whose value does not come before that of a hit.
    private func rank(of value: [UInt8], in values: ValueColumn) -> Int {
        value.withView { value in
            guard sort.isDescending else { return 1 + values.count { Self.cut($0).compare(value) < 0 } }
            return 1 + values.count - values.count { Self.cut($0).compare(value) <= 0 }
        }
    }

    private static func cut(_ value: ByteView) -> ByteView { value.prefix(min(value.count, WordSort.valueSizeMax)) }

    /// Returns whether it has passed all rows. Then `found` has the best ones in order.
    private func scan(_ rows: RowBitmap, _ values: ValueColumn, _ budget: inout Int) -> Bool {
        guard next < rows.rowCount, let least = ranks?.least, var end = ranks?.end else { return true }
        var best: [UInt64] = exchange(&found, with: [])
        let (limit, valueCount): (Int, Int) = (sort.limit, values.count)
        let (isDescending, takesGreatest): (Bool, Bool) = (sort.isDescending, sort.takesGreatest)
        func keepBest() {
            best.sort()
            best.removeLast(max(best.count - limit, 0))
        }
        repeat {
            rows.forEach(among: next..<next + RowBitmap.stride) { ordinal in
                var number: Int = 0
                let isKnown: Bool = values.forEachNumber(of: ordinal) { number = takesGreatest ? max(number, $0) : $0 }
                let rank: Int = !isKnown ? 0 : isDescending ? valueCount &- number : number &+ 1
                guard rank < end, rank >= least || !isKnown else { return }
                best.append(UInt64(rank) << 32 | UInt64(ordinal))
                guard best.count == 2 * limit + 8 else { return }
                budget -= 4 * best.count
                keepBest()
                end = Int(best[limit - 1] >> 32)
            }
            next += RowBitmap.stride
            budget -= 20 + rows.count * RowBitmap.stride / rows.rowCount / 3
        } while next < rows.rowCount && budget > 0
        if next >= rows.rowCount { keepBest() }
        (found, ranks) = (best, (least, end))
        return next >= rows.rowCount
    }
}
