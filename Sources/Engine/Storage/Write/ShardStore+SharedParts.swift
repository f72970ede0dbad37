// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
package import Model
internal import Synchronization

/// Writes that are visible at once, and durable with a `SharedRecord` (docs/internals/storage.md).
///
/// A part is *pending* until that record is durable. The shard copies its pending parts into its own log before it uses that log
/// for anything else. So a sync of the own log still covers all that reads can see, and no shard waits for another.
extension ShardStore {
    /// In nanoseconds: how long a lazy record collects parts, and how long a hidden part waits for a record that is overdue.
    private static let lazyDelay: UInt64 = 500_000_000
    private static let hiddenDelay: UInt64 = 1_000_000_000

    // MARK: The logger

    /// Nil if the log takes no record. Otherwise the caller must `append` it.
    package func beginSharedRecord(isLazy: Bool = false) -> SharedRecord? {
        guard acceptsSharedRows(size: 0, usesReserve: false), syncsInGroups, let log else { return nil }
        let record = SharedRecord(in: sharedSegment(log.position.segment), isLazy: isLazy)
        shared.open.append(record)
        return record
    }

    /// Logs the parts that have joined a record.
    ///
    /// - Parameters:
    ///   - timed: the storage id of the table whose write latency it counts for.
    ///   - isHurried: if false, it may wait to share the sync of another write.
    ///   - synced: called once, maybe within this call. After an error the record may be durable or not.
    /// - Returns: whether any later sync of this log covers the record.
    @discardableResult
    package func append(
        _ record: SharedRecord,
        timed: UUID? = nil,
        isHurried: Bool = true,
        synced: @escaping @Sendable (WriteError?) -> Void
    ) -> Bool {
        shared.open.removeAll { $0 === record }
        let mutation = record.seal()
        func end(_ error: WriteError?) -> Bool {
            record.segment.release()
            synced(error)
            return error == nil
        }
        guard !mutation.isEmpty else { return end(nil) }
        guard !refusesWrites, let log else { return end(.drained) }
        let position: CommitLogPosition
        do { position = try appendUnawaited(mutation, to: log) } catch { return end(.commitLog(error)) }
        let ended = measuring(beginWrite(to: timed.flatMap(table(storageID:))), synced)
        record.segment.lastNumber = position.segment
        log.awaitLast(isHurried: isHurried) { [self] error in
            endSync(of: record, error)
            ended(error)
        }
        if position.segment != lastLogSegment { flushOldest(at: position, of: log) }
        noteWritten(mutation.count)
        return true
    }

    private func endSync(of record: SharedRecord, _ error: WriteError?) {
        if error == nil { record.noteDurable() }
        guard error?.isRetried == true, !isClosed else { return record.segment.release() }
        // The log appends the record again, so its segment must not count as removed yet.
        executor.schedule(after: Self.roomInterval) { [self] in
            log?.whenDurable { [self] in endSync(of: record, $0.map { .commitLog($0) }) }
        }
    }

    private func appendUnawaited(_ mutation: [UInt8], to log: CommitLog) throws(CommitLogError) -> CommitLogPosition {
        var waiter: CommitLogWaiter?
        let position = try mutation.withView { (view) throws(CommitLogError) in try log.append(view, for: &waiter, isOversize: true)
        }
        loggedBytes &+= mutation.count
        return position
    }

    func appendLazyRecords() { for record in shared.open where record.isLazy { append(record) { _ in } } }

    /// Calls `body` when the log has got some open records.
    func whenAppended(_ records: [SharedRecord], _ body: @escaping @Sendable () -> Void) {
        appendLazyRecords()
        guard shared.open.contains(where: { open in records.contains { $0 === open } }) else { return body() }
        executor.schedule(after: Self.applyInterval) { [self] in whenAppended(records, body) }
    }

    // MARK: The other shards

    /// Applies a mutation as a part of a record. Returns nil if it needs an ordinary write.
    ///
    /// A crash may keep the record and lose earlier writes of this shard, so the mutation must depend on none that is unsynced.
    ///
    /// - Parameter interim: as in `WriteTiming.hiddenUntilDurable`. The caller must then `reveal` the part.
    package func join(_ record: SharedRecord, with mutation: [UInt8], interim: [UInt8]? = nil) -> SharedRecord.Part? {
        let part = SharedRecord.Part(mutation, interim: interim)
        guard acceptsSharedRows(size: mutation.count, usesReserve: false),
            mutation.withView({ refusal(byTablesOf: $0) == nil && !(views.areThere && changesViews($0)) }), record.add(part)
        else { return nil }
        shared.isInUse = true
        let visible = environment.planted.contains(.showUnsyncedPart) ? mutation : interim ?? mutation
        shared.pending.removeAll { $0.record.isDurable }
        // A memtable that fills up is flushed at once, which must find the part.
        shared.pending.append((part, record))
        visible.withView { apply($0, nil, of: nil, at: nil, pinning: record.segment) }
        if let position = part.position { visible.withView { keep(position, forTablesOf: $0) } }
        if interim == nil { record.segment.release() }
        flushExcess()
        if unflushedBytes > options.memtableSpace { measureMemory() }
        return part
    }

    /// Ends a hidden part after the sync of its record, and returns why it is not visible.
    package func reveal(_ part: SharedRecord.Part, of record: SharedRecord, after error: WriteError?) -> WriteError? {
        defer { record.segment.release() }
        // The log appends the record again, so the part may stop being pending without a copy.
        if error?.isRetried == true, part.position == nil { showIfOverdue(part, of: record) }
        if let failure = error ?? (refusesWrites ? .drained : part.mutation.withView { refusal(byTablesOf: $0) }) { return failure }
        show(part, of: record)
        return nil
    }

    private func show(_ part: SharedRecord.Part, of record: SharedRecord) {
        if part.interim.take() != nil { part.mutation.withView { applyShared($0, from: record.segment) } }
    }

    /// Writes a mutation that a crash may lose. Those of all shards share a sync, half a second later. Check `hasRoom` first.
    ///
    /// Returns false if it is refused.
    @discardableResult
    package func writeLazily(_ mutation: [UInt8], usesReserve: Bool = false) -> Bool {
        if let first = index == 0 ? logHandle : otherLogs.first, !otherLogs.isEmpty, syncsInGroups {
            if let record = first.lazyRecord.withLock({ $0.record }), join(record, with: mutation) != nil { return true }
            if let record = beginSharedRecord(isLazy: true) {
                first.lazyRecord.withLock { $0.record = record }
                executor.schedule(after: Self.lazyDelay) { [self] in appendLazyRecords() }
                if join(record, with: mutation) != nil { return true }
            }
        }
        let isWritten = Collected(false)
        mutation.withView {
            writeInThisTurn($0, usesReserve: usesReserve, timing: .unsynced) { error in isWritten.change { $0 = error == nil } }
        }
        return isWritten.value
    }

    /// Copies the pending parts into the own log.
    func logPendingParts(to log: CommitLog) throws(CommitLogError) {
        while let (part, record) = shared.pending.first {
            if !record.isDurable, !environment.planted.contains(.forgetPendingPart) {
                let visible = part.interim ?? part.mutation
                let position = try appendUnawaited(visible, to: log)
                part.position = position
                part.hasOwnRecord.store(true, ordering: .relaxed)
                visible.withView { keep(position, forTablesOf: $0) }
                if part.interim != nil { showIfOverdue(part, of: record) }
            }
            shared.pending.removeFirst()
        }
    }

    private func keep(_ position: CommitLogPosition, forTablesOf mutation: ByteView) {
        var reader = MutationReader(mutation)
        while let group = try? reader.nextGroup() {
            for _ in 0..<group.count { _ = try? reader.nextEntry() }
            guard let table = table(storageID: group.storageID) else { continue }
            table.active?.note(position)
            for memtable in table.flushing { memtable.note(position) }
        }
    }

    /// A restart may replay a record whose sync has failed or hangs. So compactions must know its rows before they purge a later deletion.
    private func showIfOverdue(_ part: SharedRecord.Part, of record: SharedRecord) {
        executor.schedule(after: Self.hiddenDelay) { [self] in
            guard let interim = part.interim, !refusesWrites else { return }
            let finish: @Sendable (WriteError?) -> Void = { [self] error in
                if error == nil { show(part, of: record) }
                if error?.isRetried == true { showIfOverdue(part, of: record) }
            }
            log?.whenDurable { [self] error in
                if let error { return finish(.commitLog(error)) }
                part.mutation.withView {
                    admit($0, usesReserve: true, timing: .hiddenUntilDurable(interim: interim), completion: finish)
                }
            }
        }
    }
}
