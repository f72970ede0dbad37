// SPDX-License-Identifier: Apache-2.0

package import Bytes
internal import Environment
package import Model

/// What a shard knows of shared records.
struct SharedRecords {
    /// Those of its own log that a restart may replay, oldest first.
    var segments: [SharedSegment] = []
    /// Whether it has logged or applied any since the start.
    var isInUse: Bool = false
    /// How many segments other logs have begun since its own log began one.
    var lag: Int = 0
    /// The records that it has begun and not appended.
    var open: [SharedRecord] = []
    /// Its parts that may be in no log yet, oldest first.
    var pending: [(part: SharedRecord.Part, record: SharedRecord)] = []
}

/// Logs the rows of several shards as one record, which is their only copy until they are flushed (docs/internals/storage.md).
extension ShardStore {
    /// In nanoseconds: between two tries of a log without room, and between two checks for records that are not applied yet.
    static let roomInterval: UInt64 = 1_000_000_000
    static let applyInterval: UInt64 = 10_000_000

    /// Whether the shard may promise to apply rows. Once their record is logged, it cannot refuse them.
    package func acceptsSharedRows(size: Int, usesReserve: Bool) -> Bool {
        guard !refusesWrites, let log, log.failed == nil, usesReserve || !disk.isFull else { return false }
        return size < 1 << 20 || Arena.canMap(8 * size)
    }

    /// The same for a table. Nothing derives the rows of views from a shared record.
    package func acceptsSharedRows(of table: TableSchema) -> Bool {
        self.table(storageID: table.storageID).map { !$0.isUnsettled && !$0.hasCopyMark && $0.views.isEmpty } ?? false
    }

    /// Whether the memtables are full, and a flush can be expected to end that.
    package var awaitsRoom: Bool { !hasRoom && !refusesWrites && log != nil && !tables.values.contains { $0.flushFailures > 0 } }

    /// Appends a mutation of any size, and syncs it in every mode. It applies nothing.
    ///
    /// - Parameters:
    ///   - owner: keeps the mutation unchanged and in place.
    ///   - timed: the table whose write latency it counts for.
    ///   - siblingCount: how many commits are under way on this shard, if it may wait a little for their steps.
    ///   - synced: called in a later turn. After an error the record may be durable or not. If the log had no room, it is called
    ///     again after each further try.
    /// - Returns: its segment, which the caller unpins once all rows are applied; nil if nothing was written.
    package func appendShared(
        _ mutation: ByteView,
        of owner: AnyObject,
        timed: TableSchema,
        siblingCount: Int = 0,
        synced: @escaping @Sendable (WriteError?) -> Void
    ) -> SharedSegment? {
        guard !refusesWrites, let log else { return nil }
        // A log that owes a large record refuses all others, also the deletions that would make room.
        guard mutation.count < 1 << 20 || mutation.count < disk.free - diskReserve else { return nil }
        var waiter: CommitLogWaiter?
        guard (try? logPendingParts(to: log)) != nil,
            let position = try? log.append(mutation, for: &waiter, isOversize: true, owner: owner)
        else { return nil }
        let segment = sharedSegment(position.segment)
        segment.pin()
        let ended = measuring(beginWrite(to: table(storageID: timed.storageID)), synced)
        if syncsInGroups {
            noteConditionalWrite()
            log.noteStep(siblingCount: siblingCount)
            log.awaitLast { [self] in report($0, to: ended) }
        } else {
            awaitSync(ended)
        }
        loggedBytes &+= mutation.count
        if position.segment != lastLogSegment { flushOldest(at: position, of: log) }
        noteWritten(mutation.count)
        return segment
    }

    func sharedSegment(_ number: UInt64) -> SharedSegment {
        shared.isInUse = true
        if shared.segments.last?.number != number { shared.segments.append(SharedSegment(number, of: logHandle)) }
        return shared.segments[shared.segments.count - 1]
    }

    private func awaitSync(_ synced: @escaping @Sendable (WriteError?) -> Void) {
        guard !isClosed else { return }
        log?.whenDurable { [self] error in report(error.map { .commitLog($0) }, to: synced) }
    }

    private func report(_ error: WriteError?, to synced: @escaping @Sendable (WriteError?) -> Void) {
        if error?.isRetried == true { executor.schedule(after: Self.roomInterval) { [self] in awaitSync(synced) } }
        synced(error)
    }

    /// Merges this shard's rows of a durable record into the memtables. Like a replay, it skips those of dropped tables.
    package func applyShared(_ mutation: ByteView, from segment: SharedSegment) {
        // The segment then stays for the next start.
        guard !isClosed else { return segment.pin() }
        shared.isInUse = true
        var reader = MutationReader(mutation)
        // The processor's cache has lost the rows' places during the sync.
        while let group = try? reader.nextGroup() {
            let table = table(storageID: group.storageID)
            for _ in 0..<group.count { if let entry = try? reader.nextEntry() { table?.prefetch(entry.key) } }
        }
        apply(mutation, nil, of: nil, at: nil, pinning: segment)
        flushExcess()
        if unflushedBytes > options.memtableSpace { measureMemory() }
    }

    // MARK: Freeing segments

    var firstPinnedSegment: UInt64? {
        environment.planted.contains(.discardPinnedSegment) ? nil : shared.segments.first { $0.isPinned }?.number
    }

    /// Lets all shards purge the tombstones that they have kept for removed segments.
    func forgetRemovedSegments() {
        while let first = shared.segments.first, !first.isPinned, first.lastNumber < oldestLogSegment {
            shared.segments.removeFirst().noteRemoved()
        }
    }

    /// Has all shards flush the memtables that pin this log's segments before `end`, and calls back on the executor.
    func flushSharedRows(before end: UInt64 = .max, done: @escaping @Sendable (StorageError?) -> Void) {
        guard let first = firstPinnedSegment, first < end else { return done(nil) }
        let shards = Countdown<StorageError>(otherLogs.count + 1) { [executor] error in executor.execute { done(error) } }
        for handle in otherLogs + [logHandle] {
            handle.run { [own = logHandle] store in
                let pinning = (store?.allTables ?? []).filter { table in
                    table.memtables.flatMap(\.sharedSegments).contains { $0.log === own && $0.number < end }
                }
                let flushes = Countdown<StorageError>(pinning.count + 1) { shards.finish($0) }
                for table in pinning { store?.flush(table) { flushes.finish($0) } }
                flushes.finish()
            }
        }
    }

    /// The same, but it succeeds only once no pin is left, so it also waits for the records that are not applied yet.
    func unpinSegments(before end: UInt64 = .max, done: @escaping @Sendable (StorageError?) -> Void) {
        appendLazyRecords()
        let wasHeld = shared.segments.contains { $0.isHeld }
        flushSharedRows(before: end) { [self] error in
            guard error == nil, let first = firstPinnedSegment, first < end else { return done(error) }
            whenDurable { [self] error in
                guard error == nil, !isClosed || wasHeld else { return done(error ?? .stopped) }
                executor.schedule(after: Self.applyInterval) { [self] in unpinSegments(before: end, done: done) }
            }
        }
    }

    /// Keeps all logs short when this one begins a segment.
    ///
    /// One log may get all the records. The old segments of an idle one would then keep tombstones from being purged for ever.
    func limitSharedSegments(to countMax: UInt64, at position: CommitLogPosition) {
        guard shared.isInUse else { return }
        shared.lag = 0
        if position.segment >= countMax { flushSharedRows(before: position.segment - countMax + 1) { _ in } }
        let lagMax = Int(countMax) * (otherLogs.count + 1)
        for handle in otherLogs {
            handle.run { store in
                guard let store, !store.refusesWrites, store.log?.segmentCount ?? 0 > 0 else { return }
                store.shared.lag += 1
                if store.shared.lag % lagMax == 0 { store.renewLog { _ in } }
            }
        }
    }

    /// Renews the logs of other shards that can replay rows of this one.
    func renewOtherLogs() {
        for segment in allTables.flatMap(\.replayableSegments) where segment.log !== logHandle {
            segment.log.run { store in
                guard let store, !store.refusesWrites, !segment.isRemoved, !segment.isRenewing else { return }
                let all = store.shared.segments
                for each in all { each.isRenewing = true }
                store.renewLog { _ in for each in all { each.isRenewing = false } }
            }
        }
    }
}
