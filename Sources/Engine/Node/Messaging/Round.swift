// SPDX-License-Identifier: Apache-2.0

package import Cluster
internal import Environment
package import Model

/// Asks several nodes the same, and waits for each that can be reached. This one may be among them for what replicas are asked.
package final class Round: @unchecked Sendable {  // Owner: the shard's executor.
    package typealias Answer = (message: InternodeMessage, address: NodeAddress)

    @ShardOwned private var missing: Set<NodeID>
    @ShardOwned private var answers: [NodeID: Answer] = [:]
    private let view: ClusterView
    private let messenger: Messenger
    private let owner: Shard
    private let done: @Sendable ([NodeID: Answer]) -> Void
    @ShardOwned private var number: UInt64 = 0

    /// - Parameter done: is called on the executor of `owner` with all answers, or at the deadline with those that have come.
    package init(
        of ids: [NodeID],
        _ view: ClusterView,
        _ messenger: Messenger,
        owner: Shard,
        done: @escaping @Sendable ([NodeID: Answer]) -> Void
    ) {
        missing = Set(ids)
        self.view = view
        self.messenger = messenger
        self.owner = owner
        self.done = done
    }

    /// Sends the request, once. On any thread.
    ///
    /// - Parameters:
    ///   - timeout: in nanoseconds.
    ///   - epoch: what the nodes must have caught up with before they answer; the view's if nil.
    package func ask(_ kind: MessageKind, _ body: [UInt8], timeout: UInt64, epoch: UInt64? = nil) {
        owner.run { [self] _ in
            missing = missing.filter { !messenger.peers.isUnreachable($0) }
            guard !missing.isEmpty else { return done([:]) }
            number = messenger.pending[owner.index].add(timeout: timeout) { [self] event in
                switch event {
                case .slow: break
                case .timeout:
                    for id in missing { messenger.peers.noteSilent(id) }
                    end()
                case .unreachable(let id): if missing.remove(id) != nil, missing.isEmpty { end() }
                case .answer(let message, let address):
                    if let id = view.node(at: address) { take((message, address), from: id) }
                }
            }
            let message = InternodeMessage(kind, request: number, epoch: epoch ?? view.epoch, body: body)
            for id in missing.sorted() {
                id == view.local ? askHere(message) : messenger.send(message, to: id, view)
            }
        }
    }

    private func askHere(_ message: InternodeMessage) {
        messenger.replica.handle(message) { [self] kind, body in
            let answer = InternodeMessage(kind, request: message.request, epoch: message.epoch, body: body)
            owner.run { [self] _ in take((answer, messenger.network.address), from: view.local) }
        }
    }

    private func take(_ answer: Answer, from id: NodeID) {
        guard missing.remove(id) != nil else { return }
        answers[id] = answer
        if missing.isEmpty { end() }
    }

    private func end() {
        messenger.pending[owner.index].remove(number)
        missing = []
        done(answers)
    }
}
