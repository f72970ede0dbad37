// SPDX-License-Identifier: Apache-2.0

internal import Reactor

/// A small HTTP/1.1 server on a thread of its own, for operators.
///
/// It expects few requests. Each is answered by an `async` function, which has no time limit.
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

    private static let shutdownGraceNanoseconds: UInt64 = 2_000_000_000

    private let state: HTTPServerState
    private let listener: PortListener

    package var port: Int { listener.port }

    private init(_ settings: HTTPServerSettings, name: String, gate: @escaping Gate) throws(NetworkError) {
        let address = try SocketAddress.resolve(settings.host, port: settings.port)[0]
        let loop = try EventLoop(name: "admin")
        let state = HTTPServerState(settings, name: name, gate: gate, loop: loop)
        self.state = state
        do throws(NetworkError) {
            listener = try PortListener(address: address, name: name, notices: state.notices) { socket in
                socket.serve(on: loop, start: { state.admit($0) })
                // Waiting keeps a burst of connections from exceeding the limit.
                loop.waitForPostedJobs()
            }
        } catch {
            loop.stop()
            throw error
        }
    }

    /// Starts to listen, or throws a `TransportError`. `name` is the port's purpose, for messages.
    package static func start(_ settings: HTTPServerSettings, name: String, handler: @escaping Handler) async throws -> HTTPServer {
        try await start(settings, name: name, gate: { _ in .accept(handler) })
    }

    /// Starts a server that reads the bodies of only those requests that `gate` accepts.
    package static func start(_ settings: HTTPServerSettings, name: String, gate: @escaping Gate) async throws -> HTTPServer {
        do throws(NetworkError) {
            return try HTTPServer(settings, name: name, gate: gate)
        } catch {
            throw TransportError.cannotListen(for: name, on: "\(settings.host):\(settings.port)", error)
        }
    }

    /// Stops listening. Further requests on open connections get status 503.
    package func refuse() async {
        await state.loop.run { self.state.isClosing = true }
        await listener.close()
    }

    /// Stops listening, waits briefly for running requests, and closes all connections.
    package func shutdown() async {
        await refuse()
        await state.waitForTasks(timeout: Self.shutdownGraceNanoseconds)
        await state.loop.shutdown()
    }
}
