// SPDX-License-Identifier: Apache-2.0

internal import Access
internal import BSON
internal import DocumentQuery
internal import Environment
internal import Model
internal import Node
internal import Synchronization

/// What the reads and writes of one command or background job share: consistency levels and a time limit.
final class Operation: MeteredRequest {
    let runtime: DocumentRuntime
    private let requestedLevel: Consistency
    let commitLevel: Consistency
    /// How many nanoseconds a decided write waits for `commitLevel`; nil if the client has set no limit.
    let commitTimeout: UInt64?
    /// Whether a lone node syncs its commit log before it answers, even if `commitlog_sync` is periodic.
    let isDurable: Bool
    let retry: RetryID?
    let bypassesValidation: Bool
    /// Nil for a background job.
    let connection: ConnectionState?
    /// The client's privileges when the command started; nil if nothing is checked.
    let permissions: PermissionCheck?
    let clientReads: Mutex<ClientReads> = Mutex(ClientReads())
    /// A write goes on when its client is gone; a read stops.
    let isWrite: Bool
    /// On the monotonic clock; `.max` for none.
    private let deadline: Atomic<UInt64>
    /// That of the running command, if the client has set none.
    private let defaultDeadline: Atomic<UInt64> = Atomic(.max)
    private let killed: Atomic<Bool> = Atomic(false)
    /// How many nanoseconds its cursor has waited for the client.
    private let idleTime = Atomic<UInt64>(0)
    /// How many nanoseconds it has waited for open transactions.
    let intentWaitTime: Atomic<UInt64> = Atomic(0)
    /// How many `DocumentLookup`s it has run.
    let lookupCount: Atomic<Int> = Atomic(0)
    private let shardTime: Atomic<Int> = Atomic(0)
    private let ownBudget: Mutex<MemoryBudget?> = Mutex(nil)
    private let planReservation: Mutex<MemoryReservation?> = Mutex(nil)
    /// The operation of the command that runs this one, as `explain` and `$merge` do; its limits apply too.
    let outer: Operation?
    /// Whether it is one of several reads ahead, which fail rather than take a turn for a large document.
    let isSpeculative: Bool
    let memory: OperationMemory
    /// What it reads instead of the stored documents, and where it buffers its writes. Both are set before its command runs.
    nonisolated(unsafe) var snapshot: Snapshot?  // Owner: the task of its command.
    nonisolated(unsafe) var transaction: Transaction?  // Owner: the task of its command.
    nonisolated(unsafe) var replicaPreference: ReplicaPreference?  // Owner: the task of its command.
    nonisolated(unsafe) var binding: CollectionBinding?  // Owner: the task of its command.
    private let written: Atomic<Bool> = Atomic(false)
    private let latestTime: Atomic<Int64> = Atomic(0)
    private let unconfirmed = Mutex<DocumentError?>(nil)
    private let keptImages: Mutex<[Document]> = Mutex([])
    /// Whether it asks a majority although its client is content with one replica (`Invocation.chooseReplicasForCopy`).
    let isRaisedToMajority: Atomic<Bool> = Atomic(false)
    /// Those of its queries in the present batch.
    let scanSnapshots: Mutex<[ScanSnapshot]> = Mutex([])
    /// By storage id, whether it has waited for the commits to a whole table, or only for those to one document.
    let awaitedTables: Mutex<[UUID: Bool]> = Mutex([:])

    /// - Parameter timeLimit: in nanoseconds.
    init(
        _ runtime: DocumentRuntime,
        timeLimit: UInt64? = nil,
        readLevel: Consistency = .quorum,
        commitLevel: Consistency = .quorum,
        commitTimeout: UInt64? = nil,
        isDurable: Bool = false,
        retry: RetryID? = nil,
        isWrite: Bool = false,
        bypassesValidation: Bool = false,
        connection: ConnectionState? = nil,
        permissions: PermissionCheck? = nil,
        outer: Operation? = nil,
        isSpeculative: Bool = false
    ) {
        self.outer = outer
        self.isSpeculative = isSpeculative
        memory = OperationMemory(isWrite: isWrite)
        self.connection = connection
        self.permissions = permissions
        self.runtime = runtime
        requestedLevel = isWrite ? .quorum : readLevel
        self.commitLevel = commitLevel
        self.commitTimeout = commitTimeout
        self.isDurable = isDurable
        self.retry = retry
        self.bypassesValidation = bypassesValidation
        self.isWrite = isWrite
        deadline = Atomic(timeLimit.map { runtime.clock.monotonicNanoseconds() + $0 } ?? .max)
    }

    convenience init(readingAheadOf write: Operation) {
        self.init(
            write.runtime,
            isDurable: write.isDurable,
            isWrite: true,
            connection: write.connection,
            outer: write,
            isSpeculative: true
        )
    }

    deinit { releaseMemory() }

    var node: Node { runtime.node }

    var environment: Environment { node.environment }

    var readLevel: Consistency { isRaisedToMajority.load(ordering: .relaxed) ? .quorum : requestedLevel }

    var pool: ComputePool { runtime.pool }

    /// The commands of a transaction count as one request, and so does a command with those that it runs.
    var budget: MemoryBudget {
        transaction?.budget ?? outer?.budget
            ?? ownBudget.withLock { known in
                let budget: MemoryBudget = known ?? pool.memory.forRequest()
                known = budget
                return budget
            }
    }

    func addShardTime(_ nanoseconds: Int) -> Int { max(shardTime.wrappingAdd(nanoseconds, ordering: .relaxed).newValue, 0) }

    func isAwaited(after quantumEnd: inout UInt64) -> Bool { node.shards[0].executor.isAwaited(after: &quantumEnd) }

    /// The memory of what the command has parsed.
    var planMemory: MemoryReservation {
        planReservation.withLock { known in
            let reservation: MemoryReservation = known ?? MemoryReservation(budget, .plans)
            known = reservation
            return reservation
        }
    }

    /// The bytes of `planMemory`.
    var planSize: Int { planReservation.withLock { $0?.size ?? 0 } }

    /// Whether it has changed a document, or may have.
    var hasWritten: Bool { written.load(ordering: .relaxed) }

    func noteWrite() { written.store(true, ordering: .relaxed) }

    /// Also wakes the change streams that may see the write.
    func noteWrite(to collection: Collection) {
        noteWrite()
        if collection.history != nil { runtime.handlers.noteWrite(collection.namespace.database) }
    }

    /// The results of the writes that its `findAndModify` has proposed.
    var images: [Document] { keptImages.withLock { $0 } }

    /// Returns the image's position in `images`.
    func keep(image: Document) -> Int {
        keptImages.withLock { images in
            if images.last != image { images.append(image) }
            return images.count - 1
        }
    }

    /// The latest time of the hybrid clock at which it has written or read; 0 if there is none.
    var operationTime: Int64 { latestTime.load(ordering: .relaxed) }

    func noteTime(_ time: Int64) { latestTime.max(time, ordering: .relaxed) }

    /// Its waits for replicas end at the operation's deadline.
    var proxy: StorageProxy {
        var proxy: StorageProxy = runtime.node.proxy
        proxy.deadline = end
        if readLevel == .one { proxy.preference = replicaPreference }
        return proxy
    }

    private var end: UInt64 { min(deadline.load(ordering: .relaxed), defaultDeadline.load(ordering: .relaxed), outer?.end ?? .max) }

    /// The id of the role that has logged in; nil if logins are off.
    var user: UUID? { permissions?.privileges.principal.login?.id }

    /// In milliseconds since 1970.
    var now: Int64 { runtime.clock.microsecondsSinceEpoch() / 1000 }

    var context: QueryContext {
        var context = QueryContext(now: now, random: runtime.randomBits)
        context.request = self
        if isWrite { context.clock = runtime.serverTime }
        (context.workspace, context.memoryMax) = (self, runtime.workspace.stageMemory)
        return context
    }

    /// Set if a write was applied, but too few replicas confirmed it in time.
    var writeConcernError: DocumentError? { isWrite ? unconfirmed.withLock { $0 } : nil }

    func note(unconfirmed error: ProxyError) {
        let isLate: Bool = runtime.clock.monotonicNanoseconds() >= deadline.load(ordering: .relaxed)
        let found: DocumentError =
            isLate
            ? DocumentError(.maxTimeMSExpired, "operation exceeded time limit (maxTimeMS); \(error.description)")
            : DocumentError(.writeConcernFailed, error.description, details: ["errInfo": ["wtimeout": true]])
        unconfirmed.withLock { $0 = found }
    }

    var isKilled: Bool { killed.load(ordering: .relaxed) }

    /// Makes the next `checkDeadline` throw.
    func kill() { killed.store(true, ordering: .relaxed) }

    /// Gives it until `time` on the monotonic clock, unless the client has set its own limit.
    func setDefaultDeadline(_ time: UInt64) {
        if deadline.load(ordering: .relaxed) == .max { defaultDeadline.store(time, ordering: .relaxed) }
    }

    /// Replaces its limits by a default one, on the monotonic clock: a change stream has no limit for all its batches together.
    func renewDeadline(_ time: UInt64?) {
        deadline.store(.max, ordering: .relaxed)
        defaultDeadline.store(time ?? .max, ordering: .relaxed)
    }

    func checkDeadline() throws(DocumentError) {
        try outer?.checkDeadline()
        if isKilled { throw DocumentError(.interrupted, "the operation was interrupted by killOp or an operator") }
        if case let limit = defaultDeadline.load(ordering: .relaxed), limit != .max, runtime.clock.monotonicNanoseconds() >= limit {
            let advice: String = "allow more with maxTimeMS"
            throw DocumentError(.maxTimeMSExpired, "operation exceeded time limit (document_request_timeout); \(advice)")
        }
        if !isWrite, Task.isCancelled { throw DocumentError(.interrupted, "the operation was interrupted") }
        let deadline = deadline.load(ordering: .relaxed)
        guard deadline == .max || runtime.clock.monotonicNanoseconds() < deadline else {
            throw DocumentError(.maxTimeMSExpired, "operation exceeded time limit (maxTimeMS)")
        }
    }

    /// A clock in nanoseconds that stands still while its cursor waits for the client.
    var activeTime: UInt64 { runtime.clock.monotonicNanoseconds() &- idleTime.load(ordering: .relaxed) }

    /// How many nanoseconds its cursor has waited for the client.
    var idleDuration: UInt64 { idleTime.load(ordering: .relaxed) }

    /// Moves the deadline: the time that a cursor waits for its client does not count.
    func extendDeadline(by nanoseconds: UInt64) {
        idleTime.wrappingAdd(nanoseconds, ordering: .relaxed)
        if deadline.load(ordering: .relaxed) != .max { deadline.wrappingAdd(nanoseconds, ordering: .relaxed) }
    }

    /// Waits a random time that grows with the number of failed attempts, up to 0.1 s.
    func backOff(attempt: Int) async throws(DocumentError) {
        await pause(runtime.random.next() % min(UInt64(1_000_000) << UInt64(min(attempt, 7)), 100_000_000))
        try checkDeadline()
    }

    func pause(_ nanoseconds: UInt64) async {
        // Not a checked one, which would warn each time the simulator stops a node.
        await runtime.node.shards[0].executor.pause(nanoseconds: nanoseconds)
    }
}
