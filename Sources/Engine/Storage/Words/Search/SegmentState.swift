// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model
internal import Words

/// A segment as one step of a search sees it. Later writes change neither its rows nor its mask.
struct SegmentState {
    let segment: any WordSegment
    let mask: RowMask
    let rowCount: Int
    /// Those of the shard.
    let columns: ColumnCache
    /// The runs of ordinals that have the step's tokens, once `find` was called.
    private(set) var ordinals: [Range<Int>] = []

    init(_ segment: any WordSegment, _ columns: ColumnCache) {
        (self.segment, mask, rowCount, self.columns) = (segment, segment.mask, segment.rowCount, columns)
    }

    mutating func find(_ tokens: [TokenRange]) throws(StorageError) {
        ordinals = try segment.ordinals(of: tokens).map { $0.clamped(to: 0..<rowCount) }.filter { !$0.isEmpty }
    }

    /// The run that has an ordinal, or else the next.
    func run(reaching ordinal: Int) -> Range<Int>? {
        let place: Int =
            ordinals.count == 1 && ordinal < ordinals[0].upperBound ? 0 : ordinals.prefixCount { $0.upperBound <= ordinal }
        return place < ordinals.count ? ordinals[place] : nil
    }
}

/// What a step of a search does in one segment. It spends a budget in units of roughly 10 ns.
protocol SegmentTask: AnyObject {
    /// Gets on at least a little, and returns whether it is done. After `.wouldBlock`, it goes on where it was.
    func work(_ budget: inout Int, into answer: inout WordAnswer) throws(StorageError) -> Bool
}
