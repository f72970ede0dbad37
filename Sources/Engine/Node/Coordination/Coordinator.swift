// SPDX-License-Identifier: Apache-2.0

internal import Bytes
package import Cluster
internal import Environment
package import Model
internal import Storage
import Synchronization

/// Carries reads and writes to the replicas of their partitions, and answers what other coordinators ask of
/// this node.
///
/// Each request is owned by the shard on which it begins: its operation, a machine of `Cluster`, is driven on
/// that shard's executor, and answers are brought there. Requests for which this node is the only replica
/// needn't come here.
package final class Coordinator: Sendable {
    /// Only the timeouts and the stream throughput can be changed.
    package var options: CoordinatorOptions {
        get { liveOptions.current }
        set {
            liveOptions.update(newValue)
            for fence in replica.counterFences { fence.setWriteTimeout(newValue.writeTimeout) }
        }
    }
    private let liveOptions: LiveCoordinatorOptions
    /// This node.
    package let local: NodeID
    let node: Node
    let network: any Network
    let replica: ReplicaService
    private let sstables: SSTableSource
    let hints: any HintSink
    let pending: [PendingRequests]
    let statistics: [ReadStatistics]
    private let routesByShard: [Routes]
    private let state: Mutex<State>
    /// Takes the messages that aren't requests of clients' data: gossip, the metadata log.
    private let control: @Sendable (NodeAddress, InternodeMessage) -> Void
    /// The end of the `SchemaLease`, in `uptime`.
    let leaseEnd: Atomic<Int64> = Atomic(0)
    /// The increments that have come lately.
    let increments = Mutex(RecentRequests())
    /// Up to which epoch requests of other nodes are served: the shards have what those may be for. If rows have moved since, what
    /// came before under an earlier one is in their queues or done.
    private let fencedEpoch = Atomic<UInt64>(0)
    /// Whether the cluster doesn't know this node yet, or at another address: who writes to it means the node that was here.
    private let isMisplaced = Atomic(false)
    /// Whether `State.suspects` has entries. Each message that arrives asks.
    private let hasSuspects: Atomic<Bool> = Atomic(false)
    /// Whether this node is the cluster's only one: another node's request is then meant for a member of another cluster.
    private let isOnlyNode: Atomic<Bool> = Atomic(false)
    private let refusesAll: Atomic<Bool> = Atomic(false)
    private let allReportUsage: Atomic<Bool> = Atomic(false)
    /// How often the view, or who is taken for alive, has changed. By it shards know, without a lock, whether their routes
    /// still hold.
    private let changeCount = Atomic(0)
    /// Calls back with true when this node has caught up with an epoch that another node is at, with false if it can't
    /// for now.
    private let catchUp: @Sendable (UInt64, NodeAddress, @escaping @Sendable (Bool) -> Void) -> Void
    let bootClock: (any BootClock)?

    private enum Suspicion {
        /// It has let a request time out. It is asked after other replicas.
        case silent
        /// No connection to it can be made. Requests treat it as down.
        case unreachable
    }

    private struct State {
        var view: ClusterView
        /// In ascending order.
        var alive: [NodeID] = []
        /// Those of `alive` that have failed since their last message: gossip takes 20 s to mark a node down.
        var suspects: [NodeID: Suspicion] = [:]
        var patience: [NodeID: Patience] = [:]
        /// When a node that was down or suspected was last heard again, in microseconds since 1970.
        var lastReturn: Int64 = .min
        /// The nodes that have failed to adopt a schema in time and have not caught up since, as with a full disk.
        var behind: Set<NodeID> = []
        /// The schema that this node's shards have.
        var schemaVersion: UUID?
        /// The schemas that the others have, as they say.
        var schemas: [NodeID: UUID] = [:]
        var builtViews: [NodeID: BuiltViews] = [:]
    }

    init(
        node: Node,
        network: any Network,
        view: ClusterView,
        hints: any HintSink,
        options: CoordinatorOptions,
        control: @escaping @Sendable (NodeAddress, InternodeMessage) -> Void,
        catchUp: @escaping @Sendable (UInt64, NodeAddress, @escaping @Sendable (Bool) -> Void) -> Void
    ) {
        self.catchUp = catchUp
        self.node = node
        self.network = network
        self.hints = hints
        liveOptions = LiveCoordinatorOptions(options)
        local = view.local
        self.control = control
        replica = ReplicaService(node, writeTimeout: options.writeTimeout)
        sstables = SSTableSource(node)
        replica.fence(view.placementEpoch)
        state = Mutex(State(view: view))
        let environment = node.environment
        bootClock = environment.clock as? any BootClock
        pending = node.shards.map {
            PendingRequests(
                shard: $0.index,
                executor: $0.executor,
                clock: environment.clock,
                seed: environment.random.next(),
                lingeringMax: options.inFlightMax
            )
        }
        statistics = node.shards.map { _ in
            ReadStatistics(clock: environment.clock, options: options, seed: environment.random.next())
        }
        routesByShard = node.shards.map { _ in Routes(view, changeCount: 0) }
        notePlace(in: view)
    }

    /// How many reads have asked another replica since those that they had asked were slow.
    package var speculationCount: UInt64 { statistics.reduce(0) { $0 + $1.speculationCount } }

    /// Begins to take messages. From then on the network holds this object, until it is shut down.
    ///
    /// Nobody may have a weak reference to it: its references would be counted in memory of their own then, which takes longer,
    /// and each request counts some.
    func listen() {
        network.receiveInPlace { [self] address, bytes in receive(bytes, from: address) }
        network.onUnreachable { [self] address in noteUnreachable(address) }
    }

    // MARK: The cluster

    /// The cluster as of the last epoch that this node has applied.
    package var view: ClusterView { state.withLock { $0.view } }

    /// Serves requests of other nodes from now on that go by an epoch.
    func fence(_ epoch: UInt64) { fencedEpoch.store(epoch, ordering: .releasing) }

    /// Whether requests of other nodes are served that go by an epoch.
    func serves(_ epoch: UInt64) -> Bool { epoch <= fencedEpoch.load(ordering: .acquiring) }

    func adopt(_ view: ClusterView) {
        let isLatest = state.withLock { state in
            guard view.epoch >= state.view.epoch else { return false }
            state.view = view
            changeCount.add(1, ordering: .releasing)
            return true
        }
        guard isLatest else { return }
        replica.fence(view.placementEpoch)
        // What was meant for another is of an earlier epoch, and refused for that from now on.
        notePlace(in: view)
    }

    private func notePlace(in view: ClusterView) {
        isMisplaced.store(view.node(view.local)?.address != network.address, ordering: .releasing)
        isOnlyNode.store(view.nodes.count == 1, ordering: .releasing)
    }

    /// Stops answering as a replica.
    func refuseAllRequests() { refusesAll.store(true, ordering: .releasing) }

    func acceptRequests() { refusesAll.store(false, ordering: .releasing) }

    /// Whether requests from an address are meant for a node that was at this one's address before.
    private func isMistaken(by address: NodeAddress) -> Bool {
        isMisplaced.load(ordering: .acquiring) || refusesAll.load(ordering: .acquiring)
            || isOnlyNode.load(ordering: .acquiring) && address != network.address
    }

    /// How many requests of others this node has dropped since nobody waited for them any more, by what they asked for.
    package var expiredCounts: [MessageKind: Int] { replica.expiredCounts }

    /// Notes whether a node answers.
    func note(_ id: NodeID, isAlive: Bool) {
        state.withLock { state in
            let place = state.alive.place(of: id)
            guard isAlive != (place != nil) else { return }
            if let place { state.alive.remove(at: place) } else { state.alive.insert(id, at: state.alive.firstIndexAtLeast(id)) }
            if place == nil { state.lastReturn = node.environment.clock.microsecondsSinceEpoch() }
            suspect(id, nil, &state)
            changeCount.add(1, ordering: .releasing)
        }
    }

    /// A shard's routes, as the cluster is now. On its executor.
    func routes(_ owner: Shard) -> Routes {
        let routes = routesByShard[owner.index]
        guard routes.changeCount != changeCount.load(ordering: .acquiring) else { return routes }
        let (view, count) = state.withLock { ($0.view, changeCount.load(ordering: .relaxed)) }
        routes.restart(view, changeCount: count)
        return routes
    }

    /// Whether a node gives signs of life.
    package func isAlive(_ id: NodeID) -> Bool {
        state.withLock { id == $0.view.local || $0.alive.place(of: id) != nil }
    }

    /// Whether reads may set `wantsUsage`: not while a node of an earlier version is alive.
    package var reportsUsage: Bool { allReportUsage.load(ordering: .acquiring) }

    func note(reportsUsage: Bool) {
        // Each read loads it: a store without a change would take its cache line from all shards.
        if reportsUsage != self.reportsUsage { allReportUsage.store(reportsUsage, ordering: .releasing) }
    }

    /// Notes the schema that this node's shards have.
    func note(schemaVersion: UUID) { state.withLock { $0.schemaVersion = schemaVersion } }

    /// Notes the schema that another node says it has.
    func note(schemaOf id: NodeID, _ version: UUID) { state.withLock { $0.schemas[id] = version } }

    /// The version of the schema that a node has; nil if it isn't known.
    package func schemaVersion(of id: NodeID) -> UUID? {
        state.withLock { id == $0.view.local ? $0.schemaVersion : $0.schemas[id] }
    }

    /// Notes which views another node says that it has built.
    func note(builtViewsOf id: NodeID, _ text: String?) {
        guard let text else { return }
        state.withLock { $0.builtViews[id] = BuiltViews(text) }
    }

    /// Whether another node has built a view; nil as long as it hasn't said.
    package func hasBuilt(_ view: TableSchema, on id: NodeID) -> Bool? {
        state.withLock { $0.builtViews[id]?.contains(view) }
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
        let (alive, suspects) = state.withLock { ($0.alive, $0.suspects) }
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

    // MARK: Suspects

    /// Between two probes of an unreachable node, in nanoseconds.
    private static let probeInterval: UInt64 = 500_000_000

    /// Whether a node is alive, and the last attempt to connect to it has not failed.
    package func isReachable(_ id: NodeID) -> Bool { isAlive(id) && !isUnreachable(id) }

    /// Whether a node cannot be reached although gossip has not marked it down.
    func isUnreachable(_ id: NodeID) -> Bool { state.withLock { $0.suspects[id] == .unreachable } }

    /// The nodes that have let a request time out, and have sent nothing since.
    var silentNodes: [NodeID] {
        guard hasSuspects.load(ordering: .relaxed) else { return [] }
        return state.withLock { $0.suspects.filter { $0.value == .silent }.keys.sorted() }
    }

    /// Notes that a node has let a request time out.
    func noteSilent(_ id: NodeID) {
        state.withLock { if id != local, $0.alive.place(of: id) != nil, $0.suspects[id] == nil { suspect(id, .silent, &$0) } }
    }

    /// For how many nanoseconds a node's answer is worth waiting for, if the request can do without it.
    func patience(with id: NodeID) -> UInt64 {
        let now = node.environment.clock.monotonicNanoseconds()
        return state.withLock { $0.behind.contains(id) ? 0 : ($0.patience[id] ?? Patience()).timeout(at: now) }
    }

    func note(_ id: NodeID, isBehind: Bool) { state.withLock { _ = isBehind ? $0.behind.update(with: id) : $0.behind.remove(id) } }

    private func noteUnreachable(_ address: NodeAddress) {
        guard let id = view.node(at: address), id != local else { return }
        let isNew = state.withLock { state in
            guard state.alive.place(of: id) != nil, state.suspects[id] != .unreachable else { return false }
            suspect(id, .unreachable, &state)
            return true
        }
        for (shard, requests) in zip(node.shards, pending) { shard.executor.execute { requests.tellUnreachable(id) } }
        if isNew { probeLater(id) }
    }

    /// No request goes to an unreachable node, so empty writes find out when it is back.
    private func probeLater(_ id: NodeID) {
        node.shards[0].executor.schedule(after: Self.probeInterval) { [self] in
            guard isUnreachable(id) else { return }
            let body = WriteRequest(timeout: options.writeTimeout / 1000, mutation: []).bytes
            send(InternodeMessage(.write, epoch: 0, body: body), to: id, view)
            probeLater(id)
        }
    }

    private func noteMessage(from address: NodeAddress) {
        state.withLock { state in
            guard let id = state.view.node(at: address), state.suspects[id] != nil else { return }
            suspect(id, nil, &state)
            state.lastReturn = node.environment.clock.microsecondsSinceEpoch()
        }
    }

    var lastReturn: Int64 { state.withLock { $0.lastReturn } }

    private func suspect(_ id: NodeID, _ suspicion: Suspicion?, _ state: inout State) {
        if state.suspects[id] == .unreachable || suspicion == .unreachable { changeCount.add(1, ordering: .releasing) }
        state.suspects[id] = suspicion
        let now = node.environment.clock.monotonicNanoseconds()
        if suspicion == .silent { state.patience[id, default: Patience()].noteSilence(at: now) }
        if suspicion == nil { state.patience[id]?.noteMessage(at: now) }
        hasSuspects.store(!state.suspects.isEmpty, ordering: .relaxed)
    }

    // MARK: Requests

    /// How often a request is begun anew since rows have moved meanwhile.
    static let restartsMax = 5

    /// Why a request isn't begun, if too many wait already: it is refused before it costs anything.
    func refusal(_ owner: Shard) -> ReplicaOutcome? {
        let limit = options.inFlightMax
        return pending[owner.index].count < limit ? nil : .overloaded(limit: limit)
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
        done: @escaping @Sendable (Int, RequestFailure?) -> Void
    ) {
        owner.run { [self] _ in
            Delivery(
                mutation,
                to: ids,
                self,
                pending[owner.index],
                owner: owner,
                patience: patience,
                in: view,
                onMoved: onMoved,
                done: done
            ).start()
        }
    }

    // MARK: Messages

    func send(_ message: InternodeMessage, to id: NodeID, _ view: ClusterView) {
        guard let address = view.address(of: id) else { return }
        send(message, to: address)
    }

    private func send(_ message: InternodeMessage, to address: NodeAddress) {
        var writer = ByteWriter(capacity: InternodeMessage.headerSize + message.body.count)
        message.append(to: &writer)
        network.send(writer.view, to: address)
    }

    private func receive(_ bytes: ByteView, from address: NodeAddress) {
        var reader = ByteReader(bytes)
        // A peer of another version, or none of ours: what it wants can't be known.
        guard let header = try? InternodeMessage.Header(from: &reader) else { return }
        if hasSuspects.load(ordering: .relaxed) { noteMessage(from: address) }
        adoptClock(of: header)
        let body = bytes.dropFirst(reader.offset)
        if !answersAtOnce(header, body, from: address) { receive(InternodeMessage(header, body: body), from: address) }
    }

    private func receive(_ message: InternodeMessage, from address: NodeAddress) {
        switch message.kind {
        case .writeAnswer, .readAnswer, .failure, .paxosAnswer, .counterAnswer, .repairAnswer, .streamAnswer, .reportAnswer,
            .orderedReadAnswer, .nearestAnswer, .clockAnswer, .surveyAnswer, .intentAnswer:
            let index = PendingRequests.shard(of: message.request)
            guard index < node.shards.count else { return }
            let requests = pending[index]
            let executor = node.shards[index].executor
            // What comes on the shard's own loop is a turn of its own.
            if executor.isCurrent { return requests.answer(message, from: address) }
            executor.execute { requests.answer(message, from: address) }
        case .write, .read, .paxos, .paxosBatch, .counter, .repair, .stream, .orderedRead, .nearest, .clock, .survey, .intent:
            // The sender may know tables and nodes that this one has yet to hear of.
            if serves(message.epoch) { return serve(message, from: address) }
            // A counter's leader waits for every replica, and one with a bad disk is unlikely to catch up.
            if message.kind == .read, node.diskWatch.isFailing, (try? ReadRequest(decoding: message.body))?.timestampsFrom != nil {
                return refuseBehind(message, from: address)
            }
            catchUp(message.epoch, address) { [self] isAtEpoch in
                guard isAtEpoch else { return refuseBehind(message, from: address) }
                serve(message, from: address)
            }
        case .forward:
            guard let request = try? ForwardedRequest(decoding: message.body) else { return }
            if serves(request.message.epoch) { return serve(request, from: address, isAtEpoch: true) }
            catchUp(request.message.epoch, address) { [self] in serve(request, from: address, isAtEpoch: $0) }
        case .report: serve(message, from: address)
        case .transfer, .proofs, .lease: if !isMistaken(by: address) { control(address, message) }
        case .gossip, .metadata, .adopted, .founding: control(address, message)
        }
    }

    /// Does a write or a step of Paxos, or answers a read, in the turn in which it comes, if that is the turn of
    /// the shard that has it: no message is made of the bytes then.
    ///
    /// - Returns: false for any other message, and where it takes more.
    private func answersAtOnce(_ header: InternodeMessage.Header, _ body: ByteView, from address: NodeAddress) -> Bool {
        guard header.kind == .read || header.kind == .write || header.kind == .paxos, serves(header.epoch), !isMistaken(by: address)
        else {
            return false
        }
        if header.kind == .paxos {
            guard let step = try? PaxosMessage(decoding: body), step.reads.allSatisfy(\.hasStart) else { return false }
            replica.paxos(step, replica.terms(of: InternodeMessage(header, body: .empty), step.timeout)) { [self] in
                finish(header, from: address, $0)
            }
            return true
        }
        if header.kind == .write {
            return replica.writesAtOnce(body, under: header.epoch) { [self] in finish(header, from: address, $0) }
        }
        guard let request = RowRequest(decoding: body) else { return startsRead(header, body, from: address) }
        var answer = ByteWriter(capacity: 512)
        InternodeMessage.Header(.readAnswer, request: header.request, epoch: UInt64(node.clock.raisedTime)).append(to: &answer)
        // One that is too long is refused the long way.
        guard replica.answer(request, under: header.epoch, to: &answer), answer.count <= options.answerSizeMax else {
            return false
        }
        network.send(answer.view, to: address)
        return true
    }

    /// False unless the body is a `ReadRequest`.
    private func startsRead(_ header: InternodeMessage.Header, _ body: ByteView, from address: NodeAddress) -> Bool {
        var reader = ByteReader(body)
        guard let read = try? ReadRequest(from: &reader), reader.isAtEnd else { return false }
        let message = InternodeMessage(header, body: .empty)
        replica.read(read, replica.terms(of: message, read.timeout), wasLookedUp: !read.isTrimmed) { [self] result in
            switch result {
            case .failure(let failure): answer(message, from: address, under: view.epoch, .failure, failure.bytes)
            case .success(let reply):
                var writer = ByteWriter(capacity: 256 + (reply.data?.mutation.count ?? 0))
                InternodeMessage.Header(.readAnswer, request: header.request, epoch: UInt64(node.clock.raisedTime)).append(to: &writer)
                reply.append(to: &writer)
                guard writer.count > options.answerSizeMax else { return network.send(writer.view, to: address) }
                // The refusal names the request's table.
                let whole = InternodeMessage(.read, request: header.request, epoch: header.epoch, body: read.bytes)
                answer(whole, from: address, under: header.epoch, .readAnswer, reply.bytes)
            }
        }
        return true
    }

    private func finish(_ step: InternodeMessage.Header, from address: NodeAddress, _ result: Result<PaxosAnswer, RequestFailure>) {
        let request: InternodeMessage = InternodeMessage(step, body: .empty)
        switch result {
        case .failure(let failure): answer(request, from: address, under: view.epoch, .failure, failure.bytes)
        case .success(let reply):
            var writer: ByteWriter = ByteWriter(capacity: 128)
            InternodeMessage.Header(.paxosAnswer, request: step.request, epoch: UInt64(node.clock.raisedTime)).append(to: &writer)
            reply.encode(to: &writer)
            guard writer.count > options.answerSizeMax else { return network.send(writer.view, to: address) }
            answer(request, from: address, under: step.epoch, .paxosAnswer, reply.bytes)
        }
    }

    /// Tells who has sent a write what became of it.
    private func finish(_ write: InternodeMessage.Header, from address: NodeAddress, _ error: WriteError?) {
        guard let error else {
            return send(InternodeMessage(.writeAnswer, request: write.request, epoch: write.epoch, body: []), to: address)
        }
        // Who is refused has to come to this node's epoch.
        let body = RequestFailure(error).bytes
        send(InternodeMessage(.failure, request: write.request, epoch: view.epoch, body: body), to: address)
    }

    /// A request must not be answered under an earlier epoch than its own: what this node still took under that one
    /// would be missed by who relies on its answer.
    private func refuseBehind(_ message: InternodeMessage, from address: NodeAddress) {
        let view = view
        let text = "the request needs metadata epoch \(message.epoch), but this node is still at epoch"
            + " \(view.epoch) and cannot catch up yet"
        answer(message, from: address, under: view.epoch, .failure, RequestFailure(.behind, text).bytes)
    }

    /// Passes a request on to its targets, and serves it as if its coordinator had sent it here.
    private func serve(_ request: ForwardedRequest, from sender: NodeAddress, isAtEpoch: Bool) {
        let view = view
        guard let origin = request.targets.isEmpty ? view.address(of: request.coordinator) : sender else { return }
        guard isAtEpoch else { return refuseBehind(request.message, from: origin) }
        if !request.targets.isEmpty, !isMistaken(by: origin) {
            let body = ForwardedRequest(coordinator: request.coordinator, targets: [], message: request.message).bytes
            for id in request.targets { send(InternodeMessage(.forward, epoch: view.epoch, body: body), to: id, view) }
        }
        serve(request.message, from: origin)
    }

    /// Does as a replica what another node's coordinator asks for.
    private func serve(_ message: InternodeMessage, from address: NodeAddress) {
        guard !isMistaken(by: address) else {
            let text = "the cluster does not know yet that \(network.address) belongs to a different node"
            return answer(message, from: address, under: view.epoch, .failure, RequestFailure(.behind, text).bytes)
        }
        if message.kind == .counter { return lead(message, from: address) }
        let reply = { @Sendable [self] (kind: MessageKind, body: [UInt8]) in
            // Who is refused has to come to this node's epoch.
            let epoch = kind == .failure ? view.epoch : message.epoch
            answer(message, from: address, under: epoch, kind, body)
        }
        message.kind == .stream
            ? sstables.handle(message, answer: reply) : replica.handle(message, answer: reply)
    }

    func answer(
        _ message: InternodeMessage,
        from address: NodeAddress,
        under epoch: UInt64,
        _ kind: MessageKind,
        _ body: [UInt8]
    ) {
        var answer = InternodeMessage(kind, request: message.request, epoch: epoch, body: body)
        let sizeMax = options.answerSizeMax - InternodeMessage.headerSize
        // It would never arrive, and be waited for.
        if body.count > sizeMax {
            let text = "the response has \(body.count) bytes, above the internode limit of \(sizeMax)\(subject(of: message))"
            answer.kind = .failure
            answer.body = RequestFailure(.unknown, text).bytes
        }
        if answer.kind.carriesClock { answer.epoch = UInt64(node.clock.raisedTime) }
        send(answer, to: address)
    }

    /// Begins anew, on the executor of `owner`, what a replica refused since this node hadn't heard of something.
    func retry(_ answer: InternodeMessage, from address: NodeAddress, owner: Shard, _ body: @escaping @Sendable () -> Void) {
        catchUp(answer.epoch, address) { _ in owner.run { _ in body() } }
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
