// SPDX-License-Identifier: Apache-2.0

package import Cluster
internal import Environment
package import Model
import Synchronization

/// Carries reads and writes to the replicas of their partitions.
///
/// Each request is owned by the shard on which it begins: its operation, a machine of `Cluster`, is driven on
/// that shard's executor, and answers are brought there. Requests for which this node is the only replica
/// needn't come here.
package final class Coordinator: Sendable {
    /// Only the timeouts and the stream throughput can be changed.
    package var options: CoordinatorOptions {
        get { messenger.liveOptions.current }
        set {
            messenger.liveOptions.update(newValue)
            for fence in replica.counterFences { fence.setWriteTimeout(newValue.writeTimeout) }
        }
    }
    /// This node.
    package let local: NodeID
    package let node: NodeContext
    package let messenger: Messenger
    package let peers: PeerHealth
    let confirmations: [Confirmations]
    package let replica: ReplicaService
    let viewClaims: ViewClaims = ViewClaims()
    let hints: any HintSink
    let statistics: [ReadStatistics]
    private let routesByShard: [Routes]
    /// The end of the `SchemaLease`, in `uptime`.
    package let leaseEnd: Atomic<Int64> = Atomic(0)
    /// The increments that have come lately.
    let increments = Mutex(RecentRequests())
    let bootClock: (any BootClock)?
    /// What the races of all shards have shown. A batch has partitions of any shard.
    let batchStatistics: Mutex<ThriftyRounds.Statistics> = Mutex(ThriftyRounds.Statistics())
    let voterScores: Mutex<VoterScores> = Mutex(VoterScores())
    /// By shard.
    let recordNotices: [RecordNotices]
    package let reachedClocks: ReachedClocks = ReachedClocks()

    package init(_ messenger: Messenger, hints: any HintSink) {
        let view = messenger.view
        let options = messenger.options
        self.messenger = messenger
        node = messenger.node
        peers = messenger.peers
        self.hints = hints
        local = view.local
        replica = messenger.replica
        let environment = node.environment
        bootClock = environment.clock as? any BootClock
        statistics = node.shards.map { _ in
            ReadStatistics(clock: environment.clock, options: options, seed: environment.random.next())
        }
        recordNotices = node.shards.map { _ in RecordNotices() }
        confirmations = node.shards.map { _ in Confirmations() }
        routesByShard = node.shards.map { _ in Routes(view, changeCount: 0) }
    }

    /// How many reads have asked another replica since those that they had asked were slow.
    package var speculationCount: UInt64 { statistics.reduce(0) { $0 + $1.speculationCount } }

    /// Begins to take messages. From then on the network holds this object, until it is shut down.
    ///
    /// Nobody may have a weak reference to it: its references would be counted in memory of their own then, which takes longer,
    /// and each request counts some.
    package func listen() { messenger.listen { [self] address, message in lead(message, from: address) } }

    // MARK: The cluster

    /// The cluster as of the last epoch that this node has applied.
    package var view: ClusterView { messenger.view }

    /// How many requests of others this node has dropped since nobody waited for them any more, by what they asked for.
    package var expiredCounts: [MessageKind: Int] { replica.expiredCounts }

    /// A shard's routes, as the cluster is now. On its executor.
    func routes(_ owner: Shard) -> Routes {
        let routes = routesByShard[owner.index]
        let count = peers.latest.changeCount.load(ordering: .acquiring)
        if routes.changeCount != count { routes.restart(view, changeCount: count) }
        return routes
    }

    /// The replicas of a token: this node first, then those of its data center, then the others.
    ///
    /// - Parameter statistics: puts those that are equally far in order; by distance on the ring if nil.
    func replicas(
        of token: Token,
        _ placement: ClusterView.Placement,
        in view: ClusterView,
        _ statistics: ReadStatistics? = nil
    ) -> [Replica] {
        let set = placement.map.replicas(of: token)
        let (alive, suspects) = peers.aliveAndSuspects
        let make = { (id: NodeID, isPending: Bool) in
            Replica(
                id,
                dataCenter: view.dataCenter(of: id) ?? "",
                isAlive: id == view.local || alive.place(of: id) != nil && (suspects.isEmpty || suspects[id] != .unreachable),
                isPending: isPending,
                isJoint: set.joint.contains(id),
                moved: set.moved.indices.reduce(0) { $0 | (set.moved[$1].contains(id) ? 1 << $1 : 0) }
            )
        }
        var replicas: [Replica] = []
        replicas.reserveCapacity(set.natural.count + set.pending.count)
        var (ownCount, nearCount) = (0, 0)
        for id in set.natural {
            let replica = make(id, false)
            if id == view.local {
                replicas.insert(replica, at: 0)
                ownCount = 1
            } else if replica.dataCenter == view.localDataCenter {
                replicas.insert(replica, at: ownCount + nearCount)
                nearCount += 1
            } else {
                replicas.append(replica)
            }
        }
        let farStart = ownCount + nearCount
        statistics?.order(&replicas, in: ownCount..<farStart)
        statistics?.order(&replicas, in: farStart..<replicas.count)
        if statistics != nil, !suspects.isEmpty {
            for range in [ownCount..<farStart, farStart..<replicas.count] {
                let trusted: [Replica] = replicas[range].filter { suspects[$0.id] == nil }
                let suspected: [Replica] = replicas[range].filter { suspects[$0.id] != nil }
                replicas.replaceSubrange(range, with: trusted + suspected)
            }
        }
        for id in set.pending { replicas.append(make(id, true)) }
        return replicas
    }

    // MARK: Requests

    /// How often a request is begun anew since rows have moved meanwhile.
    package static let restartsMax = 5

    /// Why a request isn't begun, if too many wait already: it is refused before it costs anything.
    func refusal(_ owner: Shard) -> ReplicaOutcome? {
        let limit = options.inFlightMax
        return messenger.pending[owner.index].count < limit ? nil : .overloaded(limit: limit)
    }

    /// Who is asked when a keyspace was dropped meanwhile: nobody.
    static let gone = ReplicaOutcome.unavailable(required: 1, alive: 0)

    /// Performs a conditional write or a serial read. On the executor of `owner`.
    package func perform(
        _ operation: PaxosOperation,
        in keyspace: String,
        owner: Shard,
        restarts: Int = 0,
        completion: @escaping @Sendable (PaxosResult) -> Void
    ) {
        guard let route = operation.route(in: keyspace, self, owner) else {
            return completion(.finished(.unavailable(required: 1, alive: 0), []))
        }
        guard refusal(owner) == nil else { return completion(.overloaded(limit: options.inFlightMax)) }
        PaxosDriver(operation, in: keyspace, over: route, self, owner: owner, restarts: restarts, completion: completion).start()
    }

    /// Writes a mutation to each of some nodes.
    ///
    /// - Parameters:
    ///   - patience: after so many nanoseconds one that has it is enough; nil if all are waited for.
    ///   - view: the one by which the nodes were chosen, if they are to have it since they own its rows.
    ///   - onMoved: is called on the executor of `owner` instead of `done` if one of them says that rows have moved since `view`,
    ///     when this node has heard of that. If it is nil, the nodes get the mutation wherever its rows are.
    ///   - done: is called on the executor of `owner` when all have answered, or at the deadline: with how many have it, and
    ///     with what one of the others says.
    package func deliver(
        _ mutation: [UInt8],
        to ids: [NodeID],
        owner: Shard,
        patience: UInt64? = nil,
        in view: ClusterView? = nil,
        onMoved: (@Sendable () -> Void)? = nil,
        flow: BulkFlow? = nil,
        done: @escaping @Sendable (Int, RequestFailure?) -> Void
    ) {
        owner.run { [self] _ in
            Delivery(
                mutation,
                to: ids,
                self,
                messenger.pending[owner.index],
                owner: owner,
                patience: patience,
                in: view,
                onMoved: onMoved,
                flow: flow,
                done: done
            ).start()
        }
    }
}

/// Keeps what a replica that can't be reached has missed, until it can.
package protocol HintSink: AnyObject, Sendable {
    /// Keeps a mutation for a node; `done` is called when it is durable, or isn't kept. On any thread.
    ///
    /// - Parameter since: when it was made, in seconds since 1970; nil if that is now. It is delivered only as long as no
    ///   deletion from after that may have been purged.
    func keep(_ mutation: [UInt8], for id: NodeID, since: Int64?, done: @escaping @Sendable (HintOutcome) -> Void)
}

/// What becomes of a hint that is to be kept.
package enum HintOutcome: Sendable {
    /// It is durable.
    case kept
    /// Its node gets no more, since it has been away for too long, or has as many as it may, or operators want none: it needs a
    /// repair.
    case refused
    /// It can't be kept for now, as with a full disk. Who has the write and is to forget it has to try again.
    case failed
}
