// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Environment
internal import Model
internal import Node
internal import Synchronization

/// The open cursors of a node.
///
/// A cursor lives on the node that opened it.
final class CursorRegistry: Sendable {
    static let countMax = 10_000

    private struct Entry {
        let cursor: Cursor
        /// On the monotonic clock; nil while a command uses the cursor.
        var idleSince: UInt64?
        /// What it holds beside its stages and plans.
        let memory: MemoryReservation
        /// The bytes of those.
        var querySize: Int = 0
        var isContinued: Bool = false
    }

    private struct State {
        var entries: [Int64: Entry] = [:]
        /// When each session with a cursor was last used, on the monotonic clock.
        var sessions: [UUID: UInt64] = [:]
        var timedOutCount: Int = 0
        var isSweepScheduled: Bool = false
        /// The ids of the cursors that were evicted lately, in two generations.
        var evicted: (new: Set<Int64>, old: Set<Int64>) = ([], [])

        func idleCursors(but excluded: Int64? = nil, now: UInt64) -> [CursorEviction.Candidate] {
            entries.compactMap { $0 == excluded ? nil : candidate($0, $1, now: now) }
        }

        func candidate(_ id: Int64, _ entry: Entry, now: UInt64) -> CursorEviction.Candidate? {
            entry.idleSince.map {
                let (size, querySize): (Int, Int) = (entry.memory.size, entry.querySize)
                return .init(id: id, idleTime: now - min($0, now), isContinued: entry.isContinued, size: size, querySize: querySize)
            }
        }

        /// Returns the entries, so that they are freed outside the lock.
        mutating func evict(_ ids: [Int64]) -> [Entry] {
            if evicted.new.count >= CursorRegistry.countMax { evicted = ([], evicted.new) }
            evicted.new.formUnion(ids)
            return ids.compactMap { entries.removeValue(forKey: $0) }
        }
    }

    private let environment: Environment
    private let timeout: UInt64
    private let budget: MemoryBudget
    private let state: Mutex<State> = Mutex(State())

    init(_ environment: Environment, timeout: UInt64, budget: MemoryBudget) {
        self.budget = budget
        self.environment = environment
        self.timeout = timeout
    }

    var count: Int { state.withLock { $0.entries.count } }
    var timedOutCount: Int { state.withLock { $0.timedOutCount } }

    /// Whether a change stream was answered within the last second, so that its next `getMore` is probably on its way.
    var expectsStreamCommand: Bool {
        let now: UInt64 = environment.clock.monotonicNanoseconds()
        return state.withLock { state in
            state.entries.values.contains { $0.cursor.changes != nil && $0.idleSince.map { $0 + 1_000_000_000 > now } == true }
        }
    }

    /// The reply that opens a cursor, with its first batch.
    ///
    /// - Parameter isSingleBatch: whether the cursor is closed after it.
    func open(_ cursor: Cursor, batchSize: Int? = nil, isSingleBatch: Bool = false) async throws(DocumentError) -> Document {
        try await reply(cursor, "firstBatch", count: batchSize ?? 101, isLast: isSingleBatch) { () throws(DocumentError) in
            cursor.isExhausted || isSingleBatch ? 0 : try add(cursor)
        }
    }

    /// The reply with the next batch.
    func next(_ id: Int64, namespace: String, batchSize: Int?, _ getMore: Invocation) async throws(DocumentError) -> Document {
        let cursor = try take(id, namespace: namespace, session: getMore.session)
        cursor.changes?.begin(getMore, cursor: id)
        cursor.tail?.begin(getMore, cursor: id)
        defer { cursor.operation.releaseMemory() }
        do throws(DocumentError) {
            return try await reply(cursor, "nextBatch", count: batchSize ?? .max) { () throws(DocumentError) in
                cursor.tail?.end()
                if cursor.isExhausted { _ = close(id) } else { try park(cursor, id: id) }
                return cursor.isExhausted ? 0 : id
            }
        } catch {
            state.withLock { $0.entries[id] = nil }
            throw cursor.changes == nil ? error : error.labelledForResuming
        }
    }

    /// Notes that a session is in use, which keeps its cursors open.
    func refresh(_ session: UUID) {
        state.withLock { if $0.sessions[session] != nil { $0.sessions[session] = environment.clock.monotonicNanoseconds() } }
    }

    /// Closes idle cursors whose stages and plans may be what a refused command lacked; returns whether there were any.
    func evictForShortage() -> Bool {
        guard budget.used(by: .stages) + budget.used(by: .plans) > budget.size / 16 else { return false }
        let now: UInt64 = environment.clock.monotonicNanoseconds()
        return !state.withLock { state in
            state.evict(CursorEviction(state.idleCursors(now: now).filter { $0.querySize > 0 }, budget).victimsOfShortage)
        }.isEmpty
    }

    /// Whether there was such a cursor.
    func close(_ id: Int64) -> Bool { state.withLock { $0.entries.removeValue(forKey: id) } != nil }

    func close(where isChosen: (Cursor) -> Bool) { state.withLock { $0.entries = $0.entries.filter { !isChosen($1.cursor) } } }

    /// For looking at its constant properties; another task may be using it.
    func cursor(_ id: Int64) -> Cursor? { state.withLock { $0.entries[id]?.cursor } }

    @inline(__always)
    private func reply(
        _ cursor: Cursor,
        _ batchName: String,
        count: Int,
        isLast: Bool = false,
        id: () throws(DocumentError) -> Int64
    ) async throws(DocumentError) -> Document {
        let count: Int = isLast || cursor.operation.runtime.quiesce.phase == .serving ? count : .max
        // A node with little memory sends smaller batches, unless no further one can be asked for.
        let room: Int = min(budget.size / 32, max(budget.available(for: .responses) / 8, Operation.freeReplySize))
        let sizeMax: Int = min(Document.sizeMax, isLast ? .max : room)
        var reply = DocumentBuilder(capacity: 256 + (try await cursor.prepare(count: count, sizeMax: sizeMax)))
        let outer = reply.begin("cursor")
        let batch = reply.begin(batchName, isArray: true)
        let emptySize = reply.size
        try await cursor.fill(&reply, count: count, sizeMax: sizeMax, mayShrink: !isLast)
        // The schema may have changed while the batch was read.
        if reply.size > emptySize, let check = cursor.operation.permissions?.current {
            try check.requireBatch(of: cursor)
            try cursor.changes?.requireHeldEvents()
        }
        try cursor.operation.checkDeadline()
        if cursor.changes != nil { try await cursor.operation.runtime.quiesce.admitPin(cursor.operation) }
        reply.end(batch)
        if let token = cursor.resumeToken { reply.append("postBatchResumeToken", token) }
        if let progress = cursor.progress { reply.append("progressMicros", progress) }
        reply.append("id", .int64(try id()))
        reply.append("ns", .string(cursor.namespace))
        if let time = cursor.operation.atClusterTime { reply.append("atClusterTime", time) }
        reply.end(outer)
        return reply.finishReply()
    }

    private func add(_ cursor: Cursor) throws(DocumentError) -> Int64 {
        let (id, now) = (Int64(environment.random.next() >> 1 | 1), environment.clock.monotonicNanoseconds())
        let needsSweep = try state.withLock { (state) throws(DocumentError) in
            guard state.entries.count < Self.countMax else {
                throw DocumentError(.temporarilyUnavailable, "this node has \(Self.countMax) open cursors, its limit; close some")
            }
            state.entries[id] = Entry(cursor: cursor, memory: MemoryReservation(budget, .cursors))
            if let session = cursor.session { state.sessions[session] = now }
            defer { state.isSweepScheduled = true }
            return !state.isSweepScheduled
        }
        if needsSweep { scheduleSweep() }
        try park(cursor, id: id)
        return id
    }

    /// Makes a cursor idle, and closes others if they hold too much together.
    ///
    /// Only a new one can be refused.
    private func park(_ cursor: Cursor, id: Int64) throws(DocumentError) {
        let (size, now): (Int, UInt64) = (cursor.park(), environment.clock.monotonicNanoseconds())
        let querySize: Int = cursor.operation.memory.stageSize.load(ordering: .relaxed) + cursor.operation.planSize
        let evicted: [Entry]? = state.withLock { state in
            state.entries[id]?.memory.force(to: size)
            state.entries[id]?.querySize = querySize
            state.entries[id]?.idleSince = now
            let isFull: Bool =
                budget.used(by: .cursors) > budget.limit(of: .cursors)
                || querySize > 0 && budget.used(by: .stages) + budget.used(by: .plans) > CursorEviction.querySizeMax(budget)
            guard isFull, let parked = state.entries[id].flatMap({ state.candidate(id, $0, now: now) }) else { return [] }
            return CursorEviction(state.idleCursors(but: id, now: now), budget).victims(for: parked).map { state.evict($0) }
        }
        guard evicted == nil else { return }
        _ = close(id)
        throw DocumentError(budget.shortage(of: min(size, budget.limit(of: .cursors)), for: .cursors))
    }

    private func take(_ id: Int64, namespace: String, session: UUID?) throws(DocumentError) -> Cursor {
        let now = environment.clock.monotonicNanoseconds()
        return try state.withLock { (state) throws(DocumentError) in
            guard let entry = state.entries[id] else {
                guard !state.evicted.new.contains(id), !state.evicted.old.contains(id) else {
                    throw DocumentError(
                        .cursorNotFound,
                        "cursor id \(id) not found: it was closed because this node ran short of memory for idle cursors; run the query "
                            + "again, close cursors that you no longer read, or raise the setting memory"
                    )
                }
                throw DocumentError(.cursorNotFound, "cursor id \(id) not found: it was closed, timed out or is on another node")
            }
            guard entry.cursor.namespace == namespace else {
                throw DocumentError(.unauthorized, "cursor \(id) belongs to \(entry.cursor.namespace), not to \(namespace)")
            }
            guard entry.cursor.session == session else {
                let code: ErrorCode = entry.cursor.session == nil ? 50736 : session == nil ? 50737 : 50738
                throw DocumentError(code, "cursor \(id) must be read in the session that opened it")
            }
            guard let idleSince = entry.idleSince else { throw DocumentError(143, "cursor \(id) is in use by another command") }
            entry.cursor.operation.extendDeadline(by: now - min(now, idleSince))
            state.entries[id]?.idleSince = nil
            state.entries[id]?.isContinued = true
            return entry.cursor
        }
    }

    /// Closes idle cursors as long as any are open.
    ///
    /// A cursor of a session lives until the session times out, which takes three times as long. So does one without a timeout.
    private func scheduleSweep() {
        environment.background.schedule(after: timeout / 10) { [weak self] in
            guard let self else { return }
            let now = environment.clock.monotonicNanoseconds()
            let hasCursors = state.withLock { state in
                let sessions: [UUID: UInt64] = state.sessions
                state.sessions = [:]
                let count: Int = state.entries.count
                state.entries = state.entries.filter { _, entry in
                    guard let idleSince = entry.idleSince else { return true }
                    guard let session = entry.cursor.session else {
                        return idleSince + (entry.cursor.timesOut ? timeout : timeout * 3) > now
                    }
                    return max(idleSince, sessions[session] ?? 0) + timeout * 3 > now
                }
                state.timedOutCount += count - state.entries.count
                for case let session? in state.entries.values.map(\.cursor.session) { state.sessions[session] = sessions[session] }
                state.isSweepScheduled = !state.entries.isEmpty
                return state.isSweepScheduled
            }
            if hasCursors { scheduleSweep() }
        }
    }
}

extension Invocation {
    /// Throws if a `getMore` that waits must end.
    func checkStillWanted(cursor id: Int64) throws(DocumentError) {
        guard operation.cursorRegistry.cursor(id) != nil else { throw DocumentError(237, "the cursor was closed while it waited") }
        guard runtime.quiesce.phase != .refusingHello else { throw Quiesce.refusal }
        // A long wait must not outlast the client's permissions.
        guard connection.requiresLogin, let privileges = connection.privileges(on: runtime.node) else { return }
        let check: PermissionCheck = PermissionCheck(
            privileges: privileges,
            connection: connection,
            node: runtime.node,
            command: "getMore"
        )
        try check.requireLogin()
        try check.requireReading(cursor: id, in: operation.cursorRegistry)
    }
}
