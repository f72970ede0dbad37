// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import Environment
internal import Model

/// Asks several nodes the same, and waits for each that can be reached. This one may be among them for what replicas are asked.
final class Round: @unchecked Sendable {  // Owner: the shard's executor.
    typealias Answer = (message: InternodeMessage, address: NodeAddress)

    @ShardOwned private var missing: Set<NodeID>
    @ShardOwned private var answers: [NodeID: Answer] = [:]
    private let view: ClusterView
    private let coordinator: Coordinator
    private let owner: Shard
    private let done: @Sendable ([NodeID: Answer]) -> Void
    @ShardOwned private var number: UInt64 = 0

    /// - Parameter done: is called on the executor of `owner` with all answers, or at the deadline with those that have come.
    init(
        of ids: [NodeID],
        _ view: ClusterView,
        _ coordinator: Coordinator,
        owner: Shard,
        done: @escaping @Sendable ([NodeID: Answer]) -> Void
    ) {
        missing = Set(ids)
        self.view = view
        self.coordinator = coordinator
        self.owner = owner
        self.done = done
    }

    /// Sends the request, once. On any thread.
    ///
    /// - Parameters:
    ///   - timeout: in nanoseconds.
    ///   - epoch: what the nodes must have caught up with before they answer; the view's if nil.
    func ask(_ kind: MessageKind, _ body: [UInt8], timeout: UInt64, epoch: UInt64? = nil) {
        owner.run { [self] _ in
            missing = missing.filter { !coordinator.isUnreachable($0) }
            guard !missing.isEmpty else { return done([:]) }
            number = coordinator.pending[owner.index].add(timeout: timeout) { [self] event in
                switch event {
                case .slow: break
                case .timeout:
                    for id in missing { coordinator.noteSilent(id) }
                    end()
                case .unreachable(let id): if missing.remove(id) != nil, missing.isEmpty { end() }
                case .answer(let message, let address):
                    if let id = view.node(at: address) { take((message, address), from: id) }
                }
            }
            let message = InternodeMessage(kind, request: number, epoch: epoch ?? view.epoch, body: body)
            for id in missing.sorted() {
                id == view.local ? askHere(message) : coordinator.send(message, to: id, view)
            }
        }
    }

    private func askHere(_ message: InternodeMessage) {
        coordinator.replica.handle(message) { [self] kind, body in
            let answer = InternodeMessage(kind, request: message.request, epoch: message.epoch, body: body)
            owner.run { [self] _ in take((answer, coordinator.network.address), from: view.local) }
        }
    }

    private func take(_ answer: Answer, from id: NodeID) {
        guard missing.remove(id) != nil else { return }
        answers[id] = answer
        if missing.isEmpty { end() }
    }

    private func end() {
        coordinator.pending[owner.index].remove(number)
        missing = []
        done(answers)
    }
}

extension Coordinator {
    /// Asks some nodes, and waits for each only as long as its `Patience` allows. `done` is called on any thread.
    ///
    /// - Parameter grace: more nanoseconds for the nodes that are not silent already.
    func askResponsive(
        _ ids: [NodeID],
        _ kind: MessageKind,
        _ body: [UInt8],
        grace: UInt64 = 0,
        epoch: UInt64? = nil,
        done: @escaping @Sendable ([NodeID: InternodeMessage]) -> Void
    ) {
        let reachable: [NodeID] = ids.filter(isReachable)
        guard !reachable.isEmpty else { return done([:]) }
        let answers: Collected<[NodeID: InternodeMessage]> = Collected([:])
        let gate = Countdown<Never>(reachable.count) { _ in done(answers.value) }
        for id in reachable {
            let round = Round(of: [id], view, self, owner: node.shards[0]) { found in
                answers.change { $0[id] = found[id]?.message }
                gate.finish()
            }
            let timeout: UInt64 = patience(with: id)
            round.ask(kind, body, timeout: timeout == 0 || silentNodes.contains(id) ? timeout : timeout + grace, epoch: epoch)
        }
    }

    /// Finds those of some nodes that do not seem to hang, whatever their epochs and releases.
    func findResponsive(among ids: [NodeID], done: @escaping @Sendable ([NodeID]) -> Void) {
        let empty: [UInt8] = WriteRequest(timeout: options.writeTimeout / 1000, mutation: []).bytes
        askResponsive(ids, .write, empty, grace: 1_000_000_000, epoch: 0) { done($0.keys.sorted()) }
    }
}
