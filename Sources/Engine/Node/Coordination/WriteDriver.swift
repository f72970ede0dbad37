// SPDX-License-Identifier: Apache-2.0

internal import Bytes
package import Cluster
internal import Environment
internal import Model
internal import Storage

/// A write on its way from the coordinator to the replicas: does what a `WriteOperation` decides, and tells it what comes of
/// that. Used on its owner's executor only.
final class WriteDriver: @unchecked Sendable {  // Owner: the shard's executor.
    /// What is to be written, beside the mutation.
    struct Request {
        let token: Token
        let keyspace: String
        /// Whether this node has written it already.
        var isWrittenHere = false
        /// As of `Coordinator.write`.
        var base: Token?
        var settles = false
        /// As of `Coordinator.write`.
        var since: Int64?
        /// How often it was begun anew.
        var restarts = 0

        /// Whether a client wants it written, and it isn't the consequence of another write.
        var isOfClient: Bool { !isWrittenHere && base == nil && !settles }
    }

    @ShardOwned private var operation: WriteOperation
    private let request: Request
    private let route: WriteRoute
    private let requests: PendingRequests
    private let coordinator: Coordinator
    private let owner: Shard
    /// Nil once the client has its answer, though replicas may still be waited for: what has served the client serves the next
    /// one then. `@ShardOwned` would box the closure at each access.
    private var completion: (@Sendable (ReplicaOutcome) -> Void)?
    @ShardOwned private var hasRestarted = false
    /// Whether this node's own disk is full.
    @ShardOwned private var isFull = false
    @ShardOwned private var number: UInt64 = 0
    /// What the others are sent. The mutation is its end, from `mutationStart` on.
    ///
    /// Neither changes once it is sent, so the shard that writes the mutation may read them.
    private var message = ByteWriter(capacity: 0)
    private var mutationStart = 0
    @ShardOwned private var forwarding: ForwardingDriver?

    /// - Parameter route: on which enough replicas are alive.
    init(
        _ request: Request,
        over route: WriteRoute,
        coordinator: Coordinator,
        owner: Shard,
        completion: @escaping @Sendable (ReplicaOutcome) -> Void
    ) {
        operation = WriteOperation(route.replicas, settles: request.settles)
        self.request = request
        self.route = route
        requests = coordinator.messenger.pending[owner.index]
        self.coordinator = coordinator
        self.owner = owner
        self.completion = completion
    }

    /// - Parameter mutation: is copied.
    func start(_ mutation: ByteView) {
        let timeout = coordinator.options.writeTimeout
        number = requests.add(timeout: timeout) { [self] in hear($0) }
        WriteRequest.appendMessage(
            number,
            epoch: route.view.epoch,
            timeout: timeout / 1000,
            mutation: mutation,
            to: &message
        )
        mutationStart = message.count - mutation.count
        if !route.forwardingGroups.isEmpty, let write = try? InternodeMessage(decoding: message.view) {
            forwarding = ForwardingDriver(sending: write, to: route.forwardingGroups, route.view, coordinator, owner: owner)
        }
        guard route.replicas.areAllAlive else { return perform(operation.start()) }
        for id in route.replicas.ids where !hasRestarted { send(to: id) }
    }

    private var mutation: [UInt8] { message.view.dropFirst(mutationStart).array }

    private func hear(_ event: RequestEvent) {
        forwarding?.hear(event)
        switch event {
        case .slow: break
        case .unreachable(let id): perform(operation.failed(ReplicaFailure(id, .unreachable)))
        case .timeout: perform(operation.timedOut())
        case .answer(let message, let address):
            guard let id = route.replica(at: address) else { return }
            if message.kind == .writeAnswer { return perform(operation.answered(by: id)) }
            let failure = RequestFailure(answer: message)
            if takeRestart(after: failure) {
                return coordinator.messenger.retry(message, from: address, owner: owner) { [self] in restart() }
            }
            perform(operation.failed(ReplicaFailure(id, failure)))
        }
    }

    /// Whether a failure asks for beginning anew, under a later epoch: nothing more comes of this attempt then.
    private func takeRestart(after failure: RequestFailure) -> Bool {
        guard !operation.isComplete, !hasRestarted, request.restarts < Coordinator.restartsMax,
            failure.reason == .staleEpoch || failure.reason == .incompatibleSchema && renewed != nil
        else { return false }
        hasRestarted = true
        forwarding = nil
        requests.remove(number)
        return true
    }

    /// The mutation for what its tables have now, of which some may have been truncated since it was made: a write that comes
    /// while that happens is as good as one that comes afterwards. Nil if it isn't a client's, or one of the tables is gone.
    private var renewed: [UInt8]? {
        guard request.isOfClient else { return nil }
        return try? MutationReader.moved(message.view.dropFirst(mutationStart)) { owner.table(everWith: $0)?.storageID }
    }

    private func restart() {
        let completion = completion.take()
        coordinator.write(
            renewed ?? mutation,
            token: request.token,
            in: request.keyspace,
            route.replicas.rule.level,
            owner: owner,
            isWrittenHere: request.isWrittenHere,
            base: request.base,
            settles: request.settles,
            since: request.since,
            restarts: request.restarts + 1
        ) { completion?($0.begun(by: 0)) }
    }

    private func perform(_ actions: [WriteOperation.Action]) {
        guard !hasRestarted else { return }
        // This node's own part may end at once, and have it begin anew.
        for action in actions where !hasRestarted {
            switch action {
            case .send(let id): send(to: id)
            case .hint(let id): hint(id)
            case .complete(let outcome):
                let completion = completion
                self.completion = nil
                completion?(outcome.forClient)
            }
        }
        if operation.isOver {
            requests.remove(number)
        } else if operation.isComplete {
            requests.linger(number, size: message.count)
        }
    }

    private func send(to id: NodeID) {
        if id == route.view.local { return writeHere() }
        guard forwarding?.covers(id) != true, let address = route.address(of: id) else { return }
        coordinator.messenger.network.send(message.view, to: address)
    }

    private func writeHere() {
        if request.isWrittenHere { return perform(operation.answered(by: route.view.local)) }
        if coordinator.replica.clearing.isClosed { return writeCopy(waitsForClearing: !handsOnViewDeletions) }
        if coordinator.node.shardMap.shard(of: request.token) == owner.index {
            return write(on: owner, RequestTerms(epoch: route.view.epoch, kind: .write)) { [self] in
                end($0.map { RequestFailure($0) })
            }
        }
        // Another shard may own a derived write, such as a view's row.
        coordinator.node.shard(of: request.token).executor.execute { [self] in
            write(on: coordinator.node.shard(of: request.token), RequestTerms(epoch: route.view.epoch)) { [self] error in
                owner.executor.execute { [self] in end(error.map { RequestFailure($0) }) }
            }
        }
    }

    /// On the executor of `shard`. After an obstacle, `writeCopy` takes over, and `done` is not called.
    private func write(on shard: Shard, _ terms: RequestTerms, done: @escaping @Sendable (WriteError?) -> Void) {
        let obstacle = coordinator.replica.fencedWrite(message.view.dropFirst(mutationStart), on: shard, terms, done: done)
        if obstacle != nil { writeCopy(waitsForClearing: true) }
    }

    /// Writes a copy of the mutation, which can wait at the clearing gate. On any shard.
    private func writeCopy(waitsForClearing: Bool) {
        let terms = RequestTerms(epoch: route.view.epoch, waitsForClearing: waitsForClearing)
        coordinator.replica.write(mutation, token: request.token, terms) { [self] failure in
            owner.run { [self] _ in end(failure) }
        }
    }

    /// Whether it goes to all replicas of a view, as its deletions do before this node clears them.
    private var handsOnViewDeletions: Bool {
        var reader = MutationReader(message.view.dropFirst(mutationStart))
        guard request.settles, request.base == nil, let group = try? reader.nextGroup() else { return false }
        return owner.store.table(storageID: group.storageID)?.schema.view != nil
    }

    /// This node has written its part, or couldn't.
    private func end(_ failure: RequestFailure?) {
        let id = route.view.local
        guard let failure else { return perform(operation.answered(by: id)) }
        if takeRestart(after: failure) { return restart() }
        isFull = failure.reason == .diskFull
        perform(operation.failed(ReplicaFailure(id, failure)))
    }

    private func hint(_ id: NodeID) {
        // This node itself may have lacked memory for a moment; on a full disk a hint would only take what room is left.
        guard id != route.view.local || !isFull else { return perform(operation.hintRefused(for: id)) }
        coordinator.hints.keep(mutation, for: id, since: request.since) { [self] outcome in
            owner.run { [self] _ in
                switch outcome {
                case .kept: perform(operation.hinted())
                case .refused: perform(operation.hintRefused(for: id))
                case .failed: perform(operation.hintFailed())
                }
            }
        }
    }
}

extension RequestFailure {
    static let unreachable: RequestFailure = RequestFailure(.nodeDown, "the connection to it was lost")

    /// What an answer says that isn't the one that was hoped for.
    package init(answer message: InternodeMessage) {
        guard message.kind == .failure, let failure = try? RequestFailure(decoding: message.body) else {
            self.init(.unknown, "a response of the wrong type")
            return
        }
        self = failure
    }
}

extension ReplicaOutcome {
    /// A request that has only lost its replicas is reported as the timeout that it would have become, which drivers may retry.
    var forClient: ReplicaOutcome {
        guard case .failure(let received, let required, let failures, let hasData) = self, !failures.isEmpty,
            failures.allSatisfy({ $0.failure.reason == .nodeDown })
        else { return self }
        return .timeout(received: received, required: required, hasData: hasData)
    }

    /// What is to be said of a write that so many replicas have for certain, and others may have: that nothing was done is no
    /// longer true.
    func begun(by received: Int) -> ReplicaOutcome {
        switch self {
        case .success, .timeout, .failure: self
        case .overloaded: .timeout(received: received, required: received + 1, hasData: false)
        case .unavailable(let required, _):
            .timeout(received: received, required: max(required, received + 1), hasData: false)
        }
    }
}
