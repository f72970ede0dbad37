// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Storage

/// Counts the documents of an index scan whose terms prove the filter, and gives the count as a partial group.
final class IndexCount: PlanStream {
    private var request: OrderedScan?
    private let scan: ScanContext
    private let fold: GroupFold
    private var count: Int = 0

    init(_ request: OrderedScan, _ scan: ScanContext, keys: KeyFilter?, fold: GroupFold) {
        (self.request, self.scan, self.fold) = (request, scan, fold)
        self.request?.isCount = true
        guard let keys else { return }
        self.request?.termTest = keys.termTest(isReversed: request.isReversed)
        self.request?.program = { ReplicaProgram.of(scan, appliesFilter: false, keys: keys) }
    }

    var isAtEnd: Bool { request == nil && count == 0 }

    func start(wanted: Int) async throws(DocumentError) -> IndexRefusal? {
        guard var request = request.take() else { return nil }
        request.bytesMax = scan.operation.pageSize
        let result: OrderedScanResult = try await scan.read(request)
        guard case .page(let page) = result else { return IndexRefusal(result, of: request) }
        count += page.tally.count + page.rows.count
        try scan.note(page, matches: page.tally.count + page.rows.count)
        (request.after, request.afterInShards, request.singleKeyFields) = (page.next, page.nextInShards, 0)
        if page.next != nil { self.request = request }
        return nil
    }

    /// Counts to the end. Call it instead of `next`.
    func total() async throws(DocumentError) -> Int {
        while request != nil { guard try await start(wanted: .max) == nil else { throw IndexRefusal.error } }
        return exchange(&count, with: 0)
    }

    func next(wanted: Int) async throws(DocumentError) -> [Document]? {
        let count = try await total()
        return count == 0 ? nil : [fold.partial(counting: count)]
    }
}
