// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import DocumentQuery
internal import Model
internal import Node
internal import Storage
internal import Synchronization

/// Reads the first document for each value of an index field, and some others, by jumping from value to value.
///
/// Shards jump within a page, and each page begins behind the last value of the one before. If jumping gains
/// nothing, an ordinary plan gives all documents, which repeats some but changes no value's first one.
final class GroupScan: PlanStream {
    /// After so many documents it asks whether a scan of the collection is cheaper.
    private static let documentsBeforeDoubt: Int = 4096

    private var request: OrderedScan?
    private let scan: ScanContext
    private let whole: QueryStream
    private var page: [Document]?
    private var hasGivenUp: Bool = false
    private var documentsMax: Int?

    /// - Parameter whole: the same query without jumps, not yet opened.
    init(_ request: OrderedScan, _ groups: KeyGroups, _ scan: ScanContext, whole: QueryStream) {
        (self.request, self.scan, self.whole) = (request, scan, whole)
        self.request?.rowsMax = 256
        self.request?.grouping = groups.grouping
        self.request?.program = { ReplicaProgram.of(scan, appliesFilter: false, keys: nil, groups: groups) }
    }

    var isAtEnd: Bool { request == nil && page == nil && !hasGivenUp }

    func start(wanted: Int) async throws(DocumentError) -> IndexRefusal? {
        guard var request = request.take() else { return nil }
        request.bytesMax = scan.operation.pageSize
        let result: OrderedScanResult = try await scan.read(request)
        guard case .page(let page) = result else {
            hasGivenUp = true
            // Then a document has too many terms, and planning again would give this plan.
            if case .multikey(let fields) = result, fields & request.singleKeyFields == 0 { return nil }
            return IndexRefusal(result, of: request)
        }
        self.page = scan.documents(in: page).documents
        try scan.note(page, matches: page.rows.count)
        scan.operation.notePage(size: page.rows.reduce(0) { $0 + $1.byteCount })
        self.request = Self.request(after: page, of: request)
        return nil
    }

    /// A new scan of the rest, since a multikey document must not be taken for given at a term that was jumped over.
    private static func request(after page: IndexPage, of last: OrderedScan) -> OrderedScan? {
        guard var position = page.next else { return nil }
        var (groupCount, group): (Int, ByteView?) = (0, nil)
        for row in page.rows where group.map(row.position.hasPrefix) != true {
            groupCount += 1
            group = last.grouping?(row.position, row.fragment).map(row.position.prefix)
        }
        if let group, position.withView({ $0.hasPrefix(group) }) { position = group.array + (last.isReversed ? [] : [0xFF]) }
        extendLifetime(page)
        let ranges: [KeyBounds] = position.withView { last.rest(of: last.ranges, after: $0) }
        var next: OrderedScan = OrderedScan(index: last.index, ranges: ranges, isReversed: last.isReversed)
        next.grouping = last.grouping
        next.program = last.program
        next.coveredFields = last.coveredFields
        next.singleKeyFields = last.singleKeyFields
        next.rowsMax = min(max(4 * groupCount, 8), 1024)
        return ranges.isEmpty ? nil : next
    }

    func next(wanted: Int) async throws(DocumentError) -> [Document]? {
        if page == nil, let request {
            if await isFutile(request) { (self.request, hasGivenUp) = (nil, true) } else { _ = try await start(wanted: wanted) }
        }
        guard page == nil, hasGivenUp else { return page.take() }
        let documents: [Document]? = try await whole.next(wanted: .max)
        guard documents == nil, let rest = whole.scan else { return documents }
        hasGivenUp = false
        try scan.note(keys: whole.keysExamined, documents: rest.documentsExamined.load(ordering: .relaxed), matches: whole.position)
        return nil
    }

    /// Whether it has cost about what a scan of the collection does. For an order or a filter, the index is needed anyway.
    private func isFutile(_ request: OrderedScan) async -> Bool {
        let examined: Int = max(scan.documentsExamined.load(ordering: .relaxed), scan.matchCount.load(ordering: .relaxed))
        guard examined > Self.documentsBeforeDoubt, !whole.query.isOrdered, scan.filter.isEmpty else { return false }
        if documentsMax == nil {
            documentsMax = await scan.operation.proxy.estimate([], of: request.index, in: scan.table).map { Int($0.rowCount / 8) }
        }
        return examined > documentsMax ?? 0
    }
}
