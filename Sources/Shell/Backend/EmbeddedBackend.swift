// SPDX-License-Identifier: Apache-2.0

internal import Assembly
internal import CQL
internal import CQLProtocol
package import Client
internal import Environment
internal import Node
internal import Storage

/// A database in this process, without a server: a node's engine over a data folder.
package final class EmbeddedBackend: ShellBackend {
    package let place: String
    package let protocolVersion: Int? = nil
    package var documents: (any DocumentEndpoint)? { LocalEndpoint(place: place, run: database.run) }
    private let database: Database
    private var processor: QueryProcessor { database.cql }
    private let shards: [ThreadExecutor]
    private let background: ThreadPoolExecutor

    /// Opens the folder, making it if there is none.
    ///
    /// - Throws: `ShellError` when another process has it open, or something in it is damaged.
    package init(folder: String) async throws(ShellError) {
        place = folder
        let background = ThreadPoolExecutor(threads: 2)
        let shards = [ThreadExecutor(name: "shard 0")]
        let environment = Environment(
            fileSystem: POSIXFileSystem(),
            clock: SystemClock(),
            random: SystemRandom(),
            background: background
        )
        var options = NodeOptions(dataDirectory: folder, shardCount: shards.count)
        options.isEmbedded = true
        do {
            database = try Database(environment: environment, options: options, executors: shards)
        } catch {
            for shard in shards { shard.stop() }
            background.stop()
            throw ShellError(connection: "cannot open \(folder): \(error)")
        }
        self.shards = shards
        self.background = background
        // Logged batches that a crash cut short are finished first, as a server does.
        let replayed = await withCheckedContinuation { continuation in
            database.batches.replayAll { continuation.resume(returning: $0) }
        }
        if case .failure(let error) = replayed {
            throw ShellError(connection: "cannot finish the batches in \(folder): \(error.message)")
        }
        database.node.buildViews()
    }

    package func execute(
        _ statement: String,
        options: StatementOptions
    ) async throws(ShellError) -> ShellResult {
        let origin = StatementOrigin(keyspace: options.keyspace)
        let parameters = options.parameters
        let trace = options.isTraced ? processor.trace(.query(statement, parameters), of: "", on: 0) : nil
        let outcome: StatementOutcome = await withCheckedContinuation { continuation in
            processor.query(statement, parameters, origin) { outcome in
                continuation.resume(returning: outcome)
            }
        }
        if let trace { processor.keep(trace, outcome) }
        let response: Response =
            switch outcome.result {
            case .success(let result): .result(result)
            case .failure(let error): .error(error)
            }
        return try ShellResult(
            ResponseMessage(stream: 0, tracingID: trace?.id, warnings: outcome.warnings, response: response)
        )
    }

    /// Flushes what is in memory, so that the next start has nothing to replay.
    package func close() async throws(ShellError) {
        let failure = await database.close()
        for shard in shards { shard.stop() }
        background.stop()
        if let failure {
            throw ShellError(connection: "cannot put \(place) in order at the end: \(failure)")
        }
    }
}
