// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model

/// Has a replica run a scan's program over one page, so that the rows need not travel.
///
/// If the consistency level needs more replicas, those send a digest of the same keys. Equal digests prove that merging the
/// replicas' rows would have given the program the same input.
struct CoordinatedFold: Sendable {
    enum Outcome: Sendable {
        case page(ScanPage)
        /// The replicas differ on this page; the rows must be read and merged.
        case mismatch
        /// A replica is down or slow, or cannot run the program.
        case refused
    }

    /// How long a replica is waited for, in nanoseconds.
    ///
    /// The ordinary read that follows can turn to other replicas.
    private static let patience: UInt64 = 1_000_000_000

    let scan: ScanRequest
    /// In seconds since 1970.
    let now: Int64
    let proxy: StorageProxy
    let coordinator: Coordinator
    let owner: Shard

    /// Call it on the owner's executor, where `done` is called too.
    func start(_ done: @escaping @Sendable (Outcome) -> Void) {
        let view: ClusterView = coordinator.view
        let token: Token = scan.bounds.lower.withView { Key.token(of: $0) }
        guard coordinator.refusal(owner) == nil, let placement = view.placement(of: scan.table.keyspace),
            let ids = replicas(of: token, placement, view)
        else { return done(.refused) }
        let cut: [UInt8]? = placement.map.cut(scan.bounds, at: token)
        let range: KeyBounds = KeyBounds(lower: scan.bounds.lower, upper: cut ?? scan.bounds.upper)
        ask([ids[0]], range, program: scan.program, view) { answers in
            guard let first = answers?.first else { return done(.refused) }
            guard first.next.isEmpty || first.next.count >= 8 && range.lower.lexicographicallyPrecedes(first.next) else {
                return done(.refused)
            }
            let next: [UInt8]? = first.next.isEmpty ? cut : first.next
            let read: KeyBounds = KeyBounds(lower: range.lower, upper: next ?? range.upper)
            ask(Array(ids.dropFirst()), read, program: [], view) { others in
                guard let others else { return done(.refused) }
                guard others.allSatisfy({ $0.digest == first.digest }) else { return done(.mismatch) }
                var page: ScanPage = ScanPage()
                page.output = first.output
                page.examinedCount = first.rowCount
                page.remaining = next.map { KeyBounds(lower: $0, upper: scan.bounds.upper) }
                done(.page(page))
            }
        }
    }

    /// As many replicas as the level needs, the nearest first; nil if too few are up.
    private func replicas(of token: Token, _ placement: ClusterView.Placement, _ view: ClusterView) -> [NodeID]? {
        let rule: ConsistencyRule = ConsistencyRule(scan.level, placement.factors, localDataCenter: view.localDataCenter)
        var usable: [Replica] = coordinator.replicas(of: token, placement, in: view, coordinator.statistics[owner.index])
            .filter { $0.isAlive && !$0.isPending && rule.counts($0.dataCenter) }
        proxy.preference?.order(&usable)
        guard rule.requiredByDataCenter.isEmpty, rule.required > 0, usable.count >= rule.required else { return nil }
        return usable.prefix(rule.required).map(\.id)
    }

    /// `done` gets nil unless all nodes answer.
    private func ask(
        _ ids: [NodeID],
        _ bounds: KeyBounds,
        program: [UInt8],
        _ view: ClusterView,
        done: @escaping @Sendable ([FoldAnswer]?) -> Void
    ) {
        let timeout: UInt64 = proxy.limit(min(Self.patience, coordinator.options.rangeTimeout))
        var request: FoldRequest = FoldRequest(
            timeout: timeout / 1000,
            now: now,
            storageID: scan.table.storageID,
            bounds: bounds,
            program: program
        )
        request.digestsVersions = view.featureLevel >= ClusterFeature.readDigests.level
        let round: Round = Round(of: ids, view, coordinator, owner: owner) { replies in
            let answers: [FoldAnswer] = ids.compactMap { id in
                replies[id].flatMap { $0.message.kind == .readAnswer ? try? FoldAnswer(decoding: $0.message.body) : nil }
            }
            done(answers.count == ids.count ? answers : nil)
        }
        round.ask(.read, request.bytes, timeout: timeout)
    }
}
