// SPDX-License-Identifier: Apache-2.0

internal import Bytes
package import Cluster
package import Environment
package import Model
package import Storage
import Synchronization

/// The part of a `Node` that its lower layers get. It leads to no coordinator or proxy.
///
/// It is a superclass so that passing it costs a request no further reference.
package class NodeContext: @unchecked Sendable {  // Only `cluster` is mutable.
    package let environment: Environment
    package let options: NodeOptions
    package let shards: [Shard]
    package let shardMap: ShardMap
    /// Names the node for good.
    package let hostID: UUID
    /// Gives the timestamps of all writes that this node coordinates.
    package let writeClock: WriteClock
    /// Gives those of tracked keyspaces.
    package let clock: HybridClock
    let transactions: TransactionRegistry = TransactionRegistry()
    let writeTimes: WriteTimes = WriteTimes()
    let commitGate: CommitGate = CommitGate()
    package let commits: OpenCommits
    let records: NodeRecords = NodeRecords()
    let ownReplicas: OwnReplicas = OwnReplicas()
    /// In microseconds since 1970.
    let startTime: Int64
    package let audit: AuditLog
    let loginMemory: LoginMemory
    package let files: TableFiles
    package let folderVersion: FolderVersion
    package let diskWatch: DiskWatch = DiskWatch()
    /// Begins to free so many bytes of the histories, and tells whether that is worth waiting for. The document layer sets it.
    package let releaseHistories: Collected<(@Sendable (_ shortage: Int, _ isUrgent: Bool) -> Bool)?> = Collected(nil)
    /// The schema for readers, who don't wait for a change that is being made durable.
    private let published: Mutex<Schema>
    private let publishedEpoch: Atomic<UInt64>
    /// Written once, before `hasJoined` is set, and read only after that: each request asks.
    private var cluster: (view: LatestView, control: any ClusterControl)?
    private let hasJoined: Atomic<Bool> = Atomic(false)

    init(
        _ environment: Environment,
        _ options: NodeOptions,
        _ shards: (all: [Shard], map: ShardMap),
        _ hostID: UUID,
        _ clock: HybridClock,
        _ folderVersion: FolderVersion,
        _ files: TableFiles,
        _ schema: Schema
    ) {
        self.environment = environment
        startTime = environment.clock.microsecondsSinceEpoch()
        self.options = options
        self.shards = shards.all
        shardMap = shards.map
        self.hostID = hostID
        self.clock = clock
        self.files = files
        self.folderVersion = folderVersion
        writeClock = WriteClock(environment)
        commits = OpenCommits(clock: environment.clock, timers: shards.all[0].executor)
        audit = AuditLog(environment, options.security.audit)
        loginMemory = LoginMemory(hashing: options.security.hashing ?? environment.background)
        published = Mutex(schema)
        publishedEpoch = Atomic(schema.epoch)
    }

    /// `Node` ends the open writes that their coordinators have abandoned, which takes every layer.
    func settle(_ extremes: [OpenWrites.Write], openedBy time: UInt64, on shard: Shard) async {
        invariantFailure("only a whole node settles writes")
    }

    /// The same for a record. Call it in a task on the record's shard.
    func resolve(_ record: HeldRecord, on shard: Shard) async { invariantFailure("only a whole node resolves records") }
}

extension NodeContext {
    var isInCluster: Bool { hasJoined.load(ordering: .acquiring) }

    /// These three are nil outside a cluster.
    package var control: (any ClusterControl)? { isInCluster ? cluster?.control : nil }
    var clusterView: ClusterView? { isInCluster ? cluster?.view.value : nil }
    var clusterLevel: FeatureLevel? { isInCluster ? cluster?.view.featureLevel : nil }

    /// The level in force: the cluster's, or the data folder's outside a cluster. It never falls.
    package var featureLevel: FeatureLevel { clusterLevel ?? folderVersion.level }

    /// The flushes and compactions that run, and how the shards take writes.
    package var tasks: BackgroundTasks { files.tasks }

    package func isEnabled(_ feature: ClusterFeature) -> Bool { featureLevel >= feature.level }

    /// Whether a deletion in a table may use the disk's reserve. Call it on the shard's executor.
    ///
    /// A history copies what is deleted, which could take the last byte. So such a deletion has the histories give way in time.
    func mayUseReserve(for table: TableSchema, on shard: Shard) -> Bool {
        guard shard.store.isDiskFull, copiesDeletions(of: table, on: shard) else { return true }
        _ = isReleasingHistories(for: shard)
        return shard.store.admitsCopies
    }

    /// Whether a deletion should wait, because it would take more than the histories have given back so far.
    func awaitsHistories(toDeleteFrom table: TableSchema, on shard: Shard) -> Bool {
        !shard.store.sparesCompaction && copiesDeletions(of: table, on: shard) && isReleasingHistories(for: shard)
    }

    /// A history that is not complete yet has its rows too.
    private func copiesDeletions(of table: TableSchema, on shard: Shard) -> Bool {
        table.name != TrackedKeyspace.locksName && shard.tracking(of: table) != nil
    }

    private func isReleasingHistories(for shard: Shard) -> Bool {
        let shortage: Int = shard.store.historyShortage
        return shortage > 0 && releaseHistories.value?(shortage, !shard.store.admitsCopies) == true
    }

    func publish(_ view: LatestView, _ control: any ClusterControl) {
        cluster = (view, control)
        hasJoined.store(true, ordering: .releasing)
    }

    /// Makes a schema the readers', unless a later one has overtaken it. `replacing` first gets the old one, under the lock.
    func publish(_ new: Schema, replacing: (Schema) -> Void) {
        published.withLock { schema in
            guard new.epoch > schema.epoch else { return }
            replacing(schema)
            schema = new
            publishedEpoch.store(new.epoch, ordering: .releasing)
        }
    }

    /// The shard that owns a token.
    package func shard(of token: Token) -> Shard { shards[shardMap.shard(of: token)] }

    /// With fewer free bytes, only deletions are accepted.
    package var diskReserve: Int { shards[0].store.diskReserve }

    /// Calls `done` when all that the shards have written so far is durable.
    package func whenDurable(_ done: @escaping @Sendable (StorageError?) -> Void) {
        onEachShard({ shard, finish in shard.store.whenDurable(finish) }, done: done)
    }

    /// The schema as of the last change for which the stores of all shards are ready.
    package var schema: Schema { published.withLock { $0 } }

    /// The epoch of `schema`, without its lock: for caches that each request checks.
    package var schemaEpoch: UInt64 { publishedEpoch.load(ordering: .acquiring) }

    /// Calls `done` when every shard has run `body`.
    package func onEachShard(
        _ body: @escaping @Sendable (Shard, @escaping @Sendable (StorageError?) -> Void) -> Void,
        done: @escaping @Sendable (StorageError?) -> Void
    ) {
        let gate = Countdown(shards.count, done: done)
        for shard in shards {
            shard.executor.execute { body(shard) { gate.finish($0) } }
        }
    }

    /// Calls `done` with the result of `body` on each shard, in the shards' order.
    package func mapShards<Value: Sendable>(
        _ body: @escaping @Sendable (Shard) -> Value,
        done: @escaping @Sendable ([Value]) -> Void
    ) {
        let values = Collected([Value?](repeating: nil, count: shards.count))
        onEachShard { shard, finish in
            let value = body(shard)
            values.change { $0[shard.index] = .some(value) }
            finish(nil)
        } done: { _ in
            done(values.value.compactMap { $0 })
        }
    }

    package func mapShards<Value: Sendable>(_ body: @escaping @Sendable (Shard) -> Value) async -> [Value] {
        await completion { mapShards(body, done: $0) }
    }

    /// The present as events report it, in microseconds since 1970. Unlike the hybrid clock, it returns after it was ahead.
    package var wallTime: Int64 { clock.limiting(environment.clock.microsecondsSinceEpoch()) }

    /// The wall time for a record of a history. While the hybrid clock is not ahead, it is 0, which stands for the record's timestamp.
    ///
    /// A commit gets its timestamp after its records are made, so a slow one would otherwise look like a clock that is ahead.
    package var recordedWallTime: Int64 {
        let hybridTime = clock.raisedTime
        let time = wallTime
        return hybridTime <= time + 1000 ? 0 : time
    }
}
