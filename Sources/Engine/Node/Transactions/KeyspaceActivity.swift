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
        for keyspace in old.keyspaces.values {
            let hasLost = keyspace.tables.values.contains { $0.collection != nil && new.table(id: $0.id)?.name != $0.name }
            if hasLost { slots.withLock { $0[Self.slot(of: keyspace.name)] = now } }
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
        guard let answers = await activities(in: keyspace ?? ""), answers.count > otherOwners.count,
            let latest = answers.map(\.lastChange).max()
        else { return nil }
        // A client may have got its time from a node that has none of the writes, and whose clock is ahead.
        return latest + (keyspace.map(hasSeveralReplicaSets) == true ? HybridClock.offsetMax : 0)
    }

    /// Whether a change stream is open on a keyspace at any node that answers. If so, this node's clock is past the stream's start.
    package func isWatched(_ keyspace: String) async -> Bool {
        let time = await activities(in: keyspace)?.map(\.watched).max() ?? 0
        node.clock.raise(to: time)
        return time > 0
    }

    /// Calls `ChangeRecorder.holdWrites` on all nodes, and waits for no answer.
    package func holdWrites(in keyspace: String?) {
        node.changeRecorder?.holdWrites(in: keyspace, of: node)
        guard isEnabled(.streamStarts) else { return }
        node.coordinator?.askResponsive(otherOwners, .clock, ClockMessage.holdWrites(keyspace ?? "").bytes) { _ in }
    }

    /// The answers of this node and of the others that do not hang; nil if some cannot be asked.
    private func activities(in keyspace: String) async -> [(lastChange: Int64, watched: Int64)]? {
        guard isAlone || isEnabled(.historyDeltas) else { return nil }
        var answers: [WriteTimesAnswer] = [
            await withUnsafeContinuation { answer in node.activity(in: keyspace) { answer.resume(returning: $0) } }
        ]
        if let coordinator = node.coordinator, case let others = otherOwners, !others.isEmpty {
            let messages: [NodeID: InternodeMessage] = await withUnsafeContinuation { continuation in
                coordinator.askResponsive(others, .clock, ClockMessage.activity(keyspace).bytes) {
                    continuation.resume(returning: $0)
                }
            }
            answers += messages.values.compactMap { $0.kind == .clockAnswer ? try? WriteTimesAnswer(decoding: $0.body) : nil }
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
}
