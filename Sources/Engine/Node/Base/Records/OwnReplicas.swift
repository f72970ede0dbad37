// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage
import Synchronization

/// What lets snapshots read only their own node: its bases, and the lists that it keeps for the bases of others. On any thread.
final class OwnReplicas: Sendable {
    /// A keyspace's base, or how much it would be used. Times are on the monotonic clock.
    private struct Demand {
        var base: ReplicaBase?
        var snapshotCount: Int = 0
        var firstTime: UInt64 = 0
        var earliestStart: UInt64 = 0
    }

    private struct List {
        let keyspace: String
        let asker: NodeID
        var askTime: UInt64
        var records: MissedRecords
    }

    private struct State {
        var demands: [String: Demand] = [:]
        var lists: [List] = []

        func list(for asker: NodeID, in keyspace: String) -> Int? {
            lists.firstIndex { $0.asker == asker && $0.keyspace == keyspace }
        }
    }

    /// A base is worth its repair after so many snapshots within so many nanoseconds.
    private static let snapshotCountMin: Int = 16
    private static let demandTime: UInt64 = 60_000_000_000
    private static let listLifetime: UInt64 = 5_000_000_000
    private static let skipSlotCount: Int = 256

    private let state: Mutex<State> = Mutex(State())
    /// For tables, which share slots: the latest timestamp of a write that a later one may have overtaken here, or that has no record.
    private let skipTimes: Mutex<[Int64]> = Mutex(Array(repeating: 0, count: OwnReplicas.skipSlotCount))

    // MARK: This node's bases

    func base(of keyspace: String) -> ReplicaBase? {
        state.withLock { $0.demands[keyspace]?.base }.flatMap { $0.isEnded ? nil : $0 }
    }

    /// Counts a snapshot that has found no base, and returns a new one if that is due. Its keeper must `remove` it.
    func noteDemand(for tracked: TrackedKeyspace, placementEpoch: UInt64, now: UInt64) -> ReplicaBase? {
        state.withLock { state in
            var demand: Demand = state.demands[tracked.locks.keyspace] ?? Demand()
            defer { state.demands[tracked.locks.keyspace] = demand }
            guard demand.base == nil else { return nil }
            if demand.snapshotCount == 0 || now > demand.firstTime + Self.demandTime {
                (demand.snapshotCount, demand.firstTime) = (0, now)
                state.demands = state.demands.filter {
                    $1.base != nil || now < max($1.firstTime + Self.demandTime, $1.earliestStart)
                }
            }
            demand.snapshotCount += 1
            guard demand.snapshotCount >= Self.snapshotCountMin, now >= demand.earliestStart else { return nil }
            demand.base = ReplicaBase(tracked, placementEpoch: placementEpoch, now: now)
            return demand.base
        }
    }

    func remove(_ base: ReplicaBase, nextAfter time: UInt64) {
        base.end()
        state.withLock { $0.demands[base.keyspace] = Demand(earliestStart: time) }
    }

    /// Call it before and after this node's rows change in any way but by a write.
    ///
    /// - Parameter keyspace: nil for all.
    func endBases(of keyspace: String? = nil) {
        state.withLock { for (name, demand) in $0.demands where keyspace ?? name == name { demand.base?.end() } }
    }

    // MARK: Writes that `WriteTimes` may lack

    private static func slot(of storageID: UUID) -> Int { Int((storageID.high ^ storageID.low) % UInt64(skipSlotCount)) }

    func skipTime(of storageID: UUID) -> Int64 { skipTimes.withLock { $0[Self.slot(of: storageID)] } }

    /// Call it before any row of a record is visible. This node may lack the versions that it replaces, and so their changed fields.
    func noteReplacedVersions(of header: RecordHeader) {
        skipTimes.withLock { times in
            for (index, id) in header.tables.enumerated() {
                let time: Int64 = index < header.priorTimes.count ? header.priorTimes[index] : header.time
                times[Self.slot(of: id)] = max(times[Self.slot(of: id)], time)
            }
        }
    }

    /// Call it before a hint or a repair is visible, since their rows need not come with their history. On the shard's executor.
    func notePlainWrite(_ mutation: ByteView, on shard: Shard) {
        var table: (id: UUID, isCollection: Bool)?
        // Storage refuses a malformed mutation.
        try? MutationReader.forEachEntry(in: mutation) { (id, _, fragment) throws(MalformedBytes) in
            if table?.id != id { table = (id, shard.store.table(storageID: id)?.schema.collection != nil) }
            guard table?.isCollection == true else { return }
            let time: Int64 = try RowVersion(fragment).latest
            skipTimes.withLock { $0[Self.slot(of: id)] = max($0[Self.slot(of: id)], time) }
        }
    }

    // MARK: Lists for other nodes

    /// Begins the list for another replica, or keeps it for a while longer.
    func keepList(for asker: NodeID, in keyspace: String, _ node: NodeContext) {
        let now: UInt64 = node.environment.clock.monotonicNanoseconds()
        state.withLock { state in
            state.lists.removeAll { $0.askTime + Self.listLifetime < now }
            if let index = state.list(for: asker, in: keyspace) { return state.lists[index].askTime = now }
            // A voter raises its clock before it applies a record.
            let start: Int64 = node.environment.planted.contains(.trustRestartedPartner) ? 0 : node.clock.now()
            state.lists.append(List(keyspace: keyspace, asker: asker, askTime: now, records: MissedRecords(start: start)))
        }
    }

    /// The asker has all records up to the time of its question.
    func forgetMissed(_ question: ClockMessage.MissedQuestion, in keyspace: String) {
        state.withLock { state in
            if let index = state.list(for: question.asker, in: keyspace) { state.lists[index].records.forget(upTo: question.after) }
        }
    }

    /// - Parameter time: one that this node has closed.
    func missed(_ question: ClockMessage.MissedQuestion, in keyspace: String, upTo time: Int64) -> [UUID]? {
        state.withLock { state in
            state.list(for: question.asker, in: keyspace).flatMap {
                state.lists[$0].records.names(after: question.after, upTo: time)
            }
        }
    }

    /// A voter applies a record.
    func noteVoted(_ header: RecordHeader, _ decision: RecordDecision, in keyspaces: [TrackedKeyspace], now: UInt64) {
        state.withLock { state in
            state.lists.removeAll { $0.askTime + Self.listLifetime < now }
            for index in state.lists.indices where !header.voters.contains(state.lists[index].asker) {
                guard keyspaces.contains(where: { $0.locks.keyspace == state.lists[index].keyspace }) else { continue }
                state.lists[index].records.add(MissedRecords.Entry(header, decision))
            }
        }
    }

    /// A collection is written by Paxos, which no list has. Raise the clock to its timestamps first.
    func notePaxosWrite(in keyspace: String) {
        state.withLock { state in
            state.lists.removeAll { $0.keyspace == keyspace }
            state.demands[keyspace]?.base?.end()
        }
    }
}
