// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage

/// Reads one page of an index from the replicas of all tokens, with one request to each node that is asked.
///
/// If a node fails, hangs or hasn't built the index, the page is read again from other replicas.
///
/// Each replica filters, skips and counts by itself. The newest version of a row is on one of them, so a row that none of them
/// gives is no match. Where a count or a jump rests on rows on which they differ, the page is read again in a plainer way.
final class ReplicaIndexScan: FanOutQuery {
    typealias Completion = @Sendable (Result<OrderedScanResult, ProxyError>) -> Void

    static let messages: (request: MessageKind, answer: MessageKind) = (.orderedRead, .orderedReadAnswer)
    /// The fewest rows that are asked for if the coordinator filters them.
    private static let filteredRowsMin = 256
    /// The most rows that are asked for if replicas do not jump between groups.
    private static let groupedRowsMax: Int = 64
    /// The rows of a page of a count that compares positions.
    private static let countedRowsMax: Int = 4096

    private let scan: OrderedScan
    private let table: TableSchema
    private let level: Consistency
    private let proxy: StorageProxy
    private let fanOut: ReplicaFanOut
    private let completion: Completion
    private let now: Int64
    /// What replicas get, and what they make of it.
    private let program: (bytes: [UInt8], tests: IndexProgram)?
    private let snapshot: (state: ScanSnapshot, identity: ScanSnapshot.Identity)?
    /// If there are any, the page has each replica's version of these rows in the snapshot, by key.
    private let keys: [[UInt8]]

    init(
        _ scan: OrderedScan,
        of table: TableSchema,
        at level: Consistency,
        _ proxy: StorageProxy,
        _ coordinator: Coordinator,
        owner: Shard,
        in snapshot: ScanSnapshot?,
        keys: [[UInt8]] = [],
        completion: @escaping Completion
    ) {
        let scan: OrderedScan = Self.forReplicas(scan)
        program = scan.program?().flatMap { bytes in
            proxy.node.scanPrograms.loadForIndex(bytes, isReversed: scan.isReversed).map { (bytes, $0) }
        }
        self.scan = scan
        self.snapshot = snapshot.map { ($0, proxy.node.scanSnapshots.identity(of: $0, on: proxy.node)) }
        self.keys = keys
        self.table = table
        self.level = level
        self.proxy = proxy
        self.completion = completion
        now = coordinator.node.environment.clock.secondsSinceEpoch()
        let timeout = proxy.limit(coordinator.options.rangeTimeout)
        fanOut = ReplicaFanOut(table, at: level, preference: proxy.preference, coordinator, owner: owner, timeout: timeout)
        fanOut.pinnedCover = snapshot?.cover
    }

    /// The scan without what replicas cannot do.
    private static func forReplicas(_ scan: OrderedScan) -> OrderedScan {
        var scan: OrderedScan = scan
        if scan.isCount, scan.after != nil { scan = positions(insteadOfCounting: scan) }
        // Replicas know one window of the ranges, so only a row's terms tell whether it has come in an earlier one.
        return scan.ranges.count > OrderedScan.windowSize ? rows(of: scan) : scan
    }

    private static func positions(insteadOfCounting scan: OrderedScan) -> OrderedScan {
        var scan: OrderedScan = scan
        scan.isCount = false
        scan.rowsMax = countedRowsMax
        scan.skipCount = countedRowsMax
        return scan
    }

    private static func rows(of scan: OrderedScan) -> OrderedScan {
        var scan: OrderedScan = scan
        scan.isCount = false
        scan.skipCount = 0
        return scan
    }

    private func restart(with scan: OrderedScan) { read(scan, keys: keys, completion: completion) }

    private func read(_ scan: OrderedScan, keys: [[UInt8]], completion: @escaping Completion) {
        ReplicaIndexScan(
            scan,
            of: table,
            at: level,
            proxy,
            fanOut.coordinator,
            owner: fanOut.owner,
            in: snapshot?.state,
            keys: keys,
            completion: completion
        )
        .start()
    }

    private func merge(for scan: OrderedScan) -> ReplicaPageMerge {
        var merge = ReplicaPageMerge(scan: scan, table: table, level: level, now: now, proxy: proxy)
        guard snapshot != nil else { return merge }
        merge.readSnapshot = { [self] keys, done in read(OrderedScan(index: scan.index, ranges: []), keys: keys, completion: done) }
        return merge
    }

    /// What the present attempt asks of the snapshot. Other replicas can take over only if nothing was written since its start.
    private var askedSnapshot: OrderedReadRequest.Snapshot? {
        guard let identity = snapshot?.identity else { return nil }
        var asked = OrderedReadRequest.Snapshot(id: identity.id, coordinator: fanOut.coordinator.local)
        asked.keys = keys
        if fanOut.hasLeftPinned {
            // The request may travel for as long as its answer is awaited.
            let age: UInt64 = proxy.node.environment.clock.monotonicNanoseconds() - identity.start
            asked.quietTime = Int((age + ReplicaFanOut.pinnedPatience) / 1000)
        } else {
            asked.isTaken = fanOut.pinnedCover != nil
        }
        return asked
    }

    /// Binds the snapshot to the replicas that have answered. False if a concurrent scan has bound it to others.
    private func adoptCover() -> Bool {
        fanOut.lastCover.flatMap { snapshot?.state.adopt($0, replacing: fanOut.hasLeftPinned) } ?? true
    }

    private func restartWithoutProgram() {
        var plain: OrderedScan = scan
        plain.program = nil
        restart(with: plain)
    }

    var acceptsUnbuiltIndex: Bool { scan.after == nil && fanOut.pinnedCover == nil }

    /// Call it on the owner's executor.
    func start() {
        guard !scan.isFold || program?.tests.makeFold != nil else { return completion(.success(.page(.failedFold))) }
        fanOut.start(self)
    }

    /// A snapshot needs the `WriteTimes` of a majority from after all reads. If that is this node and one other, which reads last,
    /// its answer can bring them along.
    func readsOwnPartFirst(of cover: ReplicaCover, _ view: ClusterView) -> Bool {
        guard scan.writeKeys != nil, cover.nodes.count == 2 else { return false }
        let ids: [NodeID] = cover.nodes.map(\.id)
        return ids.contains(view.local)
            && view.placement(of: table.keyspace)?.groups.allSatisfy { $0.count(where: ids.contains) > $0.count / 2 } == true
    }

    func request(for place: Int, of cover: ReplicaCover, timeout: UInt64) -> [UInt8] {
        var request: OrderedReadRequest = request(for: place, of: cover)
        request.timeout = timeout / 1000
        request.program = program?.bytes ?? []
        if fanOut.hasOwnPart { request.writeKeys = scan.writeKeys?() ?? [] }
        if let snapshot { proxy.node.scanSnapshots.note(holder: cover.nodes[place].id, of: snapshot.identity.id) }
        return request.bytes
    }

    private func request(for place: Int, of cover: ReplicaCover) -> OrderedReadRequest {
        scan.seen?.rewind(to: scan, closes: true)
        var whole = scan
        let dropsRows: Bool =
            scan.predicate != nil && program?.tests.predicate == nil || scan.termTest != nil && program?.tests.termTest == nil
        if dropsRows { whole.rowsMax = max(scan.rowsMax, Self.filteredRowsMin) }
        if scan.grouping != nil, program == nil { whole.rowsMax = min(scan.rowsMax, Self.groupedRowsMax) }
        let tokens: [TokenRange] = cover.nodes[place].tokens
        let fraction = tokens.reduce(0) { $0 + Double($1.last.biased - $1.first.biased) } / Double(UInt64.max)
        var request = OrderedReadRequest(whole.share(fraction), of: table.storageID, tokens: tokens)
        request.now = now
        request.snapshot = askedSnapshot
        if keys.isEmpty, let index = table.indexes.firstIndex(where: { $0.id == scan.index }) {
            request.digestTokens = cover.secondaryTokens[place]
            request.digestColumn = table.indexes[index].column
        }
        return request
    }

    func readOwnPart(_ place: Int, of cover: ReplicaCover, _ terms: RequestTerms, done: @escaping @Sendable (IndexPage?) -> Void) {
        guard var local = try? request(for: place, of: cover).localScan(program?.tests) else { return done(nil) }
        local.snapshot = snapshot?.state
        // These rows do not travel, and the merge can give them whole.
        if !scan.isCount { local.digestColumn = nil }
        fanOut.coordinator.replica.read(local, terms, on: proxy.node) { result in
            if case .success(.page(let page)) = result { done(page) } else { done(nil) }
        }
    }

    /// This node alone answers for all tokens, so its shards can apply the predicate.
    func readHere(_ view: ClusterView) {
        var local = LocalIndexScan(scan: scan, storageID: table.storageID, now: now, makeFold: program?.tests.makeFold)
        local.snapshot = snapshot?.state
        local.askedSnapshot = askedSnapshot
        let terms = RequestTerms(epoch: view.epoch, deadline: fanOut.deadline)
        fanOut.coordinator.replica.read(local, terms, on: proxy.node) { [self] result in
            fanOut.owner.run { [self] _ in
                switch result {
                case .success(.notBuilt) where fanOut.hasLeftPinned: fanOut.returnToPinned(self)
                case .success(.notBuilt): fanOut.retry(self, unable: .staleSchema)
                case .success(.page(let page)) where scan.isCount: take([page], replicaCount: 1)
                case .success(let found): if adoptCover() { completion(.success(found)) } else { restart(with: scan) }
                case .failure where fanOut.timeLeft == 0:
                    fail(.replicaRead(.outcome(.timeout(received: 0, required: 1, hasData: false))))
                case .failure(let failure): fanOut.retry(self, after: failure)
                }
            }
        }
    }

    func decode(_ body: [UInt8]) throws(MalformedBytes) -> ReplicaFanOut.Reply<IndexPage> {
        switch try OrderedReadAnswer(decoding: body).result() {
        case .page(let page): return .answer(page)
        case .notBuilt where fanOut.hasLeftPinned:
            fanOut.returnToPinned(self)
            return .final
        case .notBuilt: return .unable(.staleSchema)
        case .multikey(let fields):
            completion(.success(.multikey(fields: fields)))
            return .final
        }
    }

    func take(_ pages: [IndexPage], replicaCount: Int) {
        guard adoptCover() else { return restart(with: scan) }
        guard keys.isEmpty else { return completion(.success(.page(IndexPage(merging: pages, of: scan)))) }
        guard !scan.isCount else { return takeCounts(pages, replicaCount: replicaCount) }
        if let predicate = scan.predicate, program?.tests.predicate != nil, scan.rowsMax < Self.filteredRowsMin {
            return takeFiltered(pages, predicate, replicaCount: replicaCount)
        }
        let merge: ReplicaPageMerge = merge(for: scan)
        guard let grouping = program?.tests.grouping else {
            return merge.settle(pages, replicaCount: replicaCount, completion: completion)
        }
        if let page = merge.firstOfGroups(pages, grouping, replicaCount: replicaCount) { return completion(.success(page)) }
        restartWithoutProgram()
    }

    /// Replicas let rows pass that take long to test. If those have emptied a short page, a long one saves many round trips.
    private func takeFiltered(_ pages: [IndexPage], _ predicate: @escaping OrderedScan.Predicate, replicaCount: Int) {
        let rejectedCount: Collected<Int> = Collected(0)
        var counting: OrderedScan = scan
        counting.predicate = { key, fragment in
            if predicate(key, fragment) { return true }
            rejectedCount.change { $0 += 1 }
            return false
        }
        let merge: ReplicaPageMerge = merge(for: counting)
        merge.settle(pages, replicaCount: replicaCount) { [self] result in
            guard case .success(.page(let page)) = result, page.next != nil, rejectedCount.value > page.rows.count else {
                return completion(result)
            }
            fanOut.owner.run { [self] _ in restartWithoutProgram() }
        }
    }

    /// The replicas agree if the secondary ones together have counted each term of the first ones once each, and no other.
    private func takeCounts(_ pages: [IndexPage], replicaCount: Int) {
        var page: IndexPage = IndexPage(merging: pages, of: scan)
        var expected: TermTally = TermTally()
        expected.add(page.tally, times: replicaCount - 1)
        guard page.next == nil, page.secondaryTally == expected, scan.termTest == nil || program?.tests.termTest != nil else {
            guard !scan.isFold else { return completion(.success(.page(.failedFold))) }
            return restart(with: Self.positions(insteadOfCounting: scan))
        }
        page.divideWork(among: replicaCount)
        completion(.success(.page(page)))
    }

    /// `staleSchema` stands for a node that has not built the index.
    func fail(_ error: ProxyError) {
        if case .staleSchema = error { completion(.success(.notBuilt)) } else { completion(.failure(error)) }
    }
}
