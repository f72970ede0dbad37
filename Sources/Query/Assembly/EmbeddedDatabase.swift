// SPDX-License-Identifier: Apache-2.0

package import CQL
package import CQLProtocol
package import Environment
internal import Node
internal import Storage

/// A database that a tool opens in its own process, with the threads that run it.
package final class EmbeddedDatabase: Sendable {
    package struct Failure: Error, CustomStringConvertible {
        let action: String
        package let reason: String
        package var description: String { "cannot \(action): \(reason)" }
    }

    package let folder: String
    package let database: Database
    private let shards: [ThreadExecutor]
    private let background: ThreadPoolExecutor?

    /// Opens the folder, creating it if it is missing, and finishes the logged batches that a crash interrupted.
    ///
    /// Without an `environment` it uses the system's, with background threads of its own. `memtableSpace` is for all shards
    /// together, and also scales the other buffers.
    ///
    /// - Throws: if another process has the folder open, or it is damaged.
    package init(
        folder: String,
        shardCount: Int = ProcessLimits.shardCount(),
        environment given: Environment? = nil,
        memtableSpace: Int? = nil
    ) async throws(Failure) {
        let featureLevelLimit = try Self.featureLevelLimit(for: folder)
        let environment = given ?? .system()
        let background = given == nil ? environment.background as? ThreadPoolExecutor : nil
        let shards = (0..<shardCount).map { ThreadExecutor(name: "shard \($0)") }
        var options = NodeOptions(dataDirectory: folder, shardCount: shardCount)
        options.isEmbedded = true
        options.featureLevelLimit = featureLevelLimit
        if let share = memtableSpace.map({ max($0 / shardCount, 4 << 20) }) {
            (options.store.memtableSpace, options.store.unflushedSpaceMax) = (share, 2 * share)
            (options.store.blockCacheSize, options.store.postingMemory) = (share, share / 4)
            (options.store.concurrentCompactions, options.store.compactionMemory) = (1, share / 8)
        }
        do {
            database = try Database(environment: environment, options: options, executors: shards)
        } catch {
            for shard in shards { shard.stop() }
            background?.stop()
            throw Failure(action: "open \(folder)", reason: "\(error)")
        }
        self.folder = folder
        self.shards = shards
        self.background = background
        await withCheckedContinuation { continuation in database.node.recoverOpenWrites { continuation.resume() } }
        let replayed = await withCheckedContinuation { continuation in
            database.batches.replayAll { continuation.resume(returning: $0) }
        }
        if case .failure(let error) = replayed {
            throw Failure(action: "replay the logged batches in \(folder)", reason: error.message)
        }
        database.documents.indexMaintenance.startTrimming(database.documents)
    }

    /// Reads the variable of the server's setting `feature_level`; nil if it is not set.
    private static func featureLevelLimit(for folder: String) throws(Failure) -> Int? {
        guard let text = ProcessVariables.value(of: "THOLOS_FEATURE_LEVEL") else { return nil }
        let limits = NodeOptions.featureLevelLimits
        if text == "auto" { return limits.upperBound }
        if let limit = Int(text), limits.contains(limit) { return limit }
        let expected = "a whole number from \(limits.lowerBound) to \(limits.upperBound), or auto"
        throw Failure(action: "open \(folder)", reason: "THOLOS_FEATURE_LEVEL: expected \(expected), got \(text.debugDescription)")
    }

    /// Whether the folder has been used for a database.
    package static func exists(in folder: String) -> Bool {
        let names = (try? POSIXFileSystem().list(folder)) ?? []
        return names.contains { ["lock", "metadata", "manifest"].contains($0) }
    }

    /// Runs one page of a statement.
    package func query(_ text: String, _ parameters: QueryParameters, keyspace: String? = nil) async -> StatementOutcome {
        await withCheckedContinuation { continuation in
            database.cql.query(text, parameters, StatementOrigin(keyspace: keyspace)) { continuation.resume(returning: $0) }
        }
    }

    /// Flushes the memtables, so that the next start has nothing to replay, and stops the threads.
    package func close() async throws(Failure) {
        let failure = await database.close()
        for shard in shards { shard.stop() }
        background?.stop()
        if let failure { throw Failure(action: "close \(folder) cleanly", reason: "\(failure)") }
    }
}
