// SPDX-License-Identifier: Apache-2.0

internal import NIOCore
internal import NIOHTTP1
internal import NIOPosix
internal import Synchronization

/// A request, whole.
package struct HTTPRequest: Sendable {
    package let method: String
    /// The path as it was sent, without a query.
    package let path: String
    package let contentType: String?
    /// What a browser says of the page that sends the request.
    package let origin: String?
    package var body: [UInt8]
    /// The values of the headers `Host` and `Authorization`.
    package var host: String?
    package var authorization: String?
    /// Whether it has the header `Sec-Tholos-Client`. Browsers let no page set a header that begins with `Sec-`.
    package var isFromTool: Bool = false
    /// The client's address and port.
    package var client: String = "?"

    package init(
        method: String,
        path: String,
        contentType: String? = nil,
        origin: String? = nil,
        body: [UInt8] = []
    ) {
        self.method = method
        self.path = path
        self.contentType = contentType
        self.origin = origin
        self.body = body
    }
}

/// What is answered.
package struct HTTPResponse: Sendable, Equatable {
    package let status: Int
    package let contentType: String
    package let body: [UInt8]
    /// More headers, by name.
    package var headers: [String: String] = [:]

    package init(status: Int, contentType: String = "application/json", body: [UInt8]) {
        self.status = status
        self.contentType = contentType
        self.body = body
    }
}

/// Where an HTTP server listens, and what it takes.
package struct HTTPServerSettings: Sendable {
    package var host = "127.0.0.1"
    package var port = 7780
    /// The largest body of a request, in bytes.
    package var bodyLimit = 64 << 10
    /// At the limit, a new connection replaces the one that has been idle longest.
    package var connectionLimit = 64
    /// Seconds after which a connection is closed that asks nothing.
    package var idleSeconds: Int64 = 60
    /// Nil for plain connections only.
    package var tls: ServerTLS?
    /// The paths that are served without TLS even if it is required.
    package var plainPaths: Set<String> = []
    /// Writes a line to the log.
    package var notice: @Sendable (String) -> Void = { _ in }

    package init() {}
}

/// A small HTTP/1.1 server on a thread of its own, for operators: few requests, each answered from an
/// `async` function that may take as long as it likes.
package final class HTTPServer: Sendable {
    package typealias Handler = @Sendable (HTTPRequest) async -> HTTPResponse
    /// Decides on a request before its body is read.
    package typealias Gate = @Sendable (HTTPRequest) async -> Verdict

    package enum Verdict: Sendable {
        /// The body is discarded.
        case refuse(HTTPResponse)
        /// Answers the request once the body is there.
        case accept(Handler)
    }

    /// What the connections share.
    final class Core: Sendable {
        let settings: HTTPServerSettings
        let gate: Gate
        let notices: RareNotices
        let idleChannels: IdleChannels = IdleChannels()
        private let state = Mutex((connections: 0, requests: 0, isClosing: false))
        private let idle = Mutex<(@Sendable () -> Void)?>(nil)

        init(_ settings: HTTPServerSettings, _ gate: @escaping Gate) {
            self.settings = settings
            self.gate = gate
            notices = RareNotices(settings.notice)
        }

        var isClosing: Bool { state.withLock { $0.isClosing } }

        func close() { state.withLock { $0.isClosing = true } }

        /// Counts a connection; false if there are too many.
        func enter() -> Bool {
            state.withLock { state in
                state.connections += 1
                return state.connections <= settings.connectionLimit
            }
        }

        func leave() { state.withLock { $0.connections -= 1 } }

        func begin() { state.withLock { $0.requests += 1 } }

        func end() {
            let isIdle = state.withLock { state in
                state.requests -= 1
                return state.requests == 0
            }
            if isIdle { idle.withLock { $0 }?() }
        }

        /// Calls `body` when no request is being answered.
        func whenIdle(_ body: @escaping @Sendable () -> Void) {
            idle.withLock { $0 = body }
            if state.withLock({ $0.requests == 0 }) { body() }
        }
    }

    private let core: Core
    private let group: MultiThreadedEventLoopGroup
    private let listener: PortListener
    package let port: Int

    private init(core: Core, group: MultiThreadedEventLoopGroup, listener: PortListener) {
        self.core = core
        self.group = group
        self.listener = listener
        port = listener.port
    }

    /// Starts to listen.
    ///
    /// - Parameter name: what it is for, in the error.
    /// - Throws: `TransportError` when the port cannot be had.
    package static func start(
        _ settings: HTTPServerSettings,
        name: String,
        handler: @escaping Handler
    ) async throws -> HTTPServer {
        try await start(settings, name: name, gate: { _ in .accept(handler) })
    }

    /// The same for a server that takes bodies only from those whom `gate` accepts.
    package static func start(_ settings: HTTPServerSettings, name: String, gate: @escaping Gate) async throws -> HTTPServer {
        let core = Core(settings, gate)
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        do {
            let address: SocketAddress = try .makeAddressResolvingHost(settings.host, port: settings.port)
            let listener = try PortListener(address: address, name: name, notices: core.notices) { socket in
                // Waiting keeps a burst of connections from exceeding the limit.
                _ = try? socket.serve(on: group.next()) { try initialize($0, core, name: name) }.wait()
            }
            return HTTPServer(core: core, group: group, listener: listener)
        } catch {
            try? await group.shutdownGracefully()
            throw TransportError.cannotListen(for: name, on: "\(settings.host):\(settings.port)", error)
        }
    }

    private static func initialize(_ channel: any Channel, _ core: Core, name: String) throws {
        let hasRoom = core.enter()
        channel.closeFuture.whenComplete { _ in
            core.leave()
            core.idleChannels.remove(channel)
        }
        if !hasRoom {
            let limit: Int = core.settings.connectionLimit
            guard core.idleChannels.closeOldest() != nil else {
                let refusal = TransportError("Refusing connections for \(name): \(limit) running commands is the limit")
                core.notices.tell(refusal.message)
                throw refusal
            }
            core.notices.tell("Closing idle connections for \(name): \(limit) connections is the limit")
        }
        core.idleChannels.insert(channel)
        try core.settings.tls?.protect(channel, speaking: .http)
        let pipeline = channel.pipeline.syncOperations
        // Requests come one at a time; what can't be parsed is answered with 400.
        try pipeline.configureHTTPServerPipeline(withErrorHandling: true)
        let idle = TimeAmount.seconds(core.settings.idleSeconds)
        try pipeline.addHandlers([IdleStateHandler(allTimeout: idle), HTTPConnectionHandler(core)])
    }

    /// Stops listening: connections that are there get 503 for what they ask from now on.
    package func refuse() async {
        core.close()
        await listener.close()
    }

    /// Stops listening, waits a little for answers that are being made, and closes everything.
    package func shutdown() async {
        await refuse()
        let idle = group.any().makePromise(of: Void.self)
        core.whenIdle { idle.succeed(()) }
        group.any().scheduleTask(in: .seconds(2)) { idle.succeed(()) }
        try? await idle.futureResult.get()
        try? await group.shutdownGracefully()
    }
}

/// One connection: gathers a request, has it answered, sends the answer.
private final class HTTPConnectionHandler: ChannelDuplexHandler {
    typealias InboundIn = HTTPServerRequestPart
    typealias OutboundIn = HTTPServerResponsePart
    typealias OutboundOut = HTTPServerResponsePart

    private enum Phase {
        /// Between requests. What is left of a refused one is discarded.
        case idle
        /// The gate decides, and nothing more is read.
        case gated
        case gathering(HTTPServer.Handler)
        /// An answer is being made, or the last one has been sent.
        case answering
    }

    private let core: HTTPServer.Core
    private var phase: Phase = .idle
    private var request: HTTPRequest?
    private var isWhole: Bool = false
    private var staysOpen: Bool = false
    private var readIsDue: Bool = false
    private var isHead: Bool = false

    private var isAnswering: Bool { if case .answering = phase { true } else { false } }

    init(_ core: HTTPServer.Core) { self.core = core }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard !isAnswering else { return }
        switch unwrapInboundIn(data) {
        case .head(let head): begin(head, context)
        case .body(let part):
            guard (request?.body.count ?? 0) + part.readableBytes <= core.settings.bodyLimit else {
                return refuseBody(context)
            }
            request?.body.append(contentsOf: part.readableBytesView)
        case .end:
            isWhole = true
            answerIfReady(context)
        }
    }

    func read(context: ChannelHandlerContext) {
        if case .gated = phase { readIsDue = true } else { context.read() }
    }

    private func begin(_ head: HTTPRequestHead, _ context: ChannelHandlerContext) {
        isHead = head.method == .HEAD
        let announced = head.headers.first(name: "content-length").flatMap { Int($0) } ?? 0
        guard announced <= core.settings.bodyLimit else { return refuseBody(context) }
        var request = HTTPRequest(
            method: head.method.rawValue,
            path: String(head.uri.prefix { $0 != "?" }),
            contentType: head.headers.first(name: "content-type"),
            origin: head.headers.first(name: "origin")
        )
        // Several are joined, and so match no name.
        if head.headers.contains(name: "host") { request.host = head.headers["host"].joined(separator: ", ") }
        request.isFromTool = head.headers.contains(name: "sec-tholos-client")
        request.authorization = head.headers.first(name: "authorization")
        if let address = context.remoteAddress { request.client = "\(address.ipAddress ?? "?"):\(address.port ?? 0)" }
        let lacksTLS: Bool = core.settings.tls?.settings.isRequired == true && context.tlsVersion == nil
        let isRefused: Bool = lacksTLS && !core.settings.plainPaths.contains(request.path)
        if isRefused { core.settings.tls?.logPlainClient(context, speaking: .http) }
        (self.request, phase, isWhole, staysOpen) = (request, .gated, false, head.isKeepAlive && !isRefused)
        let decide: @Sendable () async -> HTTPServer.Verdict = { [core, request] in
            isRefused ? .refuse(ClientProtocol.httpRefusal) : await core.gate(request)
        }
        // The connection still counts as idle: those who wait for a slowed login cannot fill the port.
        run(context, decide) { handler, verdict, context in
            guard case .gated = handler.phase else { return }
            switch verdict {
            case .accept(let answer):
                handler.phase = .gathering(answer)
                handler.answerIfReady(context)
            case .refuse(let response):
                handler.request = nil
                // To close with unread bytes would reset the connection, and take the answer from the client.
                handler.send(response, context, staysOpen: handler.staysOpen || !handler.isWhole)
            }
            guard handler.readIsDue else { return }
            handler.readIsDue = false
            handler.read(context: context)
        }
    }

    private func answerIfReady(_ context: ChannelHandlerContext) {
        guard isWhole, case .gathering(let answer) = phase, let request = request.take() else { return }
        phase = .answering
        guard !core.isClosing else {
            let text = #"{"error":"the node is stopping","kind":"unavailable"}"#
            return send(HTTPResponse(status: 503, body: Array(text.utf8)), context, staysOpen: false)
        }
        core.idleChannels.remove(context.channel)
        run(context, { await answer(request) }) { handler, response, context in
            // Before the answer, within which the next request may begin.
            if context.channel.isActive { handler.core.idleChannels.insert(context.channel) }
            handler.send(response, context, staysOpen: handler.staysOpen)
        }
    }

    /// Runs `work` in a task, and `then` with its result on the connection's loop.
    private func run<Value: Sendable>(
        _ context: ChannelHandlerContext,
        _ work: @escaping @Sendable () async -> Value,
        then: @escaping @Sendable (HTTPConnectionHandler, Value, ChannelHandlerContext) -> Void
    ) {
        let bound = NIOLoopBound((self, context), eventLoop: context.eventLoop)
        let loop = context.eventLoop
        core.begin()
        Task { [core] in
            let value = await work()
            loop.execute {
                then(bound.value.0, value, bound.value.1)
                core.end()
            }
        }
    }

    private func refuseBody(_ context: ChannelHandlerContext) {
        phase = .answering
        let text =
            #"{"error":"the body is above the limit of \#(core.settings.bodyLimit) bytes","#
            + #""kind":"bad_request"}"#
        send(HTTPResponse(status: 413, body: Array(text.utf8)), context, staysOpen: false)
    }

    private func send(
        _ response: HTTPResponse,
        _ context: ChannelHandlerContext,
        staysOpen: Bool
    ) {
        guard context.channel.isActive else { return }
        var headers = HTTPHeaders()
        headers.add(name: "content-type", value: response.contentType)
        headers.add(name: "content-length", value: String(response.body.count))
        headers.add(name: "x-content-type-options", value: "nosniff")
        for (name, value) in response.headers { headers.add(name: name, value: value) }
        if !staysOpen { headers.add(name: "connection", value: "close") }
        let status = HTTPResponseStatus(statusCode: response.status)
        let head = HTTPResponseHead(version: .http1_1, status: status, headers: headers)
        context.write(wrapOutboundOut(.head(head)), promise: nil)
        let buffer = context.channel.allocator.buffer(bytes: response.body)
        if !isHead { context.write(wrapOutboundOut(.body(.byteBuffer(buffer))), promise: nil) }
        // The next request may come within the call that ends the answer.
        phase = staysOpen ? .idle : .answering
        let end = context.writeAndFlush(wrapOutboundOut(.end(nil)))
        if !staysOpen {
            let bound = NIOLoopBound(context, eventLoop: context.eventLoop)
            end.whenComplete { _ in bound.value.close(promise: nil) }
        }
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        // A command that takes long isn't idleness.
        if event is IdleStateHandler.IdleStateEvent, !isAnswering { context.close(promise: nil) }
        context.fireUserInboundEventTriggered(event)
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }
}
