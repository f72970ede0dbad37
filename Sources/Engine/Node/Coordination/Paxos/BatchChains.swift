// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import Environment
internal import Model

/// Groups the items of a request by the chain of replicas that can take them in a `PaxosBatch`.
struct BatchChains {
    struct Chain: Equatable, Sendable {
        let head: NodeID
        let partner: NodeID
        let spare: NodeID
    }

    struct Group: Sendable {
        /// That of the first item, and unless the group `isMixed` of all.
        let table: TableSchema
        let view: ClusterView
        let chain: Chain
        let areFollowUps: Bool
        var indices: [Int] = []

        /// Whether this node is no replica of the items.
        var isRemote: Bool { chain.head != view.local }
        var isMixed: Bool { view.featureLevel >= ClusterFeature.mixedBatches.level }
    }

    private(set) var groups: [Group] = []
    /// The items whose replicas form no chain.
    private(set) var others: [Int] = []

    private let coordinator: Coordinator
    private let shard: Shard
    private let levels: (serial: Consistency, commit: Consistency)
    /// The last item's table and kind, and for each range of its ring that was met, the place in `groups`.
    private var table: TableSchema?
    private var isFollowUp: Bool = false
    private var placement: ClusterView.Placement?
    private var places: [Int: Int?] = [:]
    private let silent: [NodeID]

    init(_ coordinator: Coordinator, _ shard: Shard, serial: Consistency, commit: Consistency) {
        (self.coordinator, self.shard, levels, silent) = (coordinator, shard, (serial, commit), coordinator.peers.silentNodes)
    }

    /// All items must be of one keyspace.
    mutating func add(_ index: Int, at token: Token, of table: TableSchema, isFollowUp: Bool = false) {
        if self.table !== table || self.isFollowUp != isFollowUp {
            (self.table, self.isFollowUp) = (table, isFollowUp)
            placement = placement ?? coordinator.placement(of: table.keyspace, owner: shard)
            places.removeAll(keepingCapacity: true)
        }
        guard let range = placement?.map.index(of: token) else { return others.append(index) }
        var place: Int?? = places[range]
        if place == nil {
            place = .some(findGroup(at: token, of: table))
            places[range] = place
        }
        if case let place?? = place { groups[place].indices.append(index) } else { others.append(index) }
    }

    /// The groups, divided so that each fits into one batch.
    var batches: [Group] {
        groups.flatMap { group in
            stride(from: 0, to: group.indices.count, by: PaxosBatch.countMax).map { start in
                var batch: Group = group
                batch.indices = Array(group.indices[start...].prefix(PaxosBatch.countMax))
                return batch
            }
        }
    }

    /// The place in `groups` of those that have the chain of a token. It may add an empty group.
    mutating func findGroup(at token: Token, of table: TableSchema) -> Int? {
        guard
            let route = coordinator.paxosRoute(
                to: token,
                in: table.keyspace,
                serial: levels.serial,
                level: levels.commit,
                owner: shard
            ),
            // Another thread may have changed the ring since the first item.
            route.view.placement(of: table.keyspace)?.map === placement?.map,
            route.savesSyncs(of: table, at: levels.commit, on: shard),
            let chain = route.chain(silent: silent, on: shard)
        else { return nil }
        let new: Group = Group(table: table, view: route.view, chain: chain, areFollowUps: isFollowUp)
        guard new.isMixed || shard.trackedKeyspaces[table.keyspace] == nil && !new.isRemote else { return nil }
        let place: Int? = groups.firstIndex {
            ($0.isMixed || $0.table === table) && $0.view === new.view && $0.chain == chain && $0.areFollowUps == isFollowUp
        }
        if place == nil { groups.append(new) }
        return place ?? groups.count - 1
    }
}

extension Coordinator {
    /// Sends a round that has no answer.
    func tell(_ id: NodeID, _ round: PaxosBatch.Round, _ items: [PaxosBatch.Item], _ view: ClusterView) {
        let batch = PaxosBatch(round, items, timeout: options.writeTimeout / 1000)
        messenger.send(InternodeMessage(.paxosBatch, epoch: 0, body: batch.bytes), to: id, view)
    }

    /// `done` gets the votes on the executor of `owner`, or nil after a failure or a timeout.
    ///
    /// - Parameter takeRows: gets the rows of the round `read` before that, and returns whether they are well-formed.
    func send(
        _ batch: PaxosBatch,
        to id: NodeID,
        _ view: ClusterView,
        owner: Shard,
        takeRows: (@Sendable ([UInt8]) -> Bool)? = nil,
        done: @escaping @Sendable ([UInt64]?) -> Void
    ) {
        let round = Round(of: [id], view, messenger, owner: owner) { [hasRows = batch.round == .read] answers in
            guard let message = answers[id]?.message, message.kind == .paxosAnswer else { return done(nil) }
            guard hasRows else { return done(try? PaxosVotes(decoding: message.body).votes) }
            guard let answer = try? PaxosRows(decoding: message.body), takeRows?(answer.rows) == true else { return done(nil) }
            done(answer.promises.votes)
        }
        round.ask(.paxosBatch, batch.bytes, timeout: batch.timeout * 1000)
    }

    /// The same for this node's replica, whose disk may hang. All items belong to `owner`.
    func runLocally(
        _ batch: PaxosBatch,
        _ view: ClusterView,
        owner: Shard,
        timeout: UInt64,
        proposal: PaxosBatchStep.Proposal? = nil,
        isUnsynced: Bool = false,
        onTimeout: (@Sendable () -> Void)? = nil,
        done: @escaping @Sendable ([UInt64]?) -> Void
    ) {
        let (once, requests): (Once<[UInt64]?>, PendingRequests) = (Once(done), messenger.pending[owner.index])
        let number: UInt64 = requests.add(timeout: timeout) { event in
            guard case .timeout = event else { return }
            owner.paxosStatistics.demote(view.local)
            onTimeout?()
            once.call(nil)
        }
        let terms = RequestTerms(epoch: view.epoch)
        let step = PaxosBatchStep(batch, terms, replica, isOwn: true, proposal: proposal, isUnsynced: isUnsynced)
        step.start { [isSmall = batch.items.count <= 16] result in
            owner.run { _ in
                requests.remove(number)
                let next: @Sendable () -> Void = { once.call(try? result.get().votes) }
                if isSmall { owner.executor.execute(next) } else { owner.executor.yield(to: next) }
            }
        }
    }
}
