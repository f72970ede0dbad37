// SPDX-License-Identifier: Apache-2.0

package import BSON
internal import Bytes
package import Client
internal import MongoProtocol
package import NIOCore
internal import NIOPosix
internal import Synchronization

/// A connection to a node's document port, for one command at a time.
///
/// It connects and logs in when a command needs it, and again after a failure. It never repeats a command.
package final class DocumentClient: DocumentEndpoint {
    private typealias Connection = (channel: any Channel, tls: TLSSession)

    /// How each connection begins.
    package struct Handshake: Sendable {
        package var connectMilliseconds: Int64 = 10_000
        package var application: String?
        /// The replica set that the node must belong to.
        package var replicaSet: String?
        /// What the user calls the port, for the advice in errors.
        package var portName: String = "--document-port"

        package init() {}
    }

    package static let defaultPort = 27017

    package let place: String
    private let host: String
    private let port: Int
    private let timeout: TimeAmount
    private let security: ConnectionSecurity
    private let handshake: Handshake
    private let group: any EventLoopGroup
    private let ownsGroup: Bool
    private let connection = Mutex<Connection?>(nil)
    private let requestCount = Atomic<Int32>(0)

    /// Without a `group` it has a thread of its own.
    package init(
        host: String,
        port: Int,
        timeoutSeconds: Int,
        security: ConnectionSecurity = ConnectionSecurity(),
        handshake: Handshake = Handshake(),
        group: (any EventLoopGroup)? = nil
    ) {
        self.group = group ?? MultiThreadedEventLoopGroup(numberOfThreads: 1)
        ownsGroup = group == nil
        self.handshake = handshake
        self.security = security
        self.host = host
        self.port = port
        timeout = .seconds(Int64(timeoutSeconds))
        place = ConnectionSecurity.place(host, port)
    }

    /// Cancelling the task ends the wait and closes the connection.
    package func run(_ request: CommandRequest) async throws(ClientError) -> Document {
        try await run(request, timeout: timeout)
    }

    /// The same with another timeout, which also holds for each step of a login.
    package func run(_ request: CommandRequest, timeout: TimeAmount) async throws(ClientError) -> Document {
        let open: Connection
        do { open = try await connect(timeout: timeout) } catch { throw error.unsent }
        let reply = try await send(request, on: open, timeout: timeout)
        // MongoDB's words for it, which tell it from a missing permission.
        if security.credentials == nil, let failure = ServerFailure(reply), failure.code.number == 13,
            failure.message.contains("requires authentication")
        {
            throw security.loginNeeded(at: place)
        }
        return reply
    }

    private func send(
        _ request: CommandRequest,
        on connection: Connection,
        timeout: TimeAmount
    ) async throws(ClientError) -> Document {
        let channel = connection.channel
        let id = requestCount.wrappingAdd(1, ordering: .relaxed).newValue
        var message = ByteBuffer()
        Envelope(requestID: id).encode(request) { message.writeBytes($0.buffer) }
        let reply = channel.eventLoop.makePromise(of: Document.self)
        let timer = channel.eventLoop.scheduleTask(in: timeout) {
            let milliseconds = timeout.nanoseconds / 1_000_000
            let time = milliseconds.isMultiple(of: 1000) ? "\(milliseconds / 1000) s" : "\(milliseconds) ms"
            reply.fail(ClientError(.timeout, "timed out after \(time); the command may still be applied"))
        }
        defer { timer.cancel() }
        channel.writeAndFlush(ReplyReader.Request(id: id, message: message, reply: reply)).cascadeFailure(to: reply)
        do {
            let answer = try await withTaskCancellationHandler {
                try await reply.futureResult.get()
            } onCancel: {
                reply.fail(ClientError(.cancelled, "cancelled; the command may still be applied"))
            }
            if let refusal = ServerFailure(answer).flatMap({ security.tlsNeeded(at: place, by: $0.message) }) { throw refusal }
            return answer
        } catch {
            // A late reply must not be taken for that of the next command.
            try? await channel.close()
            if let failure = connection.tls.failure { throw failure }
            throw error as? ClientError ?? ClientError(.connection, "the connection broke: \(ClientError.reason(error))")
        }
    }

    package func close() async {
        if ownsGroup {
            try? await group.shutdownGracefully()
        } else {
            try? await connection.withLock { $0.take() }?.channel.close()
        }
    }

    private func connect(timeout: TimeAmount) async throws(ClientError) -> Connection {
        if let open = connection.withLock({ $0 }), open.channel.isActive { return open }
        let channel = try await dial()
        let fresh: Connection = (channel, try await security.startTLS(on: channel, host: host, port: port, timeout: .seconds(10)))
        do throws(ClientError) {
            try await greet(on: fresh, timeout: timeout)
            if let credentials = security.credentials {
                try await DocumentLogin(credentials: credentials, place: place) { (command) throws(ClientError) in
                    try await self.send(CommandRequest(body: command), on: fresh, timeout: timeout)
                }.run()
            }
        } catch {
            try? await channel.close()
            throw error
        }
        connection.withLock { $0 = fresh }
        return fresh
    }

    private func greet(on fresh: Connection, timeout: TimeAmount) async throws(ClientError) {
        guard handshake.application != nil || handshake.replicaSet != nil else { return }
        let client: Value = [
            "application": ["name": .string(handshake.application ?? "")], "driver": ["name": "tholos", "version": ""],
            "os": ["type": "Linux"],
        ]
        let hello = CommandRequest(body: ["hello": 1, "client": client, "$db": "admin"])
        let reply: Document = try await send(hello, on: fresh, timeout: timeout)
        guard let name = handshake.replicaSet, reply["setName"] != .string(name) else { return }
        throw ClientError(.connection, "the node is not in the replica set \(name); omit replicaSet, or set document_replica_set")
    }

    private func dial() async throws(ClientError) -> any Channel {
        let bootstrap = ClientBootstrap(group: group).channelOption(.tcpOption(.tcp_nodelay), value: 1)
            .connectTimeout(.milliseconds(handshake.connectMilliseconds))
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture { try channel.pipeline.syncOperations.addHandler(ReplyReader()) }
            }
        let attempt: EventLoopFuture<any Channel> = bootstrap.connect(host: host, port: port)
        let dialed = attempt.eventLoop.makePromise(of: (any Channel).self)
        attempt.cascade(to: dialed)
        do {
            return try await withTaskCancellationHandler {
                try await dialed.futureResult.get()
            } onCancel: {
                dialed.fail(CancellationError())
            }
        } catch is CancellationError {
            attempt.whenSuccess { $0.close(promise: nil) }
            throw ClientError(.cancelled, "cancelled before the command was sent")
        } catch {
            throw ClientError(
                .connection,
                "cannot connect: \(ClientError.reason(error)); check \(handshake.portName), and the node's document_port and "
                    + "document_address"
            )
        }
    }
}

/// Sends a request and completes its promise with the message that comes back.
private final class ReplyReader: ChannelDuplexHandler {
    struct Request: Sendable {
        let id: Int32
        let message: ByteBuffer
        let reply: EventLoopPromise<Document>
    }

    typealias InboundIn = ByteBuffer
    typealias OutboundIn = Request
    typealias OutboundOut = ByteBuffer

    private var waiting: Request?
    private var received = ByteBuffer()

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        let request = unwrapOutboundIn(data)
        waiting = request
        context.write(wrapOutboundOut(request.message), promise: promise)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        received.writeImmutableBuffer(unwrapInboundIn(data))
        do {
            let message = try received.withUnsafeReadableBytes { buffer -> WireMessage? in
                guard let size = try MessageSize(startOfMessage: ByteView(buffer)), size.length <= buffer.count else { return nil }
                return try WireMessage(ByteView(buffer))
            }
            guard let message else { return }
            guard let request = waiting, message.envelope.responseTo == request.id else {
                throw WireError("a reply answers no request")
            }
            request.reply.succeed(try message.content.get().body)
            waiting = nil
            received.clear()
        } catch {
            errorCaught(context: context, error: ClientError(.protocolViolation, "no valid reply in MongoDB's protocol: \(error)"))
        }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        waiting?.reply.fail(error)
        context.close(promise: nil)
    }

    func channelInactive(context: ChannelHandlerContext) {
        waiting?.reply.fail(ClientError(.connection, "the server closed the connection; the command may have been applied"))
    }
}
