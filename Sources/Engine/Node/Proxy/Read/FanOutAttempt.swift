// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import Environment
internal import Model

/// Sends each node of a cover its request, and collects the responses for `ReplicaFanOut`.
final class FanOutAttempt<Query: FanOutQuery>: @unchecked Sendable {  // Owner: the shard's executor.
    enum Response: Sendable {
        case awaited
        case unreachable
        case own(Query.Answer)
        case message(InternodeMessage, NodeAddress)
    }

    private let query: Query
    private let cover: ReplicaCover
    private let view: ClusterView
    private let fanOut: ReplicaFanOut
    /// In the order of the cover's nodes.
    @ShardOwned private var responses: [Response]
    @ShardOwned private var awaitedCount: Int
    @ShardOwned private var number: UInt64 = 0
    /// That of the requests to other nodes, until they are sent.
    @ShardOwned private var unsentTimeout: UInt64?
    @ShardOwned private var watch: SilenceWatch = SilenceWatch()

    init(_ query: Query, _ cover: ReplicaCover, _ view: ClusterView, _ fanOut: ReplicaFanOut) {
        (self.query, self.cover, self.view, self.fanOut) = (query, cover, view, fanOut)
        responses = Array(repeating: .awaited, count: cover.nodes.count)
        awaitedCount = cover.nodes.count
    }

    private var coordinator: Coordinator { fanOut.coordinator }

    /// - Parameter timeout: in nanoseconds.
    func start(timeout: UInt64) {
        let now: UInt64 = coordinator.node.environment.clock.monotonicNanoseconds()
        let isOwnFirst: Bool = timeout > 2 * SilenceWatch.interval && query.readsOwnPartFirst(of: cover, view)
        number = coordinator.messenger.pending[fanOut.owner.index].add(timeout: timeout, slow: SilenceWatch.interval, at: now) {
            [self] in handle($0)
        }
        unsentTimeout = timeout
        if !isOwnFirst { askOthers() }
        guard let place = cover.nodes.firstIndex(where: { $0.id == view.local }) else { return }
        query.readOwnPart(place, of: cover, RequestTerms(epoch: view.epoch, deadline: now + timeout)) { [self] answer in
            fanOut.owner.run { [self] _ in
                askOthers(hasOwnPart: answer != nil)
                if let answer { return record(.own(answer), of: view.local) }
                if awaitedCount > 0 { askHere(message(for: place, timeout: timeout)) }
            }
        }
    }

    /// Only the first call does anything.
    private func askOthers(hasOwnPart: Bool = false) {
        guard awaitedCount > 0, let timeout = unsentTimeout.take() else { return }
        fanOut.hasOwnPart = hasOwnPart
        for (place, node) in cover.nodes.enumerated() where node.id != view.local {
            coordinator.messenger.send(message(for: place, timeout: timeout), to: node.id, view)
        }
        fanOut.hasOwnPart = false
    }

    private func message(for place: Int, timeout: UInt64) -> InternodeMessage {
        let body: [UInt8] = query.request(for: place, of: cover, timeout: timeout)
        return InternodeMessage(Query.messages.request, request: number, epoch: view.epoch, body: body)
    }

    private func askHere(_ request: InternodeMessage) {
        coordinator.replica.handle(request) { [self] kind, body in
            let answer: InternodeMessage = InternodeMessage(kind, epoch: view.epoch, body: body)
            fanOut.owner.run { [self] _ in record(.message(answer, coordinator.messenger.network.address), of: view.local) }
        }
    }

    private func handle(_ event: RequestEvent) {
        switch event {
        case .slow:
            askOthers()
            checkForSilence()
        case .unreachable(let id): record(.unreachable, of: id)
        case .answer(let message, let address): if let id = view.node(at: address) { record(.message(message, address), of: id) }
        case .timeout:
            for case (let node, .awaited) in zip(cover.nodes, responses) { coordinator.peers.noteSilent(node.id) }
            end()
        }
    }

    /// Starts over if an awaited node hangs and others can take its place. It calls itself until the attempt ends.
    private func checkForSilence() {
        guard awaitedCount > 0, fanOut.mayReplace else { return }
        var awaited: [NodeID] = []
        for case (let node, .awaited) in zip(cover.nodes, responses) { awaited.append(node.id) }
        let hung: [NodeID] = watch.check(awaited, coordinator, on: fanOut.owner)
        // This node's part shares the query's state, so it must not run beside the next attempt.
        guard !hung.isEmpty, !awaited.contains(view.local), let spare = fanOut.spareCover(replacing: hung, for: query) else {
            return fanOut.owner.executor.schedule(after: SilenceWatch.interval) { [self] in checkForSilence() }
        }
        close()
        fanOut.start(query, on: spare)
    }

    private func record(_ response: Response, of id: NodeID) {
        guard awaitedCount > 0, let place = cover.nodes.firstIndex(where: { $0.id == id }), case .awaited = responses[place] else {
            return
        }
        responses[place] = response
        awaitedCount -= 1
        if awaitedCount == 0 { end() }
    }

    private func close() {
        awaitedCount = 0
        coordinator.messenger.pending[fanOut.owner.index].remove(number)
    }

    private func end() {
        close()
        fanOut.take(responses, cover, query)
    }
}
