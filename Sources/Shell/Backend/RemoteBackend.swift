// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Client
internal import Import
import ShellLanguage
import Synchronization
internal import ToolSupport

/// A node that is reached over the native protocol.
final class RemoteBackend: MessageBackend {
    /// What changes with a login.
    private struct Connections {
        let settings: ClientSettings
        var client: CQLClient
        let documents: DocumentClient

        /// - Parameter timeout: in seconds.
        init(_ settings: ClientSettings, documentPort: Int, timeout: Int) async throws(ClientError) {
            self.settings = settings
            client = try await CQLClient.connect(settings)
            var security = settings.security
            // The document port would refuse a login that the node doesn't need.
            if !client.isLoggedIn { security.credentials = nil }
            documents = DocumentClient(host: settings.hosts[0], port: documentPort, timeoutSeconds: timeout, security: security)
        }

        func close() async {
            await client.close()
            await documents.close()
        }
    }

    private let connections: Mutex<Connections>
    private let documentPort: Int
    private let timeout: Int
    let place: String

    /// Connects to a node.
    ///
    /// - Parameter timeout: how many seconds it may take for a statement.
    /// - Throws: `ShellError` that says where it tried and why it failed.
    init(host: String, port: Int, documentPort: Int, timeout: Int, security: ConnectionSecurity) async throws(ShellError) {
        place = ConnectionSecurity.place(host, port)
        self.documentPort = documentPort
        self.timeout = timeout
        var settings = ClientSettings(hosts: [host], port: port, security: security)
        // One statement at a time needs one connection.
        settings.connections = .count(1)
        settings.requestTimeout = UInt64(timeout) * 1_000_000_000
        settings.driverName = "tholos shell"
        let first: Connections
        do throws(ClientError) {
            first = try await Connections(settings, documentPort: documentPort, timeout: timeout)
        } catch {
            let isRefused = error.message.contains("Connection refused")
            let isOtherProtocol: Bool = port == documentPort || error.message.contains("sent no CQL response")
            let hint: String = "\n--port is the node's CQL port; give its port for MongoDB's protocol with --document-port"
            throw ShellError(
                connection: isRefused
                    ? "cannot connect to \(place): nothing listens there\nStart a node with `tholos "
                        + "serve`, or open a database without one: tholos shell --embedded FOLDER"
                    : error.message + (isOtherProtocol ? hint : "")
            )
        }
        connections = Mutex(first)
    }

    private var client: CQLClient { connections.withLock { $0.client } }
    private var settings: ClientSettings { connections.withLock { $0.settings } }
    var documents: (any DocumentEndpoint)? { connections.withLock { $0.documents } }

    func logIn(user: String, password: String) async throws(ShellError) {
        var settings = settings
        settings.credentials = ClientSettings.Credentials(user: user, password: password)
        let fresh: Connections
        do {
            fresh = try await Connections(settings, documentPort: documentPort, timeout: timeout)
        } catch {
            throw ShellError(error, place: place)
        }
        guard fresh.client.isLoggedIn else {
            await fresh.close()
            throw .usage("\(place) needs no login: its setting authenticator is off")
        }
        let former = connections.withLock { $0 }
        connections.withLock { $0 = fresh }
        await former.close()
    }

    var protocolVersion: Int? { Int(client.version.rawValue) }

    func respond(to statement: String, options: StatementOptions) async throws(ShellError) -> ResponseMessage {
        do throws(ClientError) {
            try await follow(options.keyspace)
            // The client follows USE with all of its connections.
            return try await client.query(statement, options.parameters, isTraced: options.isTraced)
        } catch {
            throw ShellError(error, place: place)
        }
    }

    func importTarget() async throws(ImportError) -> any ImportTarget {
        try await RemoteImportTarget(host: settings.hosts[0], port: settings.port, security: settings.security)
    }

    /// Follows a `use` of a database that had no keyspace at that time.
    private func follow(_ keyspace: String?) async throws(ClientError) {
        guard let keyspace, keyspace != client.keyspace else { return }
        do {
            try await client.use(keyspace)
        } catch {
            guard case .server = error.kind else { throw error }
            guard client.keyspace != nil else { return }
            // Statements must not reach the former keyspace's tables, and only a new connection is in none.
            let (former, fresh) = (client, try await CQLClient.connect(settings))
            connections.withLock { $0.client = fresh }
            await former.close()
        }
    }

    func close() async { await connections.withLock { $0 }.close() }
}

extension ShellError {
    init(_ error: ClientError, place: String) {
        switch error.kind {
        case .server(let refusal): self.init(code: refusal.code, message: refusal.message)
        case .timeout: self.init(timeout: "\(error.message); raise --request-timeout to wait longer")
        case .cancelled:
            self.init(interrupted: "stopped waiting for \(place); the statement may still be applied")
        case .connection, .closed, .protocolViolation:
            self.init(connection: error.isSecurityFailure ? error.message : "\(place): \(error.message)")
        }
    }
}
