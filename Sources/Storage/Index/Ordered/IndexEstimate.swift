// SPDX-License-Identifier: Apache-2.0

internal import Bytes
package import Model

/// About how much a scan of an index would read; stale postings and overwritten rows count too.
package struct IndexEstimate: Sendable {
    /// The postings in the scan's ranges.
    package var postingCount: Double = 0
    /// The rows of the whole table.
    package var rowCount: Double = 0

    package init() {}
}

extension TableStore {
    /// So many postings are counted one by one, since ranks are too coarse for a narrow range.
    private static let countedPostingsMax: Int = 12

    /// Estimates a few bounded ranges from the sources' index blocks, within `ShardStore.read`; nil if the table lacks the index.
    package func estimate(_ ranges: [KeyBounds], of index: UInt32) throws(StorageError) -> IndexEstimate? {
        guard let terms = termReader(of: index) else { return nil }
        let runs: [KeyBounds] = ranges.map { KeyBounds(lower: Self.posting($0.lower, index), upper: Self.posting($0.upper, index)) }
        var estimate: IndexEstimate = IndexEstimate()
        for source in try postingSources(of: index, in: ranges, terms) {
            let cursor: PostingCursor = PostingCursor(source)
            for run in runs { estimate.postingCount += Double(try Self.count(run, with: cursor)) }
        }
        estimate.rowCount = sstables.reduce(memtables.reduce(0) { $0 + Double($1.rows.count) }) {
            $0 + Double($1.reader.statistics.rowCount)
        }
        return estimate
    }

    private static func posting(_ term: [UInt8], _ index: UInt32) -> [UInt8] {
        var key: ByteWriter = ByteWriter(capacity: term.count + 4)
        PostingKey.appendIndex(index, to: &key)
        key.append(term)
        return key.array
    }

    private static func count(_ run: KeyBounds, with cursor: PostingCursor) throws(StorageError) -> Int {
        try run.lower.withView { (lower) throws(StorageError) in try cursor.seek(atOrAfter: lower) }
        for count in 0..<countedPostingsMax {
            guard cursor.isValid, run.endsAbove(cursor.key) else { return count }
            try cursor.next()
        }
        return max(try cursor.estimatedCount(in: run), countedPostingsMax)
    }
}
