// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage

/// Reads one page of an index from the replicas of all tokens, with one request to each node that is asked.
///
/// If a node fails, is slow or hasn't built the index, the page is read again from other replicas.
final class ReplicaIndexScan: FanOutQuery {
    typealias Completion = @Sendable (Result<OrderedScanResult, ProxyError>) -> Void

    static let messages: (request: MessageKind, answer: MessageKind) = (.orderedRead, .orderedReadAnswer)
    static let patience: UInt64 = 1_000_000_000
    /// The fewest rows that are asked for if the coordinator filters them.
    private static let filteredRowsMin = 256

    private let scan: OrderedScan
    private let table: TableSchema
    private let level: Consistency
    private let proxy: StorageProxy
    private let fanOut: ReplicaFanOut
    private let completion: Completion
    private let now: Int64

    init(
        _ scan: OrderedScan,
        of table: TableSchema,
        at level: Consistency,
        _ proxy: StorageProxy,
        _ coordinator: Coordinator,
        owner: Shard,
        completion: @escaping Completion
    ) {
        self.scan = scan
        self.table = table
        self.level = level
        self.proxy = proxy
        self.completion = completion
        now = coordinator.node.environment.clock.secondsSinceEpoch()
        let timeout = proxy.limit(coordinator.options.rangeTimeout)
        fanOut = ReplicaFanOut(table, at: level, preference: proxy.preference, coordinator, owner: owner, timeout: timeout)
    }

    /// Call it on the owner's executor.
    func start() { fanOut.start(self) }

    func request(for place: Int, of cover: ReplicaCover, timeout: UInt64) -> [UInt8] {
        scan.seen?.rewind(to: scan, closes: true)
        var request: OrderedReadRequest = request(for: cover.nodes[place].tokens)
        request.timeout = timeout / 1000
        if fanOut.coordinator.routes(fanOut.owner).view.featureLevel >= ClusterFeature.readDigests.level,
            let index = table.indexes.firstIndex(where: { $0.id == scan.index })
        {
            (request.digestTokens, request.digestColumn) = (cover.secondaryTokens[place], table.indexes[index].column)
        }
        return request.bytes
    }

    private func request(for tokens: [TokenRange]) -> OrderedReadRequest {
        var whole = scan
        if scan.predicate != nil || scan.termTest != nil { whole.rowsMax = max(scan.rowsMax, Self.filteredRowsMin) }
        let fraction = tokens.reduce(0) { $0 + Double($1.last.biased - $1.first.biased) } / Double(UInt64.max)
        var request = OrderedReadRequest(whole.share(fraction), of: table.storageID, tokens: tokens)
        request.now = now
        return request
    }

    func readOwnPart(_ tokens: [TokenRange], _ terms: RequestTerms, done: @escaping @Sendable (IndexPage?) -> Void) {
        fanOut.coordinator.replica.read(request(for: tokens).localScan, terms) { result in
            if case .success(.page(let page)) = result { done(page) } else { done(nil) }
        }
    }

    /// This node alone answers for all tokens, so its shards can apply the predicate.
    func readHere(_ view: ClusterView) {
        let local = LocalIndexScan(scan: scan, storageID: table.storageID, now: now)
        fanOut.coordinator.replica.read(local, RequestTerms(epoch: view.epoch, deadline: fanOut.deadline)) { [self] result in
            fanOut.owner.run { [self] _ in
                switch result {
                case .success(.notBuilt): fanOut.retry(self, unable: .staleSchema)
                case .success(let found): completion(.success(found))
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
        case .notBuilt: return .unable(.staleSchema)
        case .multikey(let fields):
            completion(.success(.multikey(fields: fields)))
            return .final
        }
    }

    func take(_ pages: [IndexPage], replicaCount: Int) {
        ReplicaPageMerge(scan: scan, table: table, level: level, now: now, proxy: proxy)
            .settle(pages, replicaCount: replicaCount, completion: completion)
    }

    /// `staleSchema` stands for a node that has not built the index.
    func fail(_ error: ProxyError) {
        if case .staleSchema = error { completion(.success(.notBuilt)) } else { completion(.failure(error)) }
    }
}
