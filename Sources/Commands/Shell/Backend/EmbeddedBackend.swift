// SPDX-License-Identifier: Apache-2.0

internal import Assembly
internal import CQL
package import CQLProtocol
package import Import
internal import Node
import ShellLanguage
package import ToolSupport

/// A database in this process, without a server: a node's engine over a data folder.
package final class EmbeddedBackend: MessageBackend {
    package var place: String { embedded.folder }
    package let protocolVersion: Int? = nil
    package var documents: (any DocumentEndpoint)? { LocalEndpoint(place: place, run: embedded.database.run) }
    private let embedded: EmbeddedDatabase
    private var processor: QueryProcessor { embedded.database.cql }

    /// Opens the folder, making it if there is none.
    ///
    /// - Throws: `ShellError` when another process has it open, or something in it is damaged.
    package init(folder: String) async throws(ShellError) {
        do {
            embedded = try await EmbeddedDatabase(folder: folder, shardCount: 1)
        } catch {
            throw ShellError(connection: "\(error)")
        }
        embedded.database.node.buildViews()
    }

    package func respond(to statement: String, options: StatementOptions) async -> ResponseMessage {
        let verb = InputLanguage.word(statement.utf8).uppercased()
        if verb == "SELECT" || verb == "EXPLAIN", let problem = await embedded.finishBuilds(for: statement) {
            return ResponseMessage(stream: 0, tracingID: nil, warnings: [], response: .error(CQLError(.invalid, problem)))
        }
        let parameters = options.parameters
        let trace = options.isTraced ? processor.trace(.query(statement, parameters), of: "", on: 0) : nil
        let outcome = await embedded.query(statement, parameters, keyspace: options.keyspace)
        if let trace { processor.keep(trace, outcome) }
        var warnings = outcome.warnings
        if verb == "CREATE", let problem = await embedded.finishBuilds(for: statement) { warnings.append(problem) }
        let response: Response =
            switch outcome.result {
            case .success(let result): .result(result)
            case .failure(let error): .error(error)
            }
        return ResponseMessage(stream: 0, tracingID: trace?.id, warnings: warnings, response: response)
    }

    package func importTarget() -> any ImportTarget { EmbeddedImportTarget(embedded) }

    package func close() async throws(ShellError) {
        do { try await embedded.close() } catch { throw ShellError(connection: "\(error)") }
    }
}
