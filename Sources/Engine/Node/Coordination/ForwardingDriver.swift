// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model

/// Sends one message to other data centers as `Forwarding` decides, until it is released.
///
/// It only carries the message: the request that owns it counts the answers and keeps the hints.
final class ForwardingDriver: @unchecked Sendable {  // Owner: the shard's executor.
    /// The most nanoseconds for which a relay is waited for.
    private static let waitMax: UInt64 = 500_000_000

    @ShardOwned private var forwarding: Forwarding
    private let message: InternodeMessage
    private let view: ClusterView
    private let coordinator: Coordinator

    /// Sends the message to a relay in each group.
    init(sending message: InternodeMessage, to groups: [[NodeID]], _ view: ClusterView, _ coordinator: Coordinator, owner: Shard) {
        forwarding = Forwarding(groups, silent: coordinator.peers.silentNodes)
        self.message = message
        self.view = view
        self.coordinator = coordinator
        for relay in forwarding.relays {
            let request = ForwardedRequest(coordinator: view.local, targets: relay.targets, message: message)
            coordinator.messenger.send(InternodeMessage(.forward, epoch: view.epoch, body: request.bytes), to: relay.id, view)
        }
        // Reads would have to pass so long a wait in the queue of slow requests, so it has a timer of its own.
        owner.executor.schedule(after: min(coordinator.options.writeTimeout / 2, Self.waitMax)) { [weak self] in self?.timeOut() }
    }

    /// Whether the owner must leave a replica to it.
    func covers(_ id: NodeID) -> Bool { forwarding.covers(id) }

    /// Call it with each event of the request.
    func hear(_ event: RequestEvent) {
        switch event {
        case .slow, .timeout: break
        case .unreachable(let id): send(to: forwarding.lose(id))
        case .answer(let answer, let address):
            guard let id = view.node(at: address) else { return }
            // With any other failure, a relay has passed the message on.
            if answer.kind == .failure, RequestFailure(answer: answer).reason == .behind { return send(to: forwarding.lose(id)) }
            forwarding.answered(by: id)
        }
    }

    private func timeOut() {
        let (silent, direct) = forwarding.timedOut()
        for id in silent { coordinator.peers.noteSilent(id) }
        send(to: direct)
    }

    private func send(to ids: [NodeID]) {
        for id in ids { coordinator.messenger.send(message, to: id, view) }
    }
}
