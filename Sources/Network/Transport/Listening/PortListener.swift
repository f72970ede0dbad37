// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Glibc
internal import Reactor
internal import Synchronization

/// Accepts the connections of one TCP port on a thread of its own.
///
/// It logs any error, such as a lack of descriptors, and retries with a back-off. Its owner can refuse a connection before the
/// next one takes a descriptor.
final class PortListener: Sendable {
    private static let backlog: Int32 = 1024
    private static let retryNanoseconds: ClosedRange<UInt64> = 1_000_000...100_000_000
    /// Linux would first probe a silent peer after two hours. MongoDB waits for five minutes too.
    private static let probing: Socket.Option = .probeLimits(idleSeconds: 300, intervalSeconds: 30)

    let port: Int
    private let socket: Socket
    private let name: String
    private let notices: RareNotices
    private let thread: ThreadExecutor
    private let isClosed: Atomic<Bool> = Atomic(false)

    /// Starts to listen.
    ///
    /// The listener lives until `close`.
    ///
    /// - Parameters:
    ///   - name: what the port is for, in messages.
    ///   - accept: takes each connection, on the listener's thread.
    init(
        address: SocketAddress,
        name: String,
        notices: RareNotices,
        accept: @escaping @Sendable (AcceptedSocket) -> Void
    ) throws(NetworkError) {
        socket = try Socket(for: address, isBlocking: true)
        // Accepted sockets inherit the options. Without keepalive, a peer that vanishes would keep its descriptor for ever.
        for option: Socket.Option in [.reuseAddress, .noDelay, .keepAlive, Self.probing] { socket.set(option) }
        try socket.bind(to: address)
        try socket.listen(backlog: Self.backlog)
        self.name = name
        self.notices = notices
        port = socket.localAddress?.port ?? address.port
        thread = ThreadExecutor(name: "accept-\(port)")
        thread.execute { self.run(accept) }
    }

    /// Closes the port.
    ///
    /// No connection is handed out after this returns.
    func close() async {
        guard !isClosed.exchange(true, ordering: .sequentiallyConsistent) else { return }
        // Wakes the thread from accept.
        socket.shutDown()
        await withCheckedContinuation { continuation in thread.execute { continuation.resume() } }
        thread.stop()
        socket.close()
    }

    private func run(_ accept: @escaping @Sendable (AcceptedSocket) -> Void, delay: UInt64 = 0) {
        var delay: UInt64 = delay
        while !isClosed.load(ordering: .sequentiallyConsistent) {
            do {
                accept(AcceptedSocket(socket: try socket.accept(), notices: notices))
                delay = 0
            } catch {
                guard !isClosed.load(ordering: .sequentiallyConsistent) else { return }
                notices.tell("Cannot accept a connection for \(name) on port \(port): \(error); retrying")
                // The socket has stopped listening, as after `ss --kill`.
                if case .system(EINVAL) = error { try? socket.listen(backlog: Self.backlog) }
                let next: UInt64 = min(max(2 * delay, Self.retryNanoseconds.lowerBound), Self.retryNanoseconds.upperBound)
                return thread.schedule(after: next) { self.run(accept, delay: next) }
            }
        }
    }
}

/// An accepted connection, which must be either refused or served.
struct AcceptedSocket {
    fileprivate let socket: Socket
    fileprivate let notices: RareNotices

    var remotePort: Int { socket.remoteAddress?.port ?? 0 }

    func refuse() { socket.close() }

    /// Makes the socket a connection of `loop`. There `start` gives it a delegate, or closes it.
    ///
    /// `onClose` runs when the socket is closed, even if it never became a connection.
    func serve(on loop: EventLoop, onClose: (@Sendable () -> Void)? = nil, start: @escaping @Sendable (Connection) -> Void) {
        loop.execute {
            do throws(NetworkError) {
                let connection = try Connection(socket, on: loop)
                connection.onClose = onClose
                start(connection)
            } catch {
                notices.tell("Cannot serve a new connection: \(error)")
                refuse()
                onClose?()
            }
        }
    }
}

extension Connection {
    /// The peer's address, for the log.
    var clientHost: String { socket.remoteAddress?.host ?? "?" }

    /// The peer's address and port.
    var clientAddress: String { socket.remoteAddress.map { "\($0.host):\($0.port)" } ?? "?" }
}
