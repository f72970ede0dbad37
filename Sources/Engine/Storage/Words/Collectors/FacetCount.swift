// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Words

/// Counts some rows of a segment by the buckets of a facet. A row counts once in each bucket that has one of its values.
final class FacetCount {
    /// A column may have a value for each row, or so many.
    private static let valuesMin: Int = 1 << 14

    /// False if the index does not know the values of a row, or they are too many. Valid once `work` is done.
    private(set) var isDecided: Bool = true
    private let facet: WordTally.Facet
    private let rows: RowBitmap
    private let build: ColumnBuild
    /// For each boundary, the number of the first value from it on.
    private var starts: [Int] = []
    /// By the number of a value or of a boundary.
    private var counts: [UInt32] = []
    private var next: Int = 0
    private var listedCount: Int = 0
    private var listedSize: Int = 0

    init(_ facet: WordTally.Facet, of rows: RowBitmap, in state: SegmentState, of index: UInt32, _ blocks: ShardBlocks) {
        (self.facet, self.rows, build) = (facet, rows, state.columns.column(facet.column, in: state, of: index, blocks))
    }

    /// The most bytes of its counts.
    static func size(rowCount: Int) -> Int { 4 * max(rowCount + 1, valuesMin) }

    /// Returns whether it is done. After `.wouldBlock`, it goes on where it was.
    func work(_ budget: inout Int, into buckets: inout [[UInt8]: Int]) throws(StorageError) -> Bool {
        guard try build.work(&budget) else { return false }
        guard let values = build.values, !facet.boundaries.isEmpty || 4 * values.count <= Self.size(rowCount: rows.rowCount) else {
            isDecided = false
            return true
        }
        if counts.isEmpty {
            starts = facet.boundaries.map(values.firstNumber)
            counts = Array(repeating: 0, count: starts.isEmpty ? values.count : starts.count)
            budget -= 20 * starts.count + counts.count / 64
        }
        while next < rows.rowCount, isDecided {
            let ordinals: Range<Int> = next..<next + RowBitmap.stride
            isDecided = counts.withUnsafeMutableBufferPointer { [rows, starts] counts in
                starts.isEmpty
                    ? Self.count(rows, among: ordinals, byValuesIn: values, into: counts)
                    : Self.count(rows, among: ordinals, between: starts, in: values, into: counts)
            }
            next = ordinals.upperBound
            budget -= 20 + rows.count * RowBitmap.stride / rows.rowCount / (starts.isEmpty ? 3 : 1)
            guard budget > 0 else { return false }
        }
        return list(values, into: &buckets, &budget)
    }

    private func list(_ values: ValueColumn, into buckets: inout [[UInt8]: Int], _ budget: inout Int) -> Bool {
        let first: Int = max(listedCount, starts.isEmpty ? ValueColumn.missing + 1 : 0)
        for (number, count) in zip(first..., counts[first...]) where count > 0 && isDecided {
            let bucket: [UInt8] = starts.isEmpty ? values.withName(number, \.array) : WordTally.Facet.bucket(ofBoundary: number)
            buckets[bucket, default: 0] += Int(count)
            (listedCount, listedSize) = (number + 1, listedSize + WordTally.bucketSize + bucket.count)
            isDecided = listedSize <= WordTally.bucketsSizeMax
            budget -= 20
            guard budget > 0 else { return false }
        }
        return true
    }

    /// Returns false, as does the next, if the values of a row are unknown.
    private static func count(
        _ rows: RowBitmap,
        among ordinals: Range<Int>,
        byValuesIn values: ValueColumn,
        into counts: UnsafeMutableBufferPointer<UInt32>
    ) -> Bool {
        var areKnown: Bool = true
        rows.forEach(among: ordinals) { if !values.forEachNumber(of: $0, { counts[$0] &+= 1 }) { areKnown = false } }
        return areKnown
    }

    private static func count(
        _ rows: RowBitmap,
        among ordinals: Range<Int>,
        between starts: [Int],
        in values: ValueColumn,
        into counts: UnsafeMutableBufferPointer<UInt32>
    ) -> Bool {
        var areKnown: Bool = true
        let outside: Int = starts.count - 1
        rows.forEach(among: ordinals) { ordinal in
            // The values descend, so only the bucket of those outside can come a second time after another.
            var (last, isOutside): (Int, Bool) = (outside, false)
            let isKnown: Bool = values.forEachNumber(of: ordinal) { number in
                guard number != ValueColumn.missing else { return }
                let bucket: Int = starts.prefixCount { $0 <= number } - 1
                if bucket < 0 || bucket == outside {
                    isOutside = true
                } else if bucket != last {
                    counts[bucket] &+= 1
                    last = bucket
                }
            }
            if isOutside { counts[outside] &+= 1 }
            if !isKnown { areKnown = false }
        }
        return areKnown
    }
}
