// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
package import Model
internal import Storage
import Synchronization

/// A hash of something that tracked writes change. Nodes send these to each other, so the function must not change.
package struct WriteKey: Hashable, Comparable, Sendable {
    /// Keys of documents have this bit. They get slots of their own, since they are many.
    fileprivate static let documentBit: UInt32 = 1 << 31

    package let rawValue: UInt32

    package static func < (a: WriteKey, b: WriteKey) -> Bool { a.rawValue < b.rawValue }

    private static func mixing(_ table: UUID, _ salt: UInt64) -> UInt32 {
        let mixed = (table.high ^ table.low ^ salt) &* 0x9E37_79B9_7F4A_7C15
        return UInt32(truncatingIfNeeded: ((mixed ^ mixed >> 32) &* 0xD6E8_FEB8_6659_FD93) >> 33)
    }

    /// Any record of a history, whose table has the id `history`.
    package static func anyRecord(in history: UUID) -> WriteKey { WriteKey(rawValue: mixing(history, 1 << 16)) }

    /// Any record of a table. The events of the catalog have the history's own table.
    package static func anyWrite(to table: UUID) -> WriteKey { WriteKey(rawValue: mixing(table, 2 << 16)) }

    /// Any write to a table but an insert.
    package static func anyChange(in table: UUID) -> WriteKey { WriteKey(rawValue: mixing(table, 3 << 16)) }

    /// A delete, or another change that does not list its fields.
    package static func anyField(of table: UUID) -> WriteKey { WriteKey(rawValue: mixing(table, 4 << 16)) }

    /// A record of version 1.
    package static func version1Record(of table: UUID) -> WriteKey { WriteKey(rawValue: mixing(table, 5 << 16)) }

    /// A change that lists the field with this hash.
    package static func field(_ hash: UInt16, of table: UUID) -> WriteKey { WriteKey(rawValue: mixing(table, UInt64(hash))) }

    /// Any write of the document with this token.
    package static func document(_ token: Token, of table: UUID) -> WriteKey {
        WriteKey(rawValue: mixing(table, token.biased) | documentBit)
    }
}

/// The latest time at which this node has accepted a tracked write, for each `WriteKey` (docs/internals/documents.md).
///
/// Keys share slots, so a time may be too late, and is never too early. Use it on any thread.
final class WriteTimes: @unchecked Sendable {  // The slots are atomic.
    private static let sharedCount: Int = 1 << 13
    private static let documentCount: Int = 1 << 15

    private let slots: UnsafeMutablePointer<Atomic<Int64>>
    /// For each slot, how many votes have a write of it that is not applied here. It may be visible elsewhere, with any timestamp.
    private let voteCounts: UnsafeMutablePointer<Atomic<Int64>>
    private let knowsVotes: Atomic<Bool> = Atomic(true)
    /// Writes up to this time may be unknown, because they came before a start or went to other replicas.
    private let floor: Mutex<(epoch: UInt64?, time: Int64)> = Mutex((nil, 0))

    init() {
        // An atomic zero has the bytes of a plain one. Slot by slot, this would be a third of a debug build's time to open a node.
        let count = Self.sharedCount + Self.documentCount
        let zeros = UnsafeMutablePointer<SIMD64<Int64>>.allocate(capacity: 2 * count / 64)
        zeros.initialize(repeating: .zero, count: 2 * count / 64)
        slots = UnsafeMutableRawPointer(zeros).bindMemory(to: Atomic<Int64>.self, capacity: 2 * count)
        voteCounts = slots + count
    }

    deinit { slots.deallocate() }

    private func slot(of key: WriteKey) -> Int {
        let hash = Int(key.rawValue)
        return key.rawValue < WriteKey.documentBit ? hash % Self.sharedCount : Self.sharedCount + hash % Self.documentCount
    }

    /// Notes the history rows of a mutation, also those in its locks. Call it before the mutation is accepted or visible.
    func note(_ mutation: [UInt8], in tracked: TrackedKeyspace) { mutation.withView { note($0, in: tracked) } }

    func note(_ mutation: ByteView, in tracked: TrackedKeyspace) {
        Self.forEachKey(of: mutation, in: tracked) { slots[slot(of: $0)].max($1, ordering: .sequentiallyConsistent) }
    }

    /// Makes the keys of a vote's mutation count as written at any time, until the result is released. `note` it before that.
    func hold(_ mutation: [UInt8], in keyspaces: [TrackedKeyspace]) -> [Int32] {
        var held: [Int32] = []
        for tracked in keyspaces {
            mutation.withView { Self.forEachKey(of: $0, in: tracked) { key, _ in held.append(Int32(slot(of: key))) } }
        }
        for slot in held { voteCounts[Int(slot)].add(1, ordering: .sequentiallyConsistent) }
        return held
    }

    func release(_ held: [Int32]) { for slot in held { voteCounts[Int(slot)].subtract(1, ordering: .sequentiallyConsistent) } }

    /// While a start reads the stored votes, they may hold any key.
    func note(knowsVotes: Bool) { self.knowsVotes.store(knowsVotes, ordering: .sequentiallyConsistent) }

    /// - Parameter lockTime: the timestamp of the lock that holds the mutation.
    private static func forEachKey(
        of mutation: ByteView,
        in tracked: TrackedKeyspace,
        lockTime: Int64? = nil,
        _ raise: (WriteKey, Int64) -> Void
    ) {
        let history = tracked.history.storageID
        let locks = lockTime == nil ? tracked.locks.storageID : nil
        // All shards write the slots of a table, so its records share one write of them.
        var run: (table: UUID, time: Int64)?
        func endRun() {
            guard let (table, time) = run.take() else { return }
            raise(.anyRecord(in: tracked.history.id), time)
            raise(.anyWrite(to: table), time)
        }
        defer { endRun() }
        // Storage refuses a malformed mutation.
        try? MutationReader.forEachEntry(in: mutation) { (storageID, key, fragment) throws(MalformedBytes) in
            guard storageID == history || storageID == locks, let value = try TrackedKeyspace.value(in: fragment) else { return }
            if storageID == history, let header = HistoryHeader(value) {
                let time: Int64 = lockTime ?? header.time
                if run?.table != header.tableID { endRun() }
                run = (header.tableID, max(run?.time ?? time, time))
                forEachKey(of: header, token: Key.token(of: key), at: time, raise)
            } else if storageID == locks, let part = try? LockRecord.mutation(in: value) {
                forEachKey(of: part, in: tracked, lockTime: try RowFragment(fragment).base, raise)
            }
        }
    }

    private static func forEachKey(of header: HistoryHeader, token: Token, at time: Int64, _ raise: (WriteKey, Int64) -> Void) {
        let table = header.tableID
        raise(.document(token, of: table), time)
        if header.isVersion1 { raise(.version1Record(of: table), time) }
        guard header.kind != .insert else { return }
        raise(.anyChange(in: table), time)
        guard let fields = header.changedFields else { return raise(.anyField(of: table), time) }
        for offset in stride(from: 0, to: fields.count, by: 2) {
            raise(.field(fields.loadBigEndian(offset, as: UInt16.self), of: table), time)
        }
    }

    /// Counts as a write of all keys.
    func noteAll(at time: Int64) { floor.withLock { $0.time = max($0.time, time) } }

    /// The time of each key. A change of the schema or of the replicas counts as a write of all keys, and a vote as `.max`.
    func times(of keys: [UInt32], on node: NodeContext) -> [Int64] {
        let least = leastTime(on: node)
        return keys.map { max(least, timeOrVote(at: slot(of: WriteKey(rawValue: $0)))) }
    }

    func time(of key: WriteKey, on node: NodeContext) -> Int64 {
        max(leastTime(on: node), slots[slot(of: key)].load(ordering: .sequentiallyConsistent))
    }

    private func timeOrVote(at slot: Int) -> Int64 {
        // A vote is noted before it is released, so the time must be read last.
        guard knowsVotes.load(ordering: .sequentiallyConsistent), voteCounts[slot].load(ordering: .sequentiallyConsistent) == 0
        else { return .max }
        return slots[slot].load(ordering: .sequentiallyConsistent)
    }

    private func leastTime(on node: NodeContext) -> Int64 {
        let epoch = node.schemaEpoch &+ (node.clusterView?.epoch ?? 0)
        return floor.withLock { floor in
            if floor.epoch != epoch { floor = (epoch, max(floor.time, node.clock.now())) }
            return floor.time
        }
    }
}
