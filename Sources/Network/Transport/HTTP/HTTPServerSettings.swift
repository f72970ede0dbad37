// SPDX-License-Identifier: Apache-2.0

/// The address and the limits of an HTTP server.
package struct HTTPServerSettings: Sendable {
    package var host: String = "127.0.0.1"
    package var port: Int = 7780
    /// The largest body of a request for a path, in bytes.
    package var bodyLimit: @Sendable (_ path: String) -> Int = { _ in 64 << 10 }
    /// The bytes that the large bodies of all requests may take together. Further ones wait.
    package var bodySpace: Int = .max
    /// At the limit, a new connection replaces the one that loses least by it.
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
