// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import HTTPProtocol
internal import Reactor

/// Serves the requests of one HTTP connection, one at a time.
///
/// Reading pauses while a request runs or responses pile up. So a client that pipelines and never reads holds bounded memory.
final class HTTPConnectionHandler: ConnectionDelegate, @unchecked Sendable {  // Owner: the server's loop.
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

    private let connection: Connection
    private let server: HTTPServerState
    private let parser: HTTPParser = HTTPParser(.requests)
    private var phase: Phase = .readingHead
    private var body: [UInt8] = []
    private var keepsAlive: Bool = false
    private var isHeadRequest: Bool = false
    private var isInputEnded: Bool = false
    private var idleTimer: LoopTimer?

    init(_ connection: Connection, server: HTTPServerState) {
        self.connection = connection
        self.server = server
        restartIdleTimer()
    }

    // MARK: Connection events

    func connection(_ connection: Connection, didReceive bytes: ByteView) {
        restartIdleTimer()
        parser.append(bytes)
        advance()
    }

    func connectionDidEndInput(_ connection: Connection) {
        isInputEnded = true
        // A client that has left looks like one that has half-closed. Abandoned commands must not fill the port.
        markIdle()
        advance()
    }

    func connectionBecameWritable(_ connection: Connection) { advance() }

    func connection(_ connection: Connection, didCloseWith error: NetworkError?) { idleTimer?.cancel() }

    // MARK: Requests

    private var wantsInput: Bool {
        switch phase {
        case .readingHead: connection.isWritable
        case .readingBody, .discardingBody: true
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
        guard framing.announcedLength <= settings.bodyLimit else { return refuseLargeBody() }
        if let tls = settings.tls, tls.settings.isRequired, connection.tlsVersion == nil,
            !settings.plainPaths.contains(request.path)
        {
            tls.logPlainClient(connection, speaking: .http)
            return sendLast(ClientProtocol.httpRefusal)
        }
        // The connection still counts as idle, so that clients waiting for a throttled login cannot fill the port.
        phase = .awaitingGate
        server.run({ await self.server.gate(request) }, then: { self.apply($0, to: request) })
    }

    private func apply(_ verdict: HTTPServer.Verdict, to request: HTTPRequest) {
        switch verdict {
        case .accept(let handler): phase = .readingBody(request, handler)
        case .refuse(let response):
            phase = .discardingBody
            send(response)
        }
        advance()
    }

    private func addToBody(_ part: [UInt8]) {
        guard case .readingBody = phase else { return }
        guard body.count + part.count <= server.settings.bodyLimit else { return refuseLargeBody() }
        body += part
    }

    private func endRequest() {
        guard case .readingBody(var request, let handler) = phase else {
            phase = .readingHead
            return
        }
        guard !server.isClosing else { return sendLast(.failure(503, "the node is stopping", kind: "unavailable")) }
        request.body = exchange(&body, with: [])
        phase = .awaitingResponse
        if !isInputEnded { server.idleConnections.remove(connection) }
        server.run({ [request] in await handler(request) }, then: { self.respond(with: $0) })
    }

    // MARK: Responses

    private func respond(with response: HTTPResponse) {
        phase = .readingHead
        markIdle()
        send(response)
        advance()
    }

    private func refuseLargeBody() { sendLast(.failure(413, "the body is above the limit of \(server.settings.bodyLimit) bytes")) }

    private func sendLast(_ response: HTTPResponse) {
        keepsAlive = false
        send(response)
    }

    private func send(_ response: HTTPResponse) {
        guard connection.isOpen else { return }
        let head: [UInt8]
        do {
            head = try response.encodedHead(keepsAlive: keepsAlive)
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
        restartIdleTimer()
        // Many clients read a refusal only after uploading their whole body, which can take long.
        if !keepsAlive { connection.finish(linger: idleNanoseconds) }
    }

    // MARK: Idleness

    private var idleNanoseconds: UInt64 { UInt64(server.settings.idleSeconds) * 1_000_000_000 }

    /// Lets a new connection replace this one when the port is full.
    private func markIdle() {
        server.idleConnections.remove(connection)
        if connection.isOpen { server.idleConnections.insert(connection) }
    }

    /// The timer also ends the wait for a client that never reads its last response.
    private func restartIdleTimer() {
        idleTimer?.cancel()
        let sentBefore = connection.sentByteCount
        idleTimer = server.loop.timer(after: idleNanoseconds) { [self] in
            // Neither a long command nor a slow download is idleness.
            if case .awaitingResponse = phase { return }
            if connection.sentByteCount > sentBefore { restartIdleTimer() } else { connection.close() }
        }
    }
}
