// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import HTTPProtocol
internal import Reactor

/// Serves the requests of one HTTP connection, one at a time.
///
/// Reading pauses while a request runs or responses pile up. So a client that pipelines and never reads holds bounded memory.
final class HTTPConnectionHandler: ConnectionDelegate, WatchedConnection, @unchecked Sendable {  // Owner: the server's loop.
    /// What a client loses if a full port closes its connection, from least to most.
    enum Activity: Comparable {
        case idle
        /// A body is arriving, or a response is stalled or in the system's buffer.
        case transferring
        /// A command runs, or its response is leaving. Such a connection is never replaced.
        case busy
    }

    private enum Phase {
        case readingHead
        case awaitingGate
        case readingBody(HTTPRequest, HTTPServer.Handler)
        /// The request was refused, and has its response already.
        case discardingBody
        case awaitingResponse
    }

    /// A body up to this size is copied, to share one packet with its head.
    private static let copiedBodyMax: Int = 16 << 10

    /// Orders the server's connections by their last response, or else by their start.
    private(set) var lastUse: UInt64

    private let id: UInt64
    private let connection: Connection
    private let server: HTTPServerState
    private let watch: StallWatch
    private let parser: HTTPParser = HTTPParser(.requests)
    private var phase: Phase = .readingHead
    private var body: [UInt8] = []
    private var bodyLimit: Int = 0
    /// The announced length of the body, or its limit if it comes in chunks.
    private var expectedSize: Int = 0
    /// What it has of the server's `largeBodies`, and whether it waits for that.
    private var largeSize: Int = 0
    private var isInLine: Bool = false
    private var keepsAlive: Bool = false
    private var isHTTP10: Bool = false
    private var isHeadRequest: Bool = false
    private var isInputEnded: Bool = false

    init(_ connection: Connection, server: HTTPServerState) {
        self.connection = connection
        self.server = server
        id = server.nextNumber()
        lastUse = id
        watch = StallWatch(connection, server.stalls)
        watch.start(on: self)
    }

    // MARK: Connection events

    func connection(_ connection: Connection, didReceive bytes: ByteView) {
        parser.append(bytes)
        advance()
    }

    func connectionDidEndInput(_ connection: Connection) {
        isInputEnded = true
        advance()
    }

    func connectionBecameWritable(_ connection: Connection) { advance() }

    func connection(_ connection: Connection, didCloseWith error: NetworkError?) {
        watch.stop()
        // A running command still has its body.
        if case .awaitingResponse = phase { return }
        dropBody()
    }

    // MARK: Requests

    private var wantsInput: Bool {
        switch phase {
        case .readingHead: connection.isWritable
        case .readingBody, .discardingBody: !isInLine
        case .awaitingGate, .awaitingResponse: false
        }
    }

    /// Handles the buffered input until it has to wait for the client or for a task.
    private func advance() {
        do throws(HTTPError) {
            while connection.isOpen, wantsInput, let event = try parser.next() {
                switch event {
                case .head(let head, let framing): beginRequest(head, framing)
                case .body(let part): addToBody(part)
                case .end: endRequest()
                }
            }
        } catch {
            if case .discardingBody = phase { return connection.finish() }
            return sendLast(.failure(400, error.description))
        }
        if isInputEnded, wantsInput { connection.finish() }
        connection.isReadingPaused = !wantsInput
    }

    private func beginRequest(_ head: HTTPHead, _ framing: HTTPParser.Framing) {
        let request = HTTPRequest(head, client: connection.clientAddress)
        let settings = server.settings
        isHeadRequest = request.method == "HEAD"
        keepsAlive = framing.keepsAlive
        isHTTP10 = framing.isHTTP10
        bodyLimit = settings.bodyLimit(request.path)
        guard framing.announcedLength <= bodyLimit else { return refuseLargeBody() }
        expectedSize = framing.announcedLength > 0 ? Int(framing.announcedLength) : bodyLimit
        if let tls = settings.tls, tls.settings.isRequired, connection.tlsVersion == nil,
            !settings.plainPaths.contains(request.path)
        {
            tls.logPlainClient(connection, speaking: .http)
            return sendLast(ClientProtocol.httpRefusal)
        }
        // The connection still counts as idle, so that clients waiting for a throttled login cannot fill the port.
        phase = .awaitingGate
        let expectsContinue = !isHTTP10 && head.values(of: "expect").contains { $0.lowercased() == "100-continue" }
        server.run({ await self.server.gate(request) }, then: { self.apply($0, to: request, expectsContinue: expectsContinue) })
    }

    /// - Parameter expectsContinue: whether the client waits for a go-ahead before it sends the body (RFC 9110, 10.1.1).
    private func apply(_ verdict: HTTPServer.Verdict, to request: HTTPRequest, expectsContinue: Bool) {
        switch verdict {
        case .accept(let handler):
            phase = .readingBody(request, handler)
            if expectsContinue { connection.write(Array("HTTP/1.1 100 Continue\r\n\r\n".utf8)) }
        case .refuse(let response):
            phase = .discardingBody
            // The body may or may not follow, so the start of the next request is unknown.
            if expectsContinue { sendLast(response) } else { send(response) }
        }
        advance()
    }

    private func endRequest() {
        guard case .readingBody(var request, let handler) = phase else {
            phase = .readingHead
            return
        }
        guard !server.isClosing else { return sendLast(.failure(503, "the node is stopping", kind: "unavailable")) }
        request.body = exchange(&body, with: [])
        phase = .awaitingResponse
        server.run({ [request] in await handler(request) }, then: { self.respond(with: $0) })
    }

    // MARK: Bodies

    private func addToBody(_ part: [UInt8]) {
        guard case .readingBody = phase else { return }
        guard body.count + part.count <= bodyLimit else { return refuseLargeBody() }
        body += part
        guard body.count > LargeMessageSpace.sizeMin, largeSize == 0 else { return }
        let size = expectedSize
        isInLine = !server.largeBodies.take(size, for: id) { self.server.loop.execute { self.goOn(withRoom: size) } }
        if !isInLine { hold(room: size) }
    }

    private func hold(room size: Int) {
        largeSize = size
        // Growing by steps would touch twice as much fresh memory.
        body.reserveCapacity(min(size, 16 << 20))
        watch.beginArrival(on: self)
    }

    private func goOn(withRoom size: Int) {
        isInLine = false
        hold(room: size)
        if connection.isOpen { advance() } else { giveUpRoom() }
    }

    private func dropBody() {
        body = []
        watch.unpark()
        giveUpRoom()
    }

    // MARK: Responses

    private func respond(with response: HTTPResponse) {
        phase = .readingHead
        lastUse = server.nextNumber()
        dropBody()
        send(response)
        advance()
    }

    private func refuseLargeBody() { sendLast(.failure(413, "the body is above the limit of \(bodyLimit) bytes")) }

    private func sendLast(_ response: HTTPResponse) {
        keepsAlive = false
        dropBody()
        send(response)
    }

    private func send(_ response: HTTPResponse) {
        guard connection.isOpen else { return }
        let head: [UInt8]
        do {
            head = try response.encodedHead(connection: !keepsAlive ? "close" : isHTTP10 ? "keep-alive" : nil)
        } catch {
            server.notices.tell("Cannot send an HTTP response to \(connection.clientHost): \(error)")
            return sendLast(.failure(500, "the response has an invalid header; see the node's log", kind: "failed"))
        }
        let content = isHeadRequest ? [] : response.body
        isHeadRequest = false
        if content.count <= Self.copiedBodyMax {
            connection.write(head + content)
        } else {
            connection.write(head)
            connection.write(content)
        }
        watch.start(on: self)
        // Many clients read a refusal only after uploading their whole body, which can take long.
        if !keepsAlive { connection.finish(linger: server.stalls.timeout) }
    }

    // MARK: Idleness

    var activity: Activity {
        if connection.unsentByteCount > 0 { return watch.isStalled ? .transferring : .busy }
        switch phase {
        // A client that has left looks like one that has half-closed. Abandoned commands must not fill the port.
        case .awaitingResponse: return isInputEnded ? .idle : .busy
        case .readingBody: return watch.isStalled && !isInLine ? .idle : .transferring
        case .readingHead, .awaitingGate, .discardingBody: return connection.isOutputDelivered ? .idle : .transferring
        }
    }

    func close() { connection.close() }

    var partialRequest: PartialRequest? {
        guard case .readingBody = phase, largeSize > 0 else { return nil }
        return PartialRequest(receivedCount: body.count, size: expectedSize)
    }

    var awaitsInput: Bool { if case .awaitingResponse = phase { false } else { !isInLine } }

    var holdsUpRequests: Bool { server.largeBodies.isAwaited }

    func giveUpRoom() { if largeSize > 0 || isInLine { server.largeBodies.leave(id, givingBack: exchange(&largeSize, with: 0)) } }
}
