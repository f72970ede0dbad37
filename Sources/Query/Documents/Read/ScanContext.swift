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
    /// After so much, shards leave the rest of a page untested.
    private static let pageWorkMax: Int = 1 << 19

    let table: TableSchema
    let filter: Filter
    let operation: Operation
    /// What the filter was parsed in; nil for a scan of everything.
    let context: QueryContext?
    /// The fields that a scan of the collection copies; nil for all.
    var fields: NameList? {
        get { copiedFields.withLock { $0 } }
        set { copiedFields.withLock { $0 = newValue } }
    }
    private let copiedFields: Mutex<NameList?> = Mutex(nil)
    let keysExamined = Atomic(0)
    /// Those of them that were passed without reading their documents.
    let keysUnread: Atomic<Int> = Atomic(0)
    /// Those that further replicas have examined, of which `keysExamined` counts one.
    private let keysOfOtherReplicas: Atomic<Int> = Atomic(0)
    let documentsExamined = Atomic(0)
    let matchCount = Atomic(0)
    /// The pages that replicas have filtered or grouped themselves.
    let replicaPages = Atomic(0)
    /// Whether an index was read in several steps, between which a document could move from its unread part to the part before.
    let isPiecemeal: Atomic<Bool> = Atomic(false)
    /// `IndexPage.writeTimes` of the last page, with the versions of its documents, until a snapshot takes them.
    private let writeTimes: Mutex<[UInt32: Int64]> = Mutex([:])
    /// The first error of the filter on a shard, where it cannot be thrown.
    private let failure = Mutex<DocumentError?>(nil)
    /// The keys of the page's rows that took too long to test on a shard.
    private let untested: Mutex<Set<[UInt8]>> = Mutex([])
    /// The units of `Work` that the page's costlier rows have taken.
    private let pageWork: Atomic<Int> = Atomic(0)
    private let pinned: Mutex<(isWanted: Bool, snapshot: ScanSnapshot?)> = Mutex((false, nil))
    /// Whether an earlier batch has read another snapshot.
    private let spansBatches: Atomic<Bool> = Atomic(false)
    /// Whether a page has come from this node's replica alone, and whether any other read may have been made.
    private let hasReadOwnReplica: Atomic<Bool> = Atomic(false)
    private let hasReadReplicas: Atomic<Bool> = Atomic(false)

    init(_ table: TableSchema, filter: Filter, context: QueryContext? = nil, _ operation: Operation) {
        self.context = context
        self.table = table
        self.filter = filter
        self.operation = operation
    }

    deinit { endSnapshot() }

    /// At least the live documents that its scans of indexes have passed, also if the replicas differ.
    var keysInAllReplicas: Int { keysExamined.load(ordering: .relaxed) + keysOfOtherReplicas.load(ordering: .relaxed) }

    /// Makes the scans of a plan read one state of the collection in each batch, if a write could move a document within them.
    ///
    /// A transaction's snapshot finds such documents in the history.
    func useSnapshots(for plan: QueryPlan) {
        guard operation.snapshot == nil, plan.indexScan?.index.isID != true, plan.onlyKey == nil || plan.nearest != nil else {
            return
        }
        guard !operation.runtime.planted.contains(.loseMovedRow) else { return }
        pinned.withLock { $0.isWanted = true }
    }

    /// The state that the present batch reads; nil if each page reads the latest.
    var snapshot: ScanSnapshot? {
        pinned.withLock { pinned in
            guard pinned.isWanted, pinned.snapshot?.isEnded != false else { return pinned.snapshot }
            if pinned.snapshot != nil { spansBatches.store(true, ordering: .relaxed) }
            let new = ScanSnapshot(on: operation.node)
            pinned.snapshot = new
            operation.scanSnapshots.withLock { all in
                if all.count == all.capacity { all.removeAll { $0.isEnded } }
                all.append(new)
            }
            return new
        }
    }

    func endSnapshot() { pinned.withLock { $0.snapshot.take() }?.end() }

    /// The level of a read that is about to ask replicas. Only reads by key can be serial.
    var level: Consistency {
        hasReadReplicas.store(true, ordering: .relaxed)
        return operation.readLevel.isSerial ? .quorum : operation.readLevel
    }

    var ownReplica: OwnReplica? { operation.snapshot?.ownReplica(of: table) }

    var hasReadOnlyOwnReplica: Bool { hasReadOwnReplica.load(ordering: .relaxed) && !hasReadReplicas.load(ordering: .relaxed) }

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
                if pageWork.load(ordering: .relaxed) < Self.pageWorkMax {
                    var (isMatch, units): (Bool, Int) = (false, bytes.count / 32)
                    let isDone: Bool = try operation.finishes { () throws(DocumentError) in
                        let credit: Int = Work.credit ?? 0
                        isMatch = try stored.matches(bytes)
                        units += credit - (Work.credit ?? 0)
                    }
                    // A page has too few rows for cheap ones to add up. Very costly ones use up the request's time slice.
                    if units > 128 { pageWork.add(units, ordering: .relaxed) }
                    if isDone { return isMatch }
                }
                pageWork.store(Self.pageWorkMax, ordering: .relaxed)
                untested.withLock { _ = $0.insert(key.array) }
                return true
            } catch {
                failure.withLock { $0 = $0 ?? DocumentError(error.code, error.message) }
                return false
            }
        }
    }

    /// The documents of a page, and the addresses of those that `predicate` has not tested.
    ///
    /// - Parameter sharesBuffers: whether the caller drops them in order, so that they can stay in the page.
    func documents(in page: IndexPage, sharesBuffers: Bool = false) -> (documents: [Document], untested: Set<UnsafeRawPointer>) {
        operation.transaction?.scannedRows?.add(page)
        var documents: [Document] = []
        documents.reserveCapacity(page.rows.count)
        let keys: Set<[UInt8]> =
            pageWork.exchange(0, ordering: .relaxed) < Self.pageWorkMax ? [] : untested.withLock { exchange(&$0, with: []) }
        var open: Set<UnsafeRawPointer> = []
        let rows = page.rows
        defer { extendLifetime(rows) }
        @inline(__always)
        func add(_ make: (ByteView) -> Document) {
            rows.withUnsafeBufferPointer { rows in
                for number in rows.indices {
                    // Other processors have written the rows.
                    if number + 8 < rows.count { prefetch(rows[number + 8].fragment.base, lines: 2) }
                    guard let record = DocumentRow.record(in: rows[number].fragment) else { continue }
                    documents.append(make(record))
                    guard !keys.isEmpty, keys.contains(rows[number].key.array) else { continue }
                    open.insert(documents[documents.count - 1].bytes.base)
                }
            }
        }
        if sharesBuffers, !rows.isEmpty {
            let lender = DocumentLender(keeping: rows)
            add { lender.lend($0) }
        } else {
            add { Document(record: $0) }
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

    /// Reads a page of an index.
    ///
    /// A cursor changes its snapshot between batches anyway, so after its first batch it replaces a lost one and goes on.
    @inline(__always)
    func read(_ request: OrderedScan, makeFold: IndexProgram.FoldMaker? = nil) async throws(DocumentError) -> OrderedScanResult {
        if let own = ownReplica, makeFold == nil, !request.isFold {
            let result: OrderedScanResult? = await operation.reading(table, from: own) { (proxy) throws(ProxyError) in
                try await proxy.scanIndex(request, of: table, at: .one)
            }
            // Other replicas may have built the index.
            if case .notBuilt? = result {
                own.giveUp()
            } else if let result {
                hasReadOwnReplica.store(true, ordering: .relaxed)
                return result
            }
        }
        var restartCount = 0
        while true {
            let snapshot = snapshot
            let mayGoOn = spansBatches.load(ordering: .relaxed)
            do throws(DocumentError) {
                let result = try await operation.reading { (proxy) throws(ProxyError) in
                    let durable = operation.isDurable
                    return try await proxy.scanIndex(
                        request,
                        of: table,
                        at: level,
                        durable: durable,
                        snapshot: snapshot,
                        makeFold: makeFold
                    )
                }
                guard case .notBuilt = result, mayGoOn, IndexRefusal.error.restartsScan(counting: &restartCount) else {
                    return result
                }
            } catch {
                let error = error.ofScan(in: snapshot)
                guard mayGoOn, error.restartsScan(counting: &restartCount) else { throw error }
            }
            endSnapshot()
        }
    }

    func note(_ page: IndexPage, matches: Int) throws(DocumentError) {
        if page.next != nil || page.isInterrupted { isPiecemeal.store(true, ordering: .relaxed) }
        if operation.snapshot != nil { noteWriteTimes(of: page) }
        if page.keysOfOtherReplicas > 0 { keysOfOtherReplicas.add(page.keysOfOtherReplicas, ordering: .relaxed) }
        if page.keysUnread > 0 { keysUnread.add(page.keysUnread, ordering: .relaxed) }
        try note(keys: page.keysExamined, documents: page.rowsExamined, matches: matches)
    }

    private func noteWriteTimes(of page: IndexPage) {
        var times: [UInt32: Int64] = page.writeTimes
        for row in page.rows where !times.isEmpty {
            let key: UInt32 = WriteKey.document(Key.token(of: row.key), of: table.id).rawValue
            times[key] = max(times[key] ?? 0, DocumentRow.version(in: row.fragment))
            extendLifetime(row)
        }
        writeTimes.withLock { $0 = times }
    }

    func takeWriteTimes() -> [UInt32: Int64] { writeTimes.withLock { exchange(&$0, with: [:]) } }

    /// Call it after each page.
    func note(keys: Int = 0, documents: Int, matches: Int) throws(DocumentError) {
        matchCount.add(matches, ordering: .relaxed)
        keysExamined.add(keys, ordering: .relaxed)
        documentsExamined.add(documents, ordering: .relaxed)
        if let error = failure.withLock({ $0 }) { throw error }
        try operation.checkDeadline()
    }

    static func document(in fragment: ByteView) -> Document? { DocumentRow.record(in: fragment).map(Document.init(record:)) }
}
