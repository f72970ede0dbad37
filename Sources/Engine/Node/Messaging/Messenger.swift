// SPDX-License-Identifier: Apache-2.0

internal import Bytes
package import Cluster
package import Environment
package import Model
internal import Storage
import Synchronization

/// Sends messages to other nodes, and brings theirs to the replica, to the requests that wait for them, or to the control plane.
package final class Messenger: Sendable {
    package typealias Receiver = @Sendable (NodeAddress, InternodeMessage) -> Void
    package typealias CatchUp = @Sendable (UInt64, NodeAddress, @escaping @Sendable (Bool) -> Void) -> Void

    let node: NodeContext
    let replica: ReplicaService
    let peers: PeerHealth
    let network: any Network
    package let pending: [PendingRequests]
    package let bulk: BulkSpace
    private let fragments: Fragments
    let liveOptions: LiveCoordinatorOptions
    /// Takes the messages that aren't requests of clients' data: gossip, the metadata log.
    private let control: Receiver
    /// Calls back with true when this node has caught up with an epoch that another node is at, with false if it can't
    /// for now.
    private let catchUp: CatchUp
    /// Up to which epoch requests of other nodes are served: the shards have what those may be for. If rows have moved since, what
    /// came before under an earlier one is in their queues or done.
    private let fencedEpoch = Atomic<UInt64>(0)
    /// Whether the cluster doesn't know this node yet, or at another address: who writes to it means the node that was here.
    private let isMisplaced = Atomic(false)
    /// Whether this node is the cluster's only one: another node's request is then meant for a member of another cluster.
    private let isOnlyNode: Atomic<Bool> = Atomic(false)
    private let refusesAll: Atomic<Bool> = Atomic(false)
    private nonisolated(unsafe) var leadIncrement: Receiver?  // Set before the first message comes.

    package init(
        node: NodeContext,
        network: any Network,
        view: ClusterView,
        options: CoordinatorOptions,
        serveOther: @escaping ReplicaService.Handler,
        control: @escaping Receiver,
        catchUp: @escaping CatchUp
    ) {
        self.node = node
        self.network = network
        self.control = control
        self.catchUp = catchUp
        bulk = BulkSpace(node)
        fragments = Fragments(node, network, fragmentSize: options.bulkPieceSize)
        liveOptions = LiveCoordinatorOptions(options)
        peers = PeerHealth(view, clock: node.environment.clock)
        replica = ReplicaService(node, writeTimeout: options.writeTimeout, serveOther: serveOther)
        pending = node.shards.map {
            PendingRequests(
                shard: $0.index,
                executor: $0.executor,
                clock: node.environment.clock,
                seed: node.environment.random.next(),
                lingeringMax: options.inFlightMax,
                lingeringSizeMax: node.options.memory.map { max($0 / 8 / node.shards.count, 16 << 20) } ?? .max
            )
        }
        replica.fence(view.placementEpoch)
        notePlace(in: view)
    }

    var options: CoordinatorOptions { liveOptions.current }
    var view: ClusterView { peers.latest.value }

    func listen(leadIncrement: @escaping Receiver) {
        self.leadIncrement = leadIncrement
        network.receiveInPlace { [self] address, bytes in receive(bytes, from: address) }
        network.onUnreachable { [self] address in
            guard case let view = view, let id = view.node(at: address), id != view.local else { return }
            let isNew = peers.noteUnreachable(id)
            for (shard, requests) in zip(node.shards, pending) { shard.executor.execute { requests.tellUnreachable(id) } }
            if isNew { probeLater(id) }
        }
    }

    /// Between two probes of an unreachable node, in nanoseconds.
    private static let probeInterval: UInt64 = 500_000_000

    /// No request goes to an unreachable node, so empty writes find out when it is back.
    private func probeLater(_ id: NodeID) {
        node.shards[0].executor.schedule(after: Self.probeInterval) { [self] in
            guard peers.isUnreachable(id) else { return }
            let body = WriteRequest(timeout: options.writeTimeout / 1000, mutation: []).bytes
            send(InternodeMessage(.write, epoch: 0, body: body), to: id, view)
            probeLater(id)
        }
    }

    /// Serves requests of other nodes from now on that go by an epoch.
    package func fence(_ epoch: UInt64) { fencedEpoch.store(epoch, ordering: .releasing) }

    /// Whether requests of other nodes are served that go by an epoch.
    package func serves(_ epoch: UInt64) -> Bool { epoch <= fencedEpoch.load(ordering: .acquiring) }

    package func adopt(_ view: ClusterView) {
        guard peers.latest.adopt(view) else { return }
        replica.fence(view.placementEpoch)
        // What was meant for another is of an earlier epoch, and refused for that from now on.
        notePlace(in: view)
    }

    private func notePlace(in view: ClusterView) {
        isMisplaced.store(view.node(view.local)?.address != network.address, ordering: .releasing)
        isOnlyNode.store(view.nodes.count == 1, ordering: .releasing)
    }

    /// Stops answering as a replica.
    package func refuseAllRequests() { refusesAll.store(true, ordering: .releasing) }

    package func acceptRequests() { refusesAll.store(false, ordering: .releasing) }

    /// Whether requests from an address are meant for a node that was at this one's address before.
    private func isMistaken(by address: NodeAddress) -> Bool {
        isMisplaced.load(ordering: .acquiring) || refusesAll.load(ordering: .acquiring)
            || isOnlyNode.load(ordering: .acquiring) && address != network.address
    }

    // MARK: Messages

    package func send(_ message: InternodeMessage, to id: NodeID, _ view: ClusterView) {
        guard let address = view.address(of: id) else { return }
        send(message, to: address)
    }

    private func send(_ message: InternodeMessage, to address: NodeAddress) {
        var writer = ByteWriter(capacity: InternodeMessage.headerSize + message.body.count)
        message.append(to: &writer)
        transmit(writer.view, request: message.request, to: address)
    }

    /// Bulk requests and their answers take a way of their own. Short ones other than writes would only wait there.
    private func transmit(_ message: ByteView, request: UInt64, to address: NodeAddress) {
        guard PendingRequests.isBulk(request), message.count > 1024 || message[1] == MessageKind.write.rawValue else {
            return network.send(message, to: address)
        }
        guard fragments.isLarge(message.count) else { return network.sendBulk(message, to: address) }
        fragments.send(message.array, request: request, to: address)
    }

    private func receiveFragment(_ message: InternodeMessage, from address: NodeAddress) {
        guard let fragment = try? Fragment(decoding: message.body) else { return }
        // The request is this node's if it sends a request's fragments or gets an answer's. Else no request has the number.
        if case let index = PendingRequests.shard(of: message.request), index < node.shards.count {
            node.shards[index].run { [self, number = message.request] _ in pending[index].noteProgress(of: number) }
        }
        guard message.kind == .fragment else { return fragments.receive(acknowledgement: fragment) }
        fragments.receive(fragment, request: message.request, from: address)?.withView { receive($0, from: address) }
    }

    private func receive(_ bytes: ByteView, from address: NodeAddress) {
        var reader = ByteReader(bytes)
        // A peer of another version, or none of ours: what it wants can't be known.
        guard let header = try? InternodeMessage.Header(from: &reader) else { return }
        peers.noteMessage(from: address)
        adoptClock(of: header)
        let body = bytes.dropFirst(reader.offset)
        if !answersAtOnce(header, body, from: address) { receive(InternodeMessage(header, body: body), from: address) }
    }

    private func receive(_ message: InternodeMessage, from address: NodeAddress) {
        switch message.kind {
        case .writeAnswer, .readAnswer, .failure, .paxosAnswer, .counterAnswer, .repairAnswer, .streamAnswer, .reportAnswer,
            .orderedReadAnswer, .nearestAnswer, .wordsAnswer, .clockAnswer, .surveyAnswer, .intentAnswer, .reservationAnswer,
            .recordAnswer:
            let index = PendingRequests.shard(of: message.request)
            guard index < node.shards.count else { return }
            let requests = pending[index]
            let executor = node.shards[index].executor
            // What comes on the shard's own loop is a turn of its own.
            if executor.isCurrent { return requests.answer(message, from: address) }
            executor.execute { requests.answer(message, from: address) }
        case .write, .read, .paxos, .paxosBatch, .counter, .repair, .stream, .orderedRead, .nearest, .words, .clock, .survey,
            .reservation, .intent, .record:
            // The sender may know tables and nodes that this one has yet to hear of.
            if serves(message.epoch) { return serve(message, from: address) }
            // A node with a bad disk is unlikely to catch up.
            if node.diskWatch.isFailing { return refuseBehind(message, from: address) }
            catchUp(message.epoch, address) { [self] isAtEpoch in
                guard isAtEpoch else { return refuseBehind(message, from: address) }
                serve(message, from: address)
            }
        case .forward:
            guard let request = try? ForwardedRequest(decoding: message.body) else { return }
            if serves(request.message.epoch) { return serve(request, from: address, isAtEpoch: true) }
            catchUp(request.message.epoch, address) { [self] in serve(request, from: address, isAtEpoch: $0) }
        case .fragment, .fragmentAnswer: receiveFragment(message, from: address)
        case .report: serve(message, from: address)
        // This node's own control executor may hang too.
        case .lease where message.body.first == LeaseMessage.Kind.fitness.rawValue:
            guard let sender = view.node(at: address), let report = try? LeaseMessage(decoding: message.body),
                let fitness = report.fitness
            else { return }
            peers.note(fitness, delay: report.delay, of: sender)
        case .transfer, .proofs, .lease, .schemaTurn: if !isMistaken(by: address) { control(address, message) }
        case .gossip, .metadata, .adopted, .founding: control(address, message)
        }
    }

    /// Does a write or a step of Paxos, or answers a read, in the turn in which it comes, if that is the turn of
    /// the shard that has it: no message is made of the bytes then.
    ///
    /// - Returns: false for any other message, and where it takes more.
    private func answersAtOnce(_ header: InternodeMessage.Header, _ body: ByteView, from address: NodeAddress) -> Bool {
        guard header.kind == .read || header.kind == .write || header.kind == .paxos || header.kind == .record,
            serves(header.epoch),
            !isMistaken(by: address)
        else {
            return false
        }
        if header.kind == .record {
            guard let step = try? RecordMessage(decoding: body) else { return false }
            replica.serve(step, RequestTerms(epoch: header.epoch)) { [self] result in
                result.tell(as: .recordAnswer) {
                    self.answer(InternodeMessage(header, body: .empty), from: address, under: view.epoch, $0, $1)
                }
            }
            return true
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
        clockHeader(.readAnswer, request: header.request).append(to: &answer)
        // One that is too long is refused the long way.
        guard replica.answer(request, under: header.epoch, to: &answer), answer.count <= options.answerSizeMax else {
            return false
        }
        transmit(answer.view, request: header.request, to: address)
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
                clockHeader(.readAnswer, request: header.request).append(to: &writer)
                reply.append(to: &writer)
                guard writer.count > options.answerSizeMax else {
                    return transmit(writer.view, request: header.request, to: address)
                }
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
            clockHeader(.paxosAnswer, request: step.request).append(to: &writer)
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
        let text =
            "the request needs metadata epoch \(message.epoch), but this node is still at epoch"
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
        if message.kind == .counter, let leadIncrement { return leadIncrement(address, message) }
        replica.handle(message) { [self] kind, body in
            // Who is refused has to come to this node's epoch.
            let epoch = kind == .failure ? view.epoch : message.epoch
            answer(message, from: address, under: epoch, kind, body)
        }
    }

    package func answer(
        _ message: InternodeMessage,
        from address: NodeAddress,
        under epoch: UInt64,
        _ kind: MessageKind,
        _ body: [UInt8]
    ) {
        let sizeMax = options.answerSizeMax - InternodeMessage.headerSize
        // It would never arrive, and be waited for.
        if body.count > sizeMax {
            let text = "the response has \(body.count) bytes, above the internode limit of \(sizeMax)\(subject(of: message))"
            let failure = RequestFailure(.unknown, text).bytes
            return send(InternodeMessage(.failure, request: message.request, epoch: epoch, body: failure), to: address)
        }
        if kind.carriesClock { return send(InternodeMessage(clockHeader(kind, request: message.request), body: body), to: address) }
        send(InternodeMessage(kind, request: message.request, epoch: epoch, body: body), to: address)
    }

    private func clockHeader(_ kind: MessageKind, request: UInt64) -> InternodeMessage.Header {
        InternodeMessage.Header(kind, request: request, hybridClock: node.clock.raisedTime)
    }

    /// Begins anew, on the executor of `owner`, what a replica refused since this node hadn't heard of something.
    func retry(_ answer: InternodeMessage, from address: NodeAddress, owner: Shard, _ body: @escaping @Sendable () -> Void) {
        catchUp(answer.epoch, address) { _ in owner.run { _ in body() } }
    }

    /// Raises the clock above the rows of an answer, so that a client's reply has a time that covers all that it has read.
    private func adoptClock(of header: InternodeMessage.Header) {
        guard let time = header.hybridClock, !node.environment.planted.contains(.reorderSession) else { return }
        node.clock.raise(to: time)
    }

    /// What another node wants to read, as the end of a sentence; nothing if it asks for something else.
    private func subject(of message: InternodeMessage) -> String {
        guard message.kind == .read, let request = try? ReadRequest(decoding: message.body), request.hasStart,
            let table = node.schema.table(storageID: request.storageID)
        else { return "" }
        let token = request.bounds.lower.withView { Key.token(of: $0) }
        return ": rows of \(table.keyspace).\(table.name) from token \(token.value) on"
    }
}
