// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Storage

/// Counts the documents of an index scan whose terms prove the filter, and gives the count as a partial group.
final class IndexCount: PlanStream {
    private let whole: OrderedScan
    private let keys: KeyFilter?
    private var request: OrderedScan?
    /// Takes over if the count needs several pages and has no snapshot, since a write could move a document's first term.
    private var positions: IndexStream?
    private let scan: ScanContext
    private let fold: GroupFold
    private var count: Int = 0

    init(_ request: OrderedScan, _ scan: ScanContext, keys: KeyFilter?, fold: GroupFold) {
        (self.request, self.scan, self.fold) = (request, scan, fold)
        whole = request
        self.keys = keys
        self.request?.isCount = true
        guard let keys else { return }
        self.request?.termTest = keys.termTest(isReversed: request.isReversed)
        self.request?.program = { ReplicaProgram.of(scan, appliesFilter: false, keys: keys) }
    }

    var isAtEnd: Bool { request == nil && positions == nil && count == 0 }

    func start(wanted: Int) async throws(DocumentError) -> IndexRefusal? {
        guard var request = request.take() else { return nil }
        request.bytesMax = scan.operation.pageSize
        let result: OrderedScanResult = try await scan.read(request)
        guard case .page(let page) = result else { return IndexRefusal(result, of: request) }
        if page.hasSeveralPostings, request.after != nil || page.next != nil, scan.snapshot == nil {
            countPositions()
            return nil
        }
        count += page.tally.count + page.rows.count
        try scan.note(page, matches: page.tally.count + page.rows.count)
        (request.after, request.afterInShards, request.singleKeyFields) = (page.next, page.nextInShards, 0)
        if page.next != nil { self.request = request }
        return nil
    }

    /// Starts over with a stream, which gives each document once.
    private func countPositions() {
        var request = whole
        request.singleKeyFields = 0
        positions = IndexStream(request, scan, appliesFilter: false, keys: keys)
        positions?.skipCount = .max
        positions?.remembersRows = true
        count = 0
    }

    /// Counts to the end. Call it instead of `next`.
    func total() async throws(DocumentError) -> Int {
        while request != nil { guard try await start(wanted: .max) == nil else { throw IndexRefusal.error } }
        while let documents = try await positions?.next(wanted: .max) { count += documents.count }
        positions = nil
        return exchange(&count, with: 0)
    }

    func next(wanted: Int) async throws(DocumentError) -> [Document]? {
        let count = try await total()
        return count == 0 ? nil : [fold.partial(counting: count)]
    }
}
