// SPDX-License-Identifier: Apache-2.0

internal import Reactor
internal import Synchronization

/// A port that is kept for a server which starts later. Who connects until then is refused, and no other program gets the port.
package final class HeldPort: Sendable {
    /// Nil once it is released.
    private let socket: Mutex<Socket?>

    /// - Parameters:
    ///   - port: 0 for any: then only the address is tried.
    ///   - name: what the server is for, in the error.
    /// - Throws: `TransportError` when the port can't be had.
    package init(host: String, port: Int, for name: String) throws(TransportError) {
        do {
            socket = Mutex(try Self.bind(to: SocketAddress.resolve(host, port: port)[0]))
        } catch {
            throw TransportError.cannotListen(for: name, on: "\(host):\(port)", error)
        }
    }

    /// Gives the port up, for the server that listens there from now on.
    package func release() { socket.withLock { $0.take() }?.close() }

    /// A socket at the address, on which nobody listens.
    private static func bind(to address: SocketAddress) throws(NetworkError) -> Socket {
        let socket = try Socket(for: address)
        if (try? socket.bind(to: address)) != nil { return socket }
        // Connections that have just ended keep the port for a minute, but not from who allows for it. Not at once: two nodes
        // that both do, and don't listen yet, would both have the port.
        socket.set(.reuseAddress)
        try socket.bind(to: address)
        return socket
    }
}
