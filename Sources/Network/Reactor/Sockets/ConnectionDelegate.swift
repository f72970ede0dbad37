// SPDX-License-Identifier: Apache-2.0

package import Bytes

/// The protocol that runs on a `Connection`. All calls come on the connection's loop.
package protocol ConnectionDelegate: AnyObject {
    /// The socket has connected, or the TLS handshake is complete and the peer verified.
    func connectionDidOpen(_ connection: Connection)

    /// The bytes are valid only during the call.
    func connection(_ connection: Connection, didReceive bytes: ByteView)

    /// The peer sends nothing more, but may still read. By default this closes the connection.
    func connectionDidEndInput(_ connection: Connection)

    /// `isWritable` is true again.
    func connectionBecameWritable(_ connection: Connection)

    /// It is time to write what was gathered since `flushLater`.
    func connectionShouldFlush(_ connection: Connection)

    /// The last call, which comes exactly once. `error` is nil after an orderly end, or if this side has closed.
    func connection(_ connection: Connection, didCloseWith error: NetworkError?)
}

extension ConnectionDelegate {
    package func connectionDidOpen(_ connection: Connection) {}
    package func connectionDidEndInput(_ connection: Connection) { connection.close() }
    package func connectionBecameWritable(_ connection: Connection) {}
    package func connectionShouldFlush(_ connection: Connection) {}
}
