// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Glibc

/// A TCP socket, which closes with its last reference at the latest. No child process inherits it.
///
/// Tests override `receive` and `send` to cut the stream at any byte.
package class Socket: @unchecked Sendable {  // Owner: one thread at a time, except for `shutDown`.
    /// The options of socket(7) and tcp(7) that are in use.
    package enum Option: Sendable {
        case reuseAddress
        case noDelay
        case keepAlive
        /// After how long a silence keepalive probes begin, and how often they are sent.
        case probeInterval(seconds: Int32)
        /// Shortens the silence before the first keepalive probe, and the time between probes. Shorter ones of the system stay.
        case probeLimits(idleSeconds: Int32, intervalSeconds: Int32)
        /// A peer that acknowledges nothing for this long is taken as lost.
        case userTimeout(seconds: Int32)
        /// It lasts only until the connection is idle for a moment.
        case delayedAcknowledgements
    }

    enum Input {
        case bytes(ByteView)
        /// No bytes are there now.
        case nothing
        case end
        case failure(errno: Int32)
    }

    /// -1 once it is closed.
    private(set) final var descriptor: Int32
    package private(set) final var remoteAddress: SocketAddress?

    init(descriptor: Int32, remoteAddress: SocketAddress? = nil) {
        self.descriptor = descriptor
        self.remoteAddress = remoteAddress
    }

    /// A new socket of an address's family. Only a listener may block.
    package convenience init(for address: SocketAddress, isBlocking: Bool = false) throws(NetworkError) {
        let type = SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue | (isBlocking ? 0 : SOCK_NONBLOCK.rawValue)
        let descriptor = socket(address.family, Int32(type), 0)
        guard descriptor >= 0 else { throw .system(errno) }
        self.init(descriptor: descriptor)
    }

    deinit { close() }

    package final var localAddress: SocketAddress? { .filled { getsockname(descriptor, $0, $1) } }

    /// These fail only on a connection that has ended, which its next read reports.
    package final func set(_ option: Option) {
        func set(_ name: Int32, to value: Int32, level: Int32 = Int32(IPPROTO_TCP)) {
            var value = value
            setsockopt(descriptor, level, name, &value, socklen_t(MemoryLayout<Int32>.size))
        }
        func lower(_ name: Int32, to limit: Int32) {
            var (value, length) = (limit, socklen_t(MemoryLayout<Int32>.size))
            getsockopt(descriptor, Int32(IPPROTO_TCP), name, &value, &length)
            set(name, to: min(value, limit))
        }
        switch option {
        case .reuseAddress: set(SO_REUSEADDR, to: 1, level: SOL_SOCKET)
        case .noDelay: set(TCP_NODELAY, to: 1)
        case .keepAlive: set(SO_KEEPALIVE, to: 1, level: SOL_SOCKET)
        case .probeInterval(let seconds):
            set(TCP_KEEPIDLE, to: seconds)
            set(TCP_KEEPINTVL, to: seconds)
        case .probeLimits(let idleSeconds, let intervalSeconds):
            lower(TCP_KEEPIDLE, to: idleSeconds)
            lower(TCP_KEEPINTVL, to: intervalSeconds)
        case .userTimeout(let seconds): set(TCP_USER_TIMEOUT, to: 1000 * seconds)
        case .delayedAcknowledgements: set(TCP_QUICKACK, to: 0)
        }
    }

    package final func bind(to address: SocketAddress) throws(NetworkError) { try address.pass { Glibc.bind(descriptor, $0, $1) } }

    package final func listen(backlog: Int32) throws(NetworkError) {
        guard Glibc.listen(descriptor, backlog) == 0 else { throw .system(errno) }
    }

    package final func accept() throws(NetworkError) -> Socket {
        var accepted: Int32 = -1
        var code: Int32 = 0
        let address = SocketAddress.filled { address, length in
            repeat {
                accepted = Glibc.accept(descriptor, address, length)
                code = errno
            } while accepted < 0 && code == EINTR
            return accepted
        }
        guard accepted >= 0 else { throw .system(code) }
        // Only a node accepts, and it starts no child process that could inherit the socket before this.
        _ = fcntl(accepted, F_SETFD, FD_CLOEXEC)
        return Socket(descriptor: accepted, remoteAddress: address)
    }

    /// Begins to connect. The socket becomes writable when that is over, and `takeError` tells the result.
    final func connect(to address: SocketAddress) throws(NetworkError) {
        remoteAddress = address
        try address.pass { Glibc.connect(descriptor, $0, $1) == 0 || errno == EINPROGRESS || errno == EINTR ? 0 : -1 }
    }

    final func takeError() -> NetworkError? {
        var code: Int32 = 0
        var length = socklen_t(MemoryLayout<Int32>.size)
        guard getsockopt(descriptor, SOL_SOCKET, SO_ERROR, &code, &length) == 0 else { return .system(errno) }
        return code == 0 ? nil : .system(code)
    }

    func receive(into room: UnsafeMutableRawBufferPointer) -> Input {
        let count = recv(descriptor, room.baseAddress, room.count, Int32(MSG_DONTWAIT))
        guard count >= 0 else { return errno == EAGAIN || errno == EINTR ? .nothing : .failure(errno: errno) }
        return count == 0 ? .end : .bytes(ByteView(UnsafeRawBufferPointer(rebasing: room[..<count])))
    }

    /// Returns how many bytes the system has taken. It raises no SIGPIPE, whose handler belongs to the host program.
    func send(_ bytes: ByteView) throws(NetworkError) -> Int {
        let count = Glibc.send(descriptor, bytes.base, bytes.count, Int32(MSG_DONTWAIT | MSG_NOSIGNAL))
        guard count >= 0 || errno == EAGAIN || errno == EINTR else { throw .system(errno) }
        return max(count, 0)
    }

    /// The bytes that the system has taken, and the peer has not acknowledged.
    var unacknowledgedCount: Int {
        var count: Int32 = 0
        return ioctl(descriptor, UInt(TIOCOUTQ), &count) == 0 ? Int(count) : 0
    }

    final func shutDownOutput() { shutdown(descriptor, Int32(SHUT_WR)) }

    /// Ends both directions, which wakes a thread that waits for the socket.
    package final func shutDown() { shutdown(descriptor, Int32(SHUT_RDWR)) }

    package final func close() { if descriptor >= 0 { Glibc.close(exchange(&descriptor, with: -1)) } }
}
