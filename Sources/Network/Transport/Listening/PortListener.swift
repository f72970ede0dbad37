// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Glibc
internal import NIOCore
internal import NIOPosix
internal import Synchronization

/// Accepts the connections of one TCP port on a thread of its own.
///
/// NIO's server channel spins when descriptors run out, and closes for good after most other errors. This one logs any error
/// and retries with a back-off. It also lets its owner refuse a connection before the next one takes a descriptor.
final class PortListener: Sendable {
    private static let backlog: Int32 = 1024
    private static let retryNanoseconds: ClosedRange<UInt64> = 1_000_000...100_000_000

    let port: Int
    private let descriptor: Int32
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
    ) throws {
        let descriptor: Int32 = socket(address.protocol.rawValue, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
        guard descriptor >= 0 else { throw IOError(errnoCode: errno, reason: "socket") }
        var isOn: Int32 = 1
        setsockopt(descriptor, SOL_SOCKET, SO_REUSEADDR, &isOn, socklen_t(MemoryLayout<Int32>.size))
        guard address.withSockAddr({ bind(descriptor, $0, socklen_t($1)) }) == 0, listen(descriptor, Self.backlog) == 0 else {
            let code: Int32 = errno
            Glibc.close(descriptor)
            throw IOError(errnoCode: code, reason: "bind")
        }
        self.descriptor = descriptor
        self.name = name
        self.notices = notices
        port = Self.port { getsockname(descriptor, $0, $1) }.port
        thread = ThreadExecutor(name: "accept-\(port)")
        thread.execute { self.run(accept) }
    }

    /// Closes the port.
    ///
    /// No connection is handed out after this returns.
    func close() async {
        guard !isClosed.exchange(true, ordering: .sequentiallyConsistent) else { return }
        // Wakes the thread from accept.
        shutdown(descriptor, Int32(SHUT_RDWR))
        await withCheckedContinuation { continuation in thread.execute { continuation.resume() } }
        thread.stop()
        Glibc.close(descriptor)
    }

    private func run(_ accept: @escaping @Sendable (AcceptedSocket) -> Void, delay: UInt64 = 0) {
        var delay: UInt64 = delay
        while !isClosed.load(ordering: .sequentiallyConsistent) {
            var code: Int32 = 0
            let (socket, remotePort): (Int32, Int) = Self.port {
                let socket: Int32 = Glibc.accept(descriptor, $0, $1)
                code = errno
                return socket
            }
            if socket >= 0 {
                delay = 0
                accept(AcceptedSocket(descriptor: socket, remotePort: remotePort))
            } else if code != EINTR, !isClosed.load(ordering: .sequentiallyConsistent) {
                notices.tell("Cannot accept a connection for \(name) on port \(port): \(String(cString: strerror(code))); retrying")
                // The socket has stopped listening, as after `ss --kill`.
                if code == EINVAL { listen(descriptor, Self.backlog) }
                let next: UInt64 = min(max(2 * delay, Self.retryNanoseconds.lowerBound), Self.retryNanoseconds.upperBound)
                return thread.schedule(after: next) { self.run(accept, delay: next) }
            }
        }
    }

    /// Runs a system call that fills in an address, and returns its result and that address's port.
    private static func port(
        _ call: (UnsafeMutablePointer<sockaddr>?, UnsafeMutablePointer<socklen_t>) -> Int32
    ) -> (result: Int32, port: Int) {
        let size: Int = MemoryLayout<sockaddr_storage>.size
        return withUnsafeTemporaryAllocation(byteCount: size, alignment: 8) { address in
            address.initializeMemory(as: UInt8.self, repeating: 0)
            var length: socklen_t = socklen_t(size)
            let result: Int32 = call(address.bindMemory(to: sockaddr.self).baseAddress, &length)
            // IPv4 and IPv6 have the port at the same offset, in network byte order.
            return (result, Int(address[2]) << 8 | Int(address[3]))
        }
    }
}

/// An accepted connection, which must be either refused or served.
struct AcceptedSocket {
    let descriptor: Int32
    let remotePort: Int

    func refuse() { close(descriptor) }

    /// Makes the socket a channel on `loop`.
    ///
    /// The connection is closed if `initialize` throws.
    @discardableResult
    func serve(on loop: any EventLoop, initialize: @escaping @Sendable (any Channel) throws -> Void) -> EventLoopFuture<any Channel>
    {
        ClientBootstrap(group: loop)
            .channelOption(.tcpOption(.tcp_nodelay), value: 1)
            // Without it, a peer that vanishes would keep its descriptor for ever.
            .channelOption(.socketOption(.so_keepalive), value: 1)
            .channelInitializer { channel in channel.eventLoop.makeCompletedFuture { try initialize(channel) } }
            .withConnectedSocket(descriptor)
    }
}
