// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Environment
internal import Model
internal import Node
internal import Storage
internal import Synchronization

/// Reads the matches of a filter that no index serves, in `_id` order.
///
/// It starts with the index `_id_`, which reads each document at another place. If few of those match, or if the client
/// reads on beyond the cache, it also scans the files in order and sorts the matches. That scan advances in step with the index,
/// so that no batch waits for all of it and a cursor that is abandoned has wasted little. It takes over when it is complete.
/// Under a limit it pauses while its matches, which are a fair sample, say that the index will be done sooner.
/// If a later batch finds that the collection has been written, the sorted documents are discarded and the index goes on,
/// unless the query `allowsStaleSort`.
///
/// Where a few scans cost less than temporary files, each sorts only the next `IDWindow` that fits in memory.
///
/// In a collection that keeps insertion order, the record id and its index take the place of `_id`.
final class IDOrderScan: DocumentStream {
    /// The scan in token order, which has its own counts.
    private struct Sort {
        let scan: ScanContext
        let stream: ReadAhead
        /// Whether more documents may follow its last.
        let isPartial: Bool
        /// From before its first read.
        let mark: WriteMark?
        /// The cursor's batch in which the mark was last current.
        var batch: UInt64
    }

    private struct Timing {
        var duration: UInt64 = 0
        var count: Int = 0

        var perDocument: Double? { duration > 0 && count > 0 ? Double(duration) / Double(count) : nil }

        mutating func add(_ count: Int, duration: UInt64) {
            self.count += count
            self.duration += duration
        }
    }

    /// A sort has more bytes only if the node can spare them.
    private static let sortMemoryMax: Int = 32 << 20
    /// So many documents are read through the index before it is judged.
    private static let probeCount: Int = 256
    /// A sort gives no more at once, since a cursor's batch takes a whole page.
    private static let pageCountMax: Int = 1024
    /// About the bytes that a sort needs for a document besides its own.
    private static let sortOverhead: Int = 64
    /// The `readCost` of a collection that fits in the block cache.
    private static let cachedReadCost: Double = 4
    /// Beyond the block cache it depends on the disk. The first holds until the query has timed both scans, and the second at most.
    private static let uncachedReadCost: (usual: Double, max: Double) = (12, 128)

    /// How many documents are scanned for each one that the index has read. A match counts five times, since it is sorted.
    private var pace: Int = 128
    /// Nil once the sort has taken over.
    private var index: IndexStream?
    private var sort: Sort?
    private let scan: ScanContext
    private let indexID: UInt32
    private let isByRecordID: Bool
    /// How many matches the query needs; nil for all.
    private let end: Int?
    private var hasLimit: Bool { end != nil }
    private let isOnlySent: Bool
    private let allowsStaleSort: Bool
    private var context: QueryContext
    private var matchCount: Int = 0
    private var matchBytes: Int = 0
    /// The documents that the index has read for those matches.
    private var readCount: Int = 0
    /// The nanoseconds of the index's later pages and their documents, and the same for the sort's scan.
    private var timed: (index: Timing, sort: Timing) = (Timing(), Timing())
    /// The `key(of:)` of the last document that was given.
    private var lastKey: [UInt8] = []
    /// A write after the short first batch should not cost a long result its sort, so there is a second attempt.
    private var sortsLeft: Int = 2
    /// Its `rowCount` is that of all nodes' tokens.
    private var estimate: IndexEstimate?
    private lazy var appliesWindows: Bool = TokenScan.appliesWindows(to: scan)

    /// The scan of `_id_` to start with.
    ///
    /// Under a limit its first page is a full one, since that may spare reading the collection.
    static func request(for query: Query, on collection: Collection, shardCount: Int) -> OrderedScan {
        var request = OrderedScan(index: collection.naturalIndexID)
        if query.limit == nil, !query.filter.isEmpty { request.keysMax = probeCount / shardCount + 32 }
        return request
    }

    /// - Parameters:
    ///   - index: a forward scan of the whole index that skips nothing, and has read its first page.
    ///   - isNatural: false if that index is `_id_` in any collection.
    init(_ index: IndexStream, _ scan: ScanContext, of query: Query, on collection: Collection, isNatural: Bool = true) {
        self.index = index
        self.scan = scan
        isByRecordID = isNatural && collection.keepsInsertionOrder
        indexID = isNatural ? collection.naturalIndexID : collection.indexes[0].schema.id
        end = query.end
        isOnlySent = query.isOnlySent
        allowsStaleSort = query.allowsStaleSort
        context = query.context
        context.collator = nil
    }

    private var examinedCount: Int { scan.documentsExamined.load(ordering: .relaxed) }

    private var now: UInt64 { scan.operation.runtime.clock.monotonicNanoseconds() }

    /// How many scanned documents cost as much as one that is read through the index.
    private var readCost: Double {
        guard estimate?.exceedsCache == true else { return Self.cachedReadCost }
        guard let read = timed.index.perDocument, let scanned = timed.sort.perDocument else { return Self.uncachedReadCost.usual }
        return min(max(read / scanned, Self.cachedReadCost), Self.uncachedReadCost.max)
    }

    private var isSparse: Bool { readCount > Self.probeCount + 16 * matchCount }

    /// Negative if stages hold over half of their budget, well before idle cursors are evicted for it.
    private var spareMemory: Int {
        let budget = scan.operation.node.memory
        return (budget.available(for: .stages) - budget.limit(of: .stages) / 2) / 2
    }

    func next(wanted: Int) async throws(DocumentError) -> [Document]? {
        await discardStaleSort()
        guard let index else { return try await nextSorted(wanted: wanted) }
        if !index.hasPage, !index.isAtEnd {
            if sort == nil, sortsLeft > 0 { await beginSortIfCheaper(wanted: wanted) }
            if let first = await advanceSort(wanted: wanted) { return first }
        }
        let before = index.hasPage ? 0 : examinedCount
        let start: UInt64? = index.hasPage ? nil : now
        guard let documents = try await index.next(wanted: sort == nil ? wanted : min(wanted, Self.pageCountMax)) else {
            sort = nil
            return nil
        }
        readCount += examinedCount - before
        if let start { timed.index.add(examinedCount - before, duration: now - start) }
        matchCount += documents.count
        if index.isAtEnd, lastKey.isEmpty { return documents }
        matchBytes += documents.totalSize + documents.count * Self.sortOverhead
        return unseen(documents)
    }

    private func nextSorted(wanted: Int) async throws(DocumentError) -> [Document]? {
        if let documents = try await sort?.stream.next(wanted: min(wanted, Self.pageCountMax)) { return unseen(documents) }
        guard sort?.isPartial == true else { return nil }
        sortsLeft += 1
        returnToIndex()
        return []
    }

    private func discardStaleSort() async {
        let operation = scan.operation
        guard let sort else { return }
        guard sort.batch != operation.batchID, operation.snapshot == nil, !allowsStaleSort else { return }
        self.sort?.batch = operation.batchID
        if let mark = sort.mark, await operation.proxy.writeMark(of: scan.table) == mark { return }
        returnToIndex()
    }

    private func returnToIndex() {
        sort = nil
        guard index == nil else { return }
        index = IndexStream(
            OrderedScan(index: indexID, ranges: [KeyBounds(lower: lastKey, upper: [])]),
            scan
        )
        index?.sharesBuffers = isOnlySent && scan.operation.snapshot == nil
    }

    private func beginSortIfCheaper(wanted: Int) async {
        let readsOn = examinedCount > 2 * Self.pageCountMax
        guard isSparse || !hasLimit && (wanted >= Self.pageCountMax || readsOn) else { return }
        let proxy = scan.operation.proxy
        if estimate == nil {
            estimate = await proxy.estimate([], of: indexID, in: scan.table)
            estimate?.rowCount /= proxy.meanOwnership(of: scan.table.keyspace)
        }
        let rowCount = estimate?.rowCount ?? 0
        let isCached = estimate?.exceedsCache != true
        // To sort a match costs about as much as the index loses on four cached documents. So that gains little, and only in memory.
        let gainsLittle = isCached && !isSparse
        if gainsLittle { guard readsOn, readCount > 4 * matchCount, rowCount > Double(2 * readCount) else { return } }
        // The first matches may be near. If they are not, a head start for the index adds a twelfth to the scan's cost.
        if hasLimit, isCached, 12 * Self.cachedReadCost * Double(readCount) < rowCount { return }
        // Shards and replicas read beyond the end of a page, which without a filter must not look like documents that do not match.
        let size = Double(matchBytes) / Double(max(scan.filter.isEmpty ? matchCount : readCount, 1)) * rowCount
        var context = context
        context.memoryMax = min(context.memoryMax, max(spareMemory, Self.sortMemoryMax))
        // An eighth is left for the errors of the estimate and the sample.
        let fills = size / Double(context.memoryMax) * 8 / 7
        let usesWindows = fills <= (gainsLittle ? 1 : isCached ? 6 : 2) && appliesWindows
        if !usesWindows {
            let disk = context.allowsDiskUse ? scan.operation.runtime.workspace.spareDisk : 0
            guard !gainsLittle, size <= Double(max(context.memoryMax, disk)) else { return }
            if size > Double(context.memoryMax) { context.memoryMax = min(context.memoryMax, Self.sortMemoryMax) }
        }
        // Each document from the index costs a whole block.
        if !isCached, !isSparse, wanted >= Self.pageCountMax { pace = 512 }
        await beginSort(through: usesWindows && fills > 1 ? await windowEnd(fills: fills) : nil, context)
    }

    /// The `_id` that ends the first of equal parts of the remaining matches; nil if one part is enough.
    ///
    /// - Parameter fills: how many times all matches would fill the sort's memory.
    private func windowEnd(fills: Double) async -> [UInt8]? {
        // Tokens are hashes, so any page is a fair sample. The index meets an error again.
        let wanted = 256 / scan.operation.node.shards.count + 1
        guard let sample = try? await TokenScan(newScan()).next(wanted: wanted), !sample.isEmpty else { return nil }
        let ids = sample.map(key).filter { lastKey.lexicographicallyPrecedes($0) }
        let partCount = Int((fills * Double(ids.count) / Double(sample.count)).rounded(.up))
        return partCount > 1 ? ids.sorted { $0.lexicographicallyPrecedes($1) }[ids.count / partCount] : nil
    }

    private func newScan() -> ScanContext { ScanContext(scan.table, filter: scan.filter, context: scan.context, scan.operation) }

    private func beginSort(through end: [UInt8]?, _ context: QueryContext) async {
        sortsLeft -= 1
        let operation = scan.operation
        let mark = await operation.proxy.writeMark(of: scan.table)
        // Without a mark, the next batch would discard the sort.
        guard mark != nil || isSparse || estimate?.exceedsCache == true else { return }
        let own = newScan()
        own.fields = scan.fields
        let window = IDWindow(after: lastKey, through: end, isOfRecords: isByRecordID)
        let input = TokenScan(own, window: appliesWindows ? window : nil)
        let sorted = IDSortStream(input, isByRecordID: isByRecordID, sharesBuffers: isOnlySent, context: context)
        let stream = ReadAhead(sorted, own, rereads: false)
        sort = Sort(scan: own, stream: stream, isPartial: end != nil, mark: mark, batch: operation.batchID)
    }

    /// Whether matches are so rare that most of the sort would be done before the index fills this batch. Its reads are wasted then.
    ///
    /// The index has seen only the lowest `_id`s, so the sort's scan, which is a fair sample, must find them rare too.
    private func outlastsSort(wanted: Int, scanned: Int, matches: Int) -> Bool {
        guard !hasLimit, isSparse, let total = estimate?.rowCount else { return false }
        let readsPerMatch: Int = min(readCount / (matchCount + 1), matches == 0 ? .max : scanned / matches)
        return Double(2 * pace * (examinedCount + min(wanted, 1024) * readsPerMatch)) >= total
    }

    /// Whether the index probably finds the remaining matches for less than the rest of the sort's scan costs.
    private func endsBeforeSort(scanned: Int, matches: Int) -> Bool {
        guard let end, let estimate, matches >= 2 else { return false }
        let readsPerMatch: Double = Double(scanned) / Double(matches)
        // The matches may gather at the far end of the index, as recent documents do.
        guard Double(readCount) <= 4 * readsPerMatch * Double(matchCount + 1) else { return false }
        return Double(end - matchCount) * readsPerMatch * readCost < estimate.rowCount - Double(scanned)
    }

    /// Lets the sort catch up with the index, and gives its first documents if it takes over.
    private func advanceSort(wanted: Int) async -> [Document]? {
        while let sort {
            let scanned: Int = sort.scan.documentsExamined.load(ordering: .relaxed)
            let matches: Int = sort.scan.matchCount.load(ordering: .relaxed)
            if endsBeforeSort(scanned: scanned, matches: matches) { return nil }
            let isPaced: Bool = !outlastsSort(wanted: wanted, scanned: scanned, matches: matches)
            guard !isPaced || scanned + 4 * matches < pace * examinedCount else { return nil }
            let documents: [Document]?
            let start: UInt64 = now
            do {
                documents = try await sort.stream.next(wanted: min(wanted, Self.pageCountMax))
            } catch {
                // The index needs neither memory nor disk, and meets any other error again.
                self.sort = nil
                sortsLeft = 0
                return nil
            }
            timed.sort.add(sort.scan.documentsExamined.load(ordering: .relaxed) - scanned, duration: now - start)
            if documents?.isEmpty == true { continue }
            // Each document counts once, though both scans have read some.
            scan.documentsExamined.store(scanned, ordering: .relaxed)
            scan.matchCount.store(matches, ordering: .relaxed)
            scan.replicaPages.add(sort.scan.replicaPages.load(ordering: .relaxed), ordering: .relaxed)
            index = nil
            return unseen(documents ?? [])
        }
        return nil
    }

    private func key(of document: Document) -> [UInt8] {
        isByRecordID ? DocumentRow.naturalKey(of: document) : DocumentRow.id(of: document)
    }

    /// Drops the documents that the other scan has given already.
    private func unseen(_ documents: [Document]) -> [Document] {
        let count: Int = documents.prefixCount { !lastKey.lexicographicallyPrecedes(key(of: $0)) }
        if count < documents.count { lastKey = key(of: documents[documents.count - 1]) }
        return count == 0 ? documents : Array(documents.dropFirst(count))
    }
}
