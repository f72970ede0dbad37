// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Environment
internal import Model
internal import Node
internal import Synchronization

/// What an operation holds in memory.
///
/// It allocates nothing as long as its documents and replies are small.
struct OperationMemory: ~Copyable, Sendable {
    struct Reserved {
        var share: DocumentMemory.Share?
        var reply: MemoryReservation?
    }

    /// The bytes that its blocking stages have reserved.
    let stageSize: Atomic<Int> = Atomic(0)
    /// The bytes of the batches that its streams have not used up.
    let pendingSize: Atomic<Int> = Atomic(0)
    /// The most bytes that are worth reading at once, because a cursor's batch takes no more.
    let batchRoom: Atomic<Int> = Atomic(.max)
    /// Whether its reply may have the documents that it reads.
    let returnsDocuments: Atomic<Bool>
    /// The size of pages that its reservation covers; 0 without one.
    fileprivate let pageSize: Atomic<Int> = Atomic(0)
    /// Whether it has had a turn, so that a refusal would throw work away.
    fileprivate let hasHadTurn: Atomic<Bool> = Atomic(false)
    fileprivate let reserved: Mutex<Reserved> = Mutex(Reserved())

    init(isWrite: Bool) { returnsDocuments = Atomic(!isWrite) }
}

// MARK: Large documents

extension Operation: LargeRowGate {
    /// A command is refused when for so many nanoseconds no turn has ended, or replies had no room.
    private static let patience: UInt64 = 10_000_000_000
    private static let pollInterval: UInt64 = 2_000_000

    /// Its reads fail with `largeRow` until it has a turn.
    var gatedProxy: StorageProxy {
        var proxy: StorageProxy = proxy
        proxy.gate = self
        return proxy
    }

    /// An inner command has the turn of the one that runs it, or it would wait for that.
    private var share: DocumentMemory.Share {
        outer?.share
            ?? memory.reserved.withLock { reserved in
                let share: DocumentMemory.Share = reserved.share ?? DocumentMemory.Share(budget)
                reserved.share = share
                return share
            }
    }

    var hasTurn: Bool { outer?.hasTurn ?? memory.reserved.withLock { $0.share }.map(runtime.documentMemory.hasTurn) ?? false }

    private var waitsForReaders: Bool {
        memory.returnsDocuments.load(ordering: .relaxed) && runtime.node.answerSpace.isFull() && !hasTurn
    }

    func admits(rowsOf size: Int) -> Bool { !isSpeculative && takeTurn(for: size, waits: false) }

    private func takeTurn(for size: Int, waits: Bool) -> Bool {
        guard !waitsForReaders, runtime.documentMemory.takeTurn(for: size, share, waits: waits) else { return false }
        memory.hasHadTurn.store(true, ordering: .relaxed)
        return true
    }

    /// Returns once the operation may hold documents of `size` bytes, which lasts until `releaseMemory`.
    func waitForTurn(size: Int) async throws(DocumentError) {
        guard !isSpeculative else { throw DocumentError(.exceededMemoryLimit, "a read ahead met a document of \(size) bytes") }
        let turns: DocumentMemory = runtime.documentMemory
        var (endedCount, withoutProgress, withoutReaders): (Int, UInt64, UInt64) = (turns.progress.endedCount, 0, 0)
        defer { turns.stepAside(share) }
        while !takeTurn(for: size, waits: true) {
            let isHeldByReaders: Bool = waitsForReaders
            if isHeldByReaders { turns.stepAside(share) }
            let start: UInt64 = runtime.clock.monotonicNanoseconds()
            await pause(Self.pollInterval * UInt64(min(1 + turns.progress.lineLength / 8, 25)))
            try checkDeadline()
            let time: UInt64 = runtime.clock.monotonicNanoseconds() - start
            if isHeldByReaders { withoutReaders += time } else { withoutProgress += time }
            if case let count = turns.progress.endedCount, count != endedCount { (endedCount, withoutProgress) = (count, 0) }
            guard max(withoutProgress, withoutReaders) >= Self.patience, !memory.hasHadTurn.load(ordering: .relaxed) else {
                continue
            }
            let kind: MemoryBudget.Kind = isHeldByReaders ? .responses : .documents
            throw DocumentError(pool.memory.shortage(of: min(turns.turnSize(for: size), pool.memory.limit(of: kind)), for: kind))
        }
    }

    /// Runs a read, and again after a wait if it meets a large document.
    @inline(__always)
    func reading<Output>(_ body: (StorageProxy) async throws(ProxyError) -> Output) async throws(DocumentError) -> Output {
        while true {
            do {
                return try await body(gatedProxy)
            } catch {
                guard case .largeRow(let size) = error else { throw DocumentError(error) }
                try await waitForTurn(size: size)
            }
        }
    }

    /// Reads leading rows by their keys: one at least, and as many as fit a page.
    func read(
        leading keys: [[UInt8]],
        of table: TableSchema,
        at level: Consistency,
        durable: Bool = false,
        awaitsLatches: Bool = false,
        from own: OwnReplica? = nil
    ) async throws(DocumentError) -> [[UInt8]?] {
        let size: Int = pageSize
        func read(_ proxy: StorageProxy) async throws(ProxyError) -> [[UInt8]?] {
            var proxy = proxy
            proxy.awaitsLatchedRows = awaitsLatches
            return try await proxy.read(keys, of: table, at: level, durable: durable, bytesMax: size)
        }
        let rows: [[UInt8]?] =
            if own != nil, let rows = await reading(table, from: own, read) { rows } else { try await reading(read) }
        if rows.count < keys.count { notePage(size: size) }
        return rows
    }

    /// Ends its turn and gives back what it has for pages and its reply.
    ///
    /// Call it when it holds no documents.
    func releaseMemory() {
        let reserved: OperationMemory.Reserved = memory.reserved.withLock { exchange(&$0, with: OperationMemory.Reserved()) }
        memory.pageSize.store(0, ordering: .relaxed)
        if let share = reserved.share { runtime.documentMemory.release(share) }
    }
}

// MARK: Pages

extension Operation {
    private static let pageSizeMax: Int = 4 << 20

    /// The bytes at which the next page of a scan should end.
    var pageSize: Int {
        let free: Int = runtime.documentMemory.freeSize
        return max(min(max(memory.pageSize.load(ordering: .relaxed), free), memory.batchRoom.load(ordering: .relaxed)), 64 << 10)
    }

    /// Lets the next page be larger if this one was full and the budget has room.
    func notePage(size: Int) {
        let current: Int = max(memory.pageSize.load(ordering: .relaxed), runtime.documentMemory.freeSize)
        guard size >= current / 2, current < Self.pageSizeMax else { return }
        let larger: Int = min(4 * current, Self.pageSizeMax)
        if mayHold(2 * larger) { memory.pageSize.store(larger, ordering: .relaxed) }
    }

    /// Whether it may keep `size` bytes of documents that it could also take in smaller parts.
    func mayHold(_ size: Int) -> Bool {
        size <= 2 * runtime.documentMemory.freeSize || runtime.documentMemory.readAhead(size, share)
    }
}

// MARK: Replies

extension Operation {
    /// A reply of up to this size needs no reservation.
    static let freeReplySize: Int = 128 << 10
    /// A larger reply is refused at once, since it would take its memory while it waits.
    private static let waitingReplySizeMax: Int = 1 << 20

    private var replyMemory: MemoryReservation {
        memory.reserved.withLock { reserved in
            let reply: MemoryReservation = reserved.reply ?? MemoryReservation(budget, .responses)
            reserved.reply = reply
            return reply
        }
    }

    /// Whether a reply that could end now may grow to `size` bytes.
    func mayGrowReply(to size: Int) -> Bool {
        let reply: MemoryReservation = replyMemory
        return !runtime.node.answerSpace.isFull(reserve: reply.size - size) && reply.resize(to: size)
    }

    /// Reserves memory for a reply that cannot be smaller.
    func reserveReply(size: Int) async throws(DocumentError) {
        let (reply, limit): (MemoryReservation, Int) = (replyMemory, pool.memory.limit(of: .responses))
        guard !hasTurn, pool.memory.used(by: .responses) - reply.size >= limit else { return reply.force(to: size) }
        guard size <= Self.waitingReplySizeMax else {
            throw DocumentError(pool.memory.shortage(of: min(size, limit), for: .responses))
        }
        try await reserve(size, in: reply)
    }
}

extension DocumentBuilder {
    /// Ends the reply of a command that has reserved its memory.
    ///
    /// It gets its `ok` here, which saves copying it.
    mutating func finishReply() -> Document {
        append("ok", 1.0)
        return finish()
    }
}

// MARK: Stages

/// Counts what the operation's stages take of the node's workspace.
extension Operation: Workspace {
    var canSpill: Bool { runtime.workspace.canSpill }

    func noteReserved(_ count: Int) { memory.stageSize.add(count, ordering: .relaxed) }

    func notePending(_ count: Int) { memory.pendingSize.add(count, ordering: .relaxed) }

    func makeFile() throws(DocumentError) -> any SpillFile { try runtime.workspace.makeFile() }

    func cleanUp(_ job: @escaping @Sendable () -> Void) { runtime.workspace.cleanUp(job) }
}
