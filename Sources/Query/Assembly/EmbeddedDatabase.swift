// SPDX-License-Identifier: Apache-2.0

package import CQL
package import CQLProtocol
internal import Documents
package import Environment
internal import Model
internal import Node
internal import Storage

/// A database that a tool or an application opens in its own process, with the threads that run it.
package final class EmbeddedDatabase: Sendable {
    package struct Failure: Error, CustomStringConvertible {
        let action: String
        package let reason: String
        /// Whether the folder is open elsewhere.
        package var isInUse: Bool = false
        /// Only the tools show this for a folder in use, and they can reach its data without stopping the node.
        package var description: String {
            let advice: String = isInUse ? ". If a node serves it, pass --host instead of --embedded" : ""
            return "cannot \(action): \(reason)\(advice)"
        }
    }

    package let folder: String
    package let database: Database
    private let shards: [ThreadExecutor]
    private let pools: [ThreadPoolExecutor]

    /// Opens the folder for a tool, creating it if it is missing, and finishes the logged batches that a crash interrupted.
    ///
    /// Without an `environment` it uses the system's, with background threads of its own. `memtableSpace` is for all shards
    /// together, and also scales the other buffers. A tool has no log, so warnings go to the standard error.
    ///
    /// - Throws: if another process has the folder open, or it is damaged.
    package convenience init(
        folder: String,
        shardCount: Int = ProcessLimits.shardCount(),
        environment given: Environment? = nil,
        memtableSpace: Int? = nil
    ) async throws(Failure) {
        var options = try Self.options(folder: folder, shardCount: shardCount)
        let environment = given ?? .system()
        let background = given == nil ? environment.background as? ThreadPoolExecutor : nil
        if let share = memtableSpace.map({ max($0 / shardCount, 4 << 20) }) {
            (options.store.memtableSpace, options.store.unflushedSpaceMax) = (share, 2 * share)
            (options.store.blockCacheSize, options.store.postingMemory) = (share, share / 4)
            (options.store.concurrentCompactions, options.store.compactionMemory) = (1, share / 8)
        }
        try self.init(environment, pools: background.map { [$0] } ?? [], options, Database.Settings())
        _ = StandardOutput.write(database.warnings.flatMap { "Warning: \($0)\n".utf8 }, to: 2)
        try await recover()
        database.documents.indexMaintenance.startTrimming(database.documents)
    }

    /// Opens the folder for an application: within `memory` bytes, and with the periodic jobs of a server.
    package convenience init(folder: String, memory: Int, notice: @escaping @Sendable (String) -> Void) async throws(Failure) {
        // Unlike the server and the tools, an application may change its working directory.
        guard let folder = FilePath.absolute(folder) else {
            throw Failure(action: "open \(folder)", reason: "the working directory is deleted or not UTF-8; pass an absolute path")
        }
        let shares = MemoryShares(memory: memory)
        var options = try Self.options(folder: folder, shardCount: min(ProcessLimits.shardCount(), shares.shardCountMax))
        options.limit(to: shares)
        // Compactions and long computations have threads of their own, so that they never hold up a sync.
        let background = ThreadPoolExecutor(threads: options.shardCount + 1)
        let merging = ThreadPoolExecutor(threads: 2, name: "compaction")
        let computing = ThreadPoolExecutor(threads: 1, threadsMax: ComputePool.threadCount + 8, name: "compute", priority: .low)
        let environment = Environment(
            fileSystem: POSIXFileSystem(),
            clock: SystemClock(),
            random: SystemRandom(),
            background: background,
            compacting: merging,
            computing: computing
        )
        var settings = Database.Settings()
        settings.documents.notice = notice
        try self.init(environment, pools: [background, merging, computing], options, settings)
        for warning in database.warnings { notice("Warning: \(warning)") }
        database.node.tasks.onNotice(notice)
        database.node.quarantine.onDamage { notice("DAMAGED: \($0.error)") }
        try await recover()
        database.documents.indexMaintenance.start(database.documents, notice: notice)
        await completion { done in database.batches.start { done(()) } }
        startCompactions()
    }

    /// Each close adds SSTables, and a short program ends before the periodic check would compact them.
    private func startCompactions() {
        for shard in database.node.shards {
            shard.run { shard in
                for schema in shard.schema.tables {
                    if let table = shard.store.table(storageID: schema.storageID) {
                        shard.store.setCompaction(of: table, isOn: true)
                    }
                }
            }
        }
    }

    private init(
        _ environment: Environment,
        pools: [ThreadPoolExecutor],
        _ options: NodeOptions,
        _ settings: Database.Settings
    ) throws(Failure) {
        let shards = (0..<options.shardCount).map { ThreadExecutor(name: "shard \($0)") }
        do {
            database = try Database(environment: environment, options: options, executors: shards, settings: settings)
        } catch {
            for shard in shards { shard.stop() }
            for pool in pools { pool.stop() }
            var failure = Failure(action: "open \(options.dataDirectory)", reason: "\(error)")
            if case NodeError.inUse = error { failure.isInUse = true }
            throw failure
        }
        folder = options.dataDirectory
        self.shards = shards
        self.pools = pools
    }

    private static func options(folder: String, shardCount: Int) throws(Failure) -> NodeOptions {
        var options = NodeOptions(dataDirectory: folder, shardCount: shardCount)
        options.isEmbedded = true
        options.featureLevelLimit = try featureLevelLimit(for: folder)
        return options
    }

    /// Finishes the writes that a crash interrupted, or else closes the folder.
    private func recover() async throws(Failure) {
        await completion { done in database.node.recoverOpenWrites { done(()) } }
        let replayed = await completion { done in database.batches.replayAll { done($0) } }
        guard case .failure(let error) = replayed else { return }
        try? await close()
        throw Failure(action: "replay the logged batches in \(folder)", reason: error.message)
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
        await completion { done in database.cql.query(text, parameters, StatementOrigin(keyspace: keyspace)) { done($0) } }
    }

    /// Flushes the memtables, so that the next start has nothing to replay, and stops the threads.
    package func close() async throws(Failure) {
        database.documents.endSessions()
        await database.documents.finishReleases()
        let failure = await database.close()
        for shard in shards { shard.stop() }
        for pool in pools { pool.stop() }
        if let failure { throw Failure(action: "close \(folder) cleanly", reason: "\(failure)") }
    }
}
