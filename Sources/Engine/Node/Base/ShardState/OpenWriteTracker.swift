// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage
import Synchronization

/// A shard's open writes: mirrors `OpenWriteStore`, makes closes wait, and has abandoned writes settled.
final class OpenWriteTracker: @unchecked Sendable {  // Owner: the shard's executor.
    /// In nanoseconds: between two sweeps, and the age from which a write's coordinator is asked about it.
    private static let sweepInterval: UInt64 = 100_000_000
    private static let patience: UInt64 = 200_000_000
    /// A large commit keeps its coordinator busy. It gets so many more nanoseconds for each byte of a value, and each open write.
    private static let patiencePerByte: UInt64 = 200
    private static let patiencePerWrite: UInt64 = 30_000
    private static let releasedSizeMax: Int = 32 << 10
    /// Lists are replaced once they have so many members, since a start after a crash settles them all.
    private static let listedCountMax: Int = 512
    /// So many open writes are those of a large commit, which would outlast their lists.
    private static let listableCountMax: Int = 2048

    /// The lists that were written in some period.
    private struct Lists: ~Copyable {
        var deletions: OpenWriteStore.Mutation = OpenWriteStore.Mutation()
        var memberCount: Int = 0
        var latestClock: Int64 = .min
    }

    struct Candidate: Sendable {
        let table: TableSchema
        let partition: [UInt8]
        /// The first open write; nil if a writer has met a lock.
        var write: OpenWrites.Write?
    }

    private struct Close {
        let keyspace: String
        let time: Int64
        let isDrain: Bool
        let deadline: UInt64
        /// How many open writes it waits for. Later ones have a clock of at least `time`.
        var blockers: Int
        let done: @Sendable (Bool) -> Void
    }

    @ShardOwned private var keyspaces: [String: OpenWrites] = [:]
    @ShardOwned private var closes: [Close] = []
    /// A mutation that deletes the rows of released writes.
    private var released: OpenWriteStore.Mutation = OpenWriteStore.Mutation()
    /// The lists since the last sweep, whose writes may well be under way, and the earlier ones.
    private var newLists: Lists = Lists()
    private var oldLists: Lists = Lists()
    /// Whether the members of the lists from before the start have reached their shards.
    let hasReadLists: Atomic<Bool> = Atomic(false)
    @ShardOwned private var isLoaded: Bool = false
    /// Counts the reads of the table; only the latest completes the mirror.
    @ShardOwned private var loadCount: Int = 0
    @ShardOwned private var isLoading: Bool = false
    @ShardOwned private var isSweeping: Bool = false
    @ShardOwned private var isSettling: Bool = false
    /// The earliest time for the next settlement, on the monotonic clock.
    @ShardOwned private var settleAt: UInt64 = 0
    /// On a lone node, the clocks of the ordered calls whose timestamps may be earlier than their writes.
    @ShardOwned private var holds: [Int64] = []
    /// On a lone node, how many records with tracked writes are visible and not acknowledged. Steps of groups are not counted.
    let unsyncedCount: Atomic<Int> = Atomic(0)
    /// At least the ballot of every open write. A lone node makes up its ballots from it.
    @ShardOwned private(set) var latestBallot: Ballot = Ballot(micros: 0, tag: 0)

    var count: Int { keyspaces.values.reduce(0) { $0 + $1.count(blocking: .max) } }

    func latestBallot(in partition: TablePartition, of keyspace: String) -> Ballot? {
        keyspaces[keyspace]?.partitions[partition]?.lazy.map(\.ballot).max()
    }

    /// Those of some tables, by storage id, that have an open write up to their clock, or else one from before the start.
    func tables(openUpTo clocks: [UUID: Int64], orBeforeStart: Bool) -> Set<UUID> {
        var found: Set<UUID> = []
        for (partition, writes) in keyspaces.values.lazy.flatMap(\.partitions) {
            guard let clock = clocks[partition.storageID] else { continue }
            if writes.contains(where: { $0.clock <= clock || orBeforeStart && $0.coordinator == nil }) {
                found.insert(partition.storageID)
            }
        }
        return found
    }

    /// Mirrors a write whose row (`OpenWriteStore.Mutation`) is written in the same turn.
    func open(_ write: OpenWrites.Write, in partition: TablePartition, of keyspace: String, _ shard: Shard, _ node: NodeContext) {
        open(write, inAll: [partition], of: keyspace, shard, node)
    }

    func open(
        _ write: OpenWrites.Write,
        inAll partitions: [TablePartition],
        of keyspace: String,
        _ shard: Shard,
        _ node: NodeContext
    ) {
        let count = keyspaces[keyspace, default: OpenWrites()].open(write, inAll: partitions)
        guard count > 0 else { return }
        // The other two replicas may commit it alone.
        if node.ownReplicas.base(of: keyspace) != nil,
            partitions.contains(where: { shard.store.table(storageID: $0.storageID)?.schema.collection != nil })
        {
            node.ownReplicas.notePaxosWrite(in: keyspace)
        }
        latestBallot = max(latestBallot, write.ballot)
        for index in closes.indices where closes[index].keyspace == keyspace {
            if write.blocks(closes[index].time, isDrain: closes[index].isDrain) { closes[index].blockers += count }
        }
        sweepLater(shard, node)
    }

    /// Notes what a value that is proposed or committed tells about a partition's open writes.
    func noteValue(ofSize size: Int, isHome: Bool, in partition: TablePartition, of keyspace: String, _ node: NodeContext) {
        guard isHome || size > NodeOptions.smallRowSizeMax else { return }
        let since: UInt64 = node.environment.clock.monotonicNanoseconds() + UInt64(size) * Self.patiencePerByte
        let old: [OpenWrites.Write]? = keyspaces[keyspace]?.update(partition) { write in
            write.since = since
            write.blocksOnlyDrains = write.blocksOnlyDrains || isHome
        }
        for index in closes.indices where isHome && closes[index].keyspace == keyspace && !closes[index].isDrain {
            closes[index].blockers -= old?.count { [time = closes[index].time] in $0.blocks(time, isDrain: false) } ?? 0
        }
        answerCloses(node)
    }

    /// Makes the closes of later times wait until `endHold`, and returns the clock.
    func hold(_ node: NodeContext) -> Int64 {
        let clock: Int64 = node.clock.now()
        holds.append(clock)
        return clock
    }

    func endHold(_ clock: Int64, _ node: NodeContext) {
        if let index = holds.firstIndex(of: clock) { holds.remove(at: index) }
        answerCloses(node)
    }

    /// The items must be of one keyspace.
    func release(
        _ items: some Sequence<(partition: TablePartition, ballots: ClosedRange<Ballot>)>,
        _ shard: Shard,
        _ node: NodeContext
    ) {
        guard !keyspaces.isEmpty else { return }
        var known: (keyspace: String, index: Dictionary<String, OpenWrites>.Index)?
        for item in items {
            if known == nil, let keyspace = shard.store.table(storageID: item.partition.storageID)?.schema.keyspace {
                guard let index = keyspaces.index(forKey: keyspace), !keyspaces.values[index].partitions.isEmpty else { return }
                known = (keyspace, index)
            }
            guard let (keyspace, index) = known else { continue }
            forget(keyspaces.values[index].release(item.partition, item.ballots), in: item.partition, of: keyspace, node)
        }
        eraseLater(shard, node)
        answerCloses(node)
    }

    func release(_ partition: TablePartition, _ ballots: ClosedRange<Ballot>, _ shard: Shard, _ node: NodeContext) {
        guard let keyspace = shard.store.table(storageID: partition.storageID)?.schema.keyspace else { return }
        release(partition, ballots, in: keyspace, shard, node)
    }

    private func release(
        _ partition: TablePartition,
        _ ballots: ClosedRange<Ballot>,
        in keyspace: String,
        _ shard: Shard,
        _ node: NodeContext
    ) {
        guard let writes = keyspaces[keyspace]?.release(partition, ballots), !writes.isEmpty else { return }
        forget(writes, in: partition, of: keyspace, node)
        eraseLater(shard, node)
        answerCloses(node)
    }

    private func forget(_ writes: [OpenWrites.Write], in partition: TablePartition, of keyspace: String, _ node: NodeContext) {
        for write in writes where !write.isListed {
            released.release(write, in: partition, now: node.environment.clock.secondsSinceEpoch())
        }
        for index in closes.indices where closes[index].keyspace == keyspace {
            closes[index].blockers -= writes.count { [close = closes[index]] in $0.blocks(close.time, isDrain: close.isDrain) }
        }
    }

    /// A row that stays is only settled again after a restart, so its deletion waits for others to share a sync with.
    private func eraseLater(_ shard: Shard, _ node: NodeContext) {
        if released.bytes.count < Self.releasedSizeMax, newLists.memberCount < Self.listedCountMax, !node.transactions.isStopped {
            sweepLater(shard, node)
        } else {
            eraseReleased(shard, keepsNewLists: !node.transactions.isStopped)
        }
    }

    func eraseReleased(_ shard: Shard, keepsNewLists: Bool = false) {
        _ = keepsNewLists && keyspaces.values.contains { !$0.partitions.isEmpty } ? replaceOldLists(shard) : replaceLists(shard)
        guard !released.bytes.isEmpty else { return }
        let mutation: OpenWriteStore.Mutation = exchange(&released, with: OpenWriteStore.Mutation())
        if shard.store.hasRoom {
            shard.store.writeLazily(mutation.bytes.array)
        } else {
            shard.store.write(mutation.bytes) { _ in }
        }
        extendLifetime(mutation)
    }

    /// Calls back with true when no open write can get a timestamp up to `time`, or with false after the deadline.
    ///
    /// The clock must be at `time` already.
    func close(
        _ time: Int64,
        in keyspace: String,
        isDrain: Bool,
        deadline: UInt64,
        _ shard: Shard,
        _ node: NodeContext,
        done: @escaping @Sendable (Bool) -> Void
    ) {
        let blockers: Int = keyspaces[keyspace]?.count(blocking: time, isDrain: isDrain) ?? 0
        let close: Close = Close(
            keyspace: keyspace,
            time: time,
            isDrain: isDrain,
            deadline: deadline,
            blockers: blockers,
            done: done
        )
        guard !isMet(close) else { return done(true) }
        closes.append(close)
        if !isLoaded, !isLoading { load(shard, node) {} }
        sweepLater(shard, node)
    }

    private func answerCloses(_ node: NodeContext) {
        guard !closes.isEmpty else { return }
        let now: UInt64 = node.environment.clock.monotonicNanoseconds()
        let isOver: (Close) -> Bool = { [self] in isMet($0) || $0.deadline <= now }
        let ended: [(close: Close, isMet: Bool)] = closes.filter(isOver).map { ($0, isMet($0)) }
        closes.removeAll(where: isOver)
        for (close, isMet) in ended { close.done(isMet) }
    }

    private func isMet(_ close: Close) -> Bool { isLoaded && close.blockers == 0 && !holds.contains { $0 < close.time } }

    /// Nil until all that were stored before the start are known.
    func writes(in keyspace: String, _ shard: Shard, _ node: NodeContext) -> OpenWrites? {
        if !isLoaded, !isLoading { load(shard, node) {} }
        return isLoaded && node.knowsListedWrites ? keyspaces[keyspace] ?? OpenWrites() : nil
    }

    func isSurelyEmpty(_ node: NodeContext) -> Bool {
        isLoaded && keyspaces.values.allSatisfy(\.partitions.isEmpty) && node.knowsListedWrites
    }

    // MARK: Lists

    /// The write that this node's replica opens for a batch.
    func newWrite(_ ballot: Ballot, of coordinator: NodeID, _ shard: Shard, _ node: NodeContext) -> OpenWrites.Write {
        var write = node.newOpenWrite(ballot, of: coordinator)
        write.isListed =
            node.isInCluster && hasReadLists.load(ordering: .acquiring)
            && keyspaces.values.reduce(0) { $0 + $1.partitions.count } < Self.listableCountMax
        return write
    }

    /// Call it in the turn in which `OpenWriteStore.opening` is written.
    func noteRows(of write: OpenWrites.Write, in partitions: [TablePartition], _ node: NodeContext) {
        guard write.isListed, let first = partitions.first else { return }
        newLists.deletions.release(
            write,
            in: OpenWriteStore.list(startingWith: first),
            now: node.environment.clock.secondsSinceEpoch()
        )
        noteListed(partitions.count, write)
    }

    private func noteListed(_ count: Int, _ write: OpenWrites.Write) {
        newLists.memberCount += count
        newLists.latestClock = max(newLists.latestClock, write.clock)
    }

    private func replaceLists(_ shard: Shard) -> Bool { replaceOldLists(shard) && replaceOldLists(shard) }

    /// In one record, gives rows to those members of the old lists that are still open, and deletes the lists.
    ///
    /// The new lists then become the old ones. Returns false if the record is refused.
    private func replaceOldLists(_ shard: Shard) -> Bool {
        guard oldLists.memberCount > 0 else {
            swap(&oldLists, &newLists)
            return true
        }
        let clock = oldLists.latestClock
        guard shard.store.hasRoom else { return false }
        var listed: [(partition: TablePartition, write: OpenWrites.Write, keyspace: String)] = []
        for (keyspace, open) in keyspaces {
            for (partition, writes) in open.partitions {
                for write in writes where write.isListed && write.clock <= clock { listed.append((partition, write, keyspace)) }
            }
        }
        var rows = OpenWriteStore.Mutation()
        for (partition, write, _) in listed.sorted(by: { $0.partition < $1.partition }) { rows.open(write, in: partition) }
        let record = rows.bytes.array + oldLists.deletions.bytes.array
        extendLifetime(rows)
        guard record.isEmpty || shard.store.writeLazily(record, usesReserve: true) else { return false }
        for (partition, _, keyspace) in listed {
            _ = keyspaces[keyspace]?.update(partition) { if $0.clock <= clock { $0.isListed = false } }
        }
        oldLists = exchange(&newLists, with: Lists())
        return true
    }

    /// A new owner reads the open writes of its ranges by token. Returns whether each of them has its own row now.
    func prepareForStreaming(_ shard: Shard, _ node: NodeContext) -> Bool {
        guard !node.knowsListedWrites else { return replaceLists(shard) }
        for other in node.shards {
            other.executor.execute {
                if !other.openWrites.isLoaded, !other.openWrites.isLoading { other.openWrites.load(other, node) {} }
            }
        }
        return false
    }

    /// Opens the members of stored lists on their shards, whose number may have changed, and then calls `done` on this one.
    private func distribute(
        _ lists: [OpenWriteStore.Row],
        _ shard: Shard,
        _ node: NodeContext,
        done: @escaping @Sendable () -> Void
    ) {
        guard !lists.isEmpty, !hasReadLists.load(ordering: .acquiring) else { return done() }
        let opened = Countdown<Never>(node.shards.count) { _ in shard.executor.execute(done) }
        let stored = Countdown<Void>(node.shards.count) { [self] failure in
            guard failure == nil else { return }
            shard.executor.execute { [self] in
                for list in lists {
                    released.release(list.write, in: list.partition, now: node.environment.clock.secondsSinceEpoch())
                }
                eraseLater(shard, node)
            }
        }
        for owner in node.shards {
            owner.executor.execute {
                for (_, write, members) in lists {
                    for member in members where node.shard(ofKey: member.key) === owner {
                        guard let table = owner.store.table(storageID: member.storageID) else { continue }
                        owner.openWrites.open(write, in: member, of: table.schema.keyspace, owner, node)
                        owner.openWrites.noteListed(1, write)
                    }
                }
                opened.finish()
                guard owner.openWrites.replaceLists(owner) else { return stored.finish(()) }
                owner.store.whenDurable { stored.finish($0.map { _ in () }) }
            }
        }
    }

    // MARK: Loading

    /// Reads the table, which a restart or streaming has filled. Closes wait until that has succeeded.
    func load(_ shard: Shard, _ node: NodeContext, done: @escaping @Sendable () -> Void) {
        eraseReleased(shard)
        (isLoaded, isLoading, loadCount) = (false, true, loadCount + 1)
        load(from: [], number: loadCount, shard, node, done)
    }

    private func load(from lower: [UInt8], number: Int, _ shard: Shard, _ node: NodeContext, _ done: @escaping @Sendable () -> Void)
    {
        let now: Int64 = node.environment.clock.secondsSinceEpoch()
        shard.store.read { () throws(StorageError) -> (writes: [OpenWriteStore.Row], next: [UInt8]?) in
            guard let table = shard.store.table(storageID: OpenWriteStore.table.storageID),
                !node.environment.planted.contains(.forgetOpenWrite)
            else { return ([], nil) }
            let start: [UInt8] = lower.isEmpty ? KeyBounds(TokenRange.all).lower : lower
            let cursor: MergeCursor = try table.cursor(lower: start, upper: [], now: now)
            cursor.workMax = 4096
            var writes: [OpenWriteStore.Row] = []
            while try cursor.next() {
                if let write = try? OpenWriteStore.write(key: cursor.key, fragment: cursor.value) { writes.append(write) }
                if writes.count >= 1024 { return (writes, cursor.key.array + [0]) }
            }
            return (writes, cursor.isPaused ? cursor.resumeKey.map { $0 + [0] } : nil)
        } done: { [self] result in
            guard case .success(let (writes, next)) = result else {
                // The next close tries again.
                if number == loadCount { isLoading = false }
                return done()
            }
            let own = writes.filter { row in node.shard(ofKey: row.partition.key) === shard }
            for (partition, write, _) in own where !write.isListed {
                if let table = shard.store.table(storageID: partition.storageID) {
                    open(write, in: partition, of: table.schema.keyspace, shard, node)
                } else {
                    released.release(write, in: partition, now: now)
                    eraseLater(shard, node)
                }
            }
            distribute(own.filter { $0.write.isListed }, shard, node) { [self] in
                if let next { return shard.executor.execute { [self] in load(from: next, number: number, shard, node, done) } }
                hasReadLists.store(true, ordering: .releasing)
                if number == loadCount { (isLoaded, isLoading) = (true, false) }
                answerCloses(node)
                done()
            }
        }
    }

    // MARK: Settling

    private static func isOverdue(_ write: OpenWrites.Write, openedBy time: UInt64) -> Bool {
        write.coordinator == nil || write.since + (write.blocksOnlyDrains ? TransactionRegistry.finishDelay : 0) <= time
    }

    /// The overdue writes with the least and the greatest ballot of each coordinator. If those are running, so are all others.
    private func overdueExtremes(openedBy time: UInt64) -> [OpenWrites.Write] {
        var extremes: [(least: OpenWrites.Write, greatest: OpenWrites.Write)] = []
        for list in keyspaces.values.lazy.flatMap(\.partitions.values) where Self.isOverdue(list[0], openedBy: time) {
            let write: OpenWrites.Write = list[0]
            guard write.coordinator != nil else { return [write] }
            guard let index = extremes.firstIndex(where: { $0.least.coordinator == write.coordinator }) else {
                extremes.append((write, write))
                continue
            }
            if write.ballot < extremes[index].least.ballot { extremes[index].least = write }
            if write.ballot > extremes[index].greatest.ballot { extremes[index].greatest = write }
        }
        return extremes.flatMap { [$0.least, $0.greatest] }.sorted { $0.ballot < $1.ballot }
    }

    /// The partitions whose first open write was opened by a monotonic time, after those of dropped tables were released.
    ///
    /// So are those of ranges that this node has lost: their new owners have copied them, and no release comes here any more.
    func overdue(openedBy time: UInt64, _ shard: Shard, _ node: NodeContext) -> [Candidate] {
        var found: [Candidate] = []
        for (keyspace, writes) in keyspaces.sorted(by: { $0.key < $1.key }) {
            let old = writes.partitions.filter { _, list in Self.isOverdue(list[0], openedBy: time) }
            let owned: [TokenRange] = (old.isEmpty ? nil : node.clusterView?.rangesKept(of: keyspace)) ?? [.all]
            for (partition, list) in old.sorted(by: { $0.key < $1.key }) {
                let token: Token = partition.key.withView { Key.token(of: $0) }
                guard let table = shard.store.table(storageID: partition.storageID)?.schema, shard.tracking(of: table) != nil,
                    owned.contains(where: { $0.contains(token) })
                else {
                    release(partition, latestBallot.andEarlier, in: keyspace, shard, node)
                    continue
                }
                found.append(Candidate(table: table, partition: partition.key, write: list[0]))
            }
        }
        return found
    }

    private func sweepLater(_ shard: Shard, _ node: NodeContext) {
        guard !isSweeping else { return }
        isSweeping = true
        // The replicas of a partition should not all settle it at once.
        shard.executor.schedule(after: Self.sweepInterval + node.environment.random.next() % Self.sweepInterval) { [self] in
            isSweeping = false
            eraseReleased(shard, keepsNewLists: true)
            answerCloses(node)
            keyspaces = keyspaces.filter { !$0.value.partitions.isEmpty }
            guard !keyspaces.isEmpty || !closes.isEmpty, !node.transactions.isStopped else { return }
            sweepLater(shard, node)
            let now: UInt64 = node.environment.clock.monotonicNanoseconds()
            guard !isSettling, now >= settleAt else { return }
            let grace: UInt64 = keyspaces.values.reduce(0) { $0 + UInt64($1.partitions.count) } * Self.patiencePerWrite
            settleAt = now + grace
            let time: UInt64 = now - min(now, Self.patience + grace)
            guard case let extremes = overdueExtremes(openedBy: time), !extremes.isEmpty else { return }
            isSettling = true
            Task(executorPreference: shard.executor) { [self] in
                await node.settle(extremes, openedBy: time, on: shard)
                shard.executor.execute { [self] in isSettling = false }
            }
        }
    }
}

extension NodeContext {
    /// Whether every shard has its members of the lists that were stored before the start.
    var knowsListedWrites: Bool { shards.allSatisfy { $0.openWrites.hasReadLists.load(ordering: .acquiring) } }

    /// The write that this node's replica opens with a promise.
    func newOpenWrite(_ ballot: Ballot, of coordinator: NodeID) -> OpenWrites.Write {
        let time: Int64 = clock.now()
        // A repeated prepare must not give an earlier clock than the first.
        clock.raise(to: time)
        return OpenWrites.Write(
            ballot: ballot,
            clock: time,
            coordinator: coordinator,
            since: environment.clock.monotonicNanoseconds()
        )
    }
}
