// SPDX-License-Identifier: Apache-2.0

import Access
internal import Admission
import CQL
import CQLProtocol
internal import Environment
import Model
internal import Node
import Transport

/// Applies the rate limits of the node and of roles to one shard's CQL connections, before their requests are parsed.
///
/// A connection that floods gets short turns with pauses between them, in which the shard serves the others.
final class RequestGate: @unchecked Sendable {  // Owner: the shard's executor.
    /// As much of a request as it takes to tell whether a driver needs it.
    enum Subject {
        case query(String)
        case execute(StatementID)
        case prepare, batch

        init(_ request: Request) {
            switch request {
            case .query(let text, _): self = .query(text)
            case .execute(let id, _, _): self = .execute(id)
            case .prepare: self = .prepare
            default: self = .batch
            }
        }
    }

    private final class Client {
        let account: RequestLimits.Account
        let requester: Requester
        /// The role's limit, and the schema epoch that it is from.
        var rate: (value: Int, epoch: UInt64) = (0, .max)
        /// The requests since its last pause while it floods, and those that were refused.
        var turn: (taken: Int, refused: UInt64) = (0, 0)
        /// Until when it counts as flooding, even if its pauses have brought it under its limit.
        var floodsUntil: UInt64 = 0
        /// How many driver queries were let in over the limit in a second.
        var spared: (second: UInt64, count: Int) = (0, 0)

        init(_ requester: Requester, _ limits: RequestLimits) {
            self.requester = requester
            account = limits.account(of: requester.role)
        }
    }

    /// The turn of a connection that floods ends after this many nanoseconds, or this many refusals.
    private static let turnTime: UInt64 = 100_000
    private static let turnRefusals: UInt64 = 32
    /// For how many nanoseconds after a burst or a refusal a connection keeps its short turns.
    private static let floodMemory: UInt64 = 2_000_000_000
    /// The clock is read once for this many requests.
    private static let clockInterval: Int = 8
    /// What each refusal adds to the pause after a turn, in nanoseconds.
    private static let refusalPause: UInt64 = 20_000
    /// The driver queries per second that a connection may send over the limit.
    ///
    /// A driver needs about 20 to connect.
    private static let sparedMax: Int = 64

    private let processor: QueryProcessor
    private let admission: AdmissionControl
    private let node: Node
    private let pacer: Pacer = Pacer()
    /// By connection id.
    @ShardOwned private var clients: [UInt64: Client] = [:]
    @ShardOwned private var arrival: UInt64 = 0
    /// False if no limit is set: `refusal` need not be called then.
    @ShardOwned private(set) var isLimiting: Bool = false

    init(_ processor: QueryProcessor) {
        self.processor = processor
        admission = processor.admission
        node = processor.node
    }

    /// Call it before each group of requests that arrived together.
    func noteArrival(at time: UInt64) {
        arrival = time
        isLimiting = admission.limits.nodeRate > 0 || admission.schemaLimits(epoch: node.schemaEpoch, node.schema).roles
    }

    func forget(_ connection: CQLConnection) { clients[connection.id] = nil }

    /// Counts a request, and returns its answer if it is refused.
    func refusal(of request: @autoclosure () -> Subject, _ responder: borrowing CQLResponder) -> CQLError? {
        let client: Client = client(of: responder.connection)
        var error: CQLError?
        switch admission.limits.admit(client.account, roleRate: client.rate.value, now: arrival) {
        case .admitted: guard arrival < client.floodsUntil else { return nil }
        case .admittedInBurst: client.floodsUntil = arrival + Self.floodMemory
        case .refused(let refusal):
            if spares(request(), client) { return nil }
            admission.refusals.record(refusal, of: client.requester, now: arrival)
            client.turn.refused += 1
            client.floodsUntil = arrival + Self.floodMemory
            error = CQLError(refusal)
        }
        client.turn.taken += 1
        guard client.turn.taken.isMultiple(of: Self.clockInterval) else { return error }
        let now: UInt64 = admission.clock.monotonicNanoseconds()
        if now - arrival >= Self.turnTime || client.turn.refused >= Self.turnRefusals {
            let pause: UInt64 = client.turn.refused * Self.refusalPause
            responder.pauseConnection(for: pause + pacer.reserve(pause + now - arrival, now: now))
            client.turn = (0, 0)
        }
        return error
    }

    private func client(of connection: CQLConnection) -> Client {
        let client: Client = clients[connection.id] ?? add(connection)
        if case let epoch = node.schemaEpoch, client.rate.epoch != epoch {
            client.rate = (connection.caller.principal.role(in: node.schema)?.requestsPerSecondMax ?? 0, epoch)
        }
        return client
    }

    /// Requests get here only after the login, so a connection keeps its role.
    private func add(_ connection: CQLConnection) -> Client {
        let client: Client = Client(Requester(role: connection.user, client: connection.remoteAddress), admission.limits)
        clients[connection.id] = client
        return client
    }

    /// Whether a request that is over a limit is let in, because a driver needs it to connect or to follow the cluster.
    private func spares(_ request: Subject, _ client: Client) -> Bool {
        let text: String?
        switch request {
        case .prepare: text = nil
        case .query(let query): text = query
        case .execute(let id): text = processor.text(of: id) ?? ""
        case .batch: return false
        }
        guard text.map(StatementText.mayBeDriverQuery) ?? true else { return false }
        if case let second = arrival / 1_000_000_000, client.spared.second != second { client.spared = (second, 0) }
        client.spared.count += 1
        return client.spared.count <= Self.sparedMax && text.map(StatementText.isDriverQuery) ?? true
    }
}
