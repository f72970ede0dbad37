// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
internal import Model
internal import Storage
import Synchronization

/// Writes several partitions of a lone node with one log record and one sync (docs/internals/documents.md).
///
///     each shard: test and latch --> one shard: stamp, log and sync --> each shard: apply and unlatch
///
/// The partitions belong to different shards, and each shard has its own log. If each logged its own rows, a crash could keep only
/// some. So one shard logs them all, and a *latch*, a mark in memory, keeps other writers from each partition meanwhile.
///
/// Invariants:
/// 1. A partition is tested and latched in one turn, and stays latched until its rows are applied. So its condition still holds then.
/// 2. A commit never waits for a latch while it has one. It gives up or writes fewer rows, so there is no deadlock.
/// 3. No row is visible before the record is durable. Only a write that asks for no sync is exempt (`writeUnsynced`).
/// 4. After a failed sync the record may be durable or not. The commit is then *in doubt*, and keeps its latches.
/// 5. Steps do not overlap: the shard that ends a step last begins the next.
final class LocalCommit: @unchecked Sendable {  // Owner: the step that runs; within a step, each shard has its share.
    private static let bytesPerTurn: Int = 256 << 10
    /// Up to so many writes cost less than waking their shards, so the current shard takes the turns of those that sleep.
    private static let smallCountMax: Int = 64

    private static let latchesPerTurn: Int = 2048

    /// The writes of one shard.
    private final class Share: @unchecked Sendable {  // Owner: as for the commit.
        let shard: Shard
        var positions: [Int] = []
        var latchedCount: Int = 0
        /// Those that `CommitKind.each` has taken out of `positions`.
        var skipped: [Int] = []
        var findings: CommitFindings = CommitFindings()
        var failure: CommitEnding?
        /// Its rows in the record.
        var chunks: [Range<Int>] = []
        /// Nil once it has run out.
        var patience: RoomPatience? = .long

        init(_ shard: Shard) { self.shard = shard }
    }

    private let source: any CommitSource
    private let kind: CommitKind
    private let isOrdered: Bool
    /// If false, `commitlog_sync` is periodic and the client does not wait for a sync.
    private let isSynced: Bool
    private let node: Node
    private let holder: Latches.Holder
    private var completion: UnsafeContinuation<CommitEnding, Never>?
    private var shares: [Share] = []
    /// How many shares have not ended the current step.
    private let pendingCount: Atomic<Int> = Atomic(0)
    /// The shard that must log the record, if any.
    private let requiredLogger: AtomicLazyReference<Shard> = AtomicLazyReference()
    private var writtenCount: Int = 0
    private var time: Int64 = 0
    /// It does not change once it is logged. A large one comes from the `BufferPool`.
    private var record: ByteWriter = ByteWriter(capacity: 0)
    private var segment: SharedSegment?
    /// Its number in the `TransactionRegistry`, while plain reads wait for it.
    private var applyingNumber: UInt64?

    static func run(_ source: any CommitSource, as kind: CommitKind, options: UpdateOptions, on node: Node) async -> CommitEnding {
        guard let number = node.commits.begin(in: Array(source.keyspaces)) else { return .declined }
        let commit = LocalCommit(source, kind, options, number: number, node)
        // The caller of a large commit is off the shards, and so frees it.
        defer { extendLifetime(commit) }
        return await withUnsafeContinuation { commit.start($0) }
    }

    private init(_ source: any CommitSource, _ kind: CommitKind, _ options: UpdateOptions, number: UInt64, _ node: Node) {
        self.source = source
        self.kind = kind
        self.node = node
        isOrdered = options.isOrdered
        isSynced = options.durable || node.options.commitLog.sync == .group
        holder = (kind.age, number)
    }

    private func start(_ completion: UnsafeContinuation<CommitEnding, Never>) {
        self.completion = completion
        var byShard = [Share?](repeating: nil, count: node.shards.count)
        shares.reserveCapacity(min(byShard.count, source.count))
        for position in 0..<source.count {
            let index = node.shardMap.shard(of: source.latch(at: position).token)
            if byShard[index] == nil {
                let share = Share(node.shards[index])
                share.positions.reserveCapacity(2 * source.count / byShard.count)
                byShard[index] = share
                shares.append(share)
            }
            byShard[index]?.positions.append(position)
        }
        beginStep { commit, share in
            // Rows that are logged cannot be delayed, so backpressure is applied first.
            let store: ShardStore = share.shard.store
            let delay: UInt64 = store.delaysWrites ? store.writeDelay(ofRowsIn: share.positions.map(commit.source.table)) : 0
            if delay == 0 { commit.latch(share) } else { share.shard.executor.schedule(after: delay) { commit.latch(share) } }
        }
    }

    /// Runs a step on the shards of all shares. A small one runs last, and within this call, on the current shard.
    private func beginStep(_ body: @escaping @Sendable (LocalCommit, Share) -> Void) {
        pendingCount.store(shares.count, ordering: .releasing)
        guard source.count <= Self.smallCountMax, record.count <= Self.bytesPerTurn else {
            for share in shares { share.shard.executor.yield { body(self, share) } }
            return
        }
        let own = shares.first { $0.shard.executor.isCurrent }
        for share in shares where share !== own && !share.shard.executor.runIfIdle({ body(self, share) }) {
            share.shard.executor.execute { body(self, share) }
        }
        if let own { body(self, own) }
    }

    /// Ends one share's step, and returns whether it was the last.
    private func endStep() -> Bool { pendingCount.subtract(1, ordering: .acquiringAndReleasing).newValue == 0 }

    // MARK: Latching

    private func latch(_ share: Share) {
        let shard = share.shard
        if shard.store.awaitsRoom, let patience = share.patience {
            return shard.store.whenAdmitted(within: patience) { [self] left in
                share.patience = left
                latch(share)
            }
        }
        let rest = share.positions[share.latchedCount...]
        let positions = rest.prefix(source.turnLength(of: rest))
        shard.store.read { [source] () throws(ProxyError) in
            try source.test(positions, on: shard)
        } done: { [self] result in
            if case .success(let findings) = result, accepts(positions, size: findings.size, of: share) {
                share.findings.add(findings)
                if case .each = kind {
                    latchOrSkip(positions, failures: findings.failures, of: share)
                } else {
                    takeLatches(positions, of: share)
                }
            } else {
                share.failure = .declined
            }
            guard share.failure == nil, share.findings.firstFailure == .max else { return endLatching(share) }
            if share.latchedCount < share.positions.count { shard.executor.yield { self.latch(share) } } else { syncTested(share) }
        }
    }

    private func accepts(_ positions: ArraySlice<Int>, size: Int, of share: Share) -> Bool {
        let shard = share.shard
        guard node.proxy.isAlone, shard.store.acceptsSharedRows(size: size, usesReserve: kind.isDeletion),
            shard.store.hasRoom || shard.store.awaitsRoom && share.patience != nil
        else { return false }
        let isTracked = !source.tracked.isEmpty
        var last: TableSchema?
        for position in positions {
            let table = source.table(at: position)
            guard table !== last else { continue }
            guard shard.store.acceptsSharedRows(of: table), !shard.hasNewerIndexes(than: table) else { return false }
            guard isTracked || shard.tracking(of: table) == nil, node.mayUseReserve(for: table, on: shard) else { return false }
            if kind.isDeletion, node.awaitsHistories(toDeleteFrom: table, on: shard) { return false }
            last = table
        }
        return true
    }

    private func takeLatches(_ positions: ArraySlice<Int>, of share: Share) {
        for position in positions where position < share.findings.firstFailure {
            guard let other = share.shard.latches.take(source.latch(at: position), for: holder) else {
                share.latchedCount += 1
                continue
            }
            if case .leading = kind {
                if other == holder {
                    share.latchedCount += 1
                    continue
                }
                share.findings.firstFailure = position
            } else if let cause = node.commits.doubt(of: other) {
                share.failure = .failed(cause)
            } else {
                share.failure = other == holder ? .declined : holder < other ? .busy : .conflict
            }
            return
        }
    }

    private func latchOrSkip(_ positions: ArraySlice<Int>, failures: [Int], of share: Share) {
        let skipped = positions.filter {
            failures.contains($0) || share.shard.latches.take(source.latch(at: $0), for: holder) != nil
        }
        if !skipped.isEmpty {
            share.positions.replaceSubrange(positions.indices, with: positions.filter { !skipped.contains($0) })
            share.skipped += skipped
        }
        share.latchedCount += positions.count - skipped.count
        share.findings.firstFailure = .max
    }

    /// No crash may keep the record and lose a row that it depends on. On one shard, the record's own sync can see to that.
    private func syncTested(_ share: Share) {
        guard share.findings.needsSync, isSynced, !node.environment.planted.contains(.commitOnUnsyncedRow),
            requiredLogger.storeIfNil(share.shard) !== share.shard
        else { return endLatching(share) }
        share.shard.store.whenDurable { [self] error in
            if error != nil { share.failure = .declined }
            endLatching(share)
        }
    }

    private func endLatching(_ last: Share) {
        guard endStep() else { return }
        var findings = CommitFindings()
        for share in shares { findings.add(share.findings) }
        writtenCount = min(source.count, findings.firstFailure)
        let neededCount = if case .leading = kind { 1 } else { source.count }
        guard writtenCount >= neededCount, shares.contains(where: { !$0.positions.isEmpty }) else { return abort(.conflict) }
        if let failure = shares.lazy.compactMap(\.failure).first { return abort(failure) }
        // The record and the log's copy of it are in memory at once.
        guard findings.size <= min(StoreOptions.documentMutationSizeMax, node.memory.size / 2) else { return abort(.declined) }
        if isSynced { record = ByteWriter(capacity: findings.size) }
        invariant(shares.allSatisfy { $0.positions[$0.latchedCount...].allSatisfy { $0 >= writtenCount } }, "each write is latched")
        let logger = requiredLogger.load() ?? node.currentShard ?? last.shard
        pickTime(above: min(findings.latest, .max - 2 - Int64(writtenCount)), logger: logger)
    }

    // MARK: Logging

    private func timestamp(at position: Int) -> Int64 { isOrdered ? time + Int64(position) : time }

    private func pickTime(above latest: Int64, logger: Shard) {
        guard !source.tracked.isEmpty else {
            time = max(node.writeClock.next(), latest + 1)
            return write(on: logger)
        }
        time = node.commits.pickTime(of: holder.number, above: max(node.writeClock.next(), latest), by: node.clock)
        node.clock.raise(to: timestamp(at: writtenCount - 1)) { [self] in $0 == nil ? write(on: logger) : abort(.declined) }
    }

    private func write(on logger: Shard) {
        if isSynced { logger.run { self.stamp(self.shares[...], from: 0, on: $0) } } else { writeUnsynced(prerequisites: true) }
    }

    private func mutation(of positions: ArraySlice<Int>) -> [UInt8] {
        guard !positions.isEmpty else { return [] }
        let mutation = source.mutation(of: positions) { timestamp(at: $0) }
        for keyspace in source.tracked { node.writeTimes.note(mutation, in: keyspace) }
        return mutation
    }

    /// Adds the rows of some shares to the record, and logs it after the last.
    ///
    /// - Parameter offset: how many writes of the first share it has already.
    private func stamp(_ rest: ArraySlice<Share>, from offset: Int, on logger: Shard) {
        var turnEnd = record.count + Self.bytesPerTurn
        var preemption: Preemption = Preemption()
        for (index, share) in zip(rest.indices, rest) {
            var open = share.positions[(index == rest.startIndex ? offset : 0)...]
            while let first = open.first, first < writtenCount {
                guard record.count < turnEnd else {
                    return logger.executor.yield { [next = open.startIndex] in self.stamp(rest[index...], from: next, on: logger) }
                }
                let positions = open.prefix(source.turnLength(of: open)).prefix { $0 < writtenCount }
                let start = record.count
                record.append(mutation(of: positions))
                share.chunks.append(start..<record.count)
                open = open[positions.endIndex...]
                if preemption.isDue(after: positions.count, on: logger.executor) { turnEnd = 0 }
            }
        }
        // What the tests have read may not be durable yet, and nobody may hear of it before it is.
        guard record.count > 0 else {
            let ending: CommitEnding = .committed(.init(count: writtenCount, time: time, skipped: shares.flatMap(\.skipped)))
            return logger.store.whenDurable { [self] in abort($0 == nil ? ending : .declined) }
        }
        let timed = source.table(at: (0..<writtenCount).first { source.prerequisites(of: $0) != nil } ?? 0)
        segment = logger.store.appendShared(record.view, of: self, timed: timed) { self.endSync($0) }
        if segment == nil { abort(.declined) }
    }

    private func endSync(_ error: WriteError?) {
        if let error {
            guard completion != nil else { return }
            if node.environment.planted.contains(.unlatchInDoubt) { return abort(.unknown(.write(error))) }
            // The record may be durable, so the latches stay until a later sync or the next start decides.
            let cause: ProxyError = if case .commitLog(let failure) = error { .storage(.commitLog(failure)) } else { .write(error) }
            node.commits.noteDoubt(of: holder.number, cause: cause)
            completion.take()?.resume(returning: .unknown(.write(error)))
            return
        }
        if case .transaction = kind {
            let number = node.transactions.begin(at: .max)
            node.transactions.beginApplying(number, in: source.keyspaces, tables: source.writtenTables)
            applyingNumber = number
        }
        beginStep { $0.apply($1.chunks[...], of: $1) }
    }

    // MARK: Applying

    private func apply(_ chunks: ArraySlice<Range<Int>>, of share: Share) {
        guard let segment else { invariantFailure("a commit is applied without a record") }
        let executor = share.shard.executor
        var size = 0
        var preemption: Preemption = Preemption()
        for (index, chunk) in zip(chunks.indices, chunks) {
            // Rows that are logged cannot be refused, so they go on when the patience has run out.
            if index > 0, share.shard.store.awaitsRoom, let patience = share.patience {
                return share.shard.store.whenAdmitted(within: patience) { [self] left in
                    share.patience = left
                    apply(chunks[index...], of: share)
                }
            }
            guard size < Self.bytesPerTurn else { return executor.yield { self.apply(chunks[index...], of: share) } }
            let write: () -> Void = { share.shard.store.applyShared(self.record.view[chunk], from: segment) }
            if record.count > LargePage.byteCount { LargePage.avoid(during: write) } else { write() }
            size += chunk.count
            if preemption.isDue(after: chunk.count / 64, on: executor) { size = Self.bytesPerTurn }
        }
        unlatch(share) { commit in
            guard commit.endStep() else { return }
            segment.unpin()
            commit.endCommitted()
        }
    }

    /// Without a sync, a later write of a row could outlast a record in another shard's log. So each shard logs its own rows:
    /// first the prerequisites, and then the others with a copy of theirs.
    ///
    /// A *prerequisite* is a row without which a crash must not keep another, such as a document's claim of a unique key.
    private func writeUnsynced(prerequisites: Bool) {
        beginStep { commit, share in
            let source = commit.source
            let own = share.positions.filter { $0 < commit.writtenCount && (source.prerequisites(of: $0) == nil) == prerequisites }
            let copy = commit.mutation(of: own.flatMap { source.prerequisites(of: $0) ?? 0..<0 }[...])
            let mutation = commit.mutation(of: own[...])
            let done: @Sendable (WriteError?) -> Void = { error in
                share.failure = error.map { prerequisites ? .declined : .unknown(.write($0)) }
                if !prerequisites { commit.release(share.latchedCount, of: share) }
                guard commit.endStep() else { return }
                if let failure = commit.shares.lazy.compactMap(\.failure).first { return commit.abort(failure) }
                if prerequisites { commit.writeUnsynced(prerequisites: false) } else { commit.endCommitted() }
            }
            guard !mutation.isEmpty else { return done(nil) }
            mutation.withView { share.shard.store.writeInThisTurn($0, usesReserve: true, copy: copy, completion: done) }
        }
    }

    // MARK: Ending

    private func release(_ count: Int, of share: Share) {
        for position in share.positions.prefix(share.latchedCount).suffix(count) {
            share.shard.latches.release(source.latch(at: position), of: holder)
        }
        share.latchedCount -= count
    }

    private func unlatch(_ share: Share, then next: @escaping @Sendable (LocalCommit) -> Void) {
        release(min(share.latchedCount, Self.latchesPerTurn), of: share)
        if share.latchedCount == 0 { next(self) } else { share.shard.executor.yield { self.unlatch(share, then: next) } }
    }

    private func abort(_ ending: CommitEnding) {
        beginStep { commit, share in
            commit.unlatch(share) { if $0.endStep() { $0.end(ending) } }
        }
    }

    private func endCommitted() {
        if let applyingNumber {
            node.transactions.endApplying(applyingNumber)
            node.transactions.end(applyingNumber)
        }
        // The document layer wakes its streams itself, unless it has given up on the commit.
        if completion == nil || source.table(at: 0).collection == nil {
            for keyspace in source.tracked { node.changeRecorder?.noteWrite(in: keyspace.locks.keyspace) }
        }
        end(.committed(.init(count: writtenCount, time: timestamp(at: writtenCount - 1), skipped: shares.flatMap(\.skipped))))
    }

    private func end(_ ending: CommitEnding) {
        node.commits.end(holder.number)
        completion.take()?.resume(returning: ending)
    }
}
