// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage
import Synchronization

/// When this node last saw a collection of each keyspace dropped or renamed. Keyspaces share slots, so a time may be too late.
final class RemovalTimes: Sendable {
    private static let slotCount: Int = 256

    /// On the monotonic clock.
    private let slots: Mutex<[UInt64]>

    /// - Parameter start: the node's start, before which it knows of nothing.
    init(start: UInt64) { slots = Mutex(Array(repeating: start, count: Self.slotCount)) }

    private static func slot(of keyspace: String) -> Int {
        Int(Array(keyspace.utf8).withView { Checksum.xxh3($0) } % UInt64(slotCount))
    }

    func note(from old: Schema, to new: Schema, at now: UInt64) {
        for table in new.changes(since: old).old where table.collection != nil && new.table(id: table.id)?.name != table.name {
            slots.withLock { $0[Self.slot(of: table.keyspace)] = now }
        }
    }

    /// - Parameter keyspace: nil for any.
    func latest(in keyspace: String?) -> UInt64 {
        slots.withLock { slots in keyspace.map { slots[Self.slot(of: $0)] } ?? slots.max() ?? 0 }
    }
}

extension Node {
    /// A time of the hybrid clock after which this node has not written, dropped or renamed a collection of a keyspace.
    ///
    /// - Parameter keyspace: empty asks only for drops and renames, in all keyspaces.
    func lastChange(in keyspace: String, done: @escaping @Sendable (Int64) -> Void) {
        let tables = schema.keyspaces[keyspace]?.tables.values.filter { $0.collection != nil && !$0.name.hasPrefix("$") } ?? []
        let latest = Collected<(monotonic: UInt64, stored: Int64)>((removals.latest(in: keyspace.isEmpty ? nil : keyspace), 0))
        onEachShard { shard, finish in
            for case let store? in tables.map({ shard.store.table(storageID: $0.storageID) }) {
                // Files that were streamed have come without writes.
                let stored = store.sstables.map(\.reader.statistics.maxTimestamp).max() ?? 0
                let written = store.lastWriteTime
                latest.change { $0 = (max($0.monotonic, written), max($0.stored, stored)) }
            }
            finish(nil)
        } done: { [self] _ in
            let age = environment.clock.monotonicNanoseconds() - latest.value.monotonic
            done(max(clock.now() - Int64(age / 1000), latest.value.stored))
        }
    }

    /// This node's answer to `ClockMessage.activity`.
    func activity(in keyspace: String, done: @escaping @Sendable (WriteTimesAnswer) -> Void) {
        let watched: Int64 = changeRecorder?.isWatched(keyspace) == true ? clock.now() : 0
        lastChange(in: keyspace) { done(WriteTimesAnswer([$0, watched])) }
    }
}

extension StorageProxy {
    /// A time after which no collection of a keyspace was written, dropped or renamed; nil if some node does not tell.
    ///
    /// It is for keyspaces without a history, whose writes have no order. So it goes by the clock of every node that has applied one.
    ///
    /// - Parameter keyspace: nil asks only for drops and renames, in all keyspaces.
    package func lastChange(in keyspace: String?) async -> Int64? {
        let answers = await activities(in: keyspace ?? "")
        guard answers.count > otherOwners.count, let latest = answers.map(\.lastChange).max() else { return nil }
        // A client may have got its time from a node that has none of the writes, and whose clock is ahead.
        return latest + (keyspace.map(hasSeveralReplicaSets) == true ? HybridClock.offsetMax : 0)
    }

    /// Whether a change stream is open on a keyspace at any node that answers. If so, this node's clock is past the stream's start.
    package func isWatched(_ keyspace: String) async -> Bool {
        let time = await activities(in: keyspace).map(\.watched).max() ?? 0
        node.clock.raise(to: time)
        return time > 0
    }

    /// Calls `ChangeRecorder.holdWrites` on all nodes, and waits for no answer.
    package func holdWrites(in keyspace: String?) {
        _ = node.changeRecorder?.holdWrites(in: keyspace, of: node)
        node.coordinator?.messenger.askResponsive(otherOwners, .clock, ClockMessage.holdWrites(keyspace ?? "").bytes) { _ in }
    }

    /// Whether a node has let a write go on in spite of `holdWrites`, since a time of the monotonic clock.
    package func hasBrokenHold(in keyspace: String?, since start: UInt64) async -> Bool {
        var ages = node.changeRecorder?.holdWrites(in: keyspace, of: node).map { [$0] } ?? []
        if let messenger = node.coordinator?.messenger {
            let answers = await messenger.askResponsive(otherOwners, .holdWrites(keyspace ?? ""), for: IntentNumbers.self)
            ages += answers.values.flatMap(\.values)
        }
        let elapsed = node.environment.clock.monotonicNanoseconds() - start
        return ages.contains { $0 <= elapsed }
    }

    /// The answers of this node and of the others that do not hang.
    private func activities(in keyspace: String) async -> [(lastChange: Int64, watched: Int64)] {
        var answers = [await completion { node.activity(in: keyspace, done: $0) }]
        if let coordinator = node.coordinator, case let others = otherOwners, !others.isEmpty {
            answers += await coordinator.messenger.askResponsive(others, .activity(keyspace), for: WriteTimesAnswer.self).values
        }
        return answers.compactMap { $0.times.count == 2 ? ($0.times[0], $0.times[1]) : nil }
    }

    /// Groups keyspaces that have the same replicas, so that one `writeTimes` serves each group.
    package func groupedByReplicas(_ keyspaces: [String]) -> [[String]] {
        var groups: [(map: ReplicaMap?, keyspaces: [String])] = []
        for keyspace in keyspaces {
            let map = node.placement(of: keyspace)?.map
            if let index = groups.firstIndex(where: { $0.map === map }) {
                groups[index].keyspaces.append(keyspace)
            } else {
                groups.append((map, [keyspace]))
            }
        }
        return groups.map(\.keyspaces)
    }

    /// `writeTimes` for one key; nil if other nodes would have to be asked.
    package func localWriteTime(of key: WriteKey) -> Int64? { isAlone ? node.writeTimes.time(of: key, on: node) : nil }

    /// Tells for each key whether it has changed after a closed time, without a read and without waiting for any write.
    ///
    /// A time is above the closed one if a later write with that key was visible anywhere before the call. Sometimes it is without
    /// such a write.
    ///
    /// - Parameters:
    ///   - keyspace: any that has the same replicas as the keys' tables.
    ///   - reported: `IndexPage.writeTimes`. If they have all keys, nobody is asked, and the answer is about the time of that page.
    package func writeTimes(
        of keys: [WriteKey],
        in keyspace: String,
        reported: [UInt32: Int64] = [:]
    ) async throws(ProxyError) -> [Int64] {
        let hashes = keys.map(\.rawValue)
        let result: (answers: [NodeID: WriteTimesAnswer], view: ClusterView)? =
            isAlone || hashes.allSatisfy({ reported[$0] != nil })
            ? nil : try await askMajorities(.clock, ClockMessage.writeTimes(hashes).bytes, in: keyspace, timeout: Self.closeTimeout)
        var times = node.writeTimes.times(of: hashes, on: node)
        for index in times.indices { times[index] = max(times[index], reported[hashes[index]] ?? 0) }
        for (id, answer) in result?.answers ?? [:] {
            guard answer.times.count == times.count else {
                throw .replicaRead(.malformed(id, MalformedBytes(offset: 0, expected: "a time for each key")))
            }
            for index in times.indices { times[index] = max(times[index], answer.times[index]) }
        }
        node.clock.raise(to: times.filter { $0 < .max }.max() ?? 0)
        return times
    }
}
