// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Model
internal import Storage
internal import Synchronization

/// Reads the matches of a filter that no index serves, in `_id` order.
///
/// It starts with the index `_id_`, which costs a read by key for each document. If few of those match, it scans in token
/// order and sorts the matches, as long as they fit in memory.
final class IDOrderScan: DocumentStream {
    private static let gatheredMax = 16 << 20
    /// So many documents are read through the index before it is judged.
    private static let probeCount = 256

    private var index: IndexStream?
    private let scan: ScanContext
    private var matchCount = 0
    private var lastID: [UInt8] = []
    private var hasTriedGathering = false
    private let lease: MemoryLease

    /// The scan of `_id_` to start with.
    ///
    /// Under a limit its first page is a full one, since that may spare reading the collection.
    static func request(for query: Query, on collection: Collection, shardCount: Int) -> OrderedScan {
        var request = OrderedScan(index: collection.indexes[0].schema.id)
        if query.limit == nil, !query.filter.isEmpty { request.keysMax = probeCount / shardCount + 32 }
        return request
    }

    init(_ index: IndexStream, _ scan: ScanContext, _ context: QueryContext) {
        lease = MemoryLease("the scan", context, limit: Self.gatheredMax)
        self.index = index
        self.scan = scan
    }

    func next(wanted: Int) async throws(DocumentError) -> [Document]? {
        guard let index, var documents = try await index.next(wanted: wanted) else { return nil }
        matchCount += documents.count
        if !index.isAtEnd, let last = documents.last { lastID = DocumentRow.id(of: last) }
        let examined = scan.documentsExamined.load(ordering: .relaxed)
        guard !hasTriedGathering, !index.isAtEnd, documents.count < wanted, examined > Self.probeCount + matchCount * 16 else {
            return documents
        }
        hasTriedGathering = true
        let rest = try await gather()
        // Each document counts once, though both scans have read some.
        let counted = rest == nil ? examined : scan.documentsExamined.load(ordering: .relaxed) - examined
        scan.documentsExamined.store(counted, ordering: .relaxed)
        scan.matchCount.store(matchCount + (rest?.count ?? 0), ordering: .relaxed)
        if let rest {
            documents += rest
            self.index = nil
        }
        return documents
    }

    /// The matches behind the last one that was returned; nil if there are too many.
    private func gather() async throws(DocumentError) -> [Document]? {
        let (tokens, after) = (TokenScan(scan), lastID)
        var matches: [(id: [UInt8], document: Document)] = []
        var size = 0
        while let documents = try await tokens.next(wanted: .max) {
            for document in documents {
                let id = DocumentRow.id(of: document)
                guard after.lexicographicallyPrecedes(id) else { continue }
                matches.append((id, document))
                size += document.size + 128
            }
            guard lease.allows(size) else { return nil }
        }
        return try await scan.operation.run { () throws(DocumentError) in
            try charge(64 * matches.count)
            return matches.sorted { $0.id.lexicographicallyPrecedes($1.id) }.map(\.document)
        }
    }
}
