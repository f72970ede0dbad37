// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import Model

/// A request to other nodes that has one type of answer.
protocol NodeQuestion: MessageBody {
    associatedtype Reply: MessageBody
    static var kinds: (request: MessageKind, reply: MessageKind) { get }
}

extension Coordinator {
    /// Asks some nodes the same, and calls `done` on the executor of `owner` with their decoded replies.
    ///
    /// A node has no entry if it is unreachable or late, refuses, or sends a malformed reply.
    ///
    /// - Parameter timeout: in nanoseconds.
    func ask<Question: NodeQuestion>(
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
}

extension ReadRequest: NodeQuestion {
    typealias Reply = ReadAnswer
    static var kinds: (request: MessageKind, reply: MessageKind) { (.read, .readAnswer) }
}

extension RowCountMessage: NodeQuestion {
    typealias Reply = RowCountAnswer
    static var kinds: (request: MessageKind, reply: MessageKind) { (.read, .readAnswer) }
}

extension RepairMessage: NodeQuestion {
    typealias Reply = RepairAnswer
    static var kinds: (request: MessageKind, reply: MessageKind) { (.repair, .repairAnswer) }
}

extension ClockMessage: NodeQuestion {
    typealias Reply = ClockAnswer
    static var kinds: (request: MessageKind, reply: MessageKind) { (.clock, .clockAnswer) }
}
