// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import DocumentQuery
internal import Environment
internal import Node
internal import Storage

/// Reads several scans and gives each of their matches once: one scan after the other, or merged in the order that each has.
final class UnionStream: PlanStream {
    private struct Match {
        /// Empty without a sort.
        let key: [UInt8]
        /// Empty unless the scans are merged.
        let tieKey: [UInt8]
        /// `DocumentRow.naturalKey`.
        let id: [UInt8]
        let document: Document
    }

    private final class Branch: @unchecked Sendable {  // Owner: the shard that reads its first page, and then the task.
        let number: Int
        let stream: any PlanStream
        var matches: ArraySlice<Match> = []
        /// The bytes of its last page.
        var size: Int = 0
        var pageCount: Int = 1
        /// The cursor's batch in which that page was read.
        var batch: UInt64 = 0
        var firstPage: Result<OrderedScanResult, ProxyError>?

        init(number: Int, _ stream: any PlanStream) {
            self.number = number
            self.stream = stream
        }
    }

    /// Pages that are read together must be small, since they do not wait for memory.
    private final class ClosedGate: LargeRowGate {
        func admits(rowsOf size: Int) -> Bool { false }
    }

    private static let concurrentPagesMax: Int = 32

    /// False if the scans prove the filter.
    var appliesFilter: Bool = true
    /// True if the caller copes with a document that several scans give.
    var allowsRepeats: Bool = false
    /// Those that must read a page before the next document is known, the first one last.
    private var empty: [Branch]
    /// The others, the one with the next document last.
    private var ready: [Branch] = []
    private let order: ResultOrder?
    private let isMerge: Bool
    private let scan: ScanContext
    private let lease: MemoryLease
    private var pagesSize: Int = 0
    /// The hashed `_id` of the documents that were given and could come again: in a merge, those with `lastKey`.
    private var given: Set<UInt128> = []
    private var lastKey: [UInt8] = []
    private let seed: UInt64
    /// A random filter is tested after the repeats are dropped, so that each document gets one draw.
    private let isRandom: Bool

    /// - Parameters:
    ///   - streams: they need not apply the filter.
    ///   - order: that of the result; nil if it does not matter.
    ///   - isMerge: whether each stream has that order.
    init(_ streams: [any PlanStream], order: ResultOrder?, isMerge: Bool, _ scan: ScanContext, _ context: QueryContext) {
        empty = streams.enumerated().map { Branch(number: $0, $1) }.reversed()
        (self.order, self.isMerge, self.scan) = (order, isMerge, scan)
        (lease, seed) = (MemoryLease("the union of index scans", context), scan.operation.runtime.random.next())
        isRandom = scan.filter.isRandom
        for case let stream as IndexStream in streams { stream.share = streams.count }
    }

    var isAtEnd: Bool { empty.isEmpty && ready.isEmpty }

    func start(wanted: Int) async throws(DocumentError) -> IndexRefusal? {
        let branches: [Branch] = empty.reversed()
        let count: Int = min(isMerge ? min(wanted, 1024) / branches.count + 2 : wanted, wanted, 64)
        for start in stride(from: 0, to: branches.count, by: Self.concurrentPagesMax) {
            var reads: [(branch: Branch, stream: IndexStream, request: OrderedScan)] = []
            for branch in branches[start...].prefix(Self.concurrentPagesMax) {
                branch.pageCount = max(count, 1)
                guard let stream = branch.stream as? IndexStream, let request = stream.nextRequest(wanted: count) else { continue }
                reads.append((branch, stream, request))
            }
            await readTogether(reads.map { ($0.branch, $0.request) })
            for (branch, stream, request) in reads {
                let result: OrderedScanResult
                switch branch.firstPage.take() {
                case .success(let page)?: result = page
                case .failure(.largeRow)?, nil: result = try await scan.read(request)
                case .failure(let error)?: throw DocumentError(error).ofScan(in: scan.snapshot)
                }
                if let refusal = try await stream.take(result, of: request) { return refusal }
                try await fill(branch)
            }
        }
        return nil
    }

    private func readTogether(_ reads: [(Branch, OrderedScan)]) async {
        // This node's replica answers at once, so its pages are read one by one.
        guard !reads.isEmpty, scan.ownReplica?.has(scan.table) != true else { return }
        var proxy: StorageProxy = scan.operation.proxy
        proxy.gate = ClosedGate()
        let snapshot = scan.snapshot
        await withUnsafeContinuation { (continuation: UnsafeContinuation<Void, Never>) in
            let countdown: Countdown<Never> = Countdown(reads.count) { _ in continuation.resume() }
            for (branch, request) in reads {
                proxy.scanIndex(request, of: scan.table, at: scan.level, durable: scan.operation.isDurable, snapshot: snapshot) {
                    branch.firstPage = $0
                    countdown.finish()
                }
            }
        }
    }

    /// Takes the next page of a branch, which may have no match.
    private func fill(_ branch: Branch) async throws(DocumentError) {
        let documents: [Document] = try await branch.stream.next(wanted: branch.pageCount) ?? []
        branch.pageCount = min(2 * branch.pageCount + 2, 1024)
        let filter: Filter? = appliesFilter && !isRandom ? scan.filter : nil
        let matches: [Match] = try await scan.operation.context.compactMap(documents) { document in
            guard try filter?.matches(document) ?? true else { return nil }
            // A scan also meets matches of later branches. Which ones depends on its index, so they wait for their own scan.
            guard try isRandom || order?.branchNumber(of: document) ?? 0 <= branch.number else { return nil }
            let merged: ResultOrder? = isMerge ? order : nil
            return Match(
                key: try merged?.sort?.key(of: document) ?? [],
                tieKey: try merged?.tieKey(of: document) ?? [],
                id: DocumentRow.naturalKey(of: document),
                document: document
            )
        }
        branch.matches = matches[...]
        branch.batch = scan.operation.batchID
        pagesSize -= exchange(
            &branch.size,
            with: matches.reduce(0) { $0 + $1.document.size + $1.key.count + $1.tieKey.count + 128 }
        )
        pagesSize += branch.size
        // They count as matches when they are given.
        try scan.note(documents: 0, matches: -documents.count)
        try await lease.wait(for: pagesSize + 40 * given.count)
    }

    func next(wanted: Int) async throws(DocumentError) -> [Document]? {
        guard !isAtEnd else { return nil }
        var documents: [Document] = []
        var hasRead: Bool = false
        var isStale: Bool = false
        while documents.count < min(max(wanted, 1), 1024) {
            if let branch = empty.last, isMerge || ready.isEmpty {
                if branch.matches.isEmpty, !branch.stream.isAtEnd {
                    guard documents.isEmpty, !hasRead else { break }
                    try await fill(branch)
                    hasRead = true
                    continue
                }
                empty.removeLast()
                if !branch.matches.isEmpty { enlist(branch) }
                continue
            }
            guard let branch = ready.popLast(), let match = branch.matches.popFirst() else { break }
            if allowsRepeats && !isRandom || isNew(match) { documents.append(match.document) }
            if branch.batch != scan.operation.batchID { isStale = true }
            if branch.matches.isEmpty { release(branch) } else { enlist(branch) }
        }
        if isRandom { documents = try await scan.matches(among: documents) }
        if isStale, order?.sort == nil, scan.operation.snapshot == nil { documents = try await scan.currentVersions(of: documents) }
        try scan.note(documents: 0, matches: documents.count)
        return documents
    }

    private func release(_ branch: Branch) {
        branch.matches = []
        pagesSize -= exchange(&branch.size, with: 0)
        if !branch.stream.isAtEnd { empty.append(branch) }
    }

    private func enlist(_ branch: Branch) {
        let own: Match = branch.matches[branch.matches.startIndex]
        let place: Int = ready.prefixCount { other in
            let match: Match = other.matches[other.matches.startIndex]
            guard own.key == match.key else { return own.key.lexicographicallyPrecedes(match.key) }
            return own.tieKey.lexicographicallyPrecedes(match.tieKey)
        }
        ready.insert(branch, at: place)
    }

    private func isNew(_ match: Match) -> Bool {
        if match.key != lastKey {
            given.removeAll(keepingCapacity: given.count < 64)
            lastKey = match.key
        }
        let hash = match.id.withView { UInt128(hashing: $0, seed: seed) }
        // The last scan repeats none of its own documents.
        return isAtEnd && !isMerge ? !given.contains(hash) : given.insert(hash).inserted
    }
}
