// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import DocumentQuery
internal import Environment
internal import Model
internal import Node
internal import Storage
internal import Synchronization

/// What the scans of one query share: the collection, the filter, and counts for `explain`.
final class ScanContext: Sendable {
    let table: TableSchema
    let filter: Filter
    let operation: Operation
    /// What the filter was parsed in; nil for a scan of everything.
    let context: QueryContext?
    let keysExamined = Atomic(0)
    let documentsExamined = Atomic(0)
    let matchCount = Atomic(0)
    /// The pages that replicas have filtered or grouped themselves.
    let replicaPages = Atomic(0)
    /// The first error of the filter on a shard, where it cannot be thrown.
    private let failure = Mutex<DocumentError?>(nil)
    /// The keys of the page's rows that took too long to test on a shard.
    private let untested: Mutex<Set<[UInt8]>> = Mutex([])
    /// When shards stop testing the rows of the page; 0 before its first row.
    private let pageEnd: Atomic<UInt64> = Atomic(0)

    init(_ table: TableSchema, filter: Filter, context: QueryContext? = nil, _ operation: Operation) {
        self.context = context
        self.table = table
        self.filter = filter
        self.operation = operation
    }

    /// Only reads by key can be serial.
    var level: Consistency { operation.readLevel.isSerial ? .quorum : operation.readLevel }

    /// Tests rows on their shard, before they are copied.
    ///
    /// It lets those pass that take too long, and `matches(among:untested:)` tests them later.
    var predicate: (@Sendable (ByteView, ByteView) -> Bool)? {
        guard !filter.isEmpty else { return nil }
        let stored = StoredFilter(filter)
        return { [self] key, fragment in
            guard let bytes = DocumentRow.bytes(in: fragment) else { return false }
            do throws(DocumentError) {
                if stored.isSimple, bytes.count <= DocumentSink.smallSize { return try stored.matches(bytes) }
                if hasTime(), let isMatch = try operation.attempt({ () throws(DocumentError) in try stored.matches(bytes) }) {
                    return isMatch
                }
                pageEnd.store(1, ordering: .relaxed)
                untested.withLock { _ = $0.insert(key.array) }
                return true
            } catch {
                failure.withLock { $0 = $0 ?? DocumentError(error.code, error.message) }
                return false
            }
        }
    }

    private func hasTime() -> Bool {
        let now: UInt64 = operation.service.clock.monotonicNanoseconds()
        if case let end = pageEnd.load(ordering: .relaxed), end != 0 { return now < end }
        pageEnd.store(now + 2 * Work.slice, ordering: .relaxed)
        return true
    }

    /// The documents of a page, and the addresses of those that `predicate` has not tested.
    func documents(in page: IndexPage) -> (documents: [Document], untested: Set<UnsafeRawPointer>) {
        var documents: [Document] = []
        documents.reserveCapacity(page.rows.count)
        let keys: Set<[UInt8]> = pageEnd.exchange(0, ordering: .relaxed) == 0 ? [] : untested.withLock { exchange(&$0, with: []) }
        var open: Set<UnsafeRawPointer> = []
        for row in page.rows {
            guard let document = withExtendedLifetime(row, { Self.document(in: row.fragment) }) else { continue }
            if !keys.isEmpty, keys.contains(row.key.array) { open.insert(document.bytes.base) }
            documents.append(document)
        }
        return (documents, open)
    }

    func matches(among documents: [Document], untested open: Set<UnsafeRawPointer>) async throws(DocumentError) -> [Document] {
        try await operation.context.compactMap(documents) {
            try !open.contains($0.bytes.base) || filter.matches($0) ? $0 : nil
        }
    }

    func matches(among documents: [Document]) async throws(DocumentError) -> [Document] {
        try await (context ?? operation.context).matches(of: filter, among: documents)
    }

    /// Call it after each page.
    func note(keys: Int = 0, documents: Int, matches: Int) throws(DocumentError) {
        matchCount.add(matches, ordering: .relaxed)
        keysExamined.add(keys, ordering: .relaxed)
        documentsExamined.add(documents, ordering: .relaxed)
        if let error = failure.withLock({ $0 }) { throw error }
        try operation.checkDeadline()
    }

    static func document(in fragment: ByteView) -> Document? { DocumentRow.bytes(in: fragment).map(Document.init(trusted:)) }
}

/// Reads documents by `_id`.
final class IDLookup: DocumentStream {
    private var ids: ArraySlice<[UInt8]>
    private let scan: ScanContext
    /// Starts small and follows the size of the documents, since rows beyond a page's bytes are read in vain.
    private var pageSize = 16

    init(_ ids: [[UInt8]], _ scan: ScanContext) {
        self.ids = ids[...]
        self.scan = scan
    }

    func next(wanted: Int) async throws(DocumentError) -> [Document]? {
        guard !ids.isEmpty else { return nil }
        ids = ids.drop { $0.count > DocumentRow.idSizeMax }
        let keys = ids.prefix(pageSize).prefix { $0.count <= DocumentRow.idSizeMax }.map { DocumentRow.key($0) }
        let (operation, table) = (scan.operation, scan.table)
        let fragments = try await operation.read(leading: keys, of: table, at: operation.readLevel, durable: operation.isDurable)
        ids = ids.dropFirst(fragments.count)
        let documents = fragments.compactMap { $0?.withView(ScanContext.document) }
        let size: Int = documents.reduce(0) { $0 + $1.size }
        operation.notePage(size: size)
        pageSize = max(min(pageSize * 4, 256, fragments.count * operation.pageSize / max(size, 1)), 1)
        let matches: [Document] = try await scan.matches(among: documents)
        try scan.note(keys: documents.count, documents: documents.count, matches: matches.count)
        return matches
    }
}

/// Reads documents in the order of an index.
final class IndexStream: DocumentStream {
    /// Why the plan must be made again.
    enum Refusal {
        case multikey(fields: UInt32)
        case notBuilt
    }

    private var request: OrderedScan?
    private let scan: ScanContext
    private var page: [Document]?

    init(_ request: OrderedScan, _ scan: ScanContext, appliesFilter: Bool = true) {
        self.request = request
        if appliesFilter { self.request?.predicate = scan.predicate }
        self.scan = scan
    }

    /// Whether no page is left to be read.
    var isAtEnd: Bool { request == nil }

    /// Reads a page, the first of which shows whether the index can serve the plan.
    func start(wanted: Int) async throws(DocumentError) -> Refusal? {
        guard var request = request.take() else { return nil }
        request.rowsMax = min(max(wanted, 1), 1024)
        request.bytesMax = scan.operation.pageSize
        let scan = scan
        let result = try await scan.operation.reading { (proxy) throws(ProxyError) in
            try await proxy.scanIndex(request, of: scan.table, at: scan.level, durable: scan.operation.isDurable)
        }
        switch result {
        case .multikey(let fields): return .multikey(fields: fields)
        case .notBuilt: return .notBuilt
        case .page(let page):
            var (documents, untested) = scan.documents(in: page)
            if !untested.isEmpty { documents = try await scan.matches(among: documents, untested: untested) }
            try scan.note(keys: page.keysExamined, documents: page.rowsExamined, matches: documents.count)
            self.page = documents
            guard let next = page.next else { return nil }
            scan.operation.notePage(size: documents.reduce(0) { $0 + $1.size })
            request.after = next
            request.singleKeyFields = 0
            request.keysMax = max(request.keysMax, min(request.keysMax * 4, 2048))
            self.request = request
            return nil
        }
    }

    func next(wanted: Int) async throws(DocumentError) -> [Document]? {
        guard page == nil, request != nil, try await start(wanted: wanted) != nil else { return page.take() }
        throw DocumentError(.queryPlanKilled, "the index was dropped, or is being rebuilt; run the query again")
    }
}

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
