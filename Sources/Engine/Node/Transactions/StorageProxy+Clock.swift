// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
package import Model
internal import Storage
import Synchronization

/// Picking and closing times in tracked keyspaces (docs/internals/documents.md).
extension StorageProxy {
    /// How long a close waits for open writes, in nanoseconds.
    package static let closeTimeout: UInt64 = 10_000_000_000

    /// While this node has so many open writes, a close that has timed out is repeated.
    private static let largeCommitCount: Int = 256

    /// How long a caller waits for the close of another, which may have a later deadline.
    private static let sharingTimeout: UInt64 = 40_000_000

    /// A time that is at least the timestamp of every write that anybody can have seen in the keyspace. This node's clock is
    /// durably at it afterwards.
    package func currentTime(in keyspace: String) async throws(ProxyError) -> Int64 {
        let time: Int64 = max(try await askMajorities(.read, in: keyspace) ?? 0, node.clock.now())
        try await raiseClock(to: time)
        return time
    }

    private func raiseClock(to time: Int64) async throws(ProxyError) {
        node.clock.raise(to: time)
        guard !node.clock.covers(time) else { return }
        let failure: String? = await completion { node.raiseClock(to: time, done: $0) }
        if let failure { throw .clock(failure) }
    }

    /// Returns when a majority has applied every write up to `time`, no other can appear, and this node has the schema of them all.
    ///
    /// Every replica's clock rises to `time`, so it must be one that `currentTime` has reached.
    package func close(_ time: Int64, in keyspace: String) async throws(ProxyError) {
        let start: UInt64 = node.environment.clock.monotonicNanoseconds()
        var patience: UInt64 = 0
        while true {
            do {
                return try await closeOnce(time, in: keyspace)
            } catch {
                try await awaitRepetition(after: error, since: start, &patience)
            }
        }
    }

    /// Closes a time that `currentTime` could return, and returns it.
    package func closePresent(in keyspace: String) async throws(ProxyError) -> Int64 {
        let start = node.environment.clock.monotonicNanoseconds()
        var patience: UInt64 = 0
        while let view = node.coordinator?.view, view.closesWithOnePartner(keyspace) {
            do {
                return try await closePresentOnce(in: keyspace, view)
            } catch {
                try await awaitRepetition(after: error, since: start, &patience)
            }
        }
        let time = try await currentTime(in: keyspace)
        try await close(time, in: keyspace)
        return time
    }

    /// Throws the error of a close, unless the close is to be repeated.
    private func awaitRepetition(after error: ProxyError, since start: UInt64, _ patience: inout UInt64) async throws(ProxyError) {
        guard error.kind == .timeout, !node.transactions.isStopped else { throw error }
        // A large commit is no fault. It is waited for about as long as settlements leave it alone.
        let count: Int = await node.openWriteCount()
        if count >= Self.largeCommitCount {
            patience = max(patience, 2 * Self.closeTimeout + UInt64(count) * UInt64(Settlement.durationPerWrite) * 1000)
        }
        guard node.environment.clock.monotonicNanoseconds() < min(start + patience, deadline) else { throw error }
        await backOff(attempt: .max)
    }

    private func closePresentOnce(in keyspace: String, _ view: ClusterView) async throws(ProxyError) -> Int64 {
        guard let tracked = TrackedKeyspace(keyspace, in: node.schema) else { throw .tableDropped }
        // Only a round that begins after this call knows all writes that the caller may have seen.
        let arrival = node.transactions.lastNumber
        for _ in 0..<2 {
            guard let shared = await node.transactions.beginClose(0, of: tracked) else {
                if let time = node.transactions.present(of: tracked, closedAfter: arrival) { return time }
                continue
            }
            limitSharing(shared, of: tracked)
            defer { node.transactions.endClose(shared, of: tracked) }
            let time = try await closePresent(atLeast: shared.time, of: tracked, view)
            node.transactions.notePresent((time, shared.number), of: tracked)
            return time
        }
        return try await closePresent(atLeast: 0, of: tracked, view)
    }

    /// Another replica picks the time and closes it, and then the own one closes it too.
    private func closePresent(
        atLeast wanted: Int64,
        of tracked: TrackedKeyspace,
        _ view: ClusterView
    ) async throws(ProxyError) -> Int64 {
        let keyspace = tracked.locks.keyspace
        // The clock must be past all records that came before the base, and so are unknown to it.
        let base: ReplicaBase? = node.ownReplicas.base(of: keyspace)
        let own = max(wanted, node.clock.now())
        let question: ClockMessage.MissedQuestion? = base.map { .init(asker: view.local, after: $0.span?.end ?? own) }
        let request = ClockMessage.closePresent(atLeast: own, keyspace: keyspace, missed: question)
        let result = try await clocks(request, in: keyspace, known: ([view.local], view.epoch), needsSchema: true)
        let answers = result?.answers ?? [:]
        let time = answers.values.reduce(own) { max($0, $1.clock) }
        try await raiseClock(to: time)
        let closed = answers.compactMap { $1.clock == time ? $0 : nil }
        let others: [NodeID] = try await close(time, of: tracked, known: (closed, result?.view.epoch ?? 0))
        // The two other replicas can close a time without this one, which then tells nothing about its own votes.
        let partners: [NodeID] = closed.filter { $0 != view.local }.sorted()
        if let base, let question, !partners.isEmpty, (closed + others).contains(view.local), let view = node.coordinator?.view,
            base.holds(in: view, tracked)
        {
            let missed: [UUID]? = partners.lazy.compactMap { answers[$0]?.missed }.first
            base.noteClose(of: time, missed: missed, after: question.after, now: node.environment.clock.monotonicNanoseconds())
        }
        return time
    }

    private func limitSharing(_ shared: TransactionRegistry.SharedClose, of tracked: TrackedKeyspace) {
        let shard = node.homeShard
        shard.executor.schedule(after: Self.sharingTimeout) { node.transactions.endClose(shared, of: tracked) }
    }

    private func closeOnce(_ time: Int64, in keyspace: String) async throws(ProxyError) {
        guard let tracked = TrackedKeyspace(keyspace, in: node.schema) else { throw .tableDropped }
        guard node.transactions.closedTime(of: tracked) < time else { return }
        // Callers that come during a round share the next. Their later messages and syncs then fall together too.
        for _ in 0..<(isAlone ? 0 : 2) {
            guard let shared = await node.transactions.beginClose(time, of: tracked) else {
                if node.transactions.closedTime(of: tracked) >= time { return }
                continue
            }
            limitSharing(shared, of: tracked)
            defer { node.transactions.endClose(shared, of: tracked) }
            try await close(shared.time, of: tracked)
            return
        }
        try await close(time, of: tracked)
    }

    /// Returns the replicas that have answered.
    ///
    /// - Parameter time: 0 for a drain.
    @discardableResult
    private func close(
        _ time: Int64,
        of tracked: TrackedKeyspace,
        known: (ids: [NodeID], epoch: UInt64) = ([], 0)
    ) async throws(ProxyError) -> [NodeID] {
        let keyspace: String = tracked.locks.keyspace
        let answers: [NodeID: ClockAnswer]? =
            try await clocks(.close(time: time, keyspace: keyspace), in: keyspace, known: known, needsSchema: time > 0)?.answers
        if answers == nil {
            let deadline: UInt64 = node.environment.clock.monotonicNanoseconds() + limit(Self.closeTimeout)
            let error: ProxyError? = await completion { node.close(time, in: keyspace, deadline: deadline, done: $0) }
            if let error { throw error }
            // A lone node may have been joined meanwhile, by a node that has not seen its raised clock.
            _ = try await askMajorities(.close(time: time, keyspace: keyspace), in: keyspace, needsSchema: time > 0)
        }
        node.transactions.noteClosed(time, of: tracked)
        return answers.map { Array($0.keys) } ?? []
    }

    /// Returns when every write that a schema change has fenced is confirmed, or can no longer be decided.
    ///
    /// Closing the current time would not do: a replica whose clock is ahead would answer without waiting.
    package func drain(_ keyspace: String) async throws(ProxyError) {
        guard try await askMajorities(.close(time: 0, keyspace: keyspace), in: keyspace) == nil else { return }
        guard let tracked = TrackedKeyspace(keyspace, in: node.schema) else { throw .tableDropped }
        try await close(0, of: tracked)
    }

    /// `drain` for the records of any keyspace of a cluster.
    package func drainVotes(in keyspace: String) async throws(ProxyError) {
        _ = try await askMajorities(.close(time: 0, keyspace: keyspace), in: keyspace)
    }

    /// Returns when this node knows every schema change that a majority of all nodes knows.
    package func catchUpWithMajority() async throws(ProxyError) {
        guard node.coordinator != nil else { return }
        _ = try await askMajorities(.read, in: nil, needsSchema: true)
    }

    /// Whether a majority of every range of a keyspace answers soon. It takes at most half of the time until the deadline.
    package func reachesMajority(in keyspace: String) async -> Bool {
        let silent = node.coordinator?.peers.silentNodes ?? []
        let groups = silent.isEmpty ? [] : node.placement(of: keyspace)?.groups ?? []
        let seemsCutOff = groups.contains { group in group.count { isAlive($0) && !silent.contains($0) } <= group.count / 2 }
        var probe = self
        probe.deadline = node.environment.clock.monotonicNanoseconds() + limit(seemsCutOff ? 500_000_000 : 4_000_000_000) / 2
        do {
            _ = try await probe.askMajorities(.read, in: keyspace)
            return true
        } catch {
            return false
        }
    }

    /// Waits for the groups that this node is applying in a keyspace, so that a lone node's plain reads see each whole.
    ///
    /// - Parameter table: the only one that is read. Commits to others then cost no wait.
    package func awaitLocalCommits(in keyspace: String, to table: TableSchema? = nil) async {
        await node.transactions.awaitCommits(in: keyspace, to: table?.storageID)
    }

    /// Returns when reads at a quorum find all that a table gets from each group of which anybody has seen a part.
    ///
    /// Such a group had locked all its parts before the call. Each of those leaves an open write on a majority, until a majority has
    /// applied it. So one replica of any majority knows of it.
    ///
    /// - Parameter partition: the only one that will be read, if there is one.
    package func awaitWrites(to table: TableSchema, partition: [UInt8]?) async throws(ProxyError) {
        let start: UInt64 = node.environment.clock.monotonicNanoseconds()
        let body: [UInt8] = ClockMessage.awaitWrites(storageID: table.storageID, partition: partition).bytes
        var (patience, restarts): (UInt64, Int) = (0, 0)
        while let coordinator = node.coordinator, case let view = coordinator.view,
            let placement = view.placement(of: table.keyspace)
        {
            let groups: [[NodeID]] =
                partition?.withView { placement.map.replicas(of: Key.token(of: $0)).groups } ?? placement.groups
            // A read that needs one of the other ranges fails by itself.
            let readable: [[NodeID]] = groups.filter { $0.count(where: coordinator.peers.isReachable) > $0.count / 2 }
            guard !readable.isEmpty else { return }
            switch await MajorityRound(readable, known: [], view, coordinator).ask(.clock, body, timeout: limit(Self.closeTimeout))
            {
            case .answered: return
            case .moved where restarts < Coordinator.restartsMax: restarts += 1
            case .moved: throw .overloaded("the replicas of \(table.keyspace) keep changing; try again")
            case .failed(let outcome): try await awaitRepetition(after: .replicaRead(.outcome(outcome)), since: start, &patience)
            }
        }
    }

    /// Returns the latest clock of a majority of every range, once this node has caught up with their epochs; nil on a lone node.
    ///
    /// - Parameters:
    ///   - keyspace: nil for a majority of all nodes.
    ///   - needsSchema: whether it throws unless the shards get the schema of those epochs in time.
    private func askMajorities(
        _ message: ClockMessage,
        in keyspace: String?,
        needsSchema: Bool = false
    ) async throws(ProxyError) -> Int64? {
        try await clocks(message, in: keyspace, known: ([], 0), needsSchema: needsSchema)?.answers.values.lazy.map(\.clock).max()
    }

    private func clocks(
        _ message: ClockMessage,
        in keyspace: String?,
        known: (ids: [NodeID], epoch: UInt64),
        needsSchema: Bool
    ) async throws(ProxyError) -> (answers: [NodeID: ClockAnswer], view: ClusterView)? {
        let result: (answers: [NodeID: ClockAnswer], view: ClusterView)? =
            try await askMajorities(.clock, message.bytes, in: keyspace, known: known, timeout: Self.closeTimeout)
        guard let (answers, view) = result else { return nil }
        if let (id, latest) = answers.max(by: { ($0.value.epoch, $0.key) < ($1.value.epoch, $1.key) }),
            let address = view.address(of: id), let coordinator = node.coordinator,
            needsSchema ? !coordinator.messenger.serves(latest.epoch) : latest.epoch > view.epoch
        {
            let news: InternodeMessage = InternodeMessage(.clockAnswer, epoch: latest.epoch, body: [])
            let deadline: UInt64 = node.environment.clock.monotonicNanoseconds() + limit(Self.closeTimeout)
            repeat {
                await completion { done in coordinator.messenger.retry(news, from: address, owner: node.shards[0]) { done(()) } }
            } while needsSchema && !coordinator.messenger.serves(latest.epoch)
                && node.environment.clock.monotonicNanoseconds() < deadline
            guard !needsSchema || coordinator.messenger.serves(latest.epoch) else {
                throw .overloaded("this node does not have the cluster's latest schema yet; try again, or use another node")
            }
        }
        return result
    }
}

extension Node {
    /// Like `HybridClock.raise`, but a member gives up on a hanging disk after a write's timeout.
    func raiseClock(to time: Int64, done: @escaping @Sendable (String?) -> Void) {
        let once = Once(done)
        clock.raise(to: time) { once.call($0) }
        guard !once.isOver, let coordinator, !coordinator.view.isAlone else { return }
        shards[0].executor.schedule(after: coordinator.options.writeTimeout) { once.call("the disk does not answer") }
    }

    /// This node's part in closing a time. `done` is called on any thread.
    ///
    /// - Parameter wanted: 0 for a drain, which waits for all open writes.
    func close(_ wanted: Int64, in keyspace: String, deadline: UInt64, done: @escaping @Sendable (ProxyError?) -> Void) {
        if wanted == 0 {
            transactions.drainTime.store(environment.clock.monotonicNanoseconds(), ordering: .sequentiallyConsistent)
            unfinishedGroups.runNow(on: self) { [self] in await GroupDriver.finish($0, on: self) }
        }
        let time: Int64 = wanted == 0 ? clock.now() + 1 : wanted
        clock.raise(to: time) { [self] failure in
            if let failure { return done(.clock(failure)) }
            let awaited: Int64 = environment.planted.contains(.releaseWithLock) ? 0 : wanted == 0 ? .max : time
            commits.wait(in: keyspace, upTo: awaited, deadline: deadline, failsInDoubt: true) { [self] error in
                if let error { return done(error) }
                closeShards(time, in: keyspace, isDrain: wanted == 0, deadline: deadline, done: done)
            }
        }
    }

    private func closeShards(
        _ time: Int64,
        in keyspace: String,
        isDrain: Bool,
        deadline: UInt64,
        done: @escaping @Sendable (ProxyError?) -> Void
    ) {
        // A shard's first load may give open writes to another that has already answered.
        let gate: Countdown<ProxyError> = Countdown(shards.count) { [self, isComplete = knowsListedWrites] error in
            if error != nil || isComplete { return done(error) }
            close(isDrain ? 0 : time, in: keyspace, deadline: deadline, done: done)
        }
        for shard in shards {
            let close = { @Sendable [self] in
                shard.openWrites.close(time, in: keyspace, isDrain: isDrain, deadline: deadline, shard, self) { [self] isClosed in
                    guard isClosed else { return gate.finish(.closeTimeout) }
                    // Paxos syncs before it confirms. A lone node's plain write has no open write, and is visible earlier.
                    guard placement(of: keyspace) == nil,
                        isDrain || !shard.store.syncsInGroups || shard.openWrites.unsyncedCount.load(ordering: .acquiring) > 0
                    else { return gate.finish() }
                    shard.store.whenDurable { gate.finish($0.map { .storage($0) }) }
                }
            }
            if isDrain || !shard.executor.runIfIdle(close) { shard.executor.execute(close) }
        }
    }

    /// Reads `system.open_writes` again, after rows were streamed into it. Closes that arrive after this call wait for that.
    package func reloadOpenWrites() {
        for shard in shards { shard.executor.execute { [self] in shard.openWrites.load(shard, self) {} } }
    }

    /// Reads the open writes at a start. A lone node also resolves its locks, so that it serves no half of a group.
    package func recoverOpenWrites(done: @escaping @Sendable () -> Void) {
        guard !TrackedKeyspace.all(in: schema).isEmpty else {
            for shard in shards { shard.openWrites.hasReadLists.store(true, ordering: .releasing) }
            return done()
        }
        let gate: Countdown<Never> = Countdown(shards.count) { _ in done() }
        for shard in shards {
            shard.executor.execute { [self] in
                shard.openWrites.load(shard, self) { [self] in
                    guard proxy.isAlone else { return gate.finish() }
                    let candidates: [Settlement.Candidate] = shard.openWrites.overdue(openedBy: .max, shard, self)
                    Task(executorPreference: shard.executor) { [self] in
                        await Settlement(proxy).run(candidates)
                        gate.finish()
                    }
                }
            }
        }
    }

    /// Stops settling writes in the background.
    package func stopSettling() {
        transactions.stop()
        for shard in shards { shard.run { $0.openWrites.eraseReleased($0) } }
    }

    /// How many writes of tracked keyspaces this node has promised and not seen confirmed, and how many it has latched.
    package func openWriteCount() async -> Int {
        await mapShards { $0.openWrites.count + $0.latches.count }.reduce(0, +)
    }
}

extension ReplicaService {
    func serve(_ message: ClockMessage, epoch: UInt64, on node: Node, answer: @escaping Answer) {
        let asked: (question: ClockMessage.MissedQuestion, keyspace: String)? =
            switch message {
            case .closePresent(_, let keyspace, let question?), .keepMissed(let question, let keyspace): (question, keyspace)
            default: nil
            }
        if let (question, keyspace) = asked { node.ownReplicas.keepList(for: question.asker, in: keyspace, node) }
        let present: Int64? = if case .closePresent(let time, _, _) = message { max(time, node.clock.now(), 1) } else { nil }
        let reply: @Sendable (ProxyError?) -> Void = { [self] error in
            if let error { return answer(.failure, RequestFailure(.timeout, error.description).bytes) }
            // After the clock was raised: a node that gains ranges reads it at the new epoch.
            let clock: Int64 = present ?? node.clock.now()
            if let failure = staleness(of: RequestTerms(epoch: epoch)) { return answer(.failure, failure.bytes) }
            let current: UInt64 = node.coordinator?.view.epoch ?? 0
            let missed: [UUID]? = asked.flatMap { node.ownReplicas.missed($0.question, in: $0.keyspace, upTo: clock) }
            answer(
                .clockAnswer,
                ClockAnswer(clock: clock, oldestStart: node.transactions.oldestStart, epoch: current, missed: missed).bytes
            )
        }
        switch message {
        case .read: reply(nil)
        case .keepMissed(let question, let keyspace): node.ownReplicas.forgetMissed(question, in: keyspace)
        case .raise(let time):
            node.clock.raise(to: time)
            reply(nil)
        case .activity(let keyspace): node.activity(in: keyspace) { answer(.clockAnswer, $0.bytes) }
        case .writeMark(let storageID): node.writeMark(of: storageID) { answer(.clockAnswer, $0.bytes) }
        case .releaseScans(let ids):
            node.scanSnapshots.release(ids)
            keptViews.release(ids)
        case .findEndedScans(let ids): answer(.clockAnswer, IntentNumbers(node.scanSnapshots.ended(among: ids)).bytes)
        case .holdWrites(let keyspace):
            let age = node.changeRecorder?.holdWrites(in: keyspace.isEmpty ? nil : keyspace, of: node)
            answer(.clockAnswer, IntentNumbers(age.map { [$0] } ?? []).bytes)
        case .writeTimes(let keys):
            let times = node.writeTimes.times(of: keys, on: node)
            if let failure = staleness(of: RequestTerms(epoch: epoch)) { return answer(.failure, failure.bytes) }
            answer(.clockAnswer, WriteTimesAnswer(times).bytes)
        case .readWallClock:
            let time: Int64 = node.environment.clock.microsecondsSinceEpoch()
            answer(.clockAnswer, ClockAnswer(clock: time, oldestStart: .max, epoch: epoch).bytes)
        case .close(let time, let keyspace), .closePresent(let time, let keyspace, _):
            node.close(
                present ?? time,
                in: keyspace,
                deadline: node.environment.clock.monotonicNanoseconds() + StorageProxy.closeTimeout,
                done: reply
            )
        case .awaitWrites(let storageID, let partition):
            let deadline: UInt64 = node.environment.clock.monotonicNanoseconds() + StorageProxy.closeTimeout
            let shards: [Shard] = partition.map { [node.shard(ofKey: $0)] } ?? node.shards
            let gate: Countdown<ProxyError> = Countdown(shards.count, done: reply)
            for shard in shards {
                node.awaitWrites(to: storageID, partition: partition, deadline: deadline, on: shard) {
                    gate.finish($0 ? nil : .closeTimeout)
                }
            }
        case .turn(let partition, let turn, let isEnd):
            node.shard(ofKey: partition.key).run { shard in
                guard !isEnd else { return shard.hotRows.end(turn, at: partition, shard) }
                let keyspace = shard.schema.table(storageID: partition.storageID)?.keyspace ?? ""
                let timing = HotRows.Timing.of(keyspace, on: shard)
                shard.hotRows.begin(turn, at: partition, timing, shard) { answer(.clockAnswer, [$0 ? 1 : 0]) }
            }
        case .release(let partition, let ballots):
            node.shard(ofKey: partition.key).run { [node] in
                $0.openWrites.release(partition, ballots, $0, node)
            }
        }
    }
}
