// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import ControlPlane
internal import Documents
internal import Environment
internal import Node
internal import Reactor
import Transport

/// Opens the port for MongoDB clients, and connects them to the node's `DocumentService`.
struct DocumentListener: Sendable {
    private static let pollInterval: UInt64 = 50_000_000
    /// How long a stopping node holds new transactions and change streams at first, in nanoseconds.
    private static let firstHoldTime: UInt64 = 300_000_000

    private var settings = DocumentServerSettings()
    private let isRequired: Bool
    /// Whether the operator has set `document_address`, and so expects MongoDB clients.
    private let hasOwnAddress: Bool
    private let service: DocumentService
    private let latencies: RequestLatencies

    /// Nil if the port is switched off.
    init?(
        _ configuration: Configuration,
        _ service: DocumentService,
        latencies: RequestLatencies,
        longCommands: [any Executor],
        quota: ConnectionQuota,
        tls: ServerTLS?,
        notice: @escaping @Sendable (String) -> Void
    ) {
        guard configuration.documentPort.number > 0 else { return nil }
        self.service = service
        self.latencies = latencies
        isRequired = configuration.documentPort.isExplicit
        hasOwnAddress = configuration.documentAddress != nil
        settings.host = configuration.documentHost
        settings.port = configuration.documentPort.number
        settings.connectionLimit = configuration.nativeTransportConnectionsMax
        settings.sharedQuota = quota
        settings.tls = tls
        settings.requestSpaceMax = configuration.nativeTransportRequestSpace ?? .max
        settings.answerSpace = service.node.answerSpace
        settings.coding = service.node.environment.computing
        settings.longCommands = longCommands
        settings.notice = notice
    }

    /// Why the port cannot be opened, and what to do.
    static func explained(_ error: TransportError) -> TransportError {
        let advice: String =
            error.isPortInUse
            ? "choose another port with --document-port, or 0 to disable it"
            : "check that document_address is one address of this machine, or 0.0.0.0 for all; --document-port 0 disables the port"
        return TransportError("\(error); \(advice)", isPortInUse: error.isPortInUse)
    }

    /// Starts to listen. If the port is the default and can't be bound, the node runs without it, after a line in the log.
    ///
    /// That is a `fault` if the operator has set an address that cannot be used.
    func open(on loops: LoopGroup) async throws -> (server: DocumentServer?, fault: TransportError?) {
        service.quiesce.phase = .serving
        do {
            let server = try await DocumentServer(settings, on: loops) { [service, latencies] in
                DocumentConnection($0, service, latencies.shards[$0.shard])
            }
            return (server, nil)
        } catch let cause as TransportError {
            let error = Self.explained(cause)
            guard !isRequired else { throw error }
            let isFault = hasOwnAddress && !error.isPortInUse
            settings.notice("Running without documents\(isFault ? ", and failing /ready" : ""): \(error)")
            return (nil, isFault ? error : nil)
        }
    }

    /// Tells the cluster whether this node can be the primary of its replica set.
    func note(isOpen: Bool) { service.node.member?.note(servesDocuments: isOpen) }

    /// Returns when the drivers have moved to other nodes, or after `timeout` nanoseconds.
    ///
    /// Open cursors get half of that time at most, and transactions three quarters.
    func quiesce(_ server: DocumentServer, timeout: UInt64) async {
        let start: UInt64 = service.node.environment.clock.monotonicNanoseconds()
        let quiesce: Quiesce = service.quiesce
        quiesce.phase = .finishingCursors
        await wait(until: start + timeout / 2) { server.connectionCount == 0 || !service.hasOpenCursors }
        await holdPins(server, until: start + timeout / 4 * 3)
        quiesce.phase = .refusingHello
        server.wake()
        await wait(until: start + timeout) { !quiesce.hasClients }
    }

    /// Returns at a moment at which no driver is pinned, or at the deadline.
    private func holdPins(_ server: DocumentServer, until deadline: UInt64) async {
        var now: UInt64 { service.node.environment.clock.monotonicNanoseconds() }
        func isFree() -> Bool { server.connectionCount == 0 || !service.hasPinnedClients && !service.hasOpenCursors }
        var holdTime: UInt64 = Self.firstHoldTime
        while true {
            service.quiesce.phase = .holdingPins
            await wait(until: min(now + holdTime, deadline), isDone: isFree)
            // A cursor that is still open by now may never be read, so only transactions and streams are worth a longer hold.
            guard server.connectionCount > 0, service.hasPinnedClients, now + Self.firstHoldTime < deadline else { return }
            // One long transaction must not hold up all others.
            service.quiesce.phase = .finishingCursors
            await wait(until: now + Self.firstHoldTime, isDone: isFree)
            holdTime *= 2
        }
    }

    /// Pauses before the first look too, for the commands that are on their way.
    private func wait(until deadline: UInt64, isDone: () -> Bool) async {
        let environment: Environment = service.node.environment
        repeat {
            await service.node.shards[0].executor.pause(nanoseconds: Self.pollInterval)
            // A driver may start a transaction here before it hears of the new primary.
            service.releaseIntentsOfSecondary()
        } while !isDone() && environment.clock.monotonicNanoseconds() < deadline
    }
}

private final class DocumentConnection: DocumentRequestHandler {
    private let service: DocumentService
    private let state: ConnectionState
    private let latencies: RequestLatencies.OfShard

    init(_ client: AcceptedClient, _ service: DocumentService, _ latencies: RequestLatencies.OfShard) {
        self.service = service
        self.latencies = latencies
        let requiresLogin = service.node.options.security.requiresLogin
        state = ConnectionState(id: Int(client.id), client: client.remoteAddress, requiresLogin: requiresLogin)
        service.activity.connectionOpened(state)
    }

    func run(_ request: CommandRequest) async -> Document {
        let arrival: UInt64 = latencies.clock.monotonicNanoseconds()
        service.quiesce.note(request, on: state)
        let reply: Document =
            if let points = service.failPoints {
                await points.run(request, connection: state, on: service)
            } else {
                await service.run(request, connection: state)
            }
        let end: UInt64 = latencies.clock.monotonicNanoseconds()
        let start: UInt64 = min(arrival + state.takeWaitTime(), end)
        if let operation = RequestOperation(command: request.body.first?.name ?? "") {
            latencies.end(operation, error: RequestErrorKind(reply: reply, to: operation), since: start, at: end)
        }
        service.activity.record(request, reply: reply, nanoseconds: end - start)
        service.activity.monitors.note(request, on: state)
        return service.cutOffSignal.disconnects(state, insteadOf: reply) ? Document() : reply
    }

    var isAnonymous: Bool { state.isAnonymous }

    func takeReplyTime() -> UInt64? { state.takeReplyTime() }

    func delay(of request: CommandRequest) -> UInt64 {
        let delay: UInt64 = service.quiesce.delay(of: request)
        guard delay > 0 else { return service.cutOffSignal.delay(of: request, on: state) }
        service.activity.monitors.noteAwaiting(state)
        return delay
    }

    func successor(of request: CommandRequest, reply: Document) -> CommandRequest? {
        service.quiesce.successor(of: request, reply: reply)
    }

    func reply(to error: DocumentError) -> Document {
        latencies.end(.otherCommand, error: RequestErrorKind(error.code), since: latencies.clock.monotonicNanoseconds())
        return error.reply()
    }

    func close() {
        service.activity.monitors.remove(state)
        service.quiesce.remove(state)
        service.releasePinned(to: state)
        service.activity.connectionClosed(state)
    }
}
