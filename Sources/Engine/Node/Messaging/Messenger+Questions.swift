// SPDX-License-Identifier: Apache-2.0

package import Cluster
internal import Environment
package import Model

/// A request to other nodes that has one type of answer.
package protocol NodeQuestion: MessageBody {
    associatedtype Reply: MessageBody
    static var kinds: (request: MessageKind, reply: MessageKind) { get }
}

extension Messenger {
    /// Asks some nodes the same, and calls `done` on the executor of `owner` with their decoded replies.
    ///
    /// A node has no entry if it is unreachable or late, refuses, or sends a malformed reply.
    ///
    /// - Parameter timeout: in nanoseconds.
    package func ask<Question: NodeQuestion>(
        _ ids: [NodeID],
        _ question: Question,
        in view: ClusterView,
        owner: Shard,
        timeout: UInt64,
        done: @escaping @Sendable ([NodeID: Question.Reply]) -> Void
    ) {
        let round = Round(of: ids, view, self, owner: owner) { answers in
            let replies = answers.filter { $0.value.message.kind == Question.kinds.reply }
            done(replies.compactMapValues { try? Question.Reply(decoding: $0.message.body) })
        }
        round.ask(Question.kinds.request, question.bytes, timeout: timeout)
    }

    /// Sends one bulk request, and calls `done` on the first shard with the body of its answer.
    ///
    /// - Parameter timeout: in nanoseconds since the flow's last progress.
    package func ask(
        _ id: NodeID,
        _ kinds: (request: MessageKind, reply: MessageKind),
        _ body: [UInt8],
        in view: ClusterView,
        flow: BulkFlow,
        timeout: UInt64,
        done: @escaping @Sendable (Result<[UInt8], RequestFailure>) -> Void
    ) {
        node.shards[0].run { [self] _ in
            let (requests, number) = (pending[0], Collected<UInt64>(0))
            let added = requests.add(timeout: timeout, flow: flow) { [self] event in
                let result: Result<[UInt8], RequestFailure>
                switch event {
                case .slow: return
                case .unreachable(let other):
                    guard other == id else { return }
                    result = .failure(.unreachable)
                case .timeout:
                    peers.noteSilent(id)
                    result = .failure(RequestFailure(.timeout, "it doesn't answer"))
                case .answer(let message, let address):
                    guard view.node(at: address) == id else { return }
                    result = message.kind == kinds.reply ? .success(message.body) : .failure(RequestFailure(answer: message))
                }
                requests.remove(number.value)
                done(result)
            }
            number.change { $0 = added }
            send(InternodeMessage(kinds.request, request: added, epoch: view.epoch, body: body), to: id, view)
        }
    }

    /// Asks one node for a clock. `done` gets nil if it does not answer in time.
    ///
    /// - Parameter timeout: in nanoseconds.
    package func readClock(_ message: ClockMessage, of id: NodeID, timeout: UInt64, done: @escaping @Sendable (Int64?) -> Void) {
        let owner: Shard = node.homeShard
        ask([id], message, in: view, owner: owner, timeout: timeout) { done($0[id]?.clock) }
    }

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
        let reachable: [NodeID] = ids.filter(peers.isReachable)
        guard !reachable.isEmpty else { return done([:]) }
        let answers: Collected<[NodeID: InternodeMessage]> = Collected([:])
        let gate = Countdown<Never>(reachable.count) { _ in done(answers.value) }
        for id in reachable {
            let round = Round(of: [id], view, self, owner: node.shards[0]) { found in
                answers.change { $0[id] = found[id]?.message }
                gate.finish()
            }
            let timeout: UInt64 = peers.patience(with: id)
            round.ask(kind, body, timeout: timeout == 0 || peers.silentNodes.contains(id) ? timeout : timeout + grace, epoch: epoch)
        }
    }

    /// Finds those of some nodes that do not seem to hang, whatever their epochs and releases.
    package func findResponsive(among ids: [NodeID], done: @escaping @Sendable ([NodeID]) -> Void) {
        let empty: [UInt8] = WriteRequest(timeout: options.writeTimeout / 1000, mutation: []).bytes
        askResponsive(ids, .write, empty, grace: 1_000_000_000, epoch: 0) { done($0.keys.sorted()) }
    }

    /// The decoded answers of those of some nodes that do not seem to hang.
    func askResponsive<Answer: MessageBody>(_ ids: [NodeID], _ message: ClockMessage, for: Answer.Type) async -> [NodeID: Answer] {
        let answers = await completion { askResponsive(ids, .clock, message.bytes, done: $0) }
        return answers.compactMapValues { $0.kind == .clockAnswer ? try? Answer(decoding: $0.body) : nil }
    }
}

extension ReadRequest: NodeQuestion {
    package typealias Reply = ReadAnswer
    package static var kinds: (request: MessageKind, reply: MessageKind) { (.read, .readAnswer) }
}

extension RepairMessage: NodeQuestion {
    package typealias Reply = RepairAnswer
    package static var kinds: (request: MessageKind, reply: MessageKind) { (.repair, .repairAnswer) }
}

extension RepairTurnQuestion: NodeQuestion {
    package typealias Reply = RepairTurnAnswer
    package static var kinds: (request: MessageKind, reply: MessageKind) { (.repair, .repairAnswer) }
}

extension ClockMessage: NodeQuestion {
    package typealias Reply = ClockAnswer
    package static var kinds: (request: MessageKind, reply: MessageKind) { (.clock, .clockAnswer) }
}
