// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Model
internal import Node
internal import Storage

/// Remembers the rows that a scan has given, for an index that is multikey or becomes so.
///
/// A scan gives each row at its first term. A write can move that term across the scan's position, and so repeat or hide the row.
/// So each page disregards the terms behind its position, and the repeats are dropped here.
final class MultikeyProgress {
    /// Without room in it, further rows rely on their first terms.
    private let history: CursorHistory
    /// Nil while the cluster's feature level is too low for an `OrderedScan.series`.
    private let series: UInt64?
    private var isMultikey: Bool
    /// How many rows of the last page were given before.
    private(set) var repeatCount: Int = 0

    /// Nil if the first page shows that no row can come at two places.
    init?(after page: IndexPage, of request: OrderedScan, _ scan: ScanContext, sharing shared: CursorHistory?) {
        if shared == nil {
            guard page.next != nil else { return nil }
            if request.ranges.count == 1, let row = page.rows.first, Self.isOnlyKey(of: row, in: request.ranges[0]) { return nil }
        }
        history = shared ?? CursorHistory(scan)
        series = scan.operation.proxy.isEnabled(.scanSeries) ? scan.operation.service.random.next() : nil
        isMultikey = page.multikeyFields != 0 || request.seen != nil || shared != nil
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
        guard isMultikey else {
            for row in page.rows { history.note(row.key) }
            return
        }
        history.reserve(page.rows.count)
        repeatCount = 0
        var rows: [IndexRow] = []
        for row in page.rows {
            guard rows.count < count else {
                page.next = rows.last?.position.array
                break
            }
            if history.insert(row.key) { rows.append(row) } else { repeatCount += 1 }
        }
        page.rows = rows
    }

    /// Whether a page is the first that has met an array. It may lack rows, so read it again with `OrderedScan.remainder`.
    func becomesMultikey(with result: OrderedScanResult) -> Bool {
        guard !isMultikey, case .page(let page) = result else { return false }
        isMultikey = page.multikeyFields != 0
        return isMultikey
    }

    /// The scan for the next page.
    func resuming(_ request: OrderedScan) async -> OrderedScan {
        guard isMultikey, history.hasRoom else { return request }
        guard let series, request.ranges.count <= OrderedScan.windowSize else {
            // Without a series, each remainder extracts the terms of all rows again, which is too slow for every page.
            return await history.resumesAfterWrite() ? request.remainder : request
        }
        var rest = request.remainder
        rest.series = series
        return rest
    }
}

extension OrderedScan {
    /// The same scan, for which the terms behind its position do not count.
    var remainder: OrderedScan {
        guard let position = after else { return self }
        let parts = position.withView { rest(of: ranges, after: $0) }
        let narrowed =
            isInterleaved
            ? interleaving(parts, from: position)
            : OrderedScan(index: index, ranges: isReversed ? parts.reversed() : parts, isReversed: isReversed)
        guard var scan = narrowed, !scan.ranges.isEmpty else { return self }
        scan.after = position
        scan.keysMax = keysMax
        scan.predicate = predicate
        scan.termTest = termTest
        scan.program = program
        scan.seen = seen
        return scan
    }

    /// The position stays within its range, since only that tells where its suffix begins.
    private func interleaving(_ parts: [KeyBounds], from position: [UInt8]) -> OrderedScan? {
        let next: [UInt8] = position + [0]
        let widened = parts.map {
            KeyBounds(lower: $0.lower == next ? position : $0.lower, upper: $0.upper == position ? next : $0.upper)
        }
        let kept = widened.indices.filter {
            widened[$0].upper.isEmpty || widened[$0].lower.lexicographicallyPrecedes(widened[$0].upper)
        }
        return OrderedScan(
            index: index,
            interleaving: kept.map { widened[$0] },
            prefixLengths: kept.map { prefixLengths[$0] },
            isReversed: isReversed
        )
    }
}
