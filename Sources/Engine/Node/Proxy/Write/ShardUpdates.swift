// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage
import Synchronization

/// Runs the updates of a batch that one shard owns.
///
/// Used on that shard's executor.
///
/// A lone node decides a chunk of updates and writes their mutations as one log record in the same turn, so no other write
/// can come between. In a cluster each is a `ReplicatedUpdate`.
final class ShardUpdates<Update: PartitionUpdate>: @unchecked Sendable {  // Owner: the shard's executor.
    private static var updatesPerTurn: Int { 1024 }
    private static var bytesPerTurn: Int { 1 << 20 }
    /// To join a mutation of this size with the next costs more than another log record.
    private static var ownRecordMin: Int { 16 << 10 }
    /// Of 20 ms each.
    private var historyWaitsMax: Int { options.queues ? 1500 : 50 }

    /// Consecutive updates of different partitions that were decided in one turn.
    private struct Chunk: Sendable {
        var results: [UpdateResult<Update.Value>] = []
        var mutation: [UInt8] = []
        var viewChanges: ViewChanges?
        /// The latest timestamp of a tracked write; 0 if there is none.
        var trackedTime: Int64 = 0
        /// The partitions that steps of groups lock, and those that they leave without a lock.
        var locked: [TablePartition] = []
        var unlocked: [TablePartition] = []
        /// Whether all of its updates are deletions or their steps, which may use the disk's reserve.
        var usesReserve: Bool = true
        /// Whether it has tracked writes that are no steps of groups, and so have no open write.
        var hasPlainWrites: Bool = false
        /// Whether it has ended because other requests wait.
        var isPreempted: Bool = false
        /// Tracked writes get later timestamps than this; 0 if the keyspace is not tracked.
        let clock: Int64
        /// That of the other writes.
        let timestamp: Int64
    }

    private enum Step: Sendable {
        case decided(Chunk)
        /// The node has joined a cluster meanwhile.
        case reroute
        case noRoom
        /// The histories are giving way to a deletion.
        case noDisk
        /// `HybridClock` must first make its bound durable.
        case noClock
    }

    let updates: [Update]
    let options: UpdateOptions
    let batch: ShardedBatch<Update.Outcome>
    let shard: Shard
    let proxy: StorageProxy
    /// Set these before `start`. `originShard` is another shard that waits for the result, which a sync can then tell directly.
    @ShardOwned var originShard: Int?
    @ShardOwned var order: TimestampOrder?
    /// On a lone node, the clock from which closes wait for the updates of `order`.
    @ShardOwned private var heldClock: Int64?
    /// In a cluster, the updates that wait for rounds of their own, and how many have them now.
    @ShardOwned private var alone: ArraySlice<Int> = []
    @ShardOwned private var runningCount: Int = 0
    @ShardOwned private var hasMissedLevel: Bool = false
    @ShardOwned private var historyWaitCount: Int = 0

    init(_ updates: [Update], options: UpdateOptions, batch: ShardedBatch<Update.Outcome>, shard: Shard, proxy: StorageProxy) {
        self.updates = updates
        self.options = options
        self.batch = batch
        self.shard = shard
        self.proxy = proxy
    }

    private var coordinator: Coordinator? { proxy.coordinator(of: updates[0].table.keyspace, on: shard) }

    /// Gives each update rounds of its own, a bounded number at a time. Ordered ones wait for each other, so all start.
    private func runAlone(_ indices: ArraySlice<Int>, _ coordinator: Coordinator) {
        alone += indices
        while order != nil || runningCount < ShardedBatch<Update.Outcome>.concurrencyMax, let index = alone.popFirst() {
            runningCount += 1
            var current: UpdateOptions = options
            // The batch must not wait for the same replica again and again.
            if hasMissedLevel, options.commit == .all { current.commit = .quorum }
            let update = ReplicatedUpdate(updates[index], options: current, proxy: proxy, coordinator: coordinator, shard: shard) {
                [self] outcome in
                if case .success(let result) = outcome, result.unconfirmed != nil { hasMissedLevel = true }
                runningCount -= 1
                // In a new turn: an update may end within its call, and the stack would grow with each.
                if !alone.isEmpty { shard.executor.execute { [self] in runAlone([], coordinator) } }
                batch.finish([index]) { _ in outcome }
            }
            update.ordered = order.map { ($0, index) }
            update.start()
        }
    }

    func start(_ indices: ArraySlice<Int>) {
        if let coordinator {
            // Paxos must wait for a latch, such as that of a commit which began while the node was alone.
            guard
                shard.latches.count == 0
                    || !indices.contains(where: { !proxy.writesRecords(of: updates[$0]) && shard.latches.covers(updates[$0]) })
            else {
                for index in indices { order?.skip(index) }
                return fail(indices, .locked)
            }
            return runAlone(indices, coordinator)
        }
        // The store cannot delay a write that must follow its read, so backpressure is applied before the read.
        guard options.queues, shard.store.delaysWrites else { return runInOrder(indices) }
        let delay: UInt64 = shard.store.writeDelay(ofRowsIn: indices.map { updates[$0].table })
        guard delay > 0 else { return runInOrder(indices) }
        shard.executor.schedule(after: delay) { [self] in runInOrder(indices) }
    }

    private func runInOrder(_ indices: ArraySlice<Int>) {
        guard let order else { return run(indices) }
        let clock: Int64 = shard.openWrites.hold(proxy.node)
        heldClock = clock
        order.arrive(indices, clock: clock, on: shard, isPatient: true) { [self] in run(indices) }
    }

    /// Call it when the last update is written, or never will be.
    private func endHold() { if let clock = heldClock.take() { shard.openWrites.endHold(clock, proxy.node) } }

    private func giveUp(_ indices: ArraySlice<Int>, _ error: ProxyError) {
        shard.run { [self] _ in endHold() }
        fail(indices, error)
    }

    /// - Parameter patience: what is left of the first update's, if it has waited for memtable space.
    private func run(_ indices: ArraySlice<Int>, patience: RoomPatience? = nil) {
        shard.store.read { [self] () throws(Update.Failure) -> Step in
            guard coordinator == nil else { return .reroute }
            guard shard.store.hasRoom else { return .noRoom }
            if shard.store.isDiskFull, case let first = updates[indices[indices.startIndex]], first.isDeletion,
                proxy.node.awaitsHistories(toDeleteFrom: first.table, on: shard), historyWaitCount < historyWaitsMax
            {
                return .noDisk
            }
            let timestamp = proxy.node.writeClock.next()
            var clock: Int64 = 0
            if !shard.trackedKeyspaces.isEmpty, shard.trackedKeyspaces[updates[0].table.keyspace] != nil {
                clock = max(proxy.node.clock.now(), timestamp)
                proxy.node.clock.raise(to: clock + 1)
                guard proxy.node.clock.covers(clock + 1) else { return .noClock }
            }
            return .decided(try decide(indices.prefix(Self.updatesPerTurn), timestamp: timestamp, clock: clock))
        } done: { [self] result in
            switch result {
            case .success(.decided(let chunk)):
                // Queued before the log's own turn, so that the next chunk shares the sync. A large one lets other clients in first.
                let yields: Bool = chunk.isPreempted || chunk.mutation.count > Self.bytesPerTurn || Work.isLong
                runLater(indices.dropFirst(chunk.results.count), yields: yields)
                write(chunk, indices.prefix(chunk.results.count))
                if chunk.results.count == indices.count { endHold() }
            case .failure(let failure):
                runLater(indices.dropFirst())
                if indices.count == 1 { endHold() }
                batch.finish(indices.prefix(1)) { _ in .failure(failure) }
            case .success(.reroute):
                endHold()
                start(indices)
            case .success(.noRoom):
                shard.store.whenAdmitted(within: patience ?? (options.queues ? .long : .short)) { [self] left in
                    if let left { run(indices, patience: left) } else { giveUp(indices, .overloaded(RoomPatience.refusal)) }
                }
            case .success(.noDisk):
                historyWaitCount += 1
                shard.store.lookAtDisk()
                shard.executor.schedule(after: 20_000_000) { [self] in run(indices) }
            case .success(.noClock):
                proxy.node.clock.raise(to: proxy.node.clock.now()) { [self] cause in
                    if let cause { giveUp(indices, .clock(cause)) } else { runLater(indices) }
                }
            }
        }
    }

    private func runLater(_ indices: ArraySlice<Int>, yields: Bool = false) {
        guard !indices.isEmpty else { return }
        if yields { shard.executor.yield { [self] in run(indices) } } else { shard.executor.execute { [self] in run(indices) } }
    }

    /// Decides updates until one fails, waits for the disk, or depends on an earlier one.
    ///
    /// Throws only if that is the first.
    private func decide(_ indices: ArraySlice<Int>, timestamp: Int64, clock: Int64) throws(Update.Failure) -> Chunk {
        let sizeMax = min(Self.bytesPerTurn, proxy.node.options.writeSizeMax)
        var chunk = Chunk(clock: clock, timestamp: timestamp)
        chunk.results.reserveCapacity(indices.count)
        var written = indices.count > 1 ? TokenSet(capacity: indices.count) : nil
        var preemption: Preemption = Preemption()
        for index in indices {
            let update = updates[index]
            let token: Token = indices.count == 1 ? .min : update.partition.withView { Key.token(of: $0) }
            if written?.contains(token) == true { break }
            let decision: UpdateDecision<Update.Value>
            let tracked: TrackedKeyspace? = clock == 0 ? nil : shard.tracking(of: update.table)
            do throws(Update.Failure) {
                if options.fencesIndexes, shard.hasNewerIndexes(than: update.table) { throw update.failure(.staleSchema) }
                if shard.latches.covers(update), !proxy.node.environment.planted.contains(.writeThroughLock) {
                    proxy.noteContention(at: update.partition)
                    let holder = update.partition.withView { shard.latches.holder(of: $0, in: update.table) }
                    throw update.failure(proxy.node.commits.doubt(of: holder) ?? .locked)
                }
                if let tracked {
                    let ordered: Int64? = heldClock.flatMap { held in order?.timestamp(of: index).map { max($0, held + 1) } }
                    let own: UpdateDecision<Update.Value> = try tracked.decide(
                        update,
                        .shard(shard),
                        timestamp: ordered ?? clock + 1,
                        wallTime: timestamp,
                        planted: proxy.node.environment.planted
                    )
                    let capture: ChangeCapture? = ChangeCapture(update, in: tracked, of: proxy.node)
                    do throws(ProxyError) {
                        decision =
                            try capture?.recording(own, isStep: update.managesLocks, .shard(shard), timestamp: clock + 1, on: shard)
                            ?? own
                    } catch {
                        throw update.failure(error)
                    }
                } else {
                    decision = try update.decide(.shard(shard), timestamp: timestamp)
                }
            } catch {
                guard chunk.results.isEmpty else { break }
                prefetch(indices.dropFirst().prefix(KeyRead.prefetchCount))
                throw error
            }
            if !chunk.results.isEmpty, chunk.mutation.count + decision.mutation.count > sizeMax { break }
            chunk.results.append(UpdateResult(isApplied: !decision.mutation.isEmpty, value: decision.value))
            if tracked != nil, !update.managesLocks { chunk.hasPlainWrites = true }
            if !update.isDeletion || !proxy.node.mayUseReserve(for: update.table, on: shard) { chunk.usesReserve = false }
            if let tracked {
                proxy.node.writeTimes.note(decision.mutation, in: tracked)
                chunk.trackedTime = max(chunk.trackedTime, TrackedKeyspace.latestTimestamp(in: decision.mutation, of: update.table))
                let partition: TablePartition = TablePartition(update.table.storageID, update.partition)
                if decision.leavesLock, !proxy.node.environment.planted.contains(.releaseWithLock) {
                    // A restored lock has no open write, without which nothing would resolve it.
                    if !decision.mutation.isEmpty || shard.openWrites.latestBallot(in: partition, of: update.table.keyspace) == nil
                    {
                        chunk.locked.append(partition)
                    }
                } else if update.managesLocks {
                    chunk.unlocked.append(partition)
                }
            }
            // The mutations of a batch are mostly of one size.
            if chunk.results.count == 2, !chunk.mutation.isEmpty {
                chunk.mutation.reserveCapacity(min(chunk.mutation.count * indices.count, sizeMax))
            }
            if chunk.mutation.isEmpty { chunk.mutation = decision.mutation } else { chunk.mutation += decision.mutation }
            if chunk.mutation.count >= sizeMax || decision.mutation.count >= Self.ownRecordMin { break }
            if !decision.mutation.isEmpty { written?.insert(token) }
            // An update costs as much as several rows of a scan.
            chunk.isPreempted = preemption.isDue(after: 4, on: shard.executor)
            if chunk.isPreempted { break }
        }
        do throws(StorageError) {
            if !chunk.mutation.isEmpty { chunk.viewChanges = try shard.store.viewChanges(of: chunk.mutation) }
        } catch {
            throw updates[indices[indices.startIndex]].failure(.storage(error))
        }
        return chunk
    }

    /// Touches the rows of some updates, so that their blocks are read from the disk together.
    private func prefetch(_ indices: ArraySlice<Int>) {
        for index in indices {
            for row in (try? updates[index].rowKeys()) ?? [] { _ = try? RowLookup.shard(shard).size(of: row) }
        }
    }

    private func write(_ chunk: Chunk, _ indices: ArraySlice<Int>) {
        var finish: @Sendable (ProxyError?) -> Void = { [self, results = chunk.results] error in
            if let error { return fail(indices, error) }
            batch.finish(indices) { .success(results[$0]) }
        }
        if chunk.clock != 0 {
            guard let tracking = track(chunk, finish) else { return }
            finish = tracking
        }
        let report: @Sendable (ProxyError?) -> Void = finish
        // What the updates read may not be durable yet, and nobody may hear of it before it is.
        guard !chunk.mutation.isEmpty else { return shard.store.whenDurable { report($0.map { .storage($0) }) } }
        shard.store.noteConditionalWrite()
        let changes: ViewChanges? = chunk.viewChanges
        let needsSync: Bool = options.durable && !shard.store.syncsInGroups
        chunk.mutation.withView { view in
            shard.store.writeInThisTurn(view, usesReserve: chunk.usesReserve, changes, for: originShard) {
                [self] error in
                guard error == nil, needsSync else { return report(error.map { .write($0) }) }
                shard.store.beforeTelling { failure in
                    guard case .commitLog(let cause) = failure else { return report(nil) }
                    report(.write(.commitLog(cause)))
                }
            }
        }
    }

    /// Opens a write for each lock of a chunk, before the chunk is written in the same turn.
    ///
    /// Returns what to call when it is written: that releases the partitions without a lock. Nil if `report` has got a failure.
    private func track(_ chunk: Chunk, _ report: @escaping @Sendable (ProxyError?) -> Void) -> (@Sendable (ProxyError?) -> Void)? {
        let (node, keyspace): (Node, String) = (proxy.node, updates[0].table.keyspace)
        node.clock.raise(to: chunk.trackedTime)
        let earlier: Ballot = shard.openWrites.latestBallot
        let ballot: Ballot = Ballot(micros: max(UInt64(max(chunk.timestamp, 0)), earlier.micros + 1), tag: 0)
        let since: UInt64 = node.environment.clock.monotonicNanoseconds()
        var write: OpenWrites.Write = OpenWrites.Write(
            ballot: ballot,
            clock: chunk.clock,
            coordinator: NodeID(node.hostID),
            since: since
        )
        let rows: [UInt8] = OpenWriteStore.opening(write, in: chunk.locked)
        for partition in chunk.locked {
            let tracked = shard.trackedKeyspaces[keyspace]
            write.blocksOnlyDrains =
                partition.storageID == tracked?.locks.storageID && tracked?.largeCommitTime(in: chunk.mutation) == nil
            shard.openWrites.open(write, in: partition, of: keyspace, shard, node)
        }
        let refusal: Collected<WriteError?> = Collected(nil)
        if !rows.isEmpty {
            rows.withView {
                shard.store.writeInThisTurn($0, usesReserve: chunk.usesReserve) { error in refusal.change { $0 = error } }
            }
        }
        if let error = refusal.value {
            report(.write(error))
            return nil
        }
        if chunk.hasPlainWrites { shard.openWrites.unsyncedCount.add(1, ordering: .relaxed) }
        return { [self, unlocked = chunk.unlocked, time = chunk.trackedTime, isCounted = chunk.hasPlainWrites] error in
            // After a failed sync the count stays, so that closes ask the log.
            if isCounted, error?.mayHaveWritten != true { shard.openWrites.unsyncedCount.subtract(1, ordering: .releasing) }
            guard error == nil else { return report(error) }
            if !unlocked.isEmpty {
                shard.run { shard in
                    for partition in unlocked { shard.openWrites.release(partition, earlier.andEarlier, shard, node) }
                }
            }
            node.clock.raise(to: time) { report($0.map { _ in .paxos(.unknown(received: 1, required: 1)) }) }
        }
    }

    private func fail(_ indices: ArraySlice<Int>, _ error: ProxyError) {
        batch.finish(indices) { .failure(updates[indices[indices.startIndex + $0]].failure(error)) }
    }
}
