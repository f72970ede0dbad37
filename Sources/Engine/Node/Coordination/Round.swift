// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import Environment
internal import Model

/// Asks several nodes the same, and waits for each that can be reached. This one may be among them for what replicas are asked.
final class Round: @unchecked Sendable {  // Owner: the shard's executor.
    typealias Answer = (message: InternodeMessage, address: NodeAddress)

    private var missing: Set<NodeID>
    private var answers: [NodeID: Answer] = [:]
    private let view: ClusterView
    private let coordinator: Coordinator
    private let owner: Shard
    private let done: @Sendable ([NodeID: Answer]) -> Void
    private var number: UInt64 = 0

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
    /// - Parameter timeout: in nanoseconds.
    func ask(_ kind: MessageKind, _ body: [UInt8], timeout: UInt64) {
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
            let message = InternodeMessage(kind, request: number, epoch: view.epoch, body: body)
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
