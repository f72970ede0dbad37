// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
internal import Model
internal import Synchronization

extension ShardStore {
    /// Flushes all tables' memtables as they are now; `done` is called on the executor afterwards.
    package func flushAll(done: @escaping @Sendable (StorageError?) -> Void) {
        let gate = Countdown(allTables.count + 1, done: done)
        let tables = allTables
        for table in tables {
            rotate(table)
            if table.flushing.isEmpty { gate.finish(nil) } else { table.flushWaiters.append((table.flushing.count, { gate.finish($0) })) }
        }
        let groups = FlushGroup.plan(tables, files)
        let grouped = Set(groups.joined().map(\.schema.storageID))
        for group in groups { startFlush(group: group) }
        for table in tables where !grouped.contains(table.schema.storageID) { startFlush(table) }
        gate.finish(nil)
    }

    /// `flushAll`, and then the rows that other shards have from this log's segments before `end`.
    func flushLoggedRows(before end: UInt64 = .max, done: @escaping @Sendable (StorageError?) -> Void) {
        flushAll { [self] error in error == nil ? unpinSegments(before: end, done: done) : done(error) }
    }

    /// Takes note that the commit log takes no more records. No flush would tell of it: none begins without writes.
    ///
    /// One that syncs now and then may lack what it acknowledged last. Only memtables have that, and no write will have them
    /// flushed any more: so it is done now, lest a power loss take it hours later.
    func noteLogFailure(_ error: CommitLogError) {
        LogLevel.error.write("Shard \(index): \(error)", to: files.tasks.tell)
        guard !isClosed, let log, log.options.sync != .group else { return }
        flushAll { _ in }
    }

    /// The segments on which the disk has failed may be unreadable at the next start, so none of them stays.
    func noteLogResumed() {
        LogLevel.info.write("Shard \(index): the commit log takes writes again", to: files.tasks.tell)
        if !refusesWrites { renewLog { _ in } }
    }

    /// Flushes a table's memtables as they are now; `done` is called on the executor afterwards.
    package func flush(
        _ table: TableStore,
        done: @escaping @Sendable (StorageError?) -> Void
    ) {
        // Whoever asks may have looked it up before it was dropped, and would never be told.
        guard has(table) else { return done(nil) }
        rotate(table)
        guard !table.flushing.isEmpty else { return done(nil) }
        table.flushWaiters.append((table.flushing.count, done))
        startFlush(table)
    }

    /// Flushes everything and removes all that the commit log has by now: a restart won't write it once more. `done` is
    /// called on the executor when that is certain.
    package func renewLog(done: @escaping @Sendable (StorageError?) -> Void) {
        guard pendingReplay == nil else { return done(.file(FileError(operation: .append, path: files.root, reason: .diskFull))) }
        // An open record would bring rows from before into the new segment.
        whenAppended(environment.planted.contains(.renewDespiteOpenRecord) ? [] : shared.open) { [self] in removeSegments(done: done) }
    }

    private func removeSegments(done: @escaping @Sendable (StorageError?) -> Void) {
        log?.endSegment()
        let end = log?.position.segment ?? 0
        // A write that is hidden until its sync would keep the segment from a new memtable.
        whenDurable { [self] failure in
            // The log will bring its unwritten records into a later segment.
            if case .commitLog(.failed) = failure { return done(failure) }
            flushLoggedRows(before: end) { [self] error in
                // There may have been nothing to flush.
                discardLog()
                guard error == nil, let log else { return done(error) }
                log.whenRemoved(done)
            }
        }
    }

    /// A new segment of the commit log has begun: flushes the tables that keep old ones, if the log is longer than it
    /// should be.
    ///
    /// Their memtables may never be the largest: of tables that are hardly written to, and of those in which the same
    /// rows are written again and again.
    func flushOldest(at position: CommitLogPosition, of log: CommitLog) {
        lastLogSegment = position.segment
        let segmentsMax = UInt64(max(options.logSpace / log.options.segmentSize, 4))
        limitSharedSegments(to: segmentsMax, at: position)
        for table in allTables {
            guard let first = table.active?.firstPosition,
                first.segment + segmentsMax <= position.segment
            else { continue }
            rotate(table)
            startFlush(table)
        }
    }

    /// Flushes the oldest rotated memtable in the background, unless a flush is running.
    ///
    /// All that it holds is durable in the commit log first: else a power loss could leave a mutation's
    /// part in this table and take the one in another.
    func startFlush(_ table: TableStore) {
        prepareFlush(table) { [self] flush in
            if let flush { runAlone(flush) }
        }
    }

    /// The same for tables that share their syncs.
    private func startFlush(group tables: [TableStore]) {
        let prepared = Mutex<[PreparedFlush]>([])
        let gate = Countdown(tables.count) { [self] (_: StorageError?) in runTogether(prepared.withLock { $0 }) }
        for table in tables {
            prepareFlush(table) { flush in
                if let flush { prepared.withLock { $0.append(flush) } }
                gate.finish(nil)
            }
        }
    }

    /// A flush whose rows are durable in the commit log.
    private struct PreparedFlush: Sendable {
        let job: FlushJob
        let task: BackgroundTask
        /// Ends it, from any thread.
        let finish: @Sendable (FlushGroup.Outcome) -> Void
    }

    /// Calls `body` on the executor; with nil if there is nothing to start, or the commit log has failed.
    private func prepareFlush(_ table: TableStore, _ body: @escaping @Sendable (PreparedFlush?) -> Void) {
        guard !table.isFlushRunning, let memtable = table.flushing.first else { return body(nil) }
        table.isFlushRunning = true
        backgroundJobs += 1
        let job = FlushJob(memtable, of: table, ranges: spans, sample: sample(forFlushOf: memtable, in: table))
        let task = makeTask(.flush, on: table, total: memtable.byteCount, predictedSize: memtable.byteCount)
        whenLogged(memtable) { [self] error in
            if let error {
                finishFlush(table, memtable, .failure(.commitLog(error)))
                return body(nil)
            }
            files.tasks.begin(task)
            let flush = PreparedFlush(job: job, task: task) { [self] outcome in
                executor.execute { [self] in finishFlush(table, memtable, outcome) }
                files.tasks.end(task.id)
            }
            body(flush)
        }
    }

    private func runAlone(_ flush: PreparedFlush) {
        runInSteps(.flush) { [files] in
            let job = flush.job
            do throws(StorageError) {
                guard let sstables = try job.step(files, budget: ShardStore.stepSize) else {
                    files.tasks.advance(flush.task.id, to: Int(job.progress * Double(flush.task.total)), written: job.writtenSize)
                    return ShardStore.stepSize
                }
                flush.finish(.success(sstables))
            } catch {
                job.abandon()
                flush.finish(.failure(error))
            }
            return nil
        }
    }

    private func runTogether(_ flushes: [PreparedFlush]) {
        guard !flushes.isEmpty else { return }
        runInSteps(.flush) { [self] in
            for (flush, outcome) in zip(flushes, FlushGroup.run(flushes.map(\.job), files)) {
                if let outcome { flush.finish(outcome) } else { runAlone(flush) }
            }
            return nil
        }
    }

    private func finishFlush(
        _ table: TableStore,
        _ memtable: Memtable,
        _ result: FlushGroup.Outcome
    ) {
        defer { finishBackgroundJob() }
        table.isFlushRunning = false
        guard has(table) else {
            // Dropped meanwhile, so what became live is nobody's. After a failure its folder may be left.
            return removeFiles(ofDropped: table.schema)
        }
        switch result {
        case .success(let sstables):
            let bytes = memtable.byteCount
            table.flushFailures = 0
            lastBackgroundError = nil
            // Those that run know nothing of the new file.
            tellCompactions(ofWritesTo: table)
            if environment.planted.contains(.purgeDespiteRecord) { memtable.unpinSegments() }
            table.finishFlush(sstables)
            noteWritten(sstables.reduce(0) { $0 + $1.reader.count })
            publishIndexes(table)
            release(bytes: bytes)
            noteFlushForBurst(of: table, size: bytes)
            tellFlushWaiters(table)
            startFlush(table)
            startCompaction(table)
        case .failure(let error):
            lastBackgroundError = error
            table.flushFailures += 1
            noteDiskError(error)
            tellFailure(of: "a flush", on: table, error)
            let waiters = table.flushWaiters
            table.flushWaiters.removeAll()
            for waiter in waiters { waiter.done(error) }
            retryFlush(table)
            // Writes that come now are refused at once. Those that wait for its memory already might never hear anything.
            if table.flushFailures > 1, !hasRoom { refuseHeldWrites(.flushFailing(error)) }
        }
    }

    private func tellFlushWaiters(_ table: TableStore) {
        for index in table.flushWaiters.indices { table.flushWaiters[index].remaining -= 1 }
        let finished = table.flushWaiters.filter { $0.remaining <= 0 }
        table.flushWaiters.removeAll { $0.remaining <= 0 }
        for waiter in finished { waiter.done(nil) }
    }

    /// Tries a failed flush again later: after a second, then two, four … up to a minute.
    ///
    /// Flushes that somebody asks for fail meanwhile too. If each of them were tried again by itself, there would be ever more.
    private func retryFlush(_ table: TableStore) {
        guard !isClosed else { return }
        let delay = UInt64(min(60, 1 << min(table.flushFailures - 1, 6))) * 1_000_000_000
        let due = environment.clock.monotonicNanoseconds() + delay
        if let next = table.flushRetry, next <= due { return }
        table.flushRetry = due
        executor.schedule(after: delay) { [self] in
            // An earlier one may have taken its place.
            guard table.flushRetry == due else { return }
            table.flushRetry = nil
            // That of a table that was dropped meanwhile would write all of it, for nothing.
            if !isClosed, has(table) { startFlush(table) }
        }
    }

    /// Flushes everything before it returns: for recovery, before the executor runs.
    package func flushNow() throws(StorageError) {
        for table in allTables { rotate(table) }
        try flushNow(batches: FlushGroup.plan(allTables, files))
        while case let dirty = allTables.filter({ !$0.flushing.isEmpty }), !dirty.isEmpty { try flushNow(batches: dirty.map { [$0] }) }
    }

    private func flushNow(batches: [[TableStore]]) throws(StorageError) {
        let jobs = batches.map { $0.map { FlushJob($0.flushing[0], of: $0, ranges: spans) } }
        let results = RecoveryFlush(jobs, files).run()
        // All new files are recorded before a failure is thrown, so that `takeBackFlushes` finds them.
        for case (let table, .success(let sstables)?) in zip(batches.joined(), results) {
            let bytes = table.flushing[0].byteCount
            table.finishFlush(sstables)
            release(bytes: bytes)
        }
        for case .failure(let error)? in results { throw error }
    }

    /// The same of one table.
    func flushNow(_ table: TableStore) throws(StorageError) {
        rotate(table)
        while let memtable = table.flushing.first {
            let bytes = memtable.byteCount
            let job = FlushJob(memtable, of: table, ranges: spans)
            table.finishFlush(try job.run(files))
            release(bytes: bytes)
        }
    }

    /// Takes back what a recovery has flushed that can't be completed: the commit logs stay. What can't be taken back does no harm.
    ///
    /// - Parameter before: the numbers of the files that were live before it.
    package func takeBackFlushes(keeping before: Set<UInt64>) {
        for table in allTables {
            let flushed = table.sstables.filter { !before.contains($0.number) }
            let removals = flushed.map { TableFiles.Removal(sstable: $0, ranges: [.all]) }
            _ = try? files.publish(nil, schema: table.schema, ranges: [], removing: removals)
        }
    }
}
