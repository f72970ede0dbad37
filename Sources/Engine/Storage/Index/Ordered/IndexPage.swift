// SPDX-License-Identifier: Apache-2.0

package import Bytes
internal import Model

/// A row that an `OrderedScan` has found.
///
/// Its views are valid as long as the row is.
package struct IndexRow: Sendable {
    fileprivate let buffer: IndexRowBuffer
    fileprivate let start: Int
    // With narrow sizes a row fits in four registers. A larger struct is copied by a call.
    fileprivate let positionSize: UInt32
    fileprivate let keySize: UInt32
    fileprivate let fragmentSize: UInt32
    fileprivate let wholeSize: UInt32

    private var keyStart: Int { start + Int(positionSize) }
    private var fragmentStart: Int { keyStart + Int(keySize) }
    private var end: Int { fragmentStart + Int(fragmentSize) }

    /// The term under which the row was found, unique in the index.
    package var position: ByteView { buffer.bytes.view[start..<keyStart] }
    /// The row's whole key.
    package var key: ByteView { buffer.bytes.view[keyStart..<fragmentStart] }
    /// The merged `RowFragment`.
    ///
    /// The indexed column is current and live; other columns may be out of date.
    package var fragment: ByteView { buffer.bytes.view[fragmentStart..<end] }
    /// A digest counts as its fragment, so that the pages of all replicas end at the same row.
    package var byteCount: Int { Int(wholeSize) }
    /// False if the scan has let it come without.
    package var hasFragment: Bool { fragmentSize > 0 }
}

/// Holds the bytes of many rows in one allocation.
package final class IndexRowBuffer: @unchecked Sendable {  // Owner: whoever fills it; read-only once its rows are passed on.
    fileprivate var bytes = ByteWriter(capacity: 0)

    package init() {}

    package var byteCount: Int { bytes.count }

    package func reserve(_ count: Int) { bytes.reserve(count) }

    /// Copies a row in.
    ///
    /// Views of earlier rows become invalid, the rows themselves don't.
    ///
    /// - Parameter byteCount: as how many bytes it counts, if not as its own.
    @inline(__always)
    package func add(position: ByteView, key: ByteView, fragment: ByteView, byteCount: Int? = nil) -> IndexRow {
        let start = bytes.count
        bytes.append(position)
        bytes.append(key)
        bytes.append(fragment)
        return IndexRow(
            buffer: self,
            start: start,
            positionSize: UInt32(position.count),
            keySize: UInt32(key.count),
            fragmentSize: UInt32(fragment.count),
            wholeSize: UInt32(byteCount ?? bytes.count - start)
        )
    }
}

/// The scratch memory in which an `OrderedScan.Projection` or a digest is applied.
struct ProjectedRow: ~Copyable {
    private var value: ByteWriter = ByteWriter(capacity: 0)
    private var fragment: ByteWriter = ByteWriter(capacity: 0)

    /// Valid until the next call. A row without a value in that cell stays as it is.
    mutating func make(of whole: ByteView, by projection: OrderedScan.Projection) -> ByteView {
        guard var row = try? RowFragment(whole) else { return whole }
        while var cell = try? row.nextCell() {
            guard cell.column == projection.column, cell.flags.hasValue else { continue }
            projection.write(cell.value, &value)
            cell.value = value.view
            fragment.removeAll()
            RowEncoder.begin(liveness: row.liveness, deletion: row.deletion, base: cell.timestamp, to: &fragment)
            RowEncoder.append(cell, base: cell.timestamp, to: &fragment)
            return fragment.view
        }
        return whole
    }

    /// Valid until the next call. `whole` may be a result of `make`.
    mutating func substitute(for whole: ByteView, by digest: OrderedIndexCursor.Digest) -> ByteView {
        value.removeAll()
        return digest(whole, &value) ? value.view : whole
    }
}

extension ByteView {
    /// Has the processor fetch the bytes of a small row. It goes on with those of a larger one by itself.
    @inline(__always)
    package func prefetchStart() { prefetch(base, lines: Swift.min(count / 64 + 1, 16)) }
}

/// How many rows a scan has counted, and which.
package struct TermTally: Sendable, Equatable {
    package var count: Int = 0
    /// The sum of the hashes of their terms, which is the same in any order and on any node.
    package var digest: UInt64 = 0

    package init() {}

    package mutating func add(_ other: TermTally, times: Int = 1) {
        count += other.count * times
        digest &+= other.digest &* UInt64(times)
    }

    package mutating func add(term: ByteView, version: UInt64 = 0) {
        count += 1
        digest &+= Checksum.xxh3(term, seed: version)
    }
}

/// One page of an `OrderedScan`.
///
/// It may be short or empty before the end: only `next` tells.
package struct IndexPage: Sendable {
    /// In scan order.
    package var rows: [IndexRow] = []
    /// Where the next page resumes (`OrderedScan.after`); nil at the end.
    package var next: [UInt8]?
    /// The postings that were looked at, stale ones included.
    package var keysExamined = 0
    /// Those of them whose rows were not read.
    package var keysUnread: Int = 0
    /// The postings that further replicas have looked at.
    package var keysOfOtherReplicas: Int = 0
    /// The rows that a scan has counted instead of giving them.
    package var tally: TermTally = TermTally()
    /// The same for the rows that another node counts too; they are not in `tally`.
    package var secondaryTally: TermTally = TermTally()
    /// The outputs of a fold, in any order.
    package var folds: [[UInt8]] = []
    /// Where each shard resumes a count, since none waits for another; nil for one that is done.
    package var nextInShards: [[UInt8]?] = []
    /// The live rows that were found by them, before the predicate.
    package var rowsExamined = 0
    /// The multikey fields (`TermList.multikeyFields`) of the data that was scanned.
    package var multikeyFields: UInt32 = 0
    /// Whether a row may have several postings in the scan, so that a write can change at which of them it comes.
    package var hasSeveralPostings: Bool = false
    /// Whether writes could come between the reads of its rows, so that it may lack a row whose term moved meanwhile.
    package var isInterrupted: Bool = false
    /// When the other replica of a majority had last accepted a write of each key, after all reads of the page. A merge drops them.
    package var writeTimes: [UInt32: Int64] = [:]

    package init() {}

    /// Merges pages that began at the same position, up to where the first of them ends.
    ///
    /// Equal positions are all kept.
    package init(merging pages: [IndexPage], of scan: OrderedScan) {
        for page in pages {
            keysExamined += page.keysExamined
            keysUnread += page.keysUnread
            tally.add(page.tally)
            secondaryTally.add(page.secondaryTally)
            rowsExamined += page.rowsExamined
            multikeyFields |= page.multikeyFields
            hasSeveralPostings = hasSeveralPostings || page.hasSeveralPostings
            isInterrupted = isInterrupted || page.isInterrupted
            if scan.isFold { folds += page.folds }
            guard let end = page.next else { continue }
            if next?.withView({ known in end.withView { scan.precedes($0, known) } }) ?? true { next = end }
        }
        rows = Self.mergedRows(of: pages, scan)
        guard pages.count > 1, let next else { return }
        let count: Int = next.withView { end in rows.prefixCount { !scan.precedes(end, $0.position) } }
        rows.removeLast(rows.count - count)
    }

    /// Of equal positions, that of the earlier page comes first.
    private static func mergedRows(of pages: [IndexPage], _ scan: OrderedScan) -> [IndexRow] {
        let count = pages.indices.reduce(0) { $0 + pages[$1].rows.count }
        if let only = pages.indices.first(where: { pages[$0].rows.count == count }) { return pages[only].rows }
        var rows: [IndexRow] = []
        rows.reserveCapacity(count)
        // The heads are the next row of each page, the first of them last.
        withUnsafeTemporaryAllocation(of: (position: ByteView, page: Int, row: Int).self, capacity: pages.count) { heads in
            var headCount = 0
            func list(row: Int, of page: Int) {
                guard row < pages[page].rows.count, case let position = pages[page].rows[row].position else { return }
                // Other processors have written the pages.
                if row + 4 < pages[page].rows.count { prefetch(pages[page].rows[row + 4].position.base, lines: 2) }
                var (place, end) = (0, headCount)
                while place < end {
                    let middle = (place + end) / 2
                    let other = heads[middle].position
                    let isEarlier = heads[middle].page < page ? scan.precedes(position, other) : !scan.precedes(other, position)
                    if isEarlier { place = middle + 1 } else { end = middle }
                }
                for later in (place..<headCount).reversed() { heads.initializeElement(at: later + 1, to: heads[later]) }
                heads.initializeElement(at: place, to: (position, page, row))
                headCount += 1
            }
            for page in pages.indices { list(row: 0, of: page) }
            while headCount > 0 {
                headCount -= 1
                let head = heads[headCount]
                rows.append(pages[head.page].rows[head.row])
                list(row: head.row + 1, of: head.page)
            }
        }
        return rows
    }

    /// Keeps only the first row of each group, of which each shard has given one.
    package mutating func removeRepeatedGroups(_ grouping: OrderedScan.Grouping) {
        var group: [UInt8] = []
        rows = rows.filter { row in
            if !group.isEmpty, group.withView(row.position.hasPrefix) { return false }
            if let length = grouping(row.position, row.fragment) { group.refill(row.position.prefix(length)) }
            return true
        }
    }

    /// Whether any row from a place on has come without its fragment.
    package func lacksFragments(from start: Int) -> Bool {
        rows.withUnsafeBufferPointer { rows in
            var number: Int = start
            while number < rows.count, rows[number].hasFragment { number += 1 }
            return number < rows.count
        }
    }

    /// Ends the page at the scan's limits.
    package mutating func truncate(to scan: OrderedScan) {
        let (rowsMax, bytesMax) = (scan.rowsMax, scan.bytesMax)
        let count: Int = rows.withUnsafeBufferPointer { rows in
            var (count, byteCount) = (0, 0)
            while count < rows.count, count == 0 || (count < rowsMax && byteCount < bytesMax) {
                byteCount += rows[count].byteCount
                count += 1
            }
            return count
        }
        guard count < rows.count else { return }
        rows.removeLast(rows.count - count)
        next = rows[count - 1].position.array
    }
}
