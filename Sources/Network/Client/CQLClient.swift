// SPDX-License-Identifier: Apache-2.0

internal import Bytes
package import CQLProtocol
package import Model
internal import Reactor
internal import Synchronization

/// A client of one CQL server: a few connections, many requests at once.
///
/// Requests may be made from any thread. Those of prepared statements go to the shard that owns
/// their partition, where the server tells of shards.
package final class CQLClient: Sendable {
    private struct State {
        /// By shard, when the server tells of shards.
        var connections: [ClientConnection]
        var keyspace: String?
        var next = 0
        /// Why there are no connections any more.
        var end: ClientError?
        var isReconnecting = false
    }

    private let settings: ClientSettings
    private let group: LoopGroup
    /// Whether the event loops are this client's alone and end with it.
    private let ownsGroup: Bool
    /// The host that answered.
    package let host: String
    var port: Int { settings.port }
    /// The protocol version in use.
    package let version: ProtocolVersion
    /// This machine's address, as the host sees it.
    let localHost: String
    /// The host's IP address.
    let remoteHost: String?
    /// Whether the server asked for a login.
    package let isLoggedIn: Bool
    private let shards: ShardMap?
    private let state: Mutex<State>

    private init(
        settings: ClientSettings,
        group: LoopGroup,
        ownsGroup: Bool,
        host: String,
        opened: Opened
    ) {
        self.settings = settings
        self.group = group
        self.ownsGroup = ownsGroup
        self.host = host
        self.version = opened.version
        self.shards = opened.shards
        self.localHost = opened.localHost
        self.remoteHost = opened.remoteHost
        self.isLoggedIn = opened.isLoggedIn
        self.state = Mutex(State(connections: opened.connections, keyspace: settings.keyspace))
    }

    /// Connects to the first host that answers.
    ///
    /// - Parameter threads: how many event loops serve the connections.
    package static func connect(
        _ settings: ClientSettings,
        threads: Int = 1
    ) async throws(ClientError) -> CQLClient {
        let group = try LoopGroup.forClient(threads: threads)
        do throws(ClientError) {
            return try await connect(settings, on: group, ownsGroup: true)
        } catch {
            await group.shutdown()
            throw error
        }
    }

    /// Connects to the first host that answers, on event loops that others may use, too.
    static func connect(
        _ settings: ClientSettings,
        on group: LoopGroup,
        ownsGroup: Bool = false
    ) async throws(ClientError) -> CQLClient {
        var failure = ClientError(.connection, "no host to connect to")
        for host in settings.hosts {
            do throws(ClientError) {
                let opened = try await open(host, settings, settings.version, group)
                let client = CQLClient(
                    settings: settings,
                    group: group,
                    ownsGroup: ownsGroup,
                    host: host,
                    opened: opened
                )
                do throws(ClientError) {
                    if let keyspace = settings.keyspace { try await client.use(keyspace) }
                } catch {
                    for connection in opened.connections { connection.close() }
                    throw error
                }
                return client
            } catch {
                // All nodes have the same accounts.
                if case .badCredentials? = error.serverError?.kind { throw error }
                if !failure.isSecurityFailure { failure = error }
            }
        }
        throw failure
    }

    /// Ends all connections; requests in work fail.
    package func close() async { await close(because: .closed) }

    /// Ends all connections for some other reason than that nobody needs them.
    func close(because error: ClientError) async {
        let connections = state.withLock { state in
            state.end = error
            return state.connections
        }
        for connection in connections { connection.close(because: error) }
        if ownsGroup { await group.shutdown() }
    }

    /// Ends the connections when what is in work is answered, after `gracePeriod` nanoseconds at the latest. Other requests
    /// are refused from now on.
    func retire(because error: ClientError, gracePeriod: UInt64) {
        let connections = state.withLock { state in
            state.end = error
            return state.connections
        }
        for connection in connections { connection.retire(because: error, gracePeriod: gracePeriod) }
    }

    /// How many connections are open.
    package var connectionCount: Int {
        state.withLock { $0.connections }.count { $0.isOpen }
    }

    /// Whether none of the connections has ended.
    var isWhole: Bool { state.withLock { $0.connections }.allSatisfy { $0.isOpen } }

    // MARK: Requests

    /// Executes a statement's text and returns its response, never an ERROR.
    package nonisolated(nonsending) func query(
        _ text: String,
        _ parameters: QueryParameters = QueryParameters(),
        isTraced: Bool = false
    ) async throws(ClientError) -> ResponseMessage {
        let connection = try await connection(nil)
        let message = try await connection.send(.query(text, parameters), isTraced: isTraced)
        if case .result(.setKeyspace(let keyspace)) = message.response {
            await follow(keyspace, except: connection)
        }
        return message
    }

    /// Prepares a statement.
    ///
    /// - Parameter keyspace: of unqualified names (v5); nil for the one that the client is in now.
    package func prepare(
        _ text: String,
        keyspace: String? = nil
    ) async throws(ClientError) -> PreparedStatement {
        // Named, so that it is the same one when the statement has to be prepared again after a USE.
        let keyspace = keyspace ?? (version == .v5 ? self.keyspace : nil)
        let result = try await prepared(text, keyspace)
        return PreparedStatement(text: text, keyspace: keyspace, result: result)
    }

    /// Executes a prepared statement and returns its response, never an ERROR. Rows have their
    /// columns, though the server doesn't send them each time.
    package nonisolated(nonsending) func execute(
        _ statement: PreparedStatement,
        _ parameters: QueryParameters,
        isTraced: Bool = false
    ) async throws(ClientError) -> ResponseMessage {
        try await preparing(statement) { result throws(ClientError) in
            let connection = try await connection(PreparedStatement.token(result.bind, parameters.values))
            let message = try await connection.send(request(result, parameters), isTraced: isTraced)
            return Self.complete(message, statement, result)
        }
    }

    /// Sends a request of a prepared statement, and once more after preparing it if the server doesn't know it.
    private nonisolated(nonsending) func preparing(
        _ statement: PreparedStatement,
        _ send: nonisolated(nonsending) (PreparedResult) async throws(ClientError) -> ResponseMessage
    ) async throws(ClientError) -> ResponseMessage {
        do throws(ClientError) {
            return try await send(statement.result)
        } catch {
            guard case .unprepared? = error.serverError?.kind else { throw error }
            try await renew(statement)
            return try await send(statement.result)
        }
    }

    /// Prepares a statement again that the server doesn't know any more.
    private func renew(_ statement: PreparedStatement) async throws(ClientError) {
        try statement.replace(await prepared(statement.text, statement.keyspace))
    }

    /// Executes a batch of prepared statements. It goes to the shard of the first one's partition.
    package func executeBatch(
        _ statements: [BoundStatement],
        kind: BatchRequest.Kind = .logged,
        consistency: Consistency = .localOne,
        serialConsistency: Consistency? = nil
    ) async throws(ClientError) -> ResponseMessage {
        let token = statements.first.flatMap { PreparedStatement.token($0.statement.result.bind, $0.values) }
        var renewals = 0
        while true {
            let entries = statements.map { BatchRequest.Entry(.prepared($0.statement.result.id), values: $0.values) }
            do throws(ClientError) {
                let batch = BatchRequest(kind: kind, entries: entries, consistency: consistency, serialConsistency: serialConsistency)
                return try await connection(token).send(.batch(batch))
            } catch {
                // The server names the first that it doesn't know.
                guard case .unprepared(let id)? = error.serverError?.kind, renewals < statements.count,
                    let unknown = statements.first(where: { $0.statement.result.id == id })
                else { throw error }
                renewals += 1
                try await renew(unknown.statement)
            }
        }
    }

    /// Executes an unlogged batch of one prepared statement with many rows of values. It goes to the shard of its first
    /// row.
    package nonisolated(nonsending) func executeBatch(
        of statement: PreparedStatement,
        rows: [BoundValues],
        consistency: Consistency = .localOne
    ) async throws(ClientError) -> ResponseMessage {
        let token = rows.first.flatMap { PreparedStatement.token(statement.result.bind, $0) }
        return try await preparing(statement) { result throws(ClientError) in
            let batch = BatchRequest(
                kind: .unlogged,
                entries: rows.map { BatchRequest.Entry(.prepared(result.id), values: $0) },
                consistency: consistency
            )
            return try await connection(token).send(.batch(batch))
        }
    }

    /// How many shards the server has, as far as it tells and the connections can tell them apart.
    var shardCount: Int { shards?.count ?? 1 }

    /// Which shard owns a token; nil when it can't be told.
    func shard(of token: Token) -> Int? { shards?.shard(of: token) }

    /// Asks for events, which go to the settings' `onEvent`.
    package func register(_ events: [EventType]) async throws(ClientError) {
        _ = try await connection(nil).send(.register(events))
    }

    // MARK: Parts

    private func request(
        _ prepared: PreparedResult,
        _ parameters: QueryParameters
    ) -> Request {
        var parameters = parameters
        // A server that speaks v4 can't tell that the columns have changed since.
        parameters.skipMetadata = version == .v5 && prepared.result.columnCount > 0
        return .execute(
            prepared.id,
            resultMetadataID: prepared.resultMetadataID,
            parameters
        )
    }

    /// Gives rows the columns that the server left out, and takes the ones that changed.
    private static func complete(
        _ message: ResponseMessage,
        _ statement: PreparedStatement,
        _ prepared: PreparedResult
    ) -> ResponseMessage {
        guard case .result(.rows(var rows)) = message.response else { return message }
        var message = message
        if rows.metadata.newMetadataID != nil {
            statement.update(rows.metadata)
        } else if rows.metadata.omitsColumns,
            rows.metadata.columnCount == prepared.result.columnCount
        {
            rows.metadata.columns = prepared.result.columns
        }
        message.response = .result(.rows(rows))
        return message
    }

    private func prepared(
        _ text: String,
        _ keyspace: String?
    ) async throws(ClientError) -> PreparedResult {
        let message = try await connection(nil).send(.prepare(text, keyspace: keyspace))
        guard case .result(.prepared(let result)) = message.response else {
            throw ClientError(.protocolViolation, "the server did not answer PREPARE with a statement")
        }
        return result
    }

    private static func useStatement(_ keyspace: String) -> String {
        "USE \"" + keyspace.replacing("\"", with: "\"\"") + "\""
    }

    /// The keyspace of unqualified names; nil for none.
    package var keyspace: String? { state.withLock { $0.keyspace } }

    /// Puts all connections into a keyspace.
    package func use(_ keyspace: String) async throws(ClientError) {
        _ = try await query(Self.useStatement(keyspace))
    }

    /// Puts the other connections into the keyspace that one is in.
    private func follow(
        _ keyspace: String,
        except first: ClientConnection
    ) async {
        let connections = state.withLock { state in
            state.keyspace = keyspace
            return state.connections
        }
        for connection in connections where connection !== first {
            do throws(ClientError) {
                _ = try await connection.send(.query(Self.useStatement(keyspace), QueryParameters()))
            } catch {
                // Better none than one that writes to the former keyspace's tables.
                let reason = ClientError(.connection, "USE failed: \(error.message)")
                connection.retire(because: reason, gracePeriod: settings.requestTimeout)
            }
        }
    }

    // MARK: Connections

    /// A connection for a request, to the shard of `token` if there is one.
    private nonisolated(nonsending) func connection(
        _ token: Token?
    ) async throws(ClientError) -> ClientConnection {
        if let connection = openConnection(token) { return connection }
        return try await reconnect()
    }

    private func openConnection(_ token: Token?) -> ClientConnection? {
        state.withLock { state -> ClientConnection? in
            if state.end != nil || state.connections.isEmpty { return nil }
            if let token, let shards, shards.count == state.connections.count {
                let owner = state.connections[shards.shard(of: token)]
                if owner.isOpen { return owner }
            }
            for _ in state.connections.indices {
                state.next = (state.next + 1) % state.connections.count
                let candidate = state.connections[state.next]
                if candidate.isOpen { return candidate }
            }
            return nil
        }
    }

    /// Opens the connections anew after all were lost. One caller does it; others are refused
    /// meanwhile.
    private func reconnect() async throws(ClientError) -> ClientConnection {
        let refusal = state.withLock { state -> ClientError? in
            if let end = state.end { return end }
            if state.isReconnecting {
                return ClientError(.connection, "reconnecting to \(host); try again")
            }
            state.isReconnecting = true
            return nil
        }
        if let refusal { throw refusal.unsent }
        defer { state.withLock { $0.isReconnecting = false } }
        let opened: Opened
        do throws(ClientError) {
            opened = try await Self.open(host, settings, version, group)
        } catch {
            throw error.unsent
        }
        do throws(ClientError) {
            try await install(opened.connections)
        } catch {
            for connection in opened.connections { connection.close() }
            throw error.unsent
        }
        return opened.connections[0]
    }

    /// Takes new connections into use, once they are in the keyspace in which the former ones were: before that others
    /// would send statements over them that mean its tables.
    private func install(_ connections: [ClientConnection]) async throws(ClientError) {
        var present: String?
        while true {
            let (wanted, end) = state.withLock { state in
                if state.end == nil, state.keyspace == present { state.connections = connections }
                return (state.keyspace, state.end)
            }
            if let end { throw end }
            guard let wanted, wanted != present else { return }
            do throws(ClientError) {
                for connection in connections {
                    _ = try await connection.send(.query(Self.useStatement(wanted), QueryParameters()))
                }
            } catch {
                // It was dropped: who asks next is connected without it.
                if case .invalid? = error.serverError?.kind { state.withLock { $0.keyspace = nil } }
                throw error
            }
            present = wanted
        }
    }
}
