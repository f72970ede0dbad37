// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import DocumentQuery
internal import Environment
internal import Model
internal import Node

/// Reads the rows of a CQL table as documents that match a filter, in token and clustering order.
final class TableScan: DocumentStream {
    /// Whether the filter names the partition key, so that only those partitions are read.
    let isByKey: Bool
    /// How the caller must sort the documents; nil if it need not.
    let order: SortOrder?
    private let scan: ScanContext
    private let idRange: TableIDRange?
    private var rows: RowDocuments
    /// The ranges still to be read, the next one last.
    private var ranges: [KeyBounds]

    init(_ query: Query, _ scan: ScanContext) throws(DocumentError) {
        var origin = RowOrigin(scan.table, omitting: query.omittedColumns)
        let masked = Set(scan.table.masks.byColumn.keys)
        origin.wasMasked = !masked.isSubset(of: query.omittedColumns)
        try scan.operation.permissions?.current.requireUnmasked(origin)
        let hintsID = query.hint == "_id_" || query.hint?.compare(["_id": 1]) == 0
        let isForward = query.hint.map { $0.compare(["$natural": 1]) == 0 || $0 == [:] } ?? true
        guard hintsID || isForward, query.sort?.natural != -1, query.min == nil, query.max == nil else {
            let table = "\(scan.table.keyspace).\(scan.table.name)"
            throw DocumentError(
                .badValue,
                "\(table) is a CQL table: it takes no index hint but _id_, no min or max, and no $natural: -1"
            )
        }
        let byID = hintsID && query.needsOrder ? try SortOrder(["_id": 1], context: query.context) : nil
        order = query.sort?.natural == nil ? query.sort ?? byID : nil
        // Under a collation, strings with different bytes can be equal.
        let named = query.context.collator == nil ? TableKeyRanges.of(scan.table, filter: scan.filter.source) : nil
        self.scan = scan
        isByKey = named != nil
        idRange = query.context.collator == nil ? TableIDRange(scan.table, filter: scan.filter.source) : nil
        ranges = named?.reversed() ?? [KeyBounds(TokenRange.all)]
        let now = scan.operation.environment.clock.secondsSinceEpoch()
        rows = RowDocuments(scan.table, now: now, omitting: masked.intersection(query.omittedColumns))
    }

    func next(wanted: Int) async throws(DocumentError) -> [Document]? {
        guard let bounds = ranges.popLast() else { return nil }
        var request = ScanRequest(scan.table, at: scan.level, bounds: bounds)
        // Under a filter, few of the rows may be among those that are wanted.
        request.rowsMax = max(wanted, scan.filter.isEmpty ? 1 : 256)
        if let idRange { request.filter = { idRange.mayHold(key: $0, fragment: $1) } }
        request.durable = scan.operation.isDurable
        request.bytesMax = min(request.bytesMax, scan.operation.pageSize)
        let page = try await scan.operation.reading { (proxy) throws(ProxyError) in try await proxy.scan(request) }
        scan.operation.notePage(size: page.rows.reduce(0) { $0 + $1.fragment.count })
        if let remaining = page.remaining { ranges.append(remaining) }
        let documents = try convert(page)
        let matches: [Document] = try await scan.matches(among: documents)
        try scan.note(documents: documents.count + page.examinedCount - page.rows.count, matches: matches.count)
        return matches
    }

    private func convert(_ page: ScanPage) throws(DocumentError) -> [Document] {
        var documents: [Document] = []
        do throws(MalformedBytes) {
            for row in page.rows {
                try row.key.withView { (key) throws(MalformedBytes) in
                    try row.fragment.withView { (fragment) throws(MalformedBytes) in
                        try rows.add(key: key, fragment: fragment, to: &documents)
                    }
                }
            }
            if ranges.isEmpty { try rows.endPartition(&documents) }
        } catch {
            let table = "\(scan.table.keyspace).\(scan.table.name)"
            throw DocumentError(.internalError, "a row of \(table) is damaged: \(error); run 'tholos admin scrub'")
        }
        return documents
    }
}
