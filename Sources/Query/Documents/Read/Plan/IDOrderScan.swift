// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Model
internal import Node
internal import Storage
internal import Synchronization

/// Reads the matches of a filter that no index serves, in `_id` order.
///
/// It starts with the index `_id_`, which costs a read by key for each document. If few of those match, or if each needs a block
/// that is not cached, it also scans the files in their order and sorts the matches. That scan advances in step with the index,
/// so that no batch waits for all of it and a cursor that is abandoned has wasted little. It takes over when it is complete.
/// If a later batch finds that the collection has been written, the sorted documents are discarded and the index goes on.
final class IDOrderScan: DocumentStream {
    /// The scan in token order, which has its own counts.
    private struct Sort {
        let scan: ScanContext
        let stream: ReadAhead
        /// From before its first read.
        let mark: WriteMark?
        /// The cursor's batch in which the mark was last current.
        var batch: UInt64
    }

    /// Beyond so many bytes the sort spills.
    private static let sortMemoryMax: Int = 32 << 20
    /// So many documents are read through the index before it is judged.
    private static let probeCount: Int = 256
    /// How many documents are scanned for each one that the index has read. A match counts five times, since it is sorted.
    private static let pace: Int = 128

    /// Nil once the sort has taken over.
    private var index: IndexStream?
    private var sort: Sort?
    private let scan: ScanContext
    private let collection: Collection
    private let hasLimit: Bool
    private var context: QueryContext
    private var matchCount: Int = 0
    private var matchBytes: Int = 0
    /// That of the last document that was given.
    private var lastID: [UInt8] = []
    /// A write after the short first batch should not cost a long result its sort, so there is a second attempt.
    private var sortsLeft: Int = 2
    private var estimate: IndexEstimate?

    /// The scan of `_id_` to start with.
    ///
    /// Under a limit its first page is a full one, since that may spare reading the collection.
    static func request(for query: Query, on collection: Collection, shardCount: Int) -> OrderedScan {
        var request = OrderedScan(index: collection.indexes[0].schema.id)
        if query.limit == nil, !query.filter.isEmpty { request.keysMax = probeCount / shardCount + 32 }
        return request
    }

    /// - Parameter index: a forward scan of all of `_id_` that skips nothing, and has read its first page.
    init(_ index: IndexStream, _ scan: ScanContext, of query: Query, on collection: Collection) {
        self.index = index
        self.scan = scan
        self.collection = collection
        hasLimit = query.limit != nil
        context = query.context
        context.collator = nil
        context.memoryMax = min(context.memoryMax, Self.sortMemoryMax)
    }

    private var examinedCount: Int { scan.documentsExamined.load(ordering: .relaxed) }

    func next(wanted: Int) async throws(DocumentError) -> [Document]? {
        await discardStaleSort()
        guard let index else { return try await sort?.stream.next(wanted: wanted).map(unseen) }
        if !index.hasPage, !index.isAtEnd {
            if sort == nil, sortsLeft > 0, await isWorthSorting(wanted: wanted) { try await beginSort() }
            if let first = await advanceSort(wanted: wanted) { return first }
        }
        guard let documents = try await index.next(wanted: wanted) else {
            sort = nil
            return nil
        }
        matchCount += documents.count
        if index.isAtEnd, lastID.isEmpty { return documents }
        matchBytes += documents.count * (documents.last?.size ?? 0)
        return unseen(documents)
    }

    private func discardStaleSort() async {
        let operation = scan.operation
        guard let sort, sort.batch != operation.batchID, operation.snapshot == nil else { return }
        self.sort?.batch = operation.batchID
        if let mark = sort.mark, await operation.proxy.writeMark(of: scan.table) == mark { return }
        self.sort = nil
        guard index == nil else { return }
        index = IndexStream(
            OrderedScan(index: collection.indexes[0].schema.id, ranges: [KeyBounds(lower: lastID, upper: [])]),
            scan
        )
    }

    private func isWorthSorting(wanted: Int) async -> Bool {
        let examined: Int = examinedCount
        let isSparse: Bool = examined > Self.probeCount + 16 * matchCount
        guard isSparse || !hasLimit && (wanted >= 1024 || examined > 2048) else { return false }
        if estimate == nil {
            estimate = await scan.operation.proxy.estimate([], of: collection.indexes[0].schema.id, in: scan.table)
        }
        guard isSparse || estimate?.exceedsCache == true else { return false }
        let size: Double = Double(matchBytes) / Double(max(examined, 1)) * (estimate?.rowCount ?? 0)
        return size <= Double(max(context.memoryMax, context.allowsDiskUse ? scan.operation.service.workspace.spareDisk : 0))
    }

    private func beginSort() async throws(DocumentError) {
        sortsLeft -= 1
        let mark = await scan.operation.proxy.writeMark(of: scan.table)
        let own: ScanContext = ScanContext(scan.table, filter: scan.filter, context: scan.context, scan.operation)
        let order: SortOrder = try SortOrder(["_id": 1], context: context)
        let stream = SortStream(TokenScan(own), order: order, limit: nil, context: context)
        sort = Sort(scan: own, stream: ReadAhead(stream, own, rereads: false), mark: mark, batch: scan.operation.batchID)
    }

    /// Whether matches are so rare that most of the sort would be done before the index fills this batch. Its reads are wasted then.
    ///
    /// The index has seen only the lowest `_id`s, so the sort's scan, which is a fair sample, must find them rare too.
    private func outlastsSort(wanted: Int, scanned: Int, matches: Int) -> Bool {
        guard !hasLimit, examinedCount > Self.probeCount + 16 * matchCount, let total = estimate?.rowCount else { return false }
        let readsPerMatch: Int = min(examinedCount / (matchCount + 1), matches == 0 ? .max : scanned / matches)
        return Double(2 * Self.pace * (examinedCount + min(wanted, 1024) * readsPerMatch)) >= total
    }

    /// Lets the sort catch up with the index, and gives its first documents if it takes over.
    private func advanceSort(wanted: Int) async -> [Document]? {
        while let sort {
            let scanned: Int = sort.scan.documentsExamined.load(ordering: .relaxed)
            let matches: Int = sort.scan.matchCount.load(ordering: .relaxed)
            let isPaced: Bool = !outlastsSort(wanted: wanted, scanned: scanned, matches: matches)
            guard !isPaced || scanned + 4 * matches < Self.pace * examinedCount else { return nil }
            let documents: [Document]?
            do {
                documents = try await sort.stream.next(wanted: wanted)
            } catch {
                // The index needs neither memory nor disk, and meets any other error again.
                self.sort = nil
                sortsLeft = 0
                return nil
            }
            if documents?.isEmpty == true { continue }
            // Each document counts once, though both scans have read some.
            scan.documentsExamined.store(scanned, ordering: .relaxed)
            scan.matchCount.store(matches, ordering: .relaxed)
            index = nil
            return unseen(documents ?? [])
        }
        return nil
    }

    /// Drops the documents that the other scan has given already.
    private func unseen(_ documents: [Document]) -> [Document] {
        let count: Int = documents.prefixCount { !lastID.lexicographicallyPrecedes(DocumentRow.id(of: $0)) }
        if count < documents.count { lastID = DocumentRow.id(of: documents[documents.count - 1]) }
        return count == 0 ? documents : Array(documents.dropFirst(count))
    }
}
