// SPDX-License-Identifier: Apache-2.0

internal import Bytes
package import Cluster
internal import Environment
package import Model
internal import Storage
import Synchronization

/// Requests that may be done only once, by who sent them and their numbers: messages may come twice.
///
/// Remembers the last 50,000 at least.
struct RecentRequests {
    private struct Request: Hashable {
        let sender: NodeAddress
        let number: UInt64
    }

    private static let generationMax = 50_000

    private var latest: Set<Request> = []
    private var former: Set<Request> = []

    /// Notes a request; false if it has come before.
    mutating func note(_ number: UInt64, from sender: NodeAddress) -> Bool {
        let request = Request(sender: sender, number: number)
        guard !former.contains(request), latest.insert(request).inserted else { return false }
        if latest.count >= RecentRequests.generationMax {
            former = latest
            latest = []
        }
        return true
    }
}

/// Counters: how increments come to one replica, which counts and tells the others (`CounterIncrements`).
extension Coordinator {
    /// Adds increments to counters of one partition. On the executor of `owner`, the partition's shard.
    ///
    /// - Parameter keyspace: whose replicas count.
    /// - Parameter unfit: the leaders that have refused these increments.
    package func increment(
        _ increments: [UInt8],
        token: Token,
        in keyspace: String,
        _ level: Consistency,
        owner: Shard,
        restarts: Int = 0,
        unfit: [NodeID] = [],
        completion: @escaping @Sendable (ReplicaOutcome) -> Void
    ) {
        guard let route = counterRoute(to: token, in: keyspace, level, owner: owner) else { return completion(Self.gone) }
        if let refusal = refusal(owner) ?? route.replicas.unavailable { return completion(refusal) }
        guard let leader = chooseLeader(of: token, in: keyspace, over: route, besides: unfit, owner: owner) else {
            return completion(.unavailable(required: route.replicas.required, alive: 0))
        }
        let request = IncrementDriver.Request(
            increments: increments,
            token: token,
            keyspace: keyspace,
            level: level,
            restarts: restarts,
            unfit: unfit,
            completion: completion
        )
        IncrementDriver(request, over: route, leader: leader, self, owner: owner).start()
    }

    /// The shard's route to a token, with its `counterPeers`; nil if the keyspace is gone.
    func counterRoute(to token: Token, in keyspace: String, _ level: Consistency, owner: Shard) -> WriteRoute? {
        let routes = routes(owner)
        guard let placement = routes.placement(of: keyspace) else { return nil }
        let route = routes.route(writingTo: token, placement, level) { writeReplicas(of: token, placement, level, in: routes.view) }
        if route.counterPeers == nil { route.counterPeers = CounterPeers(route, placement.factors) }
        return route
    }

    /// The nearest live replica. If that is unfit, the next fit one that can meet the level.
    private func chooseLeader(of token: Token, in keyspace: String, over route: WriteRoute, besides unfit: [NodeID], owner: Shard) -> NodeID? {
        func isFit(_ replica: Replica) -> Bool {
            peers.fitness(of: replica.id) == .fit
                && (replica.id != local || owner.store.logFault(patience: options.writeTimeout / 2) == nil)
        }
        // No replica is nearer than this node, so the others need no ranking.
        if let own = route.replicas.all.first, own.id == local, own.canLead(besides: unfit), isFit(own) { return local }
        guard let placement = route.view.placement(of: keyspace) else { return nil }
        let ranked = replicas(of: token, placement, in: route.view, statistics[owner.index]).filter { $0.canLead(besides: unfit) }
        guard let nearest = ranked.first, !isFit(nearest) else { return ranked.first?.id }
        return (ranked.first { isFit($0) && route.replicas.rule.counts($0.dataCenter) } ?? nearest).id
    }

    /// Counts for another node.
    func lead(_ message: InternodeMessage, from address: NodeAddress) {
        let refuse = { @Sendable [self] (failure: RequestFailure) in
            messenger.answer(message, from: address, under: view.epoch, .failure, failure.bytes)
        }
        let request: IncrementRequest
        let token: Token
        do throws(MalformedBytes) {
            request = try IncrementRequest(decoding: message.body)
            token = try request.mutation.withView { (view) throws(MalformedBytes) in
                var reader = MutationReader(view)
                _ = try reader.nextGroup()
                return Key.token(of: try reader.nextEntry().key)
            }
        } catch {
            return refuse(RequestFailure(.unknown, error.description))
        }
        guard increments.withLock({ $0.note(message.request, from: address) }) else { return }
        let terms = replica.terms(of: message, request.timeout)
        CounterLeader(request.mutation, token: token, request.level, terms, self) { [self] result in
            switch result {
            case .failure(let failure): refuse(failure)
            case .success(let outcome): messenger.answer(message, from: address, under: message.epoch, .counterAnswer, outcome.bytes)
            }
        }.start()
    }

    /// Where a mutation of one partition writes to: the table's data, and the token; nil if it can't be decoded.
    package static func place(of mutation: [UInt8]) -> (table: UUID, token: Token)? {
        mutation.withView { view -> (table: UUID, token: Token)? in
            var reader = MutationReader(view)
            guard let group = try? reader.nextGroup(), group.count > 0,
                let (key, _) = try? reader.nextEntry()
            else { return nil }
            return (group.storageID, Key.token(of: key))
        }
    }
}

extension RequestFailure {
    /// Whether a leader's disk has certainly kept it from counting, so that another replica may.
    var isUncounted: Bool { reason == .diskFull || reason == .corruption }

    /// What a coordinator is told of increments that this node didn't count.
    init(_ error: CounterError) {
        switch error {
        case .storage(.file(let error)): self.init(.corruption, "\(error)")
        case .storage(let error): self.init(error)
        // The memtable has the increment, and the log may still get it.
        case .write(.commitLog(.noRoom(let cause))): self.init(.unknown, CommitLogError.noRoom(cause).description)
        case .write(let error): self.init(error)
        case .noRoom: self.init(.overloaded, RoomPatience.refusal)
        case .malformed(let error): self.init(.unknown, error.description)
        }
    }
}
