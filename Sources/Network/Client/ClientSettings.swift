// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import CQLProtocol

/// Where a client connects, and how much it sends at once.
package struct ClientSettings: Sendable {
    /// How many connections to open.
    package enum Connections: Sendable {
        /// One to each shard of a server that tells of shards, else one.
        case perShard
        case count(Int)
    }

    /// The hosts to try, in order; the first that answers is used.
    package var hosts: [String]
    package var port: Int
    /// The newest version to use; a server that doesn't have it is asked for an older one.
    package var version = ProtocolVersion.newest
    /// LZ4 or none; Snappy with v4.
    package var codec = Codec.none
    package var connections = Connections.perShard
    /// How many requests may be unanswered on one connection; more wait. At most 16,384.
    package var requestLimit = 1024
    /// The most bytes of a response.
    package var frameLimit = 256 << 20
    /// How long connecting and the handshake may take, in nanoseconds.
    package var connectTimeout: UInt64 = 5_000_000_000
    /// How long a response may take, in nanoseconds.
    package var requestTimeout: UInt64 = 30_000_000_000
    /// The keyspace to start in.
    package var keyspace: String?
    package var security: ConnectionSecurity
    /// For a server that asks for them.
    package var credentials: Credentials? {
        get { security.credentials }
        set { security.credentials = newValue }
    }
    /// What the server is told in STARTUP.
    package var driverName = "Tholos Swift driver"
    /// Called on an event loop for each event that the client registered for.
    package var onEvent: (@Sendable (Event) -> Void)?
    /// Called on an event loop for each connection that ends, also when the client is closed.
    package var onDisconnect: (@Sendable () -> Void)?

    /// A user's name and password.
    package struct Credentials: Sendable {
        package var user: String
        package var password: String

        package init(user: String, password: String) {
            self.user = user
            self.password = password
        }
    }

    package init(hosts: [String] = ["127.0.0.1"], port: Int = 9042, security: ConnectionSecurity = ConnectionSecurity()) {
        self.security = security
        self.hosts = hosts
        self.port = port
    }
}

/// Why a request has no result.
package struct ClientError: Error, Sendable, CustomStringConvertible {
    package enum Kind: Sendable {
        /// The server refused; its code and what goes with it.
        case server(CQLError)
        /// There is no connection, or it broke while the request was in work: whether a write
        /// happened isn't known.
        case connection
        /// No answer came in time: whether a write happened isn't known.
        case timeout
        /// The server sent what the protocol forbids.
        case protocolViolation
        /// The client was closed.
        case closed
        /// The task that waited was cancelled: whether a write happened isn't known.
        case cancelled
    }

    package let kind: Kind
    /// What was wrong, in a sentence.
    package let message: String
    /// Whether the request never left, so that no server can have done it.
    package private(set) var isUnsent = false
    /// Whether a login or TLS failed, so that the same attempt would fail again.
    package private(set) var isSecurityFailure = false

    package init(_ kind: Kind, _ message: String) {
        self.kind = kind
        self.message = message
    }

    /// The server's refusal.
    package init(_ error: CQLError) {
        self.kind = .server(error)
        self.message = error.message
    }

    package static func security(_ message: String, kind: Kind = .connection) -> ClientError {
        var error = ClientError(kind, message).unsent
        error.isSecurityFailure = true
        return error
    }

    package static func loginFailed(_ credentials: ClientSettings.Credentials, at place: String, _ reason: String) -> ClientError {
        let message = "cannot log in to \(place) as \(credentials.user): \(reason)"
        return security(message, kind: .server(CQLError(.badCredentials, message)))
    }

    static let closed = ClientError(.closed, "the client was closed")
    package static let cancelled = ClientError(.cancelled, "the request was cancelled")

    /// The same for a request that never left.
    package var unsent: ClientError {
        var error = self
        error.isUnsent = true
        return error
    }

    /// The server's code; nil when it wasn't the server that refused.
    package var code: Int32? { serverError?.code }

    /// The server's refusal; nil when it wasn't the server that refused.
    package var serverError: CQLError? {
        if case .server(let error) = kind { return error }
        return nil
    }

    package var description: String { serverError?.description ?? message }
}
