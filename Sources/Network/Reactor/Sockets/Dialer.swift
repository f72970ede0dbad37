// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
internal import Synchronization
package import TLS

/// Opens outgoing connections. All times are nanoseconds.
package struct Dialer: Sendable {
    package enum Target: Sendable {
        /// A name or an IP address.
        case host(String, port: Int)
        /// The addresses of one server, in the order in which they are tried.
        case addresses([SocketAddress])
    }

    /// For clients. A server that loses power cannot say so, and the system's defaults would wait for it for hours.
    package static let livenessOptions: [Socket.Option] = [.keepAlive, .probeInterval(seconds: 10), .userTimeout(seconds: 30)]

    package var target: Target
    /// For resolving the name and connecting.
    package var timeout: UInt64
    package var options: [Socket.Option]
    /// The port to connect from; nil for any.
    package var localPort: Int?
    /// The server's certificate must have one of the names. The handshake has a timeout of its own.
    package var tls: (context: TLSContext, serverNames: [String], timeout: UInt64)?

    package init(_ target: Target, timeout: UInt64, options: [Socket.Option]) {
        self.target = target
        self.timeout = timeout
        self.options = options
    }

    /// Calls `done` once, in a later job of the loop, unless the loop has stopped. It must give the connection its delegate.
    package func connect(on loop: EventLoop, _ done: @escaping @Sendable (Result<Connection, NetworkError>) -> Void) {
        let dial = Dial(self, on: loop)
        loop.execute { dial.start(done) }
    }

    /// Connects, and returns the delegate that `attach` has made for the connection, on its loop.
    ///
    /// - Parameters:
    ///   - loop: where the connection will live.
    ///   - isCancellable: whether cancelling the task ends the attempt.
    ///   - attach: makes the delegate.
    /// - Returns: the delegate.
    /// - Throws: why there is no connection.
    package func connect<Delegate: ConnectionDelegate & Sendable>(
        on loop: EventLoop,
        isCancellable: Bool = false,
        attach: @escaping @Sendable (Connection) -> Delegate
    ) async throws(NetworkError) -> Delegate {
        let dial = Dial(self, on: loop)
        let result: Result<Delegate, NetworkError> = await withTaskCancellationHandler {
            await withCheckedContinuation { continuation in
                let isPosted = loop.submit {
                    dial.start { result in
                        let attached = result.map { connection in
                            let delegate = attach(connection)
                            connection.delegate = delegate
                            return delegate
                        }
                        continuation.resume(returning: attached)
                    }
                }
                if !isPosted { continuation.resume(returning: .failure(.cancelled)) }
            }
        } onCancel: {
            if isCancellable { _ = loop.submit { dial.end(.failure(.cancelled)) } }
        }
        return try result.get()
    }
}

/// One run of a `Dialer`. It races the server's addresses as RFC 8305 (Happy Eyeballs) describes.
private final class Dial: ConnectionDelegate, @unchecked Sendable {  // Owner: the loop, except for `completion`.
    typealias Completion = @Sendable (Result<Connection, NetworkError>) -> Void

    /// How long an address may stay silent before the next is tried beside it.
    private static let attemptDelay: UInt64 = 250_000_000
    /// `getaddrinfo` blocks, and cannot be cancelled.
    private static let resolvers: ThreadPoolExecutor = ThreadPoolExecutor(threads: 1, threadsMax: 16, name: "tholos-dns")

    private let dialer: Dialer
    private let loop: EventLoop
    /// A resolver takes it if the loop has stopped meanwhile.
    private let completion: Mutex<Completion?> = Mutex(nil)
    private var untried: ArraySlice<SocketAddress> = []
    private var attempts: [Connection] = []
    private var firstError: NetworkError?
    private var deadline: LoopTimer?
    private var nextAttempt: LoopTimer?
    private var isOver: Bool = false

    init(_ dialer: Dialer, on loop: EventLoop) {
        self.dialer = dialer
        self.loop = loop
    }

    func start(_ done: @escaping Completion) {
        guard !isOver else { return done(.failure(.cancelled)) }
        completion.withLock { $0 = done }
        fail(after: dialer.timeout, with: .connectTimeout(nanoseconds: dialer.timeout))
        switch dialer.target {
        case .addresses(let addresses): race(.success(addresses))
        case .host(let host, let port):
            if let addresses = try? SocketAddress.resolve(host, port: port, numericOnly: true) { return race(.success(addresses)) }
            Self.resolvers.execute { [self] in
                let found = Result { () throws(NetworkError) in Self.interleaved(try SocketAddress.resolve(host, port: port)) }
                if !loop.submit({ self.race(found) }) { completion.withLock { $0.take() }?(.failure(.cancelled)) }
            }
        }
    }

    /// Alternates between IPv6 and IPv4, so that a broken family costs only one delay.
    private static func interleaved(_ addresses: [SocketAddress]) -> [SocketAddress] {
        let preferred = addresses.filter { $0.family == addresses[0].family }
        let others = addresses.filter { $0.family != addresses[0].family }
        return zip(preferred, others).flatMap { [$0, $1] } + preferred.dropFirst(others.count) + others.dropFirst(preferred.count)
    }

    private func race(_ addresses: Result<[SocketAddress], NetworkError>) {
        guard !isOver else { return }
        do { untried = try addresses.get()[...] } catch { firstError = error }
        tryNextAddress()
    }

    private func tryNextAddress() {
        nextAttempt?.cancel()
        while let address = untried.popFirst() {
            do {
                attempts.append(try attempt(address))
                if !untried.isEmpty { nextAttempt = loop.timer(after: Self.attemptDelay) { self.tryNextAddress() } }
                return
            } catch {
                firstError = firstError ?? error
            }
        }
        if attempts.isEmpty { end(.failure(firstError ?? .unknownHost)) }
    }

    private func attempt(_ address: SocketAddress) throws(NetworkError) -> Connection {
        let socket = try Socket(for: address)
        for option in [.noDelay] + dialer.options { socket.set(option) }
        if let port = dialer.localPort { try socket.bind(to: address.wildcard(port: port)) }
        try socket.connect(to: address)
        let connection = try Connection(socket, on: loop, isConnecting: true)
        connection.delegate = self
        return connection
    }

    func connectionDidOpen(_ connection: Connection) {
        guard let tls = dialer.tls, connection.tlsVersion == nil else { return end(.success(connection)) }
        endRace(winner: connection)
        fail(after: tls.timeout, with: .handshakeTimeout(nanoseconds: tls.timeout))
        connection.startTLS(TLSStream(tls.context, serverNames: tls.serverNames))
    }

    /// A connection has its own delegate before any bytes are delivered.
    func connection(_ connection: Connection, didReceive bytes: ByteView) { invariantFailure("a connection has no delegate") }

    func connection(_ connection: Connection, didCloseWith error: NetworkError?) {
        attempts.removeAll { $0 === connection }
        firstError = firstError ?? error ?? .cancelled
        tryNextAddress()
    }

    private func fail(after nanoseconds: UInt64, with error: NetworkError) {
        deadline?.cancel()
        deadline = loop.timer(after: nanoseconds) { self.end(.failure(error)) }
    }

    private func endRace(winner: Connection?) {
        nextAttempt?.cancel()
        untried = []
        firstError = nil
        for loser in attempts where loser !== winner {
            loser.delegate = nil
            loser.close()
        }
        attempts.removeAll { $0 !== winner }
    }

    func end(_ result: Result<Connection, NetworkError>) {
        guard !isOver else { return }
        isOver = true
        deadline?.cancel()
        endRace(winner: try? result.get())
        attempts.popLast()?.delegate = nil
        completion.withLock { $0.take() }?(result)
    }
}
