// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import NIOCore
internal import Synchronization

/// A port that is kept for a server which starts later. Who connects until then is refused, and no other program gets the port.
package final class HeldPort: Sendable {
    /// -1 once it is released.
    private let socket: Atomic<Int32>

    /// - Parameters:
    ///   - port: 0 for any: then only the address is tried.
    ///   - name: what the server is for, in the error.
    /// - Throws: `TransportError` when the port can't be had.
    package init(host: String, port: Int, for name: String) throws(TransportError) {
        let descriptor: Int32
        do {
            descriptor = try Self.bind(to: SocketAddress.makeAddressResolvingHost(host, port: port))
        } catch {
            throw TransportError.cannotListen(for: name, on: "\(host):\(port)", error)
        }
        socket = Atomic(descriptor)
    }

    deinit { release() }

    /// Gives the port up, for the server that listens there from now on.
    package func release() {
        let descriptor = socket.exchange(-1, ordering: .relaxed)
        if descriptor >= 0 { close(descriptor) }
    }

    /// A socket at the address, on which nobody listens.
    private static func bind(to address: SocketAddress) throws -> Int32 {
        let descriptor = Glibc.socket(address.protocol.rawValue, Int32(SOCK_STREAM.rawValue), 0)
        guard descriptor >= 0 else { throw IOError(errnoCode: errno, reason: "socket") }
        func isBound() -> Bool { address.withSockAddr { Glibc.bind(descriptor, $0, socklen_t($1)) == 0 } }
        if isBound() { return descriptor }
        // Connections that have just ended keep the port for a minute, but not from who allows for it. Not at once: two nodes
        // that both do, and don't listen yet, would both have the port.
        var isAllowed: Int32 = 1
        setsockopt(descriptor, SOL_SOCKET, SO_REUSEADDR, &isAllowed, socklen_t(MemoryLayout<Int32>.size))
        if isBound() { return descriptor }
        let code = errno
        close(descriptor)
        throw IOError(errnoCode: code, reason: "bind")
    }
}
