// SPDX-License-Identifier: Apache-2.0

internal import Assembly
internal import BSON
internal import CQL
internal import CQLProtocol
internal import Client
internal import Model
internal import Node
internal import Synchronization
internal import TholosClient
internal import TholosDocuments

/// Runs a session's requests on a database in this process.
final class FolderBackend: SessionBackend, DocumentTransport {
    private struct State {
        /// Nil once it is closed, so that a session which is still referenced holds no files or memory.
        var embedded: EmbeddedDatabase?
        var log: (@Sendable (String) -> Void)?
        var keyspace: String?
        var requestCount: Int = 0
    }

    private let folder: String
    private let state: Mutex<State>
    /// Completed when it is closed and has no more requests.
    private let drained: Promise<Void> = Promise()

    init(_ embedded: EmbeddedDatabase, log: @escaping @Sendable (String) -> Void) {
        state = Mutex(State(embedded: embedded, log: log))
        folder = embedded.folder
    }

    var keyspace: String? { state.withLock { $0.keyspace } }
    var changeCount: Int { Int(truncatingIfNeeded: state.withLock { $0.embedded?.database.node.schemaEpoch ?? 0 }) }

    func query(_ text: String, _ parameters: QueryParameters, isIdempotent _: Bool?) async throws(ClientError) -> ResponseMessage {
        try await respond { cql, origin, done in cql.query(text, parameters, origin, done) }
    }

    func prepare(_ text: String, keyspace named: String?) async throws(ClientError) -> Client.PreparedStatement {
        let keyspace = named ?? keyspace
        let message = try await respond { cql, origin, done in cql.prepare(text, in: keyspace, origin, done) }
        guard case .result(.prepared(let result)) = message.response else {
            throw ClientError(.protocolViolation, "the database did not answer PREPARE with a statement")
        }
        return Client.PreparedStatement(text: text, keyspace: keyspace, result: result)
    }

    func execute(
        _ statement: Client.PreparedStatement,
        _ parameters: QueryParameters,
        isIdempotent _: Bool?
    ) async throws(ClientError) -> ResponseMessage {
        try await respond { cql, origin, done in cql.execute(statement.result.id, resultMetadataID: nil, parameters, origin, done) }
    }

    func executeBatch(
        _ statements: [BoundStatement],
        kind: BatchRequest.Kind,
        consistency: Consistency,
        serialConsistency: Consistency?,
        isIdempotent _: Bool
    ) async throws(ClientError) -> ResponseMessage {
        let entries = statements.map { BatchRequest.Entry(.prepared($0.statement.result.id), values: $0.values) }
        let batch = BatchRequest(kind: kind, entries: entries, consistency: consistency, serialConsistency: serialConsistency)
        return try await respond { cql, origin, done in cql.batch(batch, origin, done) }
    }

    private func respond(
        _ start: (QueryProcessor, StatementOrigin, @escaping QueryProcessor.Completion) -> Void
    ) async throws(ClientError) -> ResponseMessage {
        let outcome: StatementOutcome = try await perform { start($0.cql, StatementOrigin(keyspace: keyspace), $1) }
        let result = try outcome.result.mapError { ClientError($0) }.get()
        if case .setKeyspace(let keyspace) = result { state.withLock { $0.keyspace = keyspace } }
        return ResponseMessage(stream: 0, response: .result(result))
    }

    var reconnectWait: Duration { .zero }

    func nodes() -> [String] { [folder] }

    func send(_ request: CommandRequest, to _: String, wait _: Duration) async throws(TholosError) -> Document {
        try await TholosError.translating { () async throws(ClientError) in
            try await perform { database, done in Task { done(await database.run(request)) } }
        }
    }

    /// Starts a request and waits for its result. If the task is cancelled, the request goes on without it.
    private func perform<Output: Sendable>(
        _ start: (Database, @escaping @Sendable (Output) -> Void) -> Void
    ) async throws(ClientError) -> Output {
        guard !Task.isCancelled else { throw .cancelled }
        let database = try state.withLock { (state) throws(ClientError) in
            guard let embedded = state.embedded else { throw ClientError(.closed, TholosError.closed.description) }
            state.requestCount += 1
            return embedded.database
        }
        let output = Promise<Output>()
        start(database) { [self] result in
            output.complete(.success(result))
            state.withLock { state in
                state.requestCount -= 1
                if state.requestCount == 0, state.embedded == nil { drained.complete(.success(())) }
            }
        }
        do { return try await output.value() } catch { throw .cancelled }
    }

    /// Refuses further requests, and closes the folder after the last one. The session calls it for documents and again for CQL.
    func close() async {
        let (embedded, log) = state.withLock { state in
            if state.requestCount == 0 { drained.complete(.success(())) }
            return (state.embedded.take(), state.log.take())
        }
        guard let embedded else { return }
        try? await drained.value()
        // The commit log has all acknowledged writes, so the next start only takes longer.
        do { try await embedded.close() } catch { log?(error.description) }
    }
}
