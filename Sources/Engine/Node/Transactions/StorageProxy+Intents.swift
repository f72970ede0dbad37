// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import Environment
package import Model

/// Sharing `WriteIntents` between nodes (docs/internals/documents.md).
extension StorageProxy {
    /// The intents of a node that answers so many nanoseconds too late are dropped.
    private static let intentPatience: UInt64 = 250_000_000
    /// Only after this many nanoseconds does the node count as silent for other requests too.
    private static let intentTimeout: UInt64 = 5_000_000_000

    /// The holder for the intents of a new transaction. It must be passed to `releaseIntents` in the end.
    package func newIntentHolder(session: UUID, number: Int64) -> WriteIntents.Holder {
        let owner = IntentOwner(session: WriteIntents.hash(of: session), number: number)
        return WriteIntents.Holder(owner, isInCluster: !isAlone)
    }

    package func releaseIntents(of holder: WriteIntents.Holder) {
        node.intents.release(holder, hasEnded: true)
        announceIntents()
    }

    /// Lets other writers pass this node's open transactions, which can still commit if none does.
    package func releaseAllIntents() {
        node.intents.releaseAll()
        announceIntents()
    }

    /// The hashes of the open transactions that write or define a collection, on the nodes that answer within `timeout` nanoseconds.
    package func openTransactions(writing collection: String, timeout: UInt64) async -> Set<UInt64> {
        let key = WriteIntents.hash(ofCollection: collection)
        let others = await ask(responsivePeers, .writers(collection: key), timeout: timeout)
        return Set(node.intents.writers(of: key) + others.joined())
    }

    /// The other nodes that own tokens, and are neither down nor hanging.
    var responsivePeers: [NodeID] {
        guard let coordinator = node.coordinator else { return [] }
        let silent = coordinator.peers.silentNodes
        return otherOwners.filter { coordinator.peers.isReachable($0) && !silent.contains($0) }
    }

    /// The `IntentNumbers` of the peers that answer within `timeout` nanoseconds.
    func ask(_ peers: [NodeID], _ question: IntentMessage, timeout: UInt64) async -> [[UInt64]] {
        guard let coordinator = node.coordinator, !peers.isEmpty else { return [] }
        return await withUnsafeContinuation { (continuation: UnsafeContinuation<[[UInt64]], Never>) in
            let round = Round(of: peers, coordinator.view, coordinator.messenger, owner: node.shards[0]) { answers in
                let messages = answers.values.map(\.message).filter { $0.kind == .intentAnswer }
                continuation.resume(returning: messages.compactMap { try? IntentNumbers(decoding: $0.body).values })
            }
            round.ask(.intent, question.bytes, timeout: timeout, epoch: 0)
        }
    }

    /// Tells the other nodes of new and ended intents, without waiting for them.
    ///
    /// - Parameter isUrgent: whether to do so at once even if the node has sent many announcements lately.
    package func announceIntents(isUrgent: Bool = false) {
        guard let coordinator = node.coordinator,
            let delay = node.intents.scheduleAnnouncement(now: node.environment.clock.monotonicNanoseconds(), isUrgent: isUrgent)
        else { return }
        let send: @Sendable () -> Void = { [node] in
            let time: Int64 = node.environment.clock.microsecondsSinceEpoch()
            guard let news = node.intents.announcement(of: coordinator.local, time: time, isUrgent: isUrgent) else { return }
            let message = InternodeMessage(.intent, epoch: 0, body: news.bytes)
            let view: ClusterView = coordinator.view
            for peer in view.nodes where peer.id != view.local && coordinator.peers.isReachable(peer.id) {
                coordinator.messenger.send(message, to: peer.id, view)
            }
        }
        if delay == 0 { send() } else { node.shards[0].executor.schedule(after: delay, send) }
    }

    /// Waits up to `timeout` nanoseconds for a transaction to end, and returns whether its intents are gone.
    ///
    /// Another node is always asked, since its latest announcement may be out of date. If it is down or hangs, its intents go.
    package func awaitEnd(of holder: WriteIntents.Holder, timeout: UInt64) async -> Bool {
        await withUnsafeContinuation { (continuation: UnsafeContinuation<Bool, Never>) in
            let done = Once<Bool> { continuation.resume(returning: $0) }
            let shard: Shard = node.shards[0]
            guard let peer = holder.peer, let coordinator = node.coordinator else {
                return node.intents.whenEnded(holder.owner, timeout: timeout, on: shard.executor, done)
            }
            let giveUp: @Sendable () -> Void = { [node] in
                guard !done.isOver else { return }
                node.intents.forget(of: peer)
                done.call(true)
            }
            guard coordinator.peers.isReachable(peer), !coordinator.peers.silentNodes.contains(peer) else { return giveUp() }
            let round = Round(of: [peer], coordinator.view, coordinator.messenger, owner: shard) { [node] answers in
                guard let message = answers[peer]?.message, message.kind == .intentAnswer,
                    let answer = try? IntentAnswer(decoding: message.body)
                else { return giveUp() }
                if answer.hasEnded { node.intents.forget(holder.owner, of: peer) }
                done.call(answer.hasEnded)
            }
            let question: IntentMessage = .wait(holder.owner, milliseconds: UInt16(clamping: (timeout + 999_999) / 1_000_000))
            round.ask(.intent, question.bytes, timeout: timeout + Self.intentTimeout, epoch: 0)
            shard.executor.schedule(after: timeout + Self.intentPatience, giveUp)
        }
    }
}

extension ReplicaService {
    func serve(_ message: IntentMessage, on node: Node, answer: @escaping Answer) {
        switch message {
        case .announce(let sender, let time, let entries): node.intents.note(entries, of: sender, time: time)
        case .writers(let collection): answer(.intentAnswer, IntentNumbers(node.intents.writers(of: collection)).bytes)
        case .wait(let owner, let milliseconds):
            let done = Once<Bool> { answer(.intentAnswer, IntentAnswer(hasEnded: $0).bytes) }
            node.intents.whenEnded(owner, timeout: UInt64(milliseconds) * 1_000_000, on: node.shards[0].executor, done)
        }
    }
}
