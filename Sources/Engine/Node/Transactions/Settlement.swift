// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model

/// Ends what failed coordinators have left in tracked partitions: unfinished Paxos rounds and locks.
///
/// Its timers affect only progress. Settling a write that is still running makes that write try again, or aborts its group.
final class Settlement {
    typealias Candidate = OpenWriteTracker.Candidate

    /// A coordinator that has taken this many microseconds is not asked any more.
    private static let durationMax: Int64 = 60_000_000
    /// For each open write of this node, a commit may take so many more microseconds, and its coordinator may be silent for so many.
    static let durationPerWrite: Int64 = 4000
    private static let silencePerWrite: Int64 = 500
    private static let silenceMax: Int64 = 5_000_000
    private static let batchSize: Int = 256

    private let proxy: StorageProxy
    /// On the monotonic clock.
    private let begun: UInt64
    private var oldestStarts: [NodeID: Int64] = [:]
    private var knownWriteCount: Int64?

    init(_ proxy: StorageProxy) {
        self.proxy = proxy
        begun = proxy.node.environment.clock.monotonicNanoseconds()
    }

    /// Whether the coordinators of all these writes may still be at work on them.
    func areRunning(_ writes: [OpenWrites.Write]) async -> Bool {
        for write in writes where await !isRunning(write) { return false }
        return true
    }

    /// Whatever fails keeps its open writes, and so is tried again.
    func run(_ candidates: [Candidate]) async {
        var abandoned: [String: [Candidate]] = [:]
        for candidate in candidates {
            if let write = candidate.write, await isRunning(write) { continue }
            abandoned[candidate.table.keyspace, default: []].append(candidate)
        }
        for (keyspace, candidates) in abandoned.sorted(by: { $0.key < $1.key }) {
            guard let tracked = TrackedKeyspace(keyspace, in: proxy.node.schema) else { continue }
            for start in stride(from: 0, to: candidates.count, by: Self.batchSize) where !proxy.node.transactions.isStopped {
                await settle(candidates[start...].prefix(Self.batchSize), in: tracked)
            }
        }
    }

    /// A compare-and-set that writes nothing brings the last write to a majority, which a serial read need not do.
    private func settle(_ candidates: ArraySlice<Candidate>, in tracked: TrackedKeyspace) async {
        let partitions: [TablePartition] = candidates.map { TablePartition($0.table.storageID, $0.partition) }
        let updates: [CompareAndSet<GroupHeader?>] = zip(candidates, partitions).map { candidate, partition in
            var update: CompareAndSet<GroupHeader?> = CompareAndSet([tracked.lockRow(of: partition)], isDeletion: true) { rows, _ in
                do throws(MalformedBytes) {
                    let group: GroupHeader? = try TrackedKeyspace.record(in: rows[0])?.group
                    return UpdateDecision(mutation: [], value: group, leavesLock: group != nil)
                } catch {
                    return UpdateDecision(mutation: [], value: nil, leavesLock: true)
                }
            }
            update.lockedTable = candidate.table
            return update
        }
        var groups: [(header: GroupHeader, locked: [TablePartition])] = []
        for (partition, outcome) in zip(partitions, await proxy.compareAndSet(updates)) {
            guard let header = (try? outcome.get())?.value else { continue }
            let parts: [TablePartition] = partition.storageID == tracked.locks.storageID ? [] : [partition]
            if let index = groups.firstIndex(where: { $0.header == header }) {
                groups[index].locked += parts
            } else {
                groups.append((header, parts))
            }
        }
        // An earlier answer may be from before these groups began.
        oldestStarts = [:]
        for (header, locked) in groups where !(await isRunning(header.start, on: header.coordinator)) {
            var driver: GroupDriver = GroupDriver(header, proxy)
            _ = await driver.run(GroupMachine(resolving: locked, failuresMax: 1))
        }
    }

    private func isRunning(_ write: OpenWrites.Write) async -> Bool {
        guard let id = write.coordinator else { return false }
        return await isRunning(Int64(write.ballot.micros), on: id)
    }

    /// Whether a node may still be at work on what it began at `start`, by its wall clock.
    private func isRunning(_ start: Int64, on id: NodeID) async -> Bool {
        if proxy.node.environment.planted.contains(.resolveWithoutAsking) { return false }
        if oldestStarts[id] == nil { oldestStarts[id] = await oldestStart(of: id) }
        guard let oldest = oldestStarts[id], oldest <= start else { return false }
        let excess: Int64 = abs(proxy.node.environment.clock.microsecondsSinceEpoch() - start) - Self.durationMax
        guard excess >= 0 else { return true }
        return await excess < writeCount() * Self.durationPerWrite
    }

    /// `ClockAnswer.oldestStart` of a node; `.max` if it does not answer.
    ///
    /// A large commit keeps its coordinator busy, and is costly to repeat. So with many open writes, a silent node is asked again.
    private func oldestStart(of id: NodeID) async -> Int64 {
        let node: Node = proxy.node
        guard id.uuid != node.hostID else { return node.transactions.oldestStart }
        while let coordinator = node.coordinator, coordinator.peers.isReachable(id), !node.transactions.isStopped {
            if let answer = await coordinator.messenger.askResponsive([id], .read, for: ClockAnswer.self)[id] {
                return answer.oldestStart
            }
            let silence: Int64 = Int64((node.environment.clock.monotonicNanoseconds() - begun) / 1000)
            guard await silence < min(writeCount() * Self.silencePerWrite, Self.silenceMax) else { break }
            await proxy.backOff(attempt: .max)
        }
        return .max
    }

    private func writeCount() async -> Int64 {
        if knownWriteCount == nil { knownWriteCount = Int64(await proxy.node.openWriteCount()) }
        return knownWriteCount ?? 0
    }
}

extension StorageProxy {
    /// How long a plain write waits for a lock, and after how long it has the lock resolved, in nanoseconds.
    static let lockTimeout: UInt64 = 10_000_000_000
    private static let lockPatience: UInt64 = 1_000_000_000

    /// Repeats the updates that have met a lock.
    func waitingForLocks<Update: PartitionUpdate>(
        _ updates: [Update],
        _ first: [Update.Outcome],
        options: UpdateOptions
    ) async -> [Update.Outcome] where Update.Failure == ProxyError {
        var (outcomes, attempt): ([Update.Outcome], Int) = (first, 0)
        let clock: any Clock = node.environment.clock
        var end: UInt64 = clock.monotonicNanoseconds() + limit(Self.lockTimeout)
        var resolveAt: UInt64 = clock.monotonicNanoseconds() + Self.lockPatience
        // One late update makes an ordered call retry all later ones, so each retry takes a limited number.
        let countMax: Int = options.isOrdered ? ShardedBatch<Void>.concurrencyMax : .max
        while case let open = outcomes.indices.filter({ outcomes[$0].isLocked }).prefix(countMax), !open.isEmpty,
            clock.monotonicNanoseconds() < end
        {
            attempt += 1
            await backOff(attempt: attempt)
            // After a forced removal, a lock may have no open write that would have it resolved.
            if clock.monotonicNanoseconds() >= resolveAt, !writesRecords(of: updates[open[0]]) {
                await Settlement(self).run(open.map { .init(table: updates[$0].table, partition: updates[$0].partition) })
                resolveAt = clock.monotonicNanoseconds() + Self.lockPatience
            }
            for (index, outcome) in zip(open, await compareAndSet(open.map { updates[$0] }, options: options)) {
                outcomes[index] = outcome
            }
            // The updates of an ordered call also wait for each other.
            guard options.isOrdered, !outcomes[open[0]].isLocked else { continue }
            attempt = 0
            end = clock.monotonicNanoseconds() + limit(Self.lockTimeout)
            resolveAt = clock.monotonicNanoseconds() + Self.lockPatience
        }
        return outcomes
    }
}

extension Result where Failure == ProxyError {
    var isLocked: Bool { if case .failure(.locked) = self { true } else { false } }
}
