// SPDX-License-Identifier: Apache-2.0

package import Assembly
internal import Bytes
internal import CQL
package import CQLProtocol
package import Client
internal import Environment
import Glibc
internal import Synchronization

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
            let message = try await client.query(text, parameters, isIdempotent: isIdempotent)
            Self.warnOfHiddenVerifiers(among: message.warnings)
            if case .result(let result) = message.response { return result }
            throw ClientError(.protocolViolation, "the node did not answer with a result")
        }
    }

    private static let hasWarnedOfVerifiers: Atomic<Bool> = Atomic(false)

    /// Most warnings concern a statement's cost, and the tools drop them. This one says that the result lacks values.
    private static func warnOfHiddenVerifiers(among warnings: [String]) {
        guard let warning = warnings.first(where: { $0.hasPrefix("salted_hash") }),
            !hasWarnedOfVerifiers.exchange(true, ordering: .relaxed)
        else { return }
        let line = "Warning: \(TerminalText.escaped(warning, keepingLayout: false))\n"
        _ = StandardOutput.write(Array(line.utf8), to: STDERR_FILENO, ignoresClosedPipe: true)
    }

    /// Reads a page, and retries after a passing failure, such as a replica that has died and is not yet known to be down.
    package func page(_ text: String, _ parameters: QueryParameters) async throws(ClientError) -> RowsResult {
        var attempt = 1
        while true {
            do throws(ClientError) {
                if case .rows(let rows) = try await query(text, parameters, isIdempotent: true) { return rows }
                throw ClientError(.protocolViolation, "the statement returned no result set")
            } catch {
                guard Self.isTransient(error), attempt < 5, !Task.isCancelled, !Interruption.bySignal.isRequested else {
                    throw error
                }
            }
            // tidy: sleep: a command-line tool, outside of the simulator
            try? await Task.sleep(for: .milliseconds(500 * attempt))
            attempt += 1
        }
    }

    private static func isTransient(_ error: ClientError) -> Bool {
        switch (error.kind, error.serverError?.kind) {
        case (.timeout, _), (.connection, _), (_, .readTimeout), (_, .overloaded): true
        default: false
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
