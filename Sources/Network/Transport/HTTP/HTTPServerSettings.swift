// SPDX-License-Identifier: Apache-2.0

/// The address and the limits of an HTTP server.
package struct HTTPServerSettings: Sendable {
    package var host: String = "127.0.0.1"
    package var port: Int = 7780
    /// The largest body of a request, in bytes.
    package var bodyLimit: Int = 64 << 10
    /// At the limit, a new connection replaces the one that has been idle longest.
    package var connectionLimit: Int = 64
    /// Seconds after which a connection without traffic or a running command is closed.
    package var idleSeconds: Int64 = 60
    /// Nil for plain connections only.
    package var tls: ServerTLS?
    /// The paths that are served without TLS even if it is required.
    package var plainPaths: Set<String> = []
    /// Writes a line to the log.
    package var notice: @Sendable (String) -> Void = { _ in }

    package init() {}
}
