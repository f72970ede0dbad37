// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
package import Environment
package import Model
package import Storage
import Synchronization

/// One shard of a node: its executor, its store and the schema as it knows it.
///
/// `store` and `schema` are used on `executor` only.
package final class Shard: @unchecked Sendable {  // Owner: its executor.
    package let index: Int
    package let executor: any Executor
    package let store: ShardStore
    /// The schema that statements from here are planned with: for what they write, the stores of all shards are ready.
    @ShardOwned package private(set) var schema: Schema
    /// The schema that the store is ready for: that of statements, or a later one.
    @ShardOwned private var preparedSchema: Schema
    /// The data of tables that are gone from it, which statements may still write to.
    @ShardOwned private var leaving: [UUID] = []
    /// What tables had before they were truncated, with their ids: the latest ones.
    @ShardOwned private var truncated: [(storageID: UUID, table: UUID)] = []
    private static let truncatedMax = 1024
    let paxos: PaxosPartitions = PaxosPartitions()
    @ShardOwned var paxosStatistics: ThriftyRounds.Statistics = ThriftyRounds.Statistics()
    @ShardOwned var recentProposals: RecentProposals = RecentProposals()
    let hotRows: HotRows = HotRows()
    let openWrites: OpenWriteTracker = OpenWriteTracker()
    @ShardOwned var latches: Latches = Latches()
    let records: ShardRecords = ShardRecords()
    package let openPromises: OpenPromises
    /// As of the schema that the store is ready for.
    @ShardOwned private(set) var trackedKeyspaces: [String: TrackedKeyspace] = [:]
    /// Nil while they are in use.
    @ShardOwned var paxosBuffers: PaxosBuffers?
    /// The ids of the tables that lack writes until a journal is replayed. A computation off the shard may ask too.
    private let replayingTables: Mutex<Set<UUID>> = Mutex([])
    private let hasReplayingTables: Atomic<Bool> = Atomic(false)
    let totalsWriter: TotalsWriter = TotalsWriter()

    init(index: Int, executor: any Executor, store: ShardStore, schema: Schema) {
        self.index = index
        self.executor = executor
        self.store = store
        openPromises = OpenPromises(in: paxos)
        self.schema = schema
        preparedSchema = schema
        store.adoptViews(schema, changed: schema.tables)
        trackedKeyspaces = TrackedKeyspace.all(in: schema)
    }

    /// Makes the store ready for writes that are planned with a new schema: new tables are made, others changed. Those that are
    /// gone stay until `forgetTables`.
    func prepare(for schema: Schema) {
        let old = preparedSchema
        guard schema.epoch > old.epoch else { return }
        preparedSchema = schema
        let changes = schema.changes(since: old)
        for table in changes.old + changes.new { trackedKeyspaces[table.keyspace] = TrackedKeyspace(table.keyspace, in: schema) }
        // What an operator has switched off for a table stays so when it is truncated, and what was counted of it is kept.
        var former: [UUID: TableStore] = [:]
        for table in changes.old where schema.table(storageID: table.storageID) == nil {
            former[table.id] = store.table(storageID: table.storageID)
            leaving.append(table.storageID)
            if schema.table(id: table.id) != nil { truncated.append((table.storageID, table.id)) }
        }
        if truncated.count > Shard.truncatedMax { truncated.removeFirst(truncated.count - Shard.truncatedMax) }
        for table in changes.new where old.table(storageID: table.storageID) !== table {
            store.addTable(table)
            guard let full = former[table.id], let empty = store.table(storageID: table.storageID) else { continue }
            store.keepTimes(of: full, in: empty)
            if full.isCompactionOff { store.setCompaction(of: empty, isOn: false) }
        }
        store.adoptViews(schema, changed: changes.old + changes.new)
    }

    /// Takes a new schema for statements, when all shards are prepared for it.
    func adopt(_ schema: Schema) { if schema.epoch > self.schema.epoch { self.schema = schema } }

    /// Forgets the tables that a schema doesn't have, when all shards have adopted it and what they had planned before is here.
    func forgetTables(goneFrom schema: Schema) {
        // This shard may have adopted a later one that has made some anew.
        let gone = leaving.filter { schema.table(storageID: $0) == nil && self.schema.table(storageID: $0) == nil }
        store.removeTables(gone)
        leaving.removeAll(where: Set(gone).contains)
    }

    /// The table that has some data, or had it until it was truncated lately; nil if there is none any more.
    func table(everWith storageID: UUID) -> TableSchema? {
        if let table = schema.table(storageID: storageID) { return table }
        return truncated.last { $0.storageID == storageID }.flatMap { schema.table(id: $0.table) }
    }

    /// The data that a `SELECT` reads. After a `TRUNCATE` it goes on with the new data, as replicas do; after a `DROP` it fails.
    package func currentTable(storageID: UUID) throws(StorageError) -> TableStore {
        if let table = store.table(storageID: storageID) { return table }
        let successor = table(everWith: storageID).flatMap { awaitsReplay(of: $0) ? nil : $0 }
        return try store.requireTable(storageID: successor?.storageID ?? storageID)
    }

    package var isReplaying: Bool { hasReplayingTables.load(ordering: .acquiring) }

    /// Whether a table, or the base of a view, still lacks writes that followed a `TRUNCATE` which this node has missed.
    package func awaitsReplay(of table: TableSchema) -> Bool {
        isReplaying && replayingTables.withLock { $0.contains(table.view?.base ?? table.id) }
    }

    /// On any thread.
    package func note(replayingTables ids: Set<UUID>) {
        replayingTables.withLock { $0 = ids }
        hasReplayingTables.store(!ids.isEmpty, ordering: .releasing)
    }

    /// Runs `body` on the shard's executor: at once when the caller is on it, later otherwise.
    package func run(_ body: @escaping @Sendable (Shard) -> Void) {
        if executor.isCurrent {
            body(self)
        } else {
            executor.execute { [self] in body(self) }
        }
    }

    /// The table's keyspace, if the table's writes are tracked. Call it on the executor.
    package func tracking(of table: TableSchema) -> TrackedKeyspace? {
        guard !trackedKeyspaces.isEmpty, table.collection == nil ? table.options.isTracked : table.name != TableSchema.receiptsName
        else { return nil }
        return trackedKeyspaces[table.keyspace]
    }

    /// Whether the shard's store knows an index of the table that `planned` does not have.
    ///
    /// Call it on the executor.
    func hasNewerIndexes(than planned: TableSchema) -> Bool {
        store.table(storageID: planned.storageID).map { $0.schema.nextIndexID > planned.nextIndexID } ?? false
    }
}
