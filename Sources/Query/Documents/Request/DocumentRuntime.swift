// SPDX-License-Identifier: Apache-2.0

package import Admission
internal import BSON
internal import Environment
package import Node
internal import Synchronization

/// The part of `DocumentService`, its only subclass, that every layer may use: the node, the settings and the limits of a request.
package class DocumentRuntime: @unchecked Sendable {  // Owner: nobody; all its properties are constants that any thread may use.
    /// The only calls from a request to the layers above it.
    struct Handlers: Sendable {
        /// How many replicas a database has now, or would get.
        let replicaCount: @Sendable (_ database: String) -> Int
        /// Wakes the change streams that may see a write.
        let noteWrite: @Sendable (_ database: String) -> Void
        /// Has unfinished work on the catalog done soon.
        let wakeMaintenance: @Sendable () -> Void
    }

    package let node: Node
    package let settings: DocumentSettings
    package let admissionControl: AdmissionControl
    package let quiesce: Quiesce
    package let failPoints: FailPoints?
    // Parts of the node's environment, which is costly to copy for each request.
    let clock: any Clock
    let random: any RandomSource
    let randomBits: @Sendable () -> UInt64
    let planted: PlantedBugs
    let pool: ComputePool
    let documentMemory: DocumentMemory
    let workspace: QueryWorkspace
    let serverTime: ServerTime
    let handlers: Handlers
    /// Differs after each start.
    let processID: ObjectID
    /// One bit for each `Difference` that is in the log.
    let loggedDifferences: Atomic<UInt64> = Atomic(0)
    private let loggedWarnings: Mutex<Set<String>> = Mutex([])
    private let nextID: Atomic<UInt64>

    init(node: Node, settings: DocumentSettings, admissionControl: AdmissionControl, handlers: Handlers) {
        self.node = node
        self.settings = settings
        self.admissionControl = admissionControl
        self.handlers = handlers
        failPoints = settings.hasTestCommands ? FailPoints() : nil
        (clock, random, planted) = (node.environment.clock, node.environment.random, node.environment.planted)
        randomBits = { [source = node.environment.random] in source.next() }
        pool = node.computePool
        serverTime = ServerTime(node)
        documentMemory = DocumentMemory(node.memory)
        workspace = QueryWorkspace(node, settings)
        let firstID: UInt64 = node.environment.random.next() >> 1
        nextID = Atomic(firstID)
        let seconds: UInt32 = UInt32(truncatingIfNeeded: node.environment.clock.secondsSinceEpoch())
        processID = ObjectID(seconds: seconds, rest: firstID)
        quiesce = Quiesce(processID: node.options.isOnItsOwn ? nil : processID)
    }

    /// Whether a write can end without a known outcome, so that it needs a receipt even if its client does not retry.
    final var needsReceipts: Bool { !node.proxy.isAlone }

    /// Logs once that an option has no effect. Replies have no place for warnings that drivers show.
    ///
    /// - Parameter text: from a small set, so without anything that a client has written.
    final func warn(_ text: String) {
        if loggedWarnings.withLock({ $0.insert(text).inserted }) { settings.notice(text) }
    }

    /// The first of `count` consecutive new ObjectIds.
    ///
    /// After the seconds come 20 bits of microseconds, so that the ids of all nodes ascend, and then a counter with a random start.
    final func newObjectID(count: Int = 1) -> ObjectID {
        let time = serverTime.ascendingTime()
        // The counter leaves one bit free for the ids that follow the first.
        let counter = nextID.wrappingAdd(UInt64(count), ordering: .relaxed).oldValue % (1 << 43)
        let (seconds, microseconds) = UInt64(clamping: time).quotientAndRemainder(dividingBy: 1_000_000)
        return ObjectID(seconds: UInt32(truncatingIfNeeded: seconds), rest: microseconds << 44 | counter)
    }
}
