// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import DocumentQuery
internal import Environment
internal import Model
internal import Node
internal import Storage

/// Remembers the rows that a scan of a multikey index has given.
///
/// A scan gives each row at its first term. A write can move that term across the scan's position, and so repeat or hide the row.
final class MultikeyProgress {
    private let scan: ScanContext
    private let lease: MemoryLease
    private let seed: UInt64
    private var given: Set<UInt128> = []
    /// False once memory has run out. Further rows rely on their first terms, so that the query does not fail.
    private var isComplete: Bool = true
    private var batch: UInt64
    /// From the start of `batch`.
    private var mark: WriteMark?
    /// How many rows of the last page were given before.
    private(set) var repeatCount: Int = 0

    /// Nil if the first page shows that no row can come at two places.
    init?(after page: IndexPage, of request: OrderedScan, _ scan: ScanContext) {
        guard page.next != nil, page.multikeyFields != 0 || request.seen != nil else { return nil }
        if request.ranges.count == 1, let row = page.rows.first, Self.isOnlyKey(of: row, in: request.ranges[0]) { return nil }
        self.scan = scan
        lease = MemoryLease("the scan of a multikey index", scan.context ?? scan.operation.context)
        seed = scan.operation.service.random.next()
        batch = scan.operation.batchID
    }

    /// Whether all terms of a range have the index key of this row. A term is such a key and an `_id`.
    private static func isOnlyKey(of row: IndexRow, in range: KeyBounds) -> Bool {
        var id = ByteWriter()
        var reader = ByteReader(row.key)
        guard (try? Key.readPartitionKey(from: &reader, into: &id)) != nil, row.position.count == range.lower.count + id.count,
            let last = range.lower.lastIndex(where: { $0 != 0xFF })
        else { return false }
        return range.upper == Array(range.lower[..<last]) + [range.lower[last] + 1]
    }

    /// Drops the rows that were given before, and ends the page after `count` others.
    func keepNewRows(of page: inout IndexPage, count: Int) {
        isComplete = isComplete && lease.allows(40 * (given.count + page.rows.count))
        repeatCount = 0
        var rows: [IndexRow] = []
        for row in page.rows {
            guard rows.count < count else {
                page.next = rows.last?.position.array
                break
            }
            let hash = UInt128(hashing: row.key, seed: seed)
            let isNew = isComplete ? given.insert(hash).inserted : !given.contains(hash)
            if isNew { rows.append(row) } else { repeatCount += 1 }
        }
        page.rows = rows
    }

    /// In a cursor's next batch after a write, a scan for which the terms behind its position do not count.
    func resuming(_ request: OrderedScan) async -> OrderedScan {
        guard isComplete, batch != scan.operation.batchID, !request.isInterleaved, let position = request.after else {
            return request
        }
        batch = scan.operation.batchID
        let earlier = mark
        mark = await scan.operation.proxy.writeMark(of: scan.table)
        guard mark == nil || mark != earlier else { return request }
        var ranges = position.withView { request.rest(of: request.ranges, after: $0) }
        if request.isReversed { ranges.reverse() }
        var rest = OrderedScan(index: request.index, ranges: ranges, isReversed: request.isReversed)
        rest.after = position
        rest.keysMax = request.keysMax
        rest.predicate = request.predicate
        rest.termTest = request.termTest
        rest.program = request.program
        rest.seen = request.seen
        return rest.ranges.isEmpty ? request : rest
    }
}

extension UInt128 {
    /// A hash that is long enough to stand for a document's key.
    init(hashing key: ByteView, seed: UInt64) {
        self = UInt128(Checksum.xxh3(key, seed: seed)) << 64 | UInt128(Checksum.xxh3(key, seed: ~seed))
    }
}
