// SPDX-License-Identifier: Apache-2.0

package import Assembly
internal import CQL
package import CQLProtocol
package import Client

/// The database that a tool works on: a folder opened in this process, or a node and its cluster.
package enum DatabaseConnection: Sendable {
    case embedded(EmbeddedDatabase)
    case cluster(ClusterClient)

    package typealias Execute = @Sendable (QueryParameters) async throws(ClientError) -> Void

    /// - Parameter action: what `--embedded` would do instead, for the advice if no node answers.
    package static func connect(_ settings: ClientSettings, toDo action: String) async throws(ClientError) -> ClusterClient {
        do {
            return try await ClusterClient.connect(settings)
        } catch {
            if error.isSecurityFailure { throw error }
            throw ClientError(
                .connection,
                "\(error)\nStart a node with `tholos serve`, or \(action) without one: --embedded FOLDER"
            )
        }
    }

    /// Runs one page of a statement.
    package func query(
        _ text: String,
        _ parameters: QueryParameters = QueryParameters(),
        isIdempotent: Bool? = nil
    ) async throws(ClientError) -> StatementResult {
        switch self {
        case .embedded(let database): return try await database.query(text, parameters).result.mapError(ClientError.init).get()
        case .cluster(let client):
            if case .result(let result) = try await client.query(text, parameters, isIdempotent: isIdempotent).response {
                return result
            }
            throw ClientError(.protocolViolation, "the node did not answer with a result")
        }
    }

    /// Returns a function that executes a write, which must be idempotent.
    package func prepare(_ text: String) async throws(ClientError) -> Execute {
        guard case .cluster(let client) = self else { return { (values) throws(ClientError) in _ = try await query(text, values) } }
        let statement = try await client.prepare(text)
        return { (values) throws(ClientError) in _ = try await client.execute(statement, values, isIdempotent: true) }
    }

    package func close() async throws(EmbeddedDatabase.Failure) {
        switch self {
        case .embedded(let database): try await database.close()
        case .cluster(let client): await client.close()
        }
    }
}
