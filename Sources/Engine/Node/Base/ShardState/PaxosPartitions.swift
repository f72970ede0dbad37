// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage

/// An update that waits for another of its partition.
protocol QueuedUpdate: AnyObject, Sendable {
    /// Called on the shard's executor. It must end with `Shard.leaveQueue`.
    func takeTurn()
}

/// What a shard keeps in memory about the partitions that take steps of Paxos.
///
/// A step needs several facts about its partition: the updates that wait for it, its open promise, whether its last step is durable,
/// and its decoded state. One entry leads to them all. It is found by the key's bytes, so a step hashes once and copies no key.
///
/// 1. An entry stays while an update runs, a promise is open, or its last step may not be durable. Any insertion may evict the others.
/// 2. A partition has at most one entry in the table. A caller may still hold an evicted one, so each method finds the current one.
/// 3. One update of a partition runs at a time, since two would only abort each other. Updates wait only behind a running one.
final class PaxosPartitions: @unchecked Sendable {  // Owner: the shard's executor.
    final class Entry: @unchecked Sendable {  // Owner: the shard's executor.
        let partition: TablePartition
        let hash: Int
        /// The number of resets of `OpenPromises` when that last noted the partition's token.
        var tokenNotedAt: Int?
        fileprivate var isEvicted: Bool = false
        fileprivate var isRunning: Bool = false
        fileprivate var nextInBucket: Entry?
        fileprivate var waiting: ArraySlice<any QueuedUpdate> = []
        fileprivate var openPromise: Ballot?
        fileprivate var lastWrite: Write?

        fileprivate init(_ partition: TablePartition, hash: Int) {
            self.partition = partition
            self.hash = hash
        }
    }

    fileprivate struct Write {
        let number: UInt64
        /// Nil for a write to the shard's own log.
        let record: SharedRecord?
    }

    /// In bytes: what an entry takes besides its key, and the least that is inserted between two evictions.
    private static let entrySize: Int = 192
    private static let roomMin: Int = 256 << 10

    let states: DecodedStates = DecodedStates()
    /// Their number is a power of two. They are made with the first entry.
    @ShardOwned private var buckets: [Entry?] = []
    /// The bytes that may be inserted before the next eviction.
    @ShardOwned private var room: Int = 0
    /// Writes are numbered from 1.
    @ShardOwned private var lastNumber: UInt64 = 0
    @ShardOwned private var syncedNumber: UInt64 = 0

    // MARK: Entries

    /// Finds or inserts the entry of a partition.
    func entry(of partition: TablePartition) -> Entry {
        partition.key.withView { entry(of: $0, in: partition.storageID, keeping: partition.key) }
    }

    func entry(of key: ByteView, in storageID: UUID) -> Entry { entry(of: key, in: storageID, keeping: key.array) }

    private func entry(of key: ByteView, in storageID: UUID, keeping copy: @autoclosure () -> [UInt8]) -> Entry {
        let hash = Int(truncatingIfNeeded: Checksum.xxh3(key, seed: storageID.low ^ storageID.high))
        var next = buckets.isEmpty ? nil : buckets[hash & (buckets.count - 1)]
        while let entry = next {
            if entry.hash == hash, entry.partition.storageID == storageID, entry.partition.key.withView({ $0.equals(key) }) {
                assert(!entry.isEvicted, "invariant 2: the table has only current entries")
                return entry
            }
            next = entry.nextInBucket
        }
        if room <= 0 { evictIdleEntries() }
        room -= Self.entrySize + key.count
        let entry = Entry(TablePartition(storageID, copy()), hash: hash)
        link(entry)
        return entry
    }

    private func current(_ entry: Entry) -> Entry { entry.isEvicted ? self.entry(of: entry.partition) : entry }

    private func link(_ entry: Entry) {
        let index = entry.hash & (buckets.count - 1)
        entry.nextInBucket = exchange(&buckets[index], with: entry)
    }

    private func forEachEntry(_ body: (Entry) -> Void) {
        for var next in buckets {
            while let entry = next {
                next = entry.nextInBucket
                body(entry)
            }
        }
    }

    private func evictIdleEntries() {
        var kept: [Entry] = []
        forEachEntry { entry in
            assert(entry.isRunning || entry.waiting.isEmpty, "invariant 3: updates wait only behind a running one")
            entry.nextInBucket = nil
            if !isUnsynced(entry) { entry.lastWrite = nil }
            entry.isEvicted = !entry.isRunning && entry.openPromise == nil && entry.lastWrite == nil
            if !entry.isEvicted { kept.append(entry) }
        }
        // The room grows with the entries that stay, so that the cost of an insertion is constant on average.
        room = max(Self.roomMin, kept.count * Self.entrySize / 2)
        let countMax = kept.count + room / Self.entrySize
        buckets = Array(repeating: nil, count: 1 << (Int.bitWidth - countMax.leadingZeroBitCount))
        for entry in kept { link(entry) }
    }

    // MARK: The updates that this shard coordinates

    /// Returns true if the update may run now. Otherwise it takes its turn later.
    func enter(_ partition: TablePartition, _ update: any QueuedUpdate) -> Bool {
        if enterIfFree(partition) { return true }
        entry(of: partition).waiting.append(update)
        return false
    }

    /// Like `enter`, for a caller that does not wait.
    func enterIfFree(_ partition: TablePartition) -> Bool { !exchange(&entry(of: partition).isRunning, with: true) }

    func hasWaiting(in partition: TablePartition) -> Bool { !entry(of: partition).waiting.isEmpty }

    func firstWaiting<Update: QueuedUpdate>(_ kind: Update.Type, in partition: TablePartition) -> Update? {
        entry(of: partition).waiting.lazy.compactMap { $0 as? Update }.first
    }

    /// Removes the next update if `convert` takes it, for the running one to take along.
    func takeNext<Update>(of partition: TablePartition, _ convert: (any QueuedUpdate) -> Update?) -> Update? {
        let entry = entry(of: partition)
        guard let next = entry.waiting.first.flatMap(convert) else { return nil }
        entry.waiting.removeFirst()
        return next
    }

    /// Returns updates to the head of the queue. The caller must `leaveQueue` afterwards.
    func putBack(_ updates: [any QueuedUpdate], of partition: TablePartition) {
        guard !updates.isEmpty else { return }
        let entry = entry(of: partition)
        entry.isRunning = true
        entry.waiting = (updates + entry.waiting)[...]
    }

    /// Ends the running update of a partition and returns the next, if any.
    fileprivate func leave(_ partition: TablePartition) -> (any QueuedUpdate)? {
        let entry = entry(of: partition)
        if let next = entry.waiting.popFirst() { return next }
        entry.isRunning = false
        // An emptied slice still holds the updates that have left it.
        entry.waiting = []
        return nil
    }

    // MARK: Promises to writes that no commit has followed

    /// Returns true if the partition had no open promise.
    func openPromise(_ ballot: Ballot, in entry: Entry) -> Bool { exchange(&current(entry).openPromise, with: ballot) == nil }

    /// Returns true if a commit under this ballot has ended an open promise.
    func endPromise(upTo ballot: Ballot, in entry: Entry) -> Bool {
        let entry = current(entry)
        guard let promise = entry.openPromise, promise <= ballot else { return false }
        entry.openPromise = nil
        return true
    }

    func withOpenPromises(in storageIDs: Set<UUID>) -> Set<TablePartition> {
        var found: Set<TablePartition> = []
        forEachEntry { if $0.openPromise != nil, storageIDs.contains($0.partition.storageID) { found.insert($0.partition) } }
        return found
    }

    func forgetPromises() { forEachEntry { $0.openPromise = nil } }

    // MARK: Steps that may not be durable

    private func isUnsynced(_ entry: Entry) -> Bool {
        guard let write = entry.lastWrite else { return false }
        return write.number > syncedNumber && write.record?.isDurable != true
    }

    /// If so, the next step must follow in the shard's own log. In another log, it could outlast the step that it vouches for.
    func hasUnsyncedStep(_ entry: Entry) -> Bool { isUnsynced(current(entry)) }

    /// Notes a write to a record, or else to the own log, and returns its number.
    func noteWrite(of entries: some Sequence<Entry>, in record: SharedRecord? = nil) -> UInt64 {
        lastNumber += 1
        for entry in entries { current(entry).lastWrite = Write(number: lastNumber, record: record) }
        return lastNumber
    }

    /// Call it when a write to the own log is durable. So are all earlier ones then, since the shard has copied them into that log.
    func noteSync(of number: UInt64) { syncedNumber = max(syncedNumber, number) }
}

extension Shard {
    func leaveQueue(of partition: TablePartition) {
        if let next = paxos.leave(partition) { executor.execute { next.takeTurn() } }
    }
}
