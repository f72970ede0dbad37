// SPDX-License-Identifier: Apache-2.0

package import Admission
package import BSON
internal import Environment
package import Node
internal import Synchronization

/// Runs MongoDB's commands on a node.
///
/// One for each node; safe to use from any thread.
package final class DocumentService: Sendable {
    /// A command of more bytes runs off the shards from its start.
    private static let largeSize: Int = 1 << 20

    package let node: Node
    package let settings: DocumentSettings
    package let activity: Activity
    package let quiesce: Quiesce
    package let cutOffSignal: CutOffSignal = CutOffSignal()
    package let failPoints: FailPoints?
    // Parts of the node's environment, which is costly to copy for each request.
    let clock: any Clock
    let random: any RandomSource
    let randomBits: @Sendable () -> UInt64
    let planted: PlantedBugs
    let pool: ComputePool
    let documentMemory: DocumentMemory
    let catalog: Catalog
    let cursors: CursorRegistry
    let transactions: OpenTransactions
    let changeFeeds: ChangeFeeds = ChangeFeeds()
    let releasedClaims: DeferredBatch<RowUpdate<Void>> = DeferredBatch(delay: 1_000_000_000)
    let cappedQueues: CappedQueues = CappedQueues()
    let workspace: QueryWorkspace
    let slowQueries: SlowQueryLog
    let admission: CommandAdmission
    let temporaries: TemporaryCollections
    let reservations: Reservations = Reservations()
    package let indexMaintenance = IndexMaintenance()
    /// Differs after each start.
    let processID: ObjectID
    private let nextID: Atomic<UInt64>
    private let replicaSetStatus: Mutex<ReplicaSetStatus?>
    let stepDownHandler: Mutex<StepDown?> = Mutex(nil)
    private let loggedWarnings: Mutex<Set<String>> = Mutex([])
    /// One bit for each `Difference` that is in the log.
    let loggedDifferences: Atomic<UInt64> = Atomic(0)
    let serverTime: ServerTime
    let recordIDs: RecordIDSource
    let upsertLocks: UpsertLocks = UpsertLocks()
    let linkedDatabases: LinkedDatabases = LinkedDatabases()
    /// Nil unless the node is a server.
    let unitLoader: (any UnitLoading)?

    package init(
        node: Node,
        settings: DocumentSettings = DocumentSettings(),
        admission: AdmissionControl? = nil,
        unitLoader: (any UnitLoading)? = nil
    ) {
        self.node = node
        self.unitLoader = unitLoader
        self.settings = settings
        failPoints = settings.hasTestCommands ? FailPoints() : nil
        replicaSetStatus = Mutex(settings.replicaSet)
        (clock, random, planted) = (node.environment.clock, node.environment.random, node.environment.planted)
        randomBits = { [source = node.environment.random] in source.next() }
        pool = node.computePool
        serverTime = ServerTime(node)
        recordIDs = RecordIDSource(node)
        documentMemory = DocumentMemory(node.memory)
        activity = Activity(start: node.environment.clock.monotonicNanoseconds())
        catalog = Catalog(
            node: node,
            keepsAllHistories: settings.keepsAllHistories,
            keepsInsertionOrder: settings.keepsInsertionOrder
        )
        temporaries = TemporaryCollections(node: node)
        self.admission = CommandAdmission(node, admission ?? AdmissionControl(clock: clock, executors: node.shards.map(\.executor)))
        cursors = CursorRegistry(node.environment, timeout: settings.cursorTimeout, budget: node.memory)
        transactions = OpenTransactions(node.proxy, clock: node.clock, running: self.admission.control.running, cursors: cursors)
        workspace = QueryWorkspace(node, settings)
        slowQueries = SlowQueryLog(settings, clock: clock)
        let firstID: UInt64 = node.environment.random.next() >> 1
        nextID = Atomic(firstID)
        let seconds: UInt32 = UInt32(truncatingIfNeeded: node.environment.clock.secondsSinceEpoch())
        processID = ObjectID(seconds: seconds, rest: firstID)
        quiesce = Quiesce(processID: node.options.isOnItsOwn ? nil : processID)
        node.changeRecorder = TableChanges(changeFeeds)
        // A weak reference makes each strong one dearer, so a lone node does without.
        guard !node.options.isOnItsOwn else { return }
        node.scanPrograms.register { [weak self] program in self.flatMap { ReplicaProgram(program, $0)?.sink } }
        node.scanPrograms.registerForIndexes { [weak self] program, isReversed in
            self.flatMap { ReplicaProgram(program, $0)?.indexProgram(isReversed: isReversed) }
        }
    }

    /// Ends the cursors and transactions that clients have left open. They refer to the service, and would keep it alive.
    package func endSessions() {
        transactions.abort(because: "the database was closed") { _, _ in true }
        cursors.close { _ in true }
    }

    /// Deletes the unique values that documents have lost in the last second. Call it once no more commands come.
    package func finishReleases() async { await releasedClaims.finish(on: node) }

    /// Runs a command and returns its reply, which has `ok: 0` for an error.
    ///
    /// Call it in a task that prefers a shard's executor: work for that shard then needs no thread hop.
    package func run(_ request: CommandRequest, connection: ConnectionState) async -> Document {
        let size: Int = request.sequences.reduce(0) { $1.documents.reduce($0) { $0 + $1.size + 64 } }
        guard request.body.size > Self.largeSize || size > 4 * Self.largeSize else { return await execute(request, connection) }
        // Even checking, describing and freeing such a command takes longer than a time slice.
        return await withTaskExecutorPreference(node.environment.computing) { await execute(request, connection) }
    }

    @inline(__always)
    private func execute(_ request: CommandRequest, _ connection: ConnectionState) async -> Document {
        var invocation: Invocation?
        var readTime: Int64?
        defer { noteReplyTime(of: request, invocation, readTime: readTime, on: connection) }
        do throws(DocumentError) {
            if admission.hasRateLimits { try await admission.admit(request, on: connection) }
            let started = try Invocation(request, connection: connection, service: self)
            invocation = started
            if let session = started.session { cursors.refresh(session) }
            defer { started.operation.releaseMemory() }
            if let retry = started.operation.retry { try transactions.supersede(by: retry) }
            let hasPeers = !node.proxy.isAlone
            if hasPeers {
                if started.clientTime > node.clock.now() {
                    await started.operation.proxy.advanceClock(toClientTime: started.clientTime)
                }
                await started.chooseReplicasForCopy()
                try await started.catchUpIfCollectionIsMissing()
            }
            if !changeFeeds.holds.isEmpty { await changeFeeds.holds.admit(started) }
            if case let marked = transactions.definitions.tables(on: node), !marked.isEmpty {
                await started.settleDefinitions(of: marked)
            }
            let isPlain: Bool = started.step == nil && started.operation.snapshot == nil
            let result: Document = isPlain ? try await admission.run(started) : try await started.runIsolated()
            if hasPeers, started.session != nil, started.step == nil, !started.command.isWrite {
                readTime = await reachedTime(after: started, of: request)
            }
            let hasOK: Bool = result.field("ok") != nil
            let concernError: DocumentError? = started.writeConcern.unsatisfiable ?? started.operation.writeConcernError
            if hasOK, concernError == nil { return result }
            if result.size > Operation.freeReplySize, !hasOK, started.isRepeatableRead {
                try await started.operation.reserveReply(size: result.size)
            }
            var reply = DocumentBuilder(capacity: result.size + 16)
            reply.append(contentsOf: result)
            if let concernError { reply.append("writeConcernError", .document(concernError.fields)) }
            if !hasOK { reply.append("ok", 1.0) }
            return reply.finish()
        } catch {
            let isRepeatable: Bool = invocation.map { $0.isRepeatableRead || $0.isUnappliedWrite } ?? false
            let mayBeCursors: Bool = [MemoryBudget.Kind.stages, .plans].contains { error.details["memoryKind"] == .string($0.name) }
            if error.code == .temporarilyUnavailable, mayBeCursors, cursors.evictForShortage(), isRepeatable {
                invocation = nil
                return await run(request, connection: connection)
            }
            return error.reply(isRetryableWrite: invocation?.operation.retry != nil, isRead: isRepeatable)
        }
    }

    /// Ends the cursors and transactions of a closed connection, if its driver is behind a load balancer and cannot return to them.
    package func releasePinned(to connection: ConnectionState) {
        guard connection.isLoadBalanced.load(ordering: .relaxed) else { return }
        cursors.close { $0.connectionID == connection.id }
        transactions.abortAll(ofConnection: connection.id)
    }

    /// Change streams and tailable cursors do not count, since they never end.
    package var hasOpenCursors: Bool { cursors.count > changeFeeds.streamCount + cappedQueues.tailCount.load(ordering: .relaxed) }

    /// Whether a driver will send a command that only this node can answer, for a transaction or a change stream.
    package var hasPinnedClients: Bool { transactions.counts.open > 0 || cursors.expectsStreamCommand }

    /// A change stream may start at the time of a read or a `ping`, and must then have every later write.
    private func reachedTime(after read: Invocation, of request: CommandRequest) async -> Int64? {
        let isPing = request.body.first?.name == "ping"
        guard isPing || catalog.history(of: read.database) != nil, !planted.contains(.replyWithOwnClock) else { return nil }
        let seen = max(read.operation.operationTime, min(read.clientTime, node.clock.now()))
        return await read.operation.proxy.reachedTime(in: isPing ? nil : read.database, atLeast: seen)
    }

    /// Only a session has a use for the time. The connection adds it as it encodes the reply, which saves a copy.
    private func noteReplyTime(
        of request: CommandRequest,
        _ invocation: Invocation?,
        readTime: Int64?,
        on connection: ConnectionState
    ) {
        guard invocation.map({ $0.session != nil }) ?? (request.body.field("lsid") != nil) else { return }
        let time: Int64 = invocation?.operation.operationTime ?? 0
        // A change stream that starts at a write's time must have its event.
        let isExact: Bool = time > 0 && invocation?.command.isWrite == true
        connection.replyTime.store(isExact ? time : readTime ?? max(node.clock.now(), time), ordering: .relaxed)
    }

    /// Logs once that an option has no effect. Replies have no place for warnings that drivers show.
    ///
    /// - Parameter text: from a small set, so without anything that a client has written.
    func warn(_ text: String) {
        if loggedWarnings.withLock({ $0.insert(text).inserted }) { settings.notice(text) }
    }

    /// Nil if the node presents itself as a router.
    var replicaSet: ReplicaSetStatus? { replicaSetStatus.withLock { $0 } }

    /// Whether drivers begin their transactions nowhere else: it is a lone node, or the primary.
    var getsAllTransactions: Bool { node.options.isOnItsOwn || replicaSet.map { $0.primary == $0.address } == true }

    /// Afterwards the caller wakes the connections that wait in `hello`.
    package func update(replicaSet status: ReplicaSetStatus) {
        let old = replicaSetStatus.withLock { exchange(&$0, with: status) }
        quiesce.noteTopologyChange()
        guard old?.primary != status.primary else { return }
        if let former = old?.primary, former != status.address { transactions.noteChangeOfPrimary() }
        releaseIntentsOfSecondary()
    }

    /// Gives up the role of the primary for some nanoseconds, and tells whether it has. Unless it is forced, that needs a successor.
    package typealias StepDown =
        @Sendable (_ duration: UInt64, _ isForced: Bool, _ done: @escaping @Sendable (Bool) -> Void) -> Void

    package func onStepDown(_ handler: @escaping StepDown) { stepDownHandler.withLock { $0 = handler } }

    /// Frees the documents of a former primary's transactions. Their drivers send the abort to the new primary.
    package func releaseIntentsOfSecondary() {
        if let set = replicaSet, set.primary != set.address { node.proxy.releaseAllIntents() }
    }

    /// Afterwards the caller wakes the connections that wait in `hello`.
    package func update(isLastResort: Bool) {
        if cutOffSignal.update(isLastResort: isLastResort) { quiesce.noteTopologyChange() }
    }

    package var transactionCounts: TransactionCounts { transactions.counts }

    package var admissionControl: AdmissionControl { admission.control }

    /// A sentence for each database that has fewer replicas than a new one would get, since the cluster has grown.
    package var replicationWarnings: [String] { catalog.replicationWarnings }

    /// The first of `count` consecutive new ObjectIds.
    ///
    /// After the seconds come 20 bits of microseconds, so that the ids of all nodes ascend, and then a counter with a random start.
    func newObjectID(count: Int = 1) -> ObjectID {
        let time = serverTime.ascendingTime()
        // The counter leaves one bit free for the ids that follow the first.
        let counter = nextID.wrappingAdd(UInt64(count), ordering: .relaxed).oldValue % (1 << 43)
        let (seconds, microseconds) = UInt64(clamping: time).quotientAndRemainder(dividingBy: 1_000_000)
        return ObjectID(seconds: UInt32(truncatingIfNeeded: seconds), rest: microseconds << 44 | counter)
    }
}

extension DocumentService {
    /// Whether a write can end without a known outcome, so that it needs a receipt even if its client does not retry.
    var needsReceipts: Bool { !node.proxy.isAlone }
}
