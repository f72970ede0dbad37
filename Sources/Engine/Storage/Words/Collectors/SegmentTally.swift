// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Words

/// Counts the matches in a segment, in all and by the buckets of facets.
final class SegmentTally: SegmentTask {
    /// Reading a row costs about as much as the digest of so many.
    private static let digestsPerRow: Int = 32

    private let tally: WordTally
    private let state: SegmentState
    private let index: UInt32
    private let blocks: ShardBlocks
    private let matches: MatchSet
    /// The matches that it counts, once they are known.
    private var counted: RowBitmap?
    private var digest: MatchDigest?
    private var facetCount: Int = 0
    private var facet: FacetCount?

    init(_ tally: WordTally, in state: SegmentState, of index: UInt32, _ blocks: ShardBlocks) {
        (self.tally, self.state, self.index, self.blocks) = (tally, state, index, blocks)
        matches = MatchSet(tally.query, in: state, of: index, blocks)
    }

    /// About the most bytes that it takes in any segment of a view, with its answer.
    static func size(of tally: WordTally, rowCountMax: Int, in view: WordView) -> Int {
        let matchesSize: Int =
            MatchSet.size(of: tally.query, rowCountMax: rowCountMax, recent: view.recent) + RowBitmap.size(rowCount: rowCountMax)
        guard !tally.facets.isEmpty else { return matchesSize }
        let bucketCount: Int = tally.facets.reduce(0) { count, facet in
            count + (facet.boundaries.isEmpty ? view.segments.reduce(0) { $0 + $1.rowCount } : facet.boundaries.count)
        }
        let bucketsSize: Int = min(2 * WordTally.bucketSize * bucketCount, WordTally.bucketsSizeMax)
        return matchesSize + FacetCount.size(rowCount: rowCountMax) + bucketsSize
    }

    func work(_ budget: inout Int, into answer: inout WordAnswer) throws(StorageError) -> Bool {
        guard var counts = answer.tally.take() else { invariantFailure("the answer to a tally has no counts") }
        defer { answer.tally = counts }
        if counted == nil {
            // Replicas must go through the same rows, or their digests would differ.
            guard counts.rowCount < tally.enough || tally.checkedTokens != nil else { return true }
            guard try matches.work(&budget) else { return false }
            guard let rows = matches.rows, matches.isExact || rows.count == 0, try begin(with: rows, &counts) else {
                answer.isUndecided = true
                return true
            }
        }
        guard try digest?.work(&budget, into: &counts) != false else { return false }
        while let counted, counted.count > 0, facetCount < tally.facets.count {
            let facet: FacetCount = facet ?? FacetCount(tally.facets[facetCount], of: counted, in: state, of: index, blocks)
            self.facet = facet
            guard try facet.work(&budget, into: &counts.buckets[facetCount]) else { return false }
            guard facet.isDecided, Self.size(of: counts) <= WordTally.bucketsSizeMax else {
                answer.isUndecided = true
                return true
            }
            (self.facet, facetCount) = (nil, facetCount + 1)
            budget -= 20 + counts.buckets.reduce(0) { $0 + $1.count }
        }
        return true
    }

    /// Returns false if reading the rows that are `enough` costs less than comparing all of them with other replicas.
    private func begin(with rows: RowBitmap, _ counts: inout WordTally.Counts) throws(StorageError) -> Bool {
        var own: RowBitmap = rows
        if let tokens = tally.checkedTokens {
            guard (counts.rowCount + rows.count) / Self.digestsPerRow < tally.enough else { return false }
            own.combine(with: RowBitmap(try state.segment.ordinals(of: tokens), rowCount: state.rowCount)) { $0 & ~$1 }
            digest = MatchDigest(of: rows, counted: own, in: state.segment)
        }
        counted = own
        counts.rowCount += own.count
        return true
    }

    private static func size(of counts: WordTally.Counts) -> Int {
        counts.buckets.reduce(0) { $0 + $1.keys.reduce(0) { $0 + WordTally.bucketSize + $1.count } }
    }
}

/// Sums a hash of the key and the version of each match.
private final class MatchDigest {
    private let rows: RowBitmap
    private let counted: RowBitmap
    private let segment: any WordSegment
    private let list: RowList?
    private var next: Int = 0

    init(of rows: RowBitmap, counted: RowBitmap, in segment: any WordSegment) {
        (self.rows, self.counted, self.segment, list) = (rows, counted, segment, (segment as? FileWords)?.newRowList())
    }

    /// Returns whether it is done.
    func work(_ budget: inout Int, into counts: inout WordTally.Counts) throws(StorageError) -> Bool {
        while let ordinal = rows.first(from: next) {
            try list?.move(to: ordinal)
            let (key, version): (ByteView, UInt64) = if let list { (list.key, list.version) } else { try segment.row(ordinal) }
            let hash: UInt64 = Checksum.xxh3(key, seed: version)
            if counted.contains(ordinal) { counts.digest &+= hash } else { counts.checkedDigest &+= hash }
            budget -= 4 + 3 * min(ordinal - next, WordEntry.rowsPerChunk)
            next = ordinal + 1
            guard budget > 0 else { return false }
        }
        return true
    }
}
