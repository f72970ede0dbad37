// SPDX-License-Identifier: Apache-2.0

package import Admission
package import BSON
internal import Environment
package import Node
internal import Synchronization

/// Runs MongoDB's commands on a node.
///
/// One for each node; safe to use from any thread.
package final class DocumentService: DocumentRuntime, @unchecked Sendable {  // Owner: as for `DocumentRuntime`.
    /// A command of more bytes runs off the shards from its start.
    private static let largeSize: Int = 1 << 20

    package let activity: Activity
    package let cutOffSignal: CutOffSignal = CutOffSignal()
    package let indexMaintenance: IndexMaintenance
    let catalog: Catalog
    let temporaries: TemporaryCollections
    let linkedDatabases: LinkedDatabases = LinkedDatabases()
    let slowQueryLog: SlowQueryLog
    let writeState: WriteState
    let cursors: CursorRegistry
    let transactions: OpenTransactions
    let changeFeeds: ChangeFeeds
    let admission: CommandAdmission
    private let replicaSetStatus: Mutex<ReplicaSetStatus?>
    let stepDownHandler: Mutex<StepDown?> = Mutex(nil)

    package init(
        node: Node,
        settings: DocumentSettings = DocumentSettings(),
        admission: AdmissionControl? = nil
    ) {
        let clock = node.environment.clock
        let control = admission ?? AdmissionControl(clock: clock, executors: node.shards.map(\.executor))
        replicaSetStatus = Mutex(settings.replicaSet)
        activity = Activity(start: clock.monotonicNanoseconds())
        indexMaintenance = IndexMaintenance()
        catalog = Catalog(
            node: node,
            keepsAllHistories: settings.keepsAllHistories,
            keepsInsertionOrder: settings.keepsInsertionOrder
        )
        temporaries = TemporaryCollections(node: node)
        slowQueryLog = SlowQueryLog(settings, clock: clock)
        writeState = WriteState(node)
        cursors = CursorRegistry(node.environment, timeout: settings.cursorTimeout, budget: node.memory)
        transactions = OpenTransactions(node.proxy, clock: node.clock, running: control.running, cursors: cursors)
        changeFeeds = ChangeFeeds()
        self.admission = CommandAdmission(node, control)
        let handlers = Handlers(
            replicaCount: { [catalog] in catalog.replicas(of: $0) },
            noteWrite: { [changeFeeds] in changeFeeds.noteWrite(in: $0) },
            wakeMaintenance: { [indexMaintenance] in indexMaintenance.wakeCatalog() }
        )
        super.init(node: node, settings: settings, admissionControl: control, handlers: handlers)
        node.changeRecorder = TableChanges(changeFeeds)
        node.scanPrograms.register(summarizers: MeasurementSummarizer.factory)
        // A weak reference makes each strong one dearer, so a lone node does without.
        guard !node.options.isOnItsOwn else { return }
        node.arbiterService.register { [weak self] question, answer in
            guard let self else { return answer([]) }
            Task(executorPreference: self.node.shards[0].executor) {
                answer(await Arbiter.answer(question, Operation(self))?.array ?? [])
            }
        }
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
    package func finishReleases() async { await writeState.releasedClaims.finish(on: node) }

    /// Runs a command and returns its reply, which has `ok: 0` for an error.
    ///
    /// Call it in a task that prefers a shard's executor: work for that shard then needs no thread hop.
    package func run(_ request: CommandRequest, connection: ConnectionState) async -> Document {
        let size: Int = request.sequences.reduce(0) { $1.documents.reduce($0) { $0 + $1.size + 64 } }
        guard request.body.size > Self.largeSize || size > 4 * Self.largeSize || transactions.hasLargeTransaction(request.body)
        else { return await execute(request, connection) }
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
            let started = try Invocation(request, connection: connection, runtime: self)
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
    package var hasOpenCursors: Bool {
        cursors.count > changeFeeds.streamCount + writeState.cappedQueues.tailCount.load(ordering: .relaxed)
    }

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

    /// A sentence for each database that has fewer replicas than a new one would get.
    package var replicationWarnings: [String] { catalog.replicationWarnings }

    /// Changes `DocumentSettings.slowQueryThreshold`.
    package func update(slowQueryThreshold: UInt64) { slowQueryLog.threshold.store(slowQueryThreshold, ordering: .relaxed) }
}

extension FailPoints {
    /// Runs a command unless a fail point stops it. An empty reply means that the connection is to be closed.
    package func run(_ request: CommandRequest, connection: ConnectionState, on service: DocumentService) async -> Document {
        await intercept(request, connection: connection, on: service.node) {
            await service.run(request, connection: connection)
        } closeCursor: {
            _ = service.cursors.close($0)
        }
    }
}
