// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Environment
internal import Model
internal import Node
internal import Synchronization

/// The rest of a result, between `getMore` commands.
final class Cursor: @unchecked Sendable {  // Owner: the task that took it from the registry.
    /// As replies show it.
    let namespace: String
    let session: UUID?
    let operation: Operation
    /// The read whose permissions each `getMore` checks again; nil if there is nothing to check.
    let opener: Invocation?
    var timesOut = true
    private var stream: (any DocumentStream)?
    private var buffer: ArraySlice<Document> = []
    /// How many more documents a limit allows.
    private var remaining: Int

    init(_ stream: any DocumentStream, namespace: String, limit: Int = .max, _ invocation: Invocation) {
        self.stream = stream
        self.namespace = namespace
        remaining = limit
        session = invocation.session
        operation = invocation.operation
        opener = invocation.connection.requiresLogin && !invocation.command.isWrite ? invocation : nil
    }

    var isExhausted: Bool { remaining == 0 || (stream == nil && buffer.isEmpty) }

    /// Reads ahead, and tells about how many bytes the first `count` documents of that take in a reply.
    func prepare(count: Int) async throws(DocumentError) -> Int {
        if buffer.isEmpty, count > 0, remaining > 0 {
            try operation.checkDeadline()
            if let batch = try await stream?.next(wanted: min(count, remaining)) { buffer = batch[...] } else { stream = nil }
        }
        return min(buffer.prefix(count).reduce(0) { $0 + $1.size + 8 }, 1 << 20)
    }

    /// Appends up to `count` documents, and up to `sizeMax` bytes but at least one, as the elements of an array.
    func fill(_ reply: inout DocumentBuilder, count: Int, sizeMax: Int) async throws(DocumentError) {
        var added = 0
        while added < count, remaining > 0 {
            guard let document = buffer.first else {
                try operation.checkDeadline()
                guard let batch = try await stream?.next(wanted: min(count - added, remaining)) else { return stream = nil }
                buffer = batch[...]
                continue
            }
            // As in MongoDB, a computed result may be 16 KiB larger than a stored document.
            guard document.size <= Document.sizeMax + (16 << 10) else {
                throw DocumentError(
                    .objectTooLarge,
                    "a result document has \(document.size) bytes; the limit is \(Document.sizeMax)"
                )
            }
            guard added == 0 || reply.size + document.size <= sizeMax else { return }
            reply.append(String(added), .document(document))
            buffer.removeFirst()
            added += 1
            remaining -= 1
        }
    }
}

/// The open cursors of a node.
///
/// A cursor lives on the node that opened it.
final class CursorRegistry: Sendable {
    static let countMax = 10_000

    private struct Entry {
        let cursor: Cursor
        /// On the monotonic clock; nil while a command uses the cursor.
        var idleSince: UInt64?
    }

    private struct State {
        var entries: [Int64: Entry] = [:]
        /// When each session with a cursor was last used, on the monotonic clock.
        var sessions: [UUID: UInt64] = [:]
        var isSweepScheduled: Bool = false
    }

    private let environment: Environment
    private let timeout: UInt64
    private let state: Mutex<State> = Mutex(State())

    init(_ environment: Environment, timeout: UInt64) {
        self.environment = environment
        self.timeout = timeout
    }

    var count: Int { state.withLock { $0.entries.count } }

    /// The reply that opens a cursor, with its first batch.
    ///
    /// - Parameter isSingleBatch: whether the cursor is closed after it.
    func open(_ cursor: Cursor, batchSize: Int? = nil, isSingleBatch: Bool = false) async throws(DocumentError) -> Document {
        try await reply(cursor, "firstBatch", count: batchSize ?? 101, isLast: isSingleBatch) { () throws(DocumentError) in
            cursor.isExhausted || isSingleBatch ? 0 : try add(cursor)
        }
    }

    /// The reply with the next batch.
    func next(_ id: Int64, namespace: String, session: UUID?, batchSize: Int?) async throws(DocumentError) -> Document {
        let cursor = try take(id, namespace: namespace, session: session)
        do throws(DocumentError) {
            return try await reply(cursor, "nextBatch", count: batchSize ?? .max) {
                let now = environment.clock.monotonicNanoseconds()
                state.withLock { if cursor.isExhausted { $0.entries[id] = nil } else { $0.entries[id]?.idleSince = now } }
                return cursor.isExhausted ? 0 : id
            }
        } catch {
            state.withLock { $0.entries[id] = nil }
            throw error
        }
    }

    /// Notes that a session is in use, which keeps its cursors open.
    func refresh(_ session: UUID) {
        state.withLock { if $0.sessions[session] != nil { $0.sessions[session] = environment.clock.monotonicNanoseconds() } }
    }

    /// Whether there was such a cursor.
    func close(_ id: Int64) -> Bool { state.withLock { $0.entries.removeValue(forKey: id) } != nil }

    func close(where isChosen: (Cursor) -> Bool) { state.withLock { $0.entries = $0.entries.filter { !isChosen($1.cursor) } } }

    /// For looking at its constant properties; another task may be using it.
    func cursor(_ id: Int64) -> Cursor? { state.withLock { $0.entries[id]?.cursor } }

    private func reply(
        _ cursor: Cursor,
        _ batchName: String,
        count: Int,
        isLast: Bool = false,
        id: () throws(DocumentError) -> Int64
    ) async throws(DocumentError) -> Document {
        let count: Int = isLast || cursor.operation.service.quiesce.phase == .serving ? count : .max
        var reply = DocumentBuilder(capacity: 256 + (try await cursor.prepare(count: count)))
        let outer = reply.begin("cursor")
        let batch = reply.begin(batchName, isArray: true)
        // A node with little memory sends smaller batches, unless no further one can be asked for.
        let memory = isLast ? nil : cursor.operation.service.node.options.memory
        try await cursor.fill(&reply, count: count, sizeMax: min(Document.sizeMax, (memory ?? .max) / 128))
        try cursor.operation.checkDeadline()
        reply.end(batch)
        reply.append("id", .int64(try id()))
        reply.append("ns", .string(cursor.namespace))
        reply.end(outer)
        return reply.finish()
    }

    private func add(_ cursor: Cursor) throws(DocumentError) -> Int64 {
        let (id, now) = (Int64(environment.random.next() >> 1 | 1), environment.clock.monotonicNanoseconds())
        let needsSweep = try state.withLock { (state) throws(DocumentError) in
            guard state.entries.count < Self.countMax else {
                throw DocumentError(.temporarilyUnavailable, "this node has \(Self.countMax) open cursors, its limit; close some")
            }
            state.entries[id] = Entry(cursor: cursor, idleSince: now)
            if let session = cursor.session { state.sessions[session] = now }
            defer { state.isSweepScheduled = true }
            return !state.isSweepScheduled
        }
        if needsSweep { scheduleSweep() }
        return id
    }

    private func take(_ id: Int64, namespace: String, session: UUID?) throws(DocumentError) -> Cursor {
        let now = environment.clock.monotonicNanoseconds()
        return try state.withLock { (state) throws(DocumentError) in
            guard let entry = state.entries[id] else {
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
                state.entries = state.entries.filter { _, entry in
                    guard let idleSince = entry.idleSince else { return true }
                    guard let session = entry.cursor.session else {
                        return idleSince + (entry.cursor.timesOut ? timeout : timeout * 3) > now
                    }
                    return max(idleSince, sessions[session] ?? 0) + timeout * 3 > now
                }
                for case let session? in state.entries.values.map(\.cursor.session) { state.sessions[session] = sessions[session] }
                state.isSweepScheduled = !state.entries.isEmpty
                return state.isSweepScheduled
            }
            if hasCursors { scheduleSweep() }
        }
    }
}
