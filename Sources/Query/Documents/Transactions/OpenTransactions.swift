// SPDX-License-Identifier: Apache-2.0

internal import Admission
internal import BSON
internal import Environment
internal import Model
internal import Node
internal import Synchronization

/// How many transactions a node has, and has had since its start.
package struct TransactionCounts: Sendable {
    package var open: Int = 0
    /// The open ones that are running a command.
    package var active: Int = 0
    package var started: Int = 0
    package var committed: Int = 0
    /// With those that have conflicted or expired.
    package var aborted: Int = 0
    package var conflicted: Int = 0
    package var expired: Int = 0

    /// The section of `serverStatus`.
    var status: Document {
        [
            "currentOpen": .long(open), "currentActive": .long(active), "currentInactive": .long(open - active),
            "totalStarted": .long(started), "totalCommitted": .long(committed), "totalAborted": .long(aborted),
        ]
    }
}

/// The open transactions of a node, at most one for each session, and how recent ones have ended.
///
/// A transaction's commands can arrive at once on several connections, and a timer or an operator can abort it at any time. Yet
/// `Transaction` has no lock. So a command takes the transaction's *turn* here, and all others wait until it gives that back.
///
/// Invariants:
/// 1. At most one command has the turn, and only that one uses the transaction's snapshot and buffers.
/// 2. Only the owner of the turn ends a transaction. An abort takes a free turn for itself. Otherwise it cancels the running
///    statement, which ends the transaction when it returns.
/// 3. No command gets the turn after an abort or a failed statement, so a part of a statement is never committed.
/// 4. A commit that has the turn is not aborted here, since it may already be decided.
/// 5. A session's `txnNumber` only rises, as long as the node remembers it. A higher one aborts the open transaction.
///
/// Safe to use from any thread.
final class OpenTransactions: Sendable {
    enum Ending: Sendable {
        /// The time is nil if it has read and written nothing.
        case committed(at: Int64?)
        case aborted(String)
        /// Its commit has failed, and only its home, the first database that it wrote, knows the outcome.
        /// The time is in milliseconds since 1970.
        case inDoubt(homeDatabase: String, started: Int64)

        /// The error of a command that needs the transaction to be open.
        func refusal(of id: RetryID) -> DocumentError {
            switch self {
            case .committed: DocumentError(.transactionCommitted, "transaction \(id.number) has been committed")
            case .inDoubt: DocumentError(.transactionCommitted, "transaction \(id.number) may have been committed; commit it again")
            case .aborted(let reason):
                DocumentError(.noSuchTransaction, "transaction \(id.number) has been aborted: \(reason)").inTransaction
            }
        }
    }

    enum Found {
        /// The caller has its turn, and must call `endTurn` or `end`.
        case open(Transaction)
        case ended(Ending)
        /// It has run on another node or before a restart, or its ending is forgotten.
        case unknown
    }

    private enum Turn {
        case free
        case taken(by: Invocation)
        /// The transaction is aborted as soon as the statement returns.
        case interrupted(Invocation, reason: String)
        /// An abort has found the turn free, and is about to end the transaction.
        case aborting
    }

    /// It is a class, because changing a struct inside a dictionary allocates each time.
    private final class Entry: @unchecked Sendable {  // Lock: `OpenTransactions.state`.
        let transaction: Transaction
        let ticket: RunningRequests.Ticket
        let connectionID: Int
        private var turn: Turn

        init(_ transaction: Transaction, ticket: RunningRequests.Ticket, startedBy invocation: Invocation) {
            self.transaction = transaction
            self.ticket = ticket
            connectionID = invocation.connection.id
            turn = .taken(by: invocation)
        }

        var isFree: Bool { if case .free = turn { true } else { false } }

        /// The command that has the turn.
        var holder: Invocation? {
            switch turn {
            case .taken(let command), .interrupted(let command, _): command
            case .free, .aborting: nil
            }
        }

        func takeTurn(_ id: RetryID, _ invocation: Invocation) -> Transaction? {
            guard id.number == transaction.id.number, isFree else { return nil }
            turn = .taken(by: invocation)
            return transaction
        }

        /// Returns why the statement was interrupted, if it was. Then, or if it has failed, it keeps the turn (invariant 3).
        func endTurn(hasFailed: Bool) -> String? {
            assert(holder != nil, "only a command that has the turn gives it back")
            if case .interrupted(_, let reason) = turn { return reason }
            if !hasFailed { turn = .free }
            return nil
        }

        /// Returns false if the transaction is ending already.
        func beginAbort(because reason: String) -> Bool {
            switch turn {
            case .free: turn = .aborting
            case .taken(let command) where command.step?.isEnd != true: turn = .interrupted(command, reason: reason)
            case .taken, .interrupted, .aborting: return false
            }
            return true
        }
    }

    private struct Ended {
        let number: Int64
        let ending: Ending
        /// Whether its commit met a conflict.
        let wasOvertaken: Bool
    }

    private struct State {
        var open: [UUID: Entry] = [:]
        /// The last ended transaction of each session, in two generations, so that forgetting the older needs no timer.
        var ended: (new: [UUID: Ended], old: [UUID: Ended]) = ([:], [:])
        var counts: TransactionCounts = TransactionCounts()
        /// The `lsid` of each open transaction that has written much.
        var large: [UUID: Document] = [:]
        /// When it has last forgotten endings or seen another primary, on the hybrid clock.
        var lastLoss: Int64 = 0

        mutating func remember(_ ending: Ending, of id: RetryID, wasOvertaken: Bool, _ clock: HybridClock) {
            if ended.new.count >= OpenTransactions.endedCountMax { (ended, lastLoss) = (([:], ended.new), clock.now()) }
            ended.new.updateValue(Ended(number: id.number, ending: ending, wasOvertaken: wasOvertaken), forKey: id.session)
        }
    }

    /// The outcome of a transaction that is forgotten is looked up in its home.
    private static let endedCountMax: Int = 10_000

    /// To commit or free more writes takes longer than a time slice.
    private static let smallWriteCountMax: Int = 1024

    private let proxy: StorageProxy
    private let clock: HybridClock
    private let running: RunningRequests
    private let cursors: CursorRegistry
    private let state: Mutex<State> = Mutex(State())
    /// Lets retryable writes pass without the lock.
    private let openCount: Atomic<Int> = Atomic(0)
    private let hasLarge: Atomic<Bool> = Atomic(false)
    let definitions: ProvisionalDefinitions = ProvisionalDefinitions()

    init(_ proxy: StorageProxy, clock: HybridClock, running: RunningRequests, cursors: CursorRegistry) {
        self.proxy = proxy
        self.clock = clock
        self.running = running
        self.cursors = cursors
    }

    var counts: TransactionCounts {
        state.withLock { state in
            var counts: TransactionCounts = state.counts
            (counts.open, counts.active) = (state.open.count, state.open.values.count { $0.holder != nil })
            return counts
        }
    }

    /// No transaction of this node or of an earlier primary that is unknown here began later, on the hybrid clock; 0 if there is none.
    var latestUnknownStart: Int64 { max(state.withLock { $0.lastLoss }, clock.boundAtStart) }

    /// Notes that another node has been the primary until now, and may have had transactions.
    func noteChangeOfPrimary() { state.withLock { $0.lastLoss = clock.now() } }

    /// Only the command that has its turn may use it.
    func transaction(of session: UUID) -> Transaction? { state.withLock { $0.open[session]?.transaction } }

    /// Whether a command is of a session whose transaction has written much.
    func hasLargeTransaction(_ command: Document) -> Bool {
        guard hasLarge.load(ordering: .relaxed), let lsid = command["lsid"]?.asDocument else { return false }
        return state.withLock { $0.large.values.contains(lsid) }
    }

    func isActive(_ transaction: Transaction) -> Bool { state.withLock { $0.open[transaction.id.session]?.holder != nil } }

    /// Finds or starts the transaction of a command, and waits while another of its commands runs.
    @inline(__always)
    func takeTurn(_ step: TransactionStep, _ invocation: Invocation) async throws(DocumentError) -> Found {
        if let transaction = resume(step, invocation) { .open(transaction) } else { try await awaitTurn(step, invocation) }
    }

    /// Takes the turn of a transaction that is open and idle.
    private func resume(_ step: TransactionStep, _ invocation: Invocation) -> Transaction? {
        guard !step.isStart else { return nil }
        return state.withLock { $0.open[step.id.session]?.takeTurn(step.id, invocation) }
    }

    private func awaitTurn(_ step: TransactionStep, _ invocation: Invocation) async throws(DocumentError) -> Found {
        var attempt: Int = 0
        while true {
            try supersede(by: step.id)
            if let found = try state.withLock({ (state) throws(DocumentError) in try find(step, invocation, in: &state) }) {
                return found
            }
            try await invocation.operation.backOff(attempt: attempt)
            attempt += 1
        }
    }

    /// Nil if the command has to wait.
    private func find(_ step: TransactionStep, _ invocation: Invocation, in state: inout State) throws(DocumentError) -> Found? {
        let (id, session): (RetryID, UUID) = (step.id, step.id.session)
        let (entry, last) = (state.open[session], state.ended.new[session] ?? state.ended.old[session])
        let latest: Int64 = entry?.transaction.id.number ?? last?.number ?? -1
        guard id.number >= latest else { throw Self.tooOld(id, latest: latest) }
        guard id.number > latest || !step.isStart else {
            throw DocumentError(.conflictingOperationInProgress, "this session has started transaction \(id.number) already")
        }
        if let entry { return entry.takeTurn(id, invocation).map { .open($0) } }
        if let last, last.number == id.number { return .ended(last.ending) }
        guard step.isStart else { return .unknown }
        let transaction: Transaction = Transaction(id, startedBy: invocation, in: self)
        transaction.expectsWriters = last?.wasOvertaken == true
        let now: UInt64 = invocation.service.clock.monotonicNanoseconds()
        let ticket = running.add(transaction, shard: invocation.connection.id, now: now, timeLimit: transaction.lifetime)
        state.open[session] = Entry(transaction, ticket: ticket, startedBy: invocation)
        state.counts.started += 1
        openCount.add(1, ordering: .relaxed)
        return .open(transaction)
    }

    /// Aborts the open transaction of a session that goes on to a higher `txnNumber`, and refuses a lower one.
    func supersede(by id: RetryID) throws(DocumentError) {
        guard openCount.load(ordering: .relaxed) > 0, let open = state.withLock({ $0.open[id.session]?.transaction.id }) else {
            return
        }
        guard open.number <= id.number else { throw Self.tooOld(id, latest: open.number) }
        if open.number < id.number { abort(open, because: "its session went on to txnNumber \(id.number)") }
    }

    /// Ends a statement's turn. A failure aborts the transaction.
    ///
    /// - Returns: why the transaction was aborted while the statement ran, if it was.
    @discardableResult
    func endTurn(of transaction: Transaction, failure: DocumentError?) -> String? {
        let failed: String? = failure.map { "a statement failed with error \($0.code.number) (\($0.code.name))" }
        let isLarge: Bool = transaction.partitionCount > Self.smallWriteCountMax
        let interruption: String? = state.withLock { state in
            guard let entry = state.open[transaction.id.session] else { return nil }
            if isLarge {
                state.large[transaction.id.session] = transaction.lsid
                hasLarge.store(true, ordering: .relaxed)
            }
            return entry.endTurn(hasFailed: failed != nil)
        }
        if let reason = interruption ?? failed { end(transaction, .aborted(reason), isConflict: failure?.code == .writeConflict) }
        return interruption
    }

    /// Forgets all of a transaction but its ending. The caller has its turn.
    func end(_ transaction: Transaction, _ ending: Ending, isConflict: Bool = false) {
        let entry: Entry? = state.withLock { state in
            guard let entry = state.open.removeValue(forKey: transaction.id.session) else { return nil }
            assert(entry.transaction === transaction && !entry.isFree, "only the owner of the turn ends a transaction")
            if !state.large.isEmpty {
                state.large[transaction.id.session] = nil
                hasLarge.store(!state.large.isEmpty, ordering: .relaxed)
            }
            state.remember(
                ending,
                of: transaction.id,
                wasOvertaken: isConflict && entry.holder?.step?.isEnd == true,
                clock
            )
            if case .committed = ending { state.counts.committed += 1 }
            if case .aborted = ending { state.counts.aborted += 1 }
            if isConflict { state.counts.conflicted += 1 }
            return entry
        }
        guard let entry else { return }
        openCount.subtract(1, ordering: .relaxed)
        running.remove(entry.ticket)
        proxy.releaseIntents(of: transaction.intents)
        for id in transaction.cursors { _ = cursors.close(id) }
    }

    /// Aborts a transaction, after its running statement if there is one. A commit that has begun goes on.
    func abort(_ id: RetryID, because reason: String, isExpiry: Bool = false) {
        let found: (transaction: Transaction, holder: Invocation?)? = state.withLock { state in
            guard let entry = state.open[id.session], entry.transaction.id == id else { return nil }
            guard entry.beginAbort(because: reason) else { return nil }
            if isExpiry { state.counts.expired += 1 }
            return (entry.transaction, entry.holder)
        }
        guard let found else { return }
        if let holder = found.holder { holder.stop(.cancelled) } else { end(found.transaction, .aborted(reason)) }
    }

    func abort(because reason: String, where isChosen: (_ session: UUID, _ user: UUID?) -> Bool) {
        for transaction in state.withLock({ $0.open.values.map(\.transaction) })
        where isChosen(transaction.id.session, transaction.user) { abort(transaction.id, because: reason) }
    }

    func abortAll(ofConnection id: Int) {
        for entry in state.withLock({ $0.open.values.filter { $0.connectionID == id } }) {
            abort(entry.transaction.id, because: "its connection was closed")
        }
    }

    private static func tooOld(_ id: RetryID, latest: Int64) -> DocumentError {
        DocumentError(.transactionTooOld, "txnNumber \(id.number) is too old: this session has gone on to \(latest)")
    }
}
