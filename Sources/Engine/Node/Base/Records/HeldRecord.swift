// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage

/// One entry of the commit log, with rows of `RecordStore` and maybe the rows of a committed record.
///
/// Most votes end within milliseconds. So their rows enter a memtable only if they last, and until then the entry keeps its segment.
final class LogEntry: @unchecked Sendable {  // Owner: the shard that logs it. It does not change once it is logged.
    var writer: MutationWriter
    var segment: SharedSegment?
    /// How many of its parts still need the segment.
    private var useCount: Int = 0

    init(capacity: Int) { writer = MutationWriter(capacity: capacity + 1024) }

    func addUse() { useCount += 1 }

    func endUse() {
        useCount -= 1
        if useCount == 0 { segment?.unpin() }
    }
}

/// What a node holds of one record: a vote, a decider's state, or both.
///
/// 1. Its steps run one after the other, each until it is durable. So each answer shows only what a restart would find.
/// 2. A vote keeps its latches until it is applied durably or withdrawn, and its rows until it is released or withdrawn.
final class HeldRecord: @unchecked Sendable {  // Owner: the shard of the record's token.
    /// A row of `RecordStore`.
    struct Row {
        let key: [UInt8]
        /// Where it is, unless it is in the table.
        var place: (entry: LogEntry, range: Range<Int>)?
    }

    struct Vote {
        /// Its number is that in `OpenCommits`.
        let holder: Latches.Holder
        /// Whether it is from before the start.
        let isRecovered: Bool
        var isTracked: Bool = false
        /// Whether it takes no further piece, since its resolver would not pass that on.
        var isSealed: Bool = false
        var mutations: [[UInt8]] = []
        var latches: [Latches.Name] = []
        /// What it holds in `WriteTimes`.
        var writeSlots: [Int32] = []
        var rows: [Row] = []
        /// The coordinator's own last piece, which is logged with its acceptance.
        var unlogged: LogEntry?
        /// Set once it is applied.
        var decision: RecordDecision?
    }

    /// Gets the failure if it cannot run. Otherwise it must call `endStep`.
    typealias Step = @Sendable (RequestFailure?) -> Void

    let header: RecordHeader
    /// On the monotonic clock.
    let since: UInt64
    var vote: Vote?
    var acceptor: RecordAcceptor?
    var acceptorRows: [Row] = []
    /// When it is resolved, unless it has ended by then. On the monotonic clock.
    var dueTime: UInt64 = 0
    var isResolving: Bool = false
    var resolutionCount: Int = 0
    /// The latest ballot with which a decider has refused this node's resolver.
    var rivalBallot: Ballot = RecordAcceptor.firstBallot
    /// Set while the log may or may not have the running step.
    private(set) var doubt: RequestFailure?
    private(set) var isInStep: Bool = false
    private var steps: [Step] = []

    init(_ header: RecordHeader, since: UInt64) {
        self.header = header
        self.since = since
    }

    var isEmpty: Bool { vote == nil && acceptor == nil && !isInStep }

    func enqueue(_ step: @escaping Step) {
        if let doubt { return step(doubt) }
        guard exchange(&isInStep, with: true) else { return step(nil) }
        steps.append(step)
    }

    func endStep() {
        doubt = nil
        if steps.isEmpty { isInStep = false } else { steps.removeFirst()(nil) }
    }

    /// The running step may last until a restart, so no other waits for it.
    func noteDoubt(_ failure: RequestFailure) {
        doubt = failure
        for step in exchange(&steps, with: []) { step(failure) }
    }

    /// Adds a row to an entry that is about to be logged.
    func add(_ contents: RecordStore.Contents, to entry: LogEntry, _ node: NodeContext) -> Row {
        let start: Int = entry.writer.bytes.count
        let key: [UInt8] = RecordStore.append(contents, of: header, salt: node.environment.random.next(), to: &entry.writer)
        entry.addUse()
        return Row(key: key, place: (entry, start..<entry.writer.bytes.count))
    }
}
