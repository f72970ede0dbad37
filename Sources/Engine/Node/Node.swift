// SPDX-License-Identifier: Apache-2.0

package import Access
internal import Bytes
internal import Cluster
package import Environment
package import Model
package import Storage
import Synchronization
internal import TextFormat

/// One node: its shards, its schema and its data folder.
///
///     DATA/lock  DATA/metadata/  DATA/manifest/  DATA/commitlog/SHARD/  DATA/data/KEYSPACE/TABLE-ID/
package final class Node: NodeContext, @unchecked Sendable {  // Only `clusterCoordinator` is mutable.
    /// What recovery found, for the start message.
    package let recovery: RecoveryReport
    /// The snapshots of the tables, those that are gone too.
    package let snapshots: Snapshots
    package let scanPrograms = ScanPrograms()
    /// Fills new materialized views.
    package let viewBuilder: ViewBuilder
    /// The groups that are applied, and whose homes still have their locks.
    let unfinishedGroups: DeferredBatch<GroupDriver> = DeferredBatch(delay: TransactionRegistry.finishDelay)
    /// The cuts for snapshots of the whole cluster whose files are not linked yet, by the ids of their holds.
    let pendingCuts: Collected<[UInt64: SnapshotCut]> = Collected([:])
    let removals: RemovalTimes
    package let predecessors: Predecessors = Predecessors()
    package let arbiterService: ArbiterService = ArbiterService()
    package let intents: WriteIntents = WriteIntents()
    private let recorder: Mutex<(any ChangeRecorder)?> = Mutex(nil)
    /// Set by the document layer at the start.
    package var changeRecorder: (any ChangeRecorder)? {
        get { recorder.withLock { $0 } }
        set { recorder.withLock { $0 = newValue } }
    }
    /// Called on a shard when `schema` has changed, before the change is acknowledged.
    package let schemaObserver: Collected<(@Sendable () -> Void)?> = Collected(nil)
    /// Answers the questions of `askMembers`, off the shards; nil for one that it does not understand.
    package let reporter: Collected<(@Sendable ([UInt8]) -> [UInt8]?)?> = Collected(nil)
    /// The memory of answers to clients.
    package let answerSpace: AnswerSpace
    /// What requests may take of the memory: a quarter.
    package let memory: MemoryBudget
    package let computePool: ComputePool
    private let privilegeCache: PrivilegeCache = PrivilegeCache()
    private let lock: any FileLock
    private let deferredStart: DeferredStart?
    private let state: Mutex<State>

    /// Written once, before `isInCluster` is set, and read only after that.
    private var clusterCoordinator: Coordinator?
    /// The keyspaces that every node has for itself.
    private let systemKeyspaces: Set<String>
    /// Whether the schema is the server's to change, which isn't running: it makes all of it what its cluster has decided.
    private let isSchemaKept: Bool
    /// Lines for the operator about writes that this start has found missing.
    package let commitLogWarnings: [String]
    let scanSnapshots: ScanSnapshots = ScanSnapshots()
    /// The setting `colocate_new_keyspaces`.
    package let colocatesNewKeyspaces: Collected<Bool> = Collected(false)
    /// The cluster's schema that was last followed, and the epoch of this node's schema afterwards.
    private let followed: Mutex<(schema: Schema, epoch: UInt64)?> = Mutex(nil)
    package let materializedViews: TableSelection = TableSelection { $0.view != nil }
    package let colocatedKeyspaces: ColocatedKeyspaces = ColocatedKeyspaces()
    package let absenceFile: AbsenceFile
    /// The members that automatic keyspaces must do without.
    package let departingNodes: Collected<Set<NodeID>> = Collected([])
    let drained: Collected<Bool> = Collected(false)
    package let definitions: DefinitionMemory

    private struct State {
        var schema: Schema
        let metadata: MetadataLog
        var lastTimestamp: Int64 = 0
        /// The tables, by storage id, that a restart might find gone, or without some columns, since a change has failed.
        var unsettled: Set<UUID> = []
    }

    init(_ parts: NodeOpener.Parts) {
        recovery = parts.recovery
        absenceFile = parts.absenceFile
        commitLogWarnings = parts.commitLogWarnings
        removals = RemovalTimes(start: parts.environment.clock.monotonicNanoseconds())
        memory = MemoryBudget(size: (parts.options.memory ?? 8 << 30) / 4)
        definitions = DefinitionMemory(memory)
        computePool = ComputePool(parts.environment, memory: memory, parallelism: parts.shards.count)
        let answerShare = max(memory.limit(of: .responses) / 2, parts.options.answerSpaceMax)
        answerSpace = AnswerSpace(
            sizeMax: parts.options.answerSpaceMax,
            budget: memory,
            // A full page must have room for any row that one write can store.
            ordinaryMax: max(answerShare, min(answerShare / 8, 16 << 20) + parts.options.store.mutationSizeMax),
            overflow: MemoryBudget(size: memory.size, hasShares: false)
        )
        snapshots = Snapshots(parts.files)
        viewBuilder = ViewBuilder(parts.environment, dataDirectory: parts.options.dataDirectory)
        lock = parts.lock
        deferredStart = parts.deferred
        systemKeyspaces = parts.systemKeyspaces
        isSchemaKept = parts.options.isEmbedded && parts.isMember
        let schema = parts.metadata.schema
        let metadata = parts.metadata
        // Handed to the mutex at once; nobody else has seen it.
        nonisolated(unsafe) let owned = State(schema: schema, metadata: metadata)
        state = Mutex(owned)
        let shards = (parts.shards, parts.shardMap)
        super.init(parts.environment, parts.options, shards, metadata.hostID, parts.clock, parts.version, parts.files, schema)
    }

    /// Opens the data folder: reads the schema and the manifest, removes what a crash left behind,
    /// replays the commit logs and flushes what they held. On a full disk it serves reads only, until there is space for that.
    ///
    /// - Parameters:
    ///   - executors: one for each shard; they may start running at once.
    ///   - systemSchema: the keyspaces that are always there and not stored.
    /// - Throws: `.inUse` when another process has the folder; `.shared` or `.withoutSeeds` when it is that of a node in a
    ///   cluster, in which `options` have no part; `.storage` when a log in it is damaged, or something can't be read or written.
    ///   Nothing has been changed then that a later start would miss. Damaged SSTables go into `quarantine`.
    package static func open(
        environment: Environment,
        options: NodeOptions,
        executors: [any Executor],
        systemSchema: Schema = Schema()
    ) throws(NodeError) -> Node {
        invariant(executors.count == options.shardCount, "one executor for each shard")
        let node = Node(
            try NodeOpener(environment, options, executors, systemSchema).open()
        )
        node.deferredStart?.wait(node)
        node.serveViews()
        // A flushed memtable that a scan keeps would take the whole share of the cursors.
        for shard in node.shards { shard.store.chargeReadViews(to: node.answerSpace.overflow) }
        for shard in node.shards { shard.store.chargeSearches(to: node.memory, shardCount: node.shards.count) }
        node.definitions.adopt(node.schema)
        node.recallDroppedTables()
        node.clearExpiredSnapshots()
        node.watchExpiry()
        return node
    }

    /// Whether the disk was full at the start, so that the node began with reads only.
    package var startedReadOnly: Bool { deferredStart != nil }

    func rewriteMetadataIfNeeded() throws(StorageError) {
        try state.withLock { (state) throws(StorageError) in try state.metadata.rewriteIfNeeded(state.schema) }
    }

    /// What carries requests to other nodes; nil while this node is on its own.
    package var coordinator: Coordinator? { isInCluster ? clusterCoordinator : nil }

    /// Makes the node a part of a cluster. Once.
    package func join(_ control: any ClusterControl, _ coordinator: Coordinator) {
        invariant(!isInCluster, "a node becomes part of a cluster once")
        clusterCoordinator = coordinator
        records.load(self)
        publish(coordinator.peers.latest, control)
        for shard in shards { shard.run { $0.store.joinCluster() } }
        files.keptTombstones.setUnknown(false)
    }

    /// Makes compactions keep the tombstones and expired values of some tables, in every `tombstone_gc` mode. On any thread.
    ///
    /// Each call replaces the last. The times are not stored, so a restarted member purges nothing before `join`.
    ///
    /// - Parameter starts: the earliest time of deletion or expiry to keep, in seconds since 1970, by storage id.
    package func keepTombstones(since starts: [UUID: Int64]) {
        let widened = files.keptTombstones.replace(by: starts)
        guard !widened.isEmpty else { return }
        for shard in shards { shard.run { $0.store.stopRunningPurges(of: widened) } }
    }

    /// What is known to be damaged in the SSTables.
    package var quarantine: Quarantine { files.quarantine }

    /// Checks and hashes passwords.
    package var logins: LoginService { LoginService(node: self) }

    /// What a principal may do now.
    package func privileges(of principal: Principal) -> Privileges {
        privilegeCache.privileges(of: principal, epoch: schemaEpoch, schema: schema)
    }

    /// How far an index of a table is built, with the files that are being read for it.
    package func progress(of index: IndexSchema, _ table: TableSchema) -> IndexBuilds.Progress {
        var progress = files.indexBuilds.progress(of: index.id, table: table, shardCount: shards.count)
        guard !progress.isBuilt else { return progress }
        let builds = files.tasks.all.filter { $0.kind == .indexBuild && $0.keyspace == table.keyspace && $0.table == table.name }
        progress.builtBytes = min(builds.reduce(progress.builtBytes) { $0 + $1.done }, progress.totalBytes)
        return progress
    }

    package var proxy: StorageProxy { StorageProxy(node: self) }

    /// Where a keyspace's rows are; nil if this node's store alone has them.
    package func placement(of keyspace: String, on shard: Shard? = nil) -> ClusterView.Placement? {
        if let shard { return coordinator?.placement(of: keyspace, owner: shard) }
        guard let view = coordinator?.view, !view.isAlone else { return nil }
        return view.placement(of: keyspace)
    }

    /// Lines for the operator about the files that this start, or an earlier one, has set aside.
    package var orphanWarnings: [String] {
        let all = recovery.orphans + recovery.earlierOrphans
        guard let first = all.first else { return [] }
        let lines = recovery.orphans.map { "Set aside \($0): the manifest and the schema do not account for it" }
        return lines + [
            "The data folder has \(all.count) set-aside \(all.count == 1 ? "file" : "files") (\(first)\(all.count == 1 ? "" : ", …")). "
                + "A crash can leave these, and so can a damaged log. If rows or tables are missing, stop the node and run "
                + "'tholos sstable recover --orphans \(ShellWords.joined([options.dataDirectory]))'; "
                + "otherwise delete the files *\(FolderSweep.orphanSuffix) (see 'Set-aside files' in docs/troubleshooting.md)"
        ]
    }

    override func settle(_ extremes: [OpenWrites.Write], openedBy time: UInt64, on shard: Shard) async {
        let settlement = Settlement(proxy)
        // Listing the partitions of a large commit in every sweep would cost more than the commit itself.
        guard await !settlement.areRunning(extremes) else { return }
        let candidates: [Settlement.Candidate] = await withUnsafeContinuation { continuation in
            shard.run { continuation.resume(returning: $0.openWrites.overdue(openedBy: time, $0, self)) }
        }
        await settlement.run(candidates)
    }

    override func resolve(_ record: HeldRecord, on shard: Shard) async {
        if let coordinator { await RecordResolver(record: record, shard: shard, coordinator: coordinator).run() }
    }

    // MARK: Schema changes

    /// Changes the schema. `plan` sees the schema as it is and says what to change (nothing: no
    /// change); changes come one after the other. `done` is called when all shards have heard of it.
    package func changeSchema<Failure: Error>(
        _ plan: @escaping @Sendable (Schema) throws(Failure) -> [SchemaEdit],
        done: @escaping @Sendable (Result<Schema, SchemaChangeError<Failure>>) -> Void
    ) {
        let completed = { @Sendable [predecessors] (schema: Schema) throws(Failure) -> [SchemaEdit] in
            predecessors.completing(try plan(schema), of: schema)
        }
        // A power loss must not keep a drop and take the copy before it. A failed sync stops no drop, since the disk may be full.
        func afterSync(_ change: @escaping @Sendable () -> Void) {
            guard options.commitLog.sync != .group else { return change() }
            onEachShard({ shard, finish in shard.store.whenDurable(finish) }, done: { (_: StorageError?) in change() })
        }
        if let control { return afterSync { control.changeSchema(completed, done: done) } }
        guard !isSchemaKept else {
            let text = "a cluster manages the schema of the data folder \(options.dataDirectory): the node would undo this"
                + " change at its next start, and drop new tables with their rows; start it and make the change there"
            return done(.failure(.untimely(text)))
        }
        let random = environment.random
        let version = UUID(random: random.next(), random.next())
        let placed = { @Sendable [colocatedKeyspaces] (schema: Schema) throws(Failure) -> [SchemaEdit] in
            ColocationLoad(schema, keyspaceCounts: colocatedKeyspaces.counts(in: schema)).choosingTokens(for: try completed(schema))
        }
        afterSync { [self] in changeHere(placed, version: version, isDecided: false, done: done) }
    }

    /// Explains why a node outside a cluster must not make some edits yet; nil if it may.
    private func raiseNeeded(for edits: [SchemaEdit]) -> String? {
        ClusterFeature.missing(for: edits, at: featureLevel)?.refusal(at: featureLevel)
    }

    /// The keyspaces and tables that aren't the system's, as edits of an empty schema.
    package var userSchemaEdits: [SchemaEdit] { Schema().edits(toBecome: schema, keeping: systemKeyspaces) }

    /// Makes all of the schema that isn't the system's what the cluster has decided.
    package func follow(
        _ wanted: Schema,
        done: @escaping @Sendable (Result<[SchemaEdit], StorageError>) -> Void
    ) {
        let made = Collected<[SchemaEdit]>([])
        changeHere(
            { [self] (schema) throws(Never) -> [SchemaEdit] in
                let edits = clusterCopy(of: schema).edits(toBecome: wanted, keeping: systemKeyspaces)
                made.change { $0 = edits }
                return edits
            },
            version: wanted.version,
            isDecided: true
        ) { [self] result in
            switch result {
            case .success(let schema):
                followed.withLock { $0 = (wanted, schema.epoch) }
                done(.success(made.value))
            case .failure(.storage(let error)): done(.failure(error))
            case .failure(.untimely), .failure(.cluster): break
            }
        }
    }

    /// The cluster's equivalent of this node's schema, if known. It shares its structure with later ones, so comparing them is cheap.
    private func clusterCopy(of schema: Schema) -> Schema { followed.withLock { $0?.epoch == schema.epoch ? $0?.schema : nil } ?? schema }

    /// Whether all that the cluster has decided beyond this node's schema is that tables are gone, and types and keyspaces.
    package func onlyLosesTables(to wanted: Schema) -> Bool {
        !tablesLost(to: wanted).isEmpty && clusterCopy(of: schema).edits(toBecome: wanted, keeping: systemKeyspaces).allSatisfy(\.isRemoval)
    }

    /// This node's tables that the cluster has dropped or truncated.
    package func tablesLost(to wanted: Schema) -> [TableSchema] {
        wanted.changes(since: clusterCopy(of: schema)).old.filter { table in
            wanted.table(storageID: table.storageID) == nil && !systemKeyspaces.contains(table.keyspace)
        }
    }

    /// - Parameter isDecided: whether the cluster has decided it, so that it has to happen.
    private func changeHere<Failure: Error>(
        _ plan: @escaping @Sendable (Schema) throws(Failure) -> [SchemaEdit],
        version: UUID,
        isDecided: Bool,
        done: @escaping @Sendable (Result<Schema, SchemaChangeError<Failure>>) -> Void
    ) {
        environment.background.execute { [self] in
            // It is planned anew when it happens, since others may come before it.
            let edits = options.autoSnapshots == nil ? [] : (try? plan(state.withLock { $0.schema })) ?? []
            keepRows(before: edits) { [self] result in
                switch result {
                case .success(let kept): change(plan, version, kept: kept, done)
                case .failure(let error):
                    guard isDecided else { return done(.failure(.storage(error))) }
                    setFilesAside(before: edits, because: error)
                    change(plan, version, kept: [], done)
                }
            }
        }
    }

    /// Changes the schema, in the background.
    ///
    /// - Parameter kept: the snapshots that were made for it.
    private func change<Failure: Error>(
        _ plan: (Schema) throws(Failure) -> [SchemaEdit],
        _ version: UUID,
        kept: [String],
        _ done: @escaping @Sendable (Result<Schema, SchemaChangeError<Failure>>) -> Void
    ) {
        let result = Result { () throws(SchemaChangeError<Failure>) in try change(plan, version) }
        switch result {
        case .failure(let error):
            guard case .storage = error else {
                forget(kept)
                return done(.failure(error))
            }
            settleSchema(without: kept) { done(.failure(error)) }
        case .success(let (old, new)):
            spread(new) { [self] in
                removeUnknownFiles(old, new)
                viewBuilder.look(self)
                markLateCommits(in: kept, from: old, to: new) { done(.success(new)) }
            }
        }
    }

    /// Brings a new schema to the shards. Nobody plans statements with it before the stores of all shards are ready for what
    /// they write, on whichever shard that is, and none forgets a table that another's statements may still write to: so no
    /// write has to ask.
    private func spread(_ new: Schema, done: @escaping @Sendable () -> Void) {
        onEachShard({ shard, finish in
            shard.prepare(for: new)
            finish(nil)
        }, done: { [self] _ in
            publish(new) { removals.note(from: $0, to: new, at: environment.clock.monotonicNanoseconds()) }
            schemaObserver.value?()
            let all = Countdown<Never>(shards.count) { _ in done() }
            let gates = shards.map { shard in
                Countdown<Never>(shards.count) { _ in
                    shard.forgetTables(goneFrom: new)
                    all.finish()
                }
            }
            for shard in shards {
                shard.executor.execute { [shards] in
                    shard.adopt(new)
                    // Each hears of it after all that was planned here before.
                    for (other, gate) in zip(shards, gates) { other.executor.execute { gate.finish() } }
                }
            }
        })
    }

    private func change<Failure: Error>(
        _ plan: (Schema) throws(Failure) -> [SchemaEdit],
        _ version: UUID
    ) throws(SchemaChangeError<Failure>) -> (old: Schema, new: Schema) {
        let epoch = coordinator?.view.epoch ?? 0
        let outcome: Result<(old: Schema, new: Schema), SchemaChangeError<Failure>> =
            state.withLock { state in
                let old = state.schema
                let edits: [SchemaEdit]
                do throws(Failure) {
                    edits = try plan(old)
                } catch {
                    return .failure(.refused(error))
                }
                guard !edits.isEmpty else { return .success((old, old)) }
                if !isInCluster, let reason = raiseNeeded(for: edits) ?? definitions.refusal(of: edits, in: old) {
                    return .failure(.untimely(reason))
                }
                do throws(StorageError) {
                    // A start on a full disk may have left the folder unmarked.
                    try folderVersion.requireMark()
                    try state.metadata.append(edits, version: version, to: old)
                } catch {
                    state.unsettled.formUnion(Node.losses(by: edits, in: old))
                    return .failure(.storage(error))
                }
                for edit in edits { state.schema.apply(edit, version: version) }
                definitions.adopt(state.schema)
                notePredecessors(from: old, to: state.schema, epoch: epoch)
                return .success((old, state.schema))
            }
        return try outcome.get()
    }

    /// The tables, by storage id, that some edits would remove, or columns of them.
    private static func losses(by edits: [SchemaEdit], in old: Schema) -> [UUID] {
        var new = old
        for edit in edits { new.apply(edit, version: old.version) }
        return new.changes(since: old).old.filter { table in
            guard let next = new.table(storageID: table.storageID) else { return true }
            return !table.columns.allSatisfy { next.column(id: $0.id) != nil }
        }.map(\.storageID)
    }

    /// Makes sure that a change that failed hasn't happened: a restart must not find a table truncated that
    /// has taken writes since. Tries again each second as long as the disk refuses; until then it takes none.
    ///
    /// - Parameters:
    ///   - kept: the snapshots that were made for the change: until it is settled they may be all that is left.
    ///   - done: called when the shards know which tables take writes.
    private func settleSchema(without kept: [String], done: @escaping @Sendable () -> Void) {
        let gate = Countdown<Never>(shards.count) { _ in done() }
        let isSettled = state.withLock { (state) -> Bool? in
            guard !state.metadata.isClosed else { return nil }
            let hasSucceeded = state.metadata.settle(state.schema)
            if hasSucceeded { state.unsettled = [] }
            // Under the lock, so that they hear of it in the order in which it comes about.
            for shard in shards {
                shard.executor.execute { [unsettled = state.unsettled] in
                    shard.store.note(unsettled: unsettled)
                    gate.finish()
                }
            }
            return hasSucceeded
        }
        switch isSettled {
        case nil: done()
        case true?: forget(kept)
        case false?:
            environment.background.schedule(after: 1_000_000_000) { [self] in settleSchema(without: kept, done: {}) }
        }
    }

    /// Whether the node takes no more changes.
    var isClosed: Bool { state.withLock { $0.metadata.isClosed } }

    /// Runs `body` unless the node is closed, and keeps the folder locked until it returns.
    func whileOpen(_ body: () -> Void) { state.withLock { if !$0.metadata.isClosed { body() } } }

    /// Removes the files of tables that were dropped or truncated.
    private func removeUnknownFiles(_ old: Schema, _ new: Schema) {
        let gone = new.changes(since: old).old.filter { new.table(storageID: $0.storageID) == nil }
        guard !gone.isEmpty else { return }
        environment.background.execute { [files] in
            for table in gone { files.removeAll(of: table) }
        }
    }

    /// Flushes all memtables and closes the commit logs; `done` is called afterwards. The executors may
    /// be stopped then.
    package func close(done: @escaping @Sendable (StorageError?) -> Void) {
        deferredStart?.close()
        viewBuilder.stop()
        transactions.stop()
        commits.stop { [self] in closeFiles(done: done) }
    }

    private func closeFiles(done: @escaping @Sendable (StorageError?) -> Void) {
        onEachShard { shard, finish in
            shard.records.stop(shard)
            shard.store.close(done: finish)
        } done: { [self] error in
            state.withLock { state in
                _ = state.metadata.settle(state.schema)
                state.metadata.close()
            }
            clock.close()
            files.manifest.close()
            if let failure = StopRecord(environment.fileSystem, root: options.dataDirectory).write() {
                tasks.tell("The clean stop was not recorded, so the next start cannot check that the logs are complete: \(failure)")
            }
            lock.close()
            done(error)
        }
    }
}
