// SPDX-License-Identifier: Apache-2.0

internal import Bytes
package import Environment

/// The commit log of one shard: makes writes durable before they are acknowledged, at one sync for
/// all that wait at the same time.
///
///     append -> filling batch -> (background) write, sync -> completions
///                   ^                                             |
///                   '----- next batch fills meanwhile <-----------'
///
/// Used on the shard's executor only, and it calls completions there, in the order of the appends; those who wait on another
/// shard hear there that their records are durable.
/// Memory: two buffers that grow with the writes that wait and shrink soon after the log comes to rest; after a burst at once.
/// The file format is specified in docs/internals/formats/node.md.
package final class CommitLog: @unchecked Sendable {  // Owner: the shard's executor.
    package let directory: String
    package let options: CommitLogOptions
    private let environment: Environment
    private let executor: any Executor
    private let files: CommitLogFiles
    private let prepared: CommitLogSpare
    /// Whether writers are told before the sync.
    private let acknowledgesEarly: Bool
    /// With the logs of the node's other shards, if there are any.
    private let rounds: CommitLogRounds
    private let shard: Int
    /// The segment for which space has been set aside, or is being.
    @ShardOwned private var spareSegment: UInt64 = 0
    /// The last segment whose spare was made without space.
    @ShardOwned private var emptySpareSegment: UInt64 = 0

    @ShardOwned private var filling = CommitLogBatch()
    /// The other batch, empty; nil while a background job writes it.
    @ShardOwned private var spare: CommitLogBatch? = CommitLogBatch()
    /// Who waits for the filling batch. Not kept there before it is written: to reach an object's list counts references to it.
    @ShardOwned private var waiting = CommitLogWaiters()
    /// Whether one of them reads before it writes, and so takes longer to come back (`CommitLogWindow`).
    @ShardOwned var hasConditionalWriter = false
    /// How many of them are plain writes of a cluster, and when the first of those came (`ReplicaWindow`).
    @ShardOwned private var replicated: (count: Int, since: UInt64)?
    @ShardOwned private var siblings: SiblingWindow = SiblingWindow()
    /// Whether a background job has the files.
    private var isWriting: Bool { spare == nil }
    /// Whether a job that looks for work is queued on the executor.
    @ShardOwned private var isWakeQueued = false
    /// Whether the filling batch is to be written: records that nobody waits for don't ask for that.
    @ShardOwned private var isWanted = false
    @ShardOwned private var isLaterTimed = false
    @ShardOwned private var isUnhurriedTimed: Bool = false
    @ShardOwned private var failure: CommitLogError?
    /// The payloads of records that could not be written. Those who wrote them were told, or had been told before
    /// that they are kept; memtables have them in any case. So the log gets them before anything else, lest
    /// a power loss take them, or a part of a mutation.
    private var owed = LogPayloads()
    @ShardOwned private var isOwedTimed = false
    /// Why no records are taken until a write succeeds; nil as long as not too much is owed.
    @ShardOwned private var refusal: CommitLogError?
    /// Periodic mode: the payloads that were written since the last sync. After a failed one they are owed.
    private var unsynced = LogPayloads()
    /// Called when what was owed is appended again, with where it ends at most: memtables that have it need
    /// that segment too.
    package var onOwedAppended: ((CommitLogPosition) -> Void)?
    /// Called when the disk had no room, whether or not somebody waits who is told.
    package var onNoRoom: ((FileError) -> Void)?
    /// Called when the log has failed and takes no more records, whether or not somebody waits who is told.
    package var onFailure: ((CommitLogError) -> Void)?
    /// Whether `close` was called, and what to call when nothing is left to write.
    @ShardOwned private var isClosed = false
    @ShardOwned private var closeDone: (@Sendable (CommitLogError?) -> Void)?
    @ShardOwned private var keepsRecords = true

    /// Where the next record goes.
    @ShardOwned private var tail: CommitLogTail
    /// Segments before the current one, oldest first, those included that are still being written.
    @ShardOwned private var olderSegments: [UInt64] = []
    /// Segments before those, which nobody needs.
    private let removal: CommitLogRemoval

    /// Periodic mode: whether something was written since the last sync, whether it is time for the
    /// next, and who is told at the next turn of the executor.
    @ShardOwned private var needsSync = false
    @ShardOwned private var isSyncDue = false
    @ShardOwned private var isTimerSet = false
    @ShardOwned private var early = CommitLogWaiters()

    /// Group mode: when the next timer looks whether the filling batch still has to be held for those who come back.
    @ShardOwned private var windowTimer: UInt64?
    /// When the last batch was given to a background job, on the monotonic clock.
    @ShardOwned private var writeStart: UInt64 = 0
    /// How long a failed log waits for its next attempt.
    @ShardOwned private var retrySeconds: UInt64 = 0
    /// Called when a failed log takes records again.
    var onResume: (() -> Void)?
    @ShardOwned private var isShrinkTimed: Bool = false

    /// In periodic mode, so many bytes that wait for the disk make writers wait too, and so many that were
    /// written since the last sync make for the next one.
    private static let earlyBytesMax = 8 << 20
    /// While more bytes are owed no records are taken: each try to write one begins with all of them.
    private static let owedBytesMax = 16 << 20
    /// How long, in nanoseconds, and up to how many bytes records that nobody waits for wait for others.
    private static let laterDelay: UInt64 = 500_000_000
    private static let laterBytesMax = 64 << 10
    /// From so many bytes for each sync on, it costs more to write zeros ahead than to sync the file's growth.
    private static let bulkBytesMin: Int = 256 << 10
    private static let retrySecondsMax: UInt64 = 30
    private static let unhurriedDelay: UInt64 = 50_000_000
    private static let shrinkDelay: UInt64 = 500_000_000

    /// A log that appends to new segments in `directory`, which is made if need be. Segments that are
    /// there already stay; see `replay` and `remove`.
    ///
    /// - Parameters:
    ///   - shard: whose log it is.
    ///   - rounds: those of all logs of the node; nil if this is the only one.
    package init(
        directory: String,
        environment: Environment,
        executor: any Executor,
        options: CommitLogOptions,
        shard: Int = 0,
        rounds: CommitLogRounds? = nil,
        markers: SegmentMarkers? = nil
    ) throws(FileError) {
        invariant(
            options.segmentSize >= 4096 && options.segmentSize <= 1 << 30,
            "a commit-log segment is between 4 KiB and 1 GiB"
        )
        self.directory = directory
        self.environment = environment
        self.executor = executor
        self.options = options
        self.shard = shard
        self.rounds = rounds ?? CommitLogRounds(executors: [executor], clock: environment.clock)
        acknowledgesEarly =
            options.sync != .group || environment.planted.contains(.acknowledgeBeforeSync)
        let fileSystem = environment.fileSystem
        try fileSystem.createDirectoryDurably(directory)
        let last = try CommitLog.segments(fileSystem, directory: directory).last
        tail = CommitLogTail(nextSegment: (last ?? 0) + 1)
        prepared = try CommitLogSpare(
            fileSystem: fileSystem,
            directory: directory,
            size: options.segmentSize,
            isSyncedAtOnce: options.sync == .group
        )
        files = CommitLogFiles(fileSystem: fileSystem, directory: directory, spare: prepared, markers: markers, shard: shard)
        removal = CommitLogRemoval(files, environment, executor)
        self.rounds.add(self, ofShard: shard)
    }

    // MARK: What it holds

    /// Where the next record will stand, or later. Its segment is the lowest that a later `append`
    /// can use.
    package var position: CommitLogPosition { tail.position }

    /// How many segments the log has on disk, without those of earlier runs.
    package var segmentCount: Int { olderSegments.count + (tail.segment == nil ? 0 : 1) }

    /// For how many nanoseconds the current batch has waited for the disk.
    var writeDuration: UInt64 { isWriting ? environment.clock.monotonicNanoseconds() - writeStart : 0 }

    /// Leaves some nanoseconds out of `writeDuration`.
    func discount(pause: UInt64) { writeStart = min(writeStart + pause, environment.clock.monotonicNanoseconds()) }

    /// The memory of the buffers that are not being written, in bytes.
    package var bufferBytes: Int { filling.bytes.capacity + (spare?.bytes.capacity ?? 0) }

    /// The oldest segment of this run that a restart would replay.
    package var oldestSegment: UInt64 {
        removal.oldest ?? firstKeptSegment
    }

    /// The oldest segment that has not been discarded.
    var firstKeptSegment: UInt64 { olderSegments.first ?? position.segment }

    /// Where the current segment ends, but for a record that is larger.
    private var segmentEnd: Int { tail.segment?.startsRun == true ? options.firstSegmentSize : options.segmentSize }

    private var isWrittenInBulk: Bool { options.sync == .group && tail.offset / (tail.syncCount + 1) >= Self.bulkBytesMin }

    /// Whether the current segment has had many small syncs, and may have no space set aside for them.
    private var wantsPreallocation: Bool {
        guard tail.syncCount >= options.firstSegmentSyncsMax, let segment = tail.segment else { return false }
        return segment.startsRun || segment.segment <= emptySpareSegment && !isWrittenInBulk
    }

    /// The largest payload, in bytes.
    package var payloadMax: Int { options.segmentSize / 2 }

    /// Why the log takes no more records; nil while it works.
    package var failed: CommitLogError? { failure }

    // MARK: Appending

    /// Appends a record; `payload` is copied and not empty. `waiter` is taken, and told later on the
    /// executor, never within this call: in group mode when the record is durable, in periodic mode
    /// at once (and later if the disk does not keep up), or with the reason why its fate is unknown. Without
    /// one nobody waits: the record is written with the next that somebody waits for, or half a second later.
    ///
    /// - Parameter home: a shard that has others than this one. Its waiters are told there if the record is durable, without a turn
    ///   of this shard, and here of anything else.
    /// - Parameter isOversize: whether the payload may exceed `payloadMax`. Its segment then grows as much as it needs.
    /// - Parameter owner: what keeps `payload` unchanged and in place, if anything does. A large payload is then copied off the shard.
    /// - Throws: the reason why it is refused; then nothing is written and `waiter` isn't taken.
    func append(
        _ payload: ByteView,
        for waiter: inout CommitLogWaiter?,
        on home: Int? = nil,
        isOversize: Bool = false,
        owner: AnyObject? = nil
    ) throws(CommitLogError) -> CommitLogPosition {
        invariant(!payload.isEmpty, "an empty commit-log record")
        if let failure { throw failure }
        if isClosed { throw .closed }
        if let refusal { throw refusal }
        guard payload.count <= payloadMax || isOversize else {
            throw .tooLarge(size: payload.count, limit: payloadMax)
        }
        let isOwing = !owed.isEmpty
        appendOwed()
        let position = appendPayload(payload, owner: owner)
        guard waiter != nil else {
            isOwing ? wake() : writeLater()
            return position
        }
        // Taken, since a copy would count references to what it holds.
        if acknowledgesEarly, filling.bytes.count < CommitLog.earlyBytesMax {
            early.append(takenFrom: &waiter)
        } else {
            waiting.append(takenFrom: &waiter, on: home)
        }
        wake()
        return position
    }

    func noteReplicatedWrite() {
        if replicated == nil { replicated = (0, environment.clock.monotonicNanoseconds()) }
        replicated?.count += 1
    }

    /// Notes that the next writer is a step of one of so many commits that are under way (`SiblingWindow`).
    func noteStep(siblingCount: Int) { siblings.noteStep(siblingCount: siblingCount, now: environment.clock.monotonicNanoseconds()) }

    /// Has `watcher` told, on the executor, what becomes of the record that was appended last. Others wait for that; the log goes by
    /// their number.
    package func watch(_ watcher: @escaping @Sendable (CommitLogError?) -> Void) { waiting.append(watcher: .other(watcher)) }

    /// Group mode: calls back when the record that was appended last, without a waiter, is durable.
    ///
    /// - Parameter isHurried: if false, the record may wait for `unhurriedDelay` to share the sync of another.
    func awaitLast(isHurried: Bool = true, _ completion: @escaping @Sendable (WriteError?) -> Void) {
        if isHurried {
            waiting.append(.write(completion))
            return wake()
        }
        waiting.append(watcher: .write(completion))
        guard !exchange(&isUnhurriedTimed, with: true) else { return }
        executor.schedule(after: CommitLog.unhurriedDelay) { [self] in
            isUnhurriedTimed = false
            if !filling.isEmpty { wake() }
        }
    }

    /// Calls `completion` on the executor, maybe within this call, when all that was appended before is
    /// durable, in periodic mode too, or with the reason why that isn't known.
    package func whenDurable(_ completion: @escaping @Sendable (CommitLogError?) -> Void) {
        let isAtRest = filling.isEmpty && !isWriting && !needsSync && owed.isEmpty
        if failure != nil || isAtRest { return completion(failure) }
        appendOwed()
        waiting.append(.other(completion))
        isSyncDue = true
        wake()
    }

    private func appendPayload(_ payload: ByteView, owner: AnyObject? = nil) -> CommitLogPosition {
        let size = RecordLogFormat.recordOverhead + payload.count
        if tail.segment == nil || tail.offset + size > segmentEnd || wantsPreallocation && prepared.isReady {
            let ended = tail.roll(salt: environment.random.next(), in: filling)
            if let ended { olderSegments.append(ended) }
        }
        let position = tail.position
        tail.append(payload, owner: owner, to: filling)
        return position
    }

    // MARK: Writing

    /// Has the filling batch written in a while, if nobody who waits brings that about before.
    private func writeLater() {
        if filling.bytes.count > CommitLog.laterBytesMax { return wake() }
        guard !isLaterTimed else { return }
        isLaterTimed = true
        executor.schedule(after: CommitLog.laterDelay) { [self] in
            isLaterTimed = false
            if !filling.isEmpty { wake() }
        }
    }

    /// Looks for work at the executor's next turn, so that the writes of one turn share a batch.
    private func wake() {
        isWanted = true
        guard !isWakeQueued else { return }
        isWakeQueued = true
        executor.execute { [self] in
            isWakeQueued = false
            var acknowledged = early.takeAll()
            dispatch()
            acknowledged.end(failure)
        }
    }

    /// Starts the next background job if there is work and none is running.
    func dispatch() {
        guard !isWriting else { return }
        let isDue =
            isWanted && !filling.isEmpty || !waiting.isEmpty || isSyncDue && needsSync
            || removal.discardedCount > 0
        guard failure == nil, isDue else { return rest() }
        guard options.sync == .group, !isSyncDue, !isClosed else {
            rounds.leave(shard)
            return write(inRound: false)
        }
        let count = waiting.count
        if let end = siblings.end(waiting: count, now: environment.clock.monotonicNanoseconds()) { return lookAgain(at: end) }
        switch rounds.turn(ofShard: shard, waiting: count, replicatedSince: replicated?.count == count ? replicated?.since : nil) {
        case .round: write(inRound: true)
        case .alone: write(inRound: false)
        case .held(let end): lookAgain(at: end)
        case .next: break
        }
    }

    /// Writes what writers wait for at the same time as other logs of the node.
    func joinRound() {
        guard !isWriting, failure == nil, !waiting.isEmpty else { return }
        guard rounds.join(shard, waiting: waiting.count) else { return replicated == nil ? () : dispatch() }
        write(inRound: true)
    }

    private func lookAgain(at end: UInt64) {
        // A timer that is left of an earlier window may come too late for this one.
        guard windowTimer.map({ end < $0 }) ?? true else { return }
        windowTimer = end
        let now = environment.clock.monotonicNanoseconds()
        executor.schedule(after: end - min(now, end)) { [self] in
            if windowTimer == end { windowTimer = nil }
            dispatch()
        }
    }

    /// Has the filling batch written in the background, while the next one fills.
    private func write(inRound isInRound: Bool) {
        guard let next = spare else { invariantFailure("both batches are in use") }
        let batch = filling
        swap(&batch.waiters, &waiting)
        filling = next
        spare = nil
        writeStart = environment.clock.monotonicNanoseconds()
        isWanted = false
        prepareSpare()
        let sync = options.sync == .group || isSyncDue || isClosed
        if !batch.isEmpty || sync {
            needsSync = !sync
            if sync {
                isSyncDue = false
                tail.noteSync()
            }
        }
        if needsSync { setTimer() }
        let discardedCount = removal.discardedCount
        let isConditional = hasConditionalWriter
        hasConditionalWriter = false
        replicated = nil
        siblings.beginBatch()
        environment.background.execute { [self] in
            let result = Result { () throws(FileError) in try files.write(batch, sync: sync) }
            var unbegun: UInt64?
            if case .failure = result { unbegun = files.leaveSegment() } else if sync { batch.freeIfLarge() }
            let own = CommitLogRounds.Part(shard: shard) { [self, unbegun] in
                removal.noteWritten(discardedCount)
                rounds.expect(waiting.count)
                finish(batch, result, unbegun: unbegun)
            }
            var parts = [own]
            if case .success = result { parts += batch.waiters.takeElsewhere() }
            isInRound ? rounds.finish(parts, hasConditionalWriter: isConditional) : rounds.run(parts)
        }
    }

    /// Sets space aside for the next segment when the current one is half full.
    private func prepareSpare() {
        guard tail.offset > segmentEnd / 2 || wantsPreallocation, spareSegment < tail.nextSegment else { return }
        spareSegment = tail.nextSegment
        let isEmpty: Bool = isWrittenInBulk
        if isEmpty { emptySpareSegment = spareSegment }
        environment.background.execute { [prepared, spareSegment] in prepared.prepare(spareSegment, isEmpty: isEmpty) }
    }

    /// - Parameter unbegun: what `CommitLogFiles.leaveSegment` has returned after a failure.
    private func finish(
        _ batch: CommitLogBatch,
        _ result: Result<Void, FileError>,
        unbegun: UInt64?
    ) {
        if case .failure(let cause) = result, let unbegun { return leaveSegment(batch, cause, unbegun: unbegun) }
        siblings.syncTime = writeDuration
        if needsSync { unsynced.append(batch) } else { unsynced.removeAll() }
        if unsynced.count > CommitLog.earlyBytesMax { isSyncDue = true }
        var waiters = batch.waiters.takeAll()
        batch.removeAll()
        spare = batch
        if owed.isEmpty { refusal = nil }
        let hadFailed = failure.take() != nil
        dispatch()
        waiters.end(nil)
        if hadFailed { onResume?() }
    }

    /// After an error: tells those whose records may be lost, and has the next record begin a
    /// segment of a new run, since the end of this one is unknown.
    ///
    /// - Parameter unbegun: from this number on no segment has begun.
    private func leaveSegment(_ batch: CommitLogBatch, _ cause: FileError, unbegun: UInt64) {
        var waiters = batch.waiters.takeAll()
        waiters.append(contentsOf: waiting.takeAll())
        owed.append(unsynced)
        owed.append(batch)
        owed.append(filling)
        refusal = owed.count > CommitLog.owedBytesMax ? .noRoom(cause) : nil
        unsynced.removeAll()
        batch.removeAll()
        spare = batch
        filling.removeAll()
        if let ended = tail.leaveSegment() { olderSegments.append(ended) }
        olderSegments.removeAll { $0 >= unbegun }
        needsSync = false
        guard failure == nil, cause.isShortage else {
            fail(cause)
            waiters.end(failure)
            removal.end(failure.map { .commitLog($0) })
            return rest()
        }
        setOwedTimer()
        dispatch()
        onNoRoom?(cause)
        waiters.end(.noRoom(cause))
    }

    /// Whether something is owed that has to be written. A log that is closing gives it up, unless it may have acknowledged it:
    /// then it stays open for as long.
    private var waitsForRoom: Bool {
        failure == nil && !owed.isEmpty && (!isClosed || acknowledgesEarly && keepsRecords)
    }

    /// Tries again in a second, if nobody does before.
    private func setOwedTimer() {
        guard waitsForRoom, !isOwedTimed else { return }
        isOwedTimed = true
        executor.schedule(after: 1_000_000_000) { [self] in
            isOwedTimed = false
            guard waitsForRoom else { return }
            appendOwed()
            wake()
        }
    }

    /// Appends again what found no room.
    private func appendOwed() {
        guard !owed.isEmpty else { return }
        var payloads = LogPayloads()
        swap(&payloads, &owed)
        payloads.forEach { _ = appendPayload($0) }
        onOwedAppended?(position)
    }

    /// Refuses all records until the owed ones are durable in a new segment.
    ///
    /// Syncing the old segment again would prove nothing, since the kernel may have dropped the pages that it could not write.
    private func fail(_ cause: FileError) {
        let isFirst = exchange(&failure, with: .failed(cause)) == nil
        // Each attempt may leave a segment behind, so they get rarer.
        retrySeconds = isFirst ? 1 : min(2 * retrySeconds, CommitLog.retrySecondsMax)
        if !isClosed { executor.schedule(after: retrySeconds * 1_000_000_000) { [self] in retry() } }
        if isFirst { onFailure?(.failed(cause)) }
    }

    private func retry() {
        guard !isClosed else { return }
        // The new header tests the disk even if nothing is owed.
        _ = tail.roll(salt: environment.random.next(), in: filling)
        appendOwed()
        isSyncDue = true
        rounds.leave(shard)
        write(inRound: false)
    }

    private func setTimer() {
        guard case .periodic(let milliseconds) = options.sync, !isTimerSet else { return }
        isTimerSet = true
        executor.schedule(after: UInt64(max(milliseconds, 1)) * 1_000_000) { [self] in
            isTimerSet = false
            // Who asked for a sync while another one runs still waits for it.
            if needsSync { isSyncDue = true }
            dispatch()
        }
    }

    /// Frees large buffers in a while. A busy log rests between most syncs, and would have to grow them again each time.
    private func shrinkLater() {
        guard !isShrinkTimed, filling.isGrown || spare?.isGrown == true else { return }
        isShrinkTimed = true
        executor.schedule(after: CommitLog.shrinkDelay) { [self] in
            isShrinkTimed = false
            if filling.isEmpty { filling.shrink() }
            spare?.shrink()
        }
    }

    /// Nothing is left to do: gives memory back, and closes if that was asked for.
    private func rest() {
        shrinkLater()
        guard let done = closeDone, !waitsForRoom else { return }
        // It keeps the log until then: whoever closes one may have let go of it.
        guard !removal.isRunning else { return removal.whenJobEnds { [self] in dispatch() } }
        closeDone = nil
        finishClosing(done)
    }

    // MARK: Segments

    /// Has the next record begin a segment, and a new run, so that all of before can be discarded: else a log that is hardly
    /// written to keeps the current segment for weeks.
    func endSegment() {
        guard !isClosed, let ended = tail.leaveSegment() else { return }
        olderSegments.append(ended)
    }

    /// Removes, in the background, the segments of this run before `segment`: all their records are
    /// in SSTables. The current segment stays.
    package func discard(before segment: UInt64) {
        let count = olderSegments.prefix { $0 < segment }.count
        guard count > 0, !isClosed else { return }
        removal.discard(olderSegments.prefix(count))
        olderSegments.removeFirst(count)
        wake()
    }

    /// Calls `completion` on the executor, maybe within this call, when a restart won't find what was discarded before, or with
    /// the reason why it may.
    func whenRemoved(_ completion: @escaping @Sendable (StorageError?) -> Void) {
        if let failure { return completion(.commitLog(failure)) }
        if isClosed { return completion(.commitLog(.closed)) }
        removal.whenDone(completion)
    }

    // MARK: Closing

    /// Writes and syncs what is left and closes the log; `done` is called on the executor after all
    /// completions on it. In periodic mode that waits until the disk has room for what was acknowledged. With
    /// `keepingRecords` false every record is in SSTables, and the segments of this run are removed, so that
    /// the next start has nothing to replay.
    package func close(
        keepingRecords: Bool = true,
        done: @escaping @Sendable (CommitLogError?) -> Void
    ) {
        invariant(!isClosed, "a commit log is closed once")
        if keepingRecords, failure == nil { appendOwed() }
        isClosed = true
        closeDone = done
        keepsRecords = keepingRecords
        isSyncDue = true
        wake()
    }

    /// Everything is durable, or the log has failed. Writes the seal that says so, removes what need
    /// not be kept, and closes the file. What fails here does no harm: damage to the last batch
    /// would look like a power loss, and segments that stay are replayed once more.
    private func finishClosing(_ done: @escaping @Sendable (CommitLogError?) -> Void) {
        let seal = CommitLogBatch()
        if failure == nil {
            if !keepsRecords {
                removal.add(olderSegments + [tail.leaveSegment()].compactMap(\.self))
                olderSegments = []
            } else {
                tail.noteSync()
                tail.append(.empty, to: seal)
            }
        }
        environment.background.execute { [self, segments = removal.due] in
            try? files.write(seal, sync: true)
            files.close()
            let isRemoved = (try? files.remove(segments)) != nil
            executor.execute { [self] in
                if isRemoved { removal.noteRemoved() }
                done(failure)
            }
        }
    }
}
