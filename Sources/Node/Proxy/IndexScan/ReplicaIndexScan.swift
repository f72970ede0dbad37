// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage

/// Reads one page of an index from the replicas of all tokens, with one request to each node that is asked.
///
/// If a node fails, is slow or hasn't built the index, the page is read again from other replicas.
final class ReplicaIndexScan: @unchecked Sendable {  // Owner: the shard's executor.
    typealias Completion = @Sendable (Result<OrderedScanResult, ProxyError>) -> Void

    /// How long nodes are waited for that others could replace, in nanoseconds.
    private static let patience: UInt64 = 1_000_000_000
    /// The fewest rows that are asked for if the coordinator filters them.
    private static let filteredRowsMin = 256

    private let scan: OrderedScan
    private let table: TableSchema
    private let level: Consistency
    private let proxy: StorageProxy
    private let coordinator: Coordinator
    private let owner: Shard
    private let completion: Completion
    private let now: Int64
    private let deadline: UInt64
    /// Nodes that aren't asked again, and what to answer if too few others are left.
    private var excluded: [NodeID] = []
    private var lastOutcome: Result<OrderedScanResult, ProxyError>?
    /// Nodes that are asked again only if there is no other.
    private var slow: [NodeID] = []
    private var restarts = 0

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
        self.coordinator = coordinator
        self.owner = owner
        self.completion = completion
        let clock = coordinator.node.environment.clock
        now = clock.secondsSinceEpoch()
        deadline = clock.monotonicNanoseconds() + proxy.limit(coordinator.options.rangeTimeout)
    }

    private var timeLeft: UInt64 { deadline - min(deadline, coordinator.node.environment.clock.monotonicNanoseconds()) }

    /// Starts an attempt.
    ///
    /// Call it on the owner's executor.
    func start() {
        if let refusal = coordinator.refusal(owner) { return completion(.failure(.replicaRead(.outcome(refusal)))) }
        let view = coordinator.view
        let plan: ReplicaCover
        do throws(ProxyError) {
            plan = try ReplicaCover(table, at: level, view, coordinator, owner, excluded: excluded, slow: slow)
        } catch {
            return completion(lastOutcome ?? .failure(error))
        }
        if plan.nodes.count == 1, plan.nodes[0].id == view.local { return readHere(view) }
        scan.seen?.rewind(to: scan, closes: true)
        // A node that was slow before is waited for to the end.
        let timeout = plan.nodes.contains { slow.contains($0.id) } ? timeLeft : min(timeLeft, Self.patience)
        let answers = Collected<[NodeID: Round.Answer]>([:])
        let gate = Countdown<Never>(plan.nodes.count) { [self] _ in take(answers.value, plan) }
        for (id, tokens) in plan.nodes {
            var whole = scan
            if scan.predicate != nil { whole.rowsMax = max(scan.rowsMax, Self.filteredRowsMin) }
            let fraction = tokens.reduce(0) { $0 + Double($1.last.biased - $1.first.biased) } / Double(UInt64.max)
            var request = OrderedReadRequest(whole.share(fraction), of: table.storageID, tokens: tokens)
            request.now = now
            request.timeout = timeout / 1000
            let round = Round(of: [id], view, coordinator, owner: owner) { answer in
                answers.change { $0[id] = answer[id] }
                gate.finish()
            }
            round.ask(.orderedRead, request.bytes, timeout: timeout)
        }
    }

    /// This node alone answers for all tokens, so its shards can apply the predicate.
    private func readHere(_ view: ClusterView) {
        let local = LocalIndexScan(scan: scan, storageID: table.storageID, now: now)
        coordinator.replica.read(local, RequestTerms(epoch: view.epoch, deadline: deadline)) { [self] result in
            owner.run { [self] _ in
                switch result {
                case .success(.notBuilt): exclude(view.local, .success(.notBuilt))
                case .success(let found): return completion(.success(found))
                case .failure where timeLeft == 0:
                    return completion(.failure(.replicaRead(.outcome(.timeout(received: 0, required: 1, hasData: false)))))
                case .failure(let failure): if !mayRestart(after: failure) { exclude(view.local, failure, required: 1) }
                }
                start()
            }
        }
    }

    private func take(_ answers: [NodeID: Round.Answer], _ plan: ReplicaCover) {
        var pages: [IndexPage] = []
        for (id, _) in plan.nodes {
            guard let (message, address) = answers[id] else {
                slow.append(id)
                continue
            }
            guard message.kind == .orderedReadAnswer else {
                let failure = RequestFailure(answer: message)
                if mayRestart(after: failure) { return coordinator.retry(message, from: address, owner: owner) { self.start() } }
                exclude(id, failure, required: plan.required)
                continue
            }
            do throws(MalformedBytes) {
                switch try OrderedReadAnswer(decoding: message.body).result() {
                case .page(let page): pages.append(page)
                case .notBuilt: exclude(id, .success(.notBuilt))
                case .multikey(let fields): return completion(.success(.multikey(fields: fields)))
                }
            } catch {
                exclude(id, .failure(.replicaRead(.malformed(id, error))))
            }
        }
        guard pages.count < plan.nodes.count else {
            let merge = ReplicaPageMerge(scan: scan, table: table, level: level, now: now, proxy: proxy)
            return merge.settle(pages, replicaCount: plan.required, completion: completion)
        }
        guard timeLeft == 0 else { return start() }
        let outcome = ReplicaOutcome.timeout(received: pages.count, required: plan.nodes.count, hasData: !pages.isEmpty)
        completion(.failure(.replicaRead(.outcome(outcome))))
    }

    private func mayRestart(after failure: RequestFailure) -> Bool {
        guard failure.reason == .staleEpoch, restarts < Coordinator.restartsMax else { return false }
        restarts += 1
        return true
    }

    private func exclude(_ id: NodeID, _ failure: RequestFailure, required: Int) {
        let failures = [ReplicaFailure(id, failure)]
        exclude(id, .failure(.replicaRead(.outcome(.failure(received: 0, required: required, failures: failures, hasData: false)))))
    }

    private func exclude(_ id: NodeID, _ outcome: Result<OrderedScanResult, ProxyError>) {
        excluded.append(id)
        lastOutcome = outcome
    }
}
