// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage

/// Finds the partitions of a shard that have a `PaxosState.openPromise`, so that a `PaxosSurvey` need not scan `system.paxos`.
///
/// It notes the states that are written to memtables, and each SSTable has a `PaxosSummary`. It may name too many partitions,
/// never too few.
package final class OpenPromises: @unchecked Sendable {  // Owner: the shard's executor.
    /// Gets nil if the partitions are not known, or too many.
    typealias Completion = @Sendable (Set<TablePartition>?) -> Void

    /// A write whose condition fails leaves its promise open for hours. Past this many bytes, the notes start over.
    private static let sizeMax: Int = 2 << 20
    private static let entrySize: Int = 96
    private static let tableCountMax: Int = 4096
    private static let tokenCountMax: Int = 128
    /// A scan of all states is cheaper than seeking more ranges than these.
    private static let rangeCountMax: Int = 4096
    /// Comparing the states is cheaper than settling more partitions than these.
    private static let unconfirmedCountMax: Int = 1024

    private let partitions: PaxosPartitions
    @ShardOwned private var size: Int = 0
    /// The tokens of each table's states. `tokenCountMax` of them stand for all tokens.
    @ShardOwned private var tokens: [UUID: Set<Token>] = [:]
    /// The last table that was found to have that many.
    @ShardOwned private var largeTable: UUID?
    /// Memtables may have states without a note until a flush has followed the latest reset.
    @ShardOwned private var resetCount: Int = 0
    @ShardOwned private var flushedResetCount: Int = 0

    init(in partitions: PaxosPartitions) { self.partitions = partitions }

    private func noteState(of partition: TablePartition) {
        guard partition.storageID != largeTable else { return }
        guard tokens[partition.storageID]?.count ?? 0 < Self.tokenCountMax else { return largeTable = partition.storageID }
        tokens[partition.storageID, default: []].insert(partition.key.withView { Key.token(of: $0) })
        if tokens.count > Self.tableCountMax { reset() }
    }

    /// Call it before the state is written.
    func note(_ state: PaxosState, of entry: PaxosPartitions.Entry) {
        if entry.tokenNotedAt != resetCount {
            entry.tokenNotedAt = resetCount
            noteState(of: entry.partition)
        }
        guard let ballot = state.openPromise, partitions.openPromise(ballot, in: entry) else { return }
        size += entry.partition.key.count + Self.entrySize
        if size > Self.sizeMax { reset() }
    }

    /// Call it after the commit is written.
    func noteCommit(_ ballot: Ballot, in entry: PaxosPartitions.Entry) {
        if partitions.endPromise(upTo: ballot, in: entry) { size -= entry.partition.key.count + Self.entrySize }
    }

    /// Call it after states were written to memtables in another way.
    package func reset() {
        partitions.forgetPromises()
        size = 0
        tokens = [:]
        largeTable = nil
        resetCount += 1
    }

    /// The tokens at which some tables may have any state, in ascending order.
    func rangesWithStates(of ids: Set<UUID>, on shard: Shard) -> [TokenRange] {
        guard flushedResetCount == resetCount, let table = shard.store.table(storageID: PaxosStore.table.storageID)
        else { return [.all] }
        let noted = ids.compactMap { tokens[$0] }.flatMap { $0.count < Self.tokenCountMax ? $0.map { TokenRange($0, $0) } : [.all] }
        let ranges = noted + Self.storedRanges(\.states, of: ids, in: table)
        return ranges.count > Self.rangeCountMax ? [.all] : TokenRange.joined(ranges)
    }

    /// - Parameter deadline: on the monotonic clock.
    func find(in ids: Set<UUID>, deadline: UInt64, _ shard: Shard, _ node: NodeContext, done: @escaping Completion) {
        guard let table = shard.store.table(storageID: PaxosStore.table.storageID) else { return done([]) }
        guard flushedResetCount == resetCount else {
            return shard.store.flush(table) { [self, resetCount] error in
                guard error == nil, resetCount == self.resetCount else { return done(nil) }
                flushedResetCount = resetCount
                find(in: ids, deadline: deadline, shard, node, done: done)
            }
        }
        let noted = partitions.withOpenPromises(in: ids)
        let stored = Self.storedRanges(\.openPromises, of: ids, in: table)
        Self.search(stored, of: ids, besides: noted, countsUnconfirmed: false, deadline: deadline, shard, node, done)
    }

    /// Finds the partitions with a `PaxosState.hasUnconfirmedPromise` from before the call.
    func findUnconfirmed(in ids: Set<UUID>, deadline: UInt64, _ shard: Shard, _ node: NodeContext, done: @escaping Completion) {
        guard let table = shard.store.table(storageID: PaxosStore.table.storageID) else { return done([]) }
        @Sendable func searchFiles(and noted: [TokenRange]) {
            guard let table = shard.store.table(storageID: PaxosStore.table.storageID) else { return done(nil) }
            let ranges = noted + Self.storedRanges(\.unconfirmed, of: ids, in: table)
            Self.search(ranges, of: ids, besides: [], countsUnconfirmed: true, deadline: deadline, shard, node, done)
        }
        let noted = ids.compactMap { tokens[$0] }
        if flushedResetCount == resetCount, noted.allSatisfy({ $0.count < Self.tokenCountMax }) {
            return searchFiles(and: noted.joined().map { TokenRange($0, $0) })
        }
        shard.store.flush(table) { [self, resetCount] error in
            guard error == nil, resetCount == self.resetCount else { return done(nil) }
            flushedResetCount = resetCount
            searchFiles(and: [])
        }
    }

    private static func search(
        _ candidates: [TokenRange],
        of ids: Set<UUID>,
        besides noted: Set<TablePartition>,
        countsUnconfirmed: Bool,
        deadline: UInt64,
        _ shard: Shard,
        _ node: NodeContext,
        _ done: @escaping Completion
    ) {
        let ranges = TokenRange.joined(candidates).common(with: shard.store.spans)
        guard !ranges.isEmpty else { return done(noted) }

        @Sendable func read(from start: [UInt8], after earlier: Set<TablePartition>) {
            let clock = node.environment.clock
            guard clock.monotonicNanoseconds() < deadline, !node.transactions.isStopped,
                earlier.reduce(0, { $0 + $1.key.count + Self.entrySize }) <= Self.sizeMax
            else { return done(nil) }
            shard.store.read { () throws(StorageError) in
                try PaxosStore.survey(
                    ids,
                    in: ranges,
                    from: start,
                    on: shard,
                    now: clock.secondsSinceEpoch(),
                    countsUnconfirmed: countsUnconfirmed
                )
            } done: { result in
                guard case .success(let page) = result else { return done(nil) }
                let found = earlier.union(page.findings.filter(\.isOpen).map(\.partition))
                if countsUnconfirmed, found.count > unconfirmedCountMax { return done(nil) }
                if let next = page.next { return shard.executor.yield { read(from: next, after: found) } }
                // A commit ends a promise only once it is durable.
                shard.store.whenDurable { done($0 == nil ? found : nil) }
            }
        }
        read(from: KeyBounds(TokenRange.all).lower, after: noted)
    }

    private static func storedRanges(
        _ list: (PaxosSummary.Table) -> [TokenRange],
        of ids: Set<UUID>,
        in table: TableStore
    ) -> [TokenRange] {
        guard table.unreadable.isEmpty else { return [.all] }
        let suffixes = ids.map { PaxosStore.key([], $0) }
        return table.sstables.flatMap { file -> [TokenRange] in
            guard let summary = file.reader.statistics.paxos else { return [.all] }
            return suffixes.compactMap { suffix in suffix.withView { summary.table(withSuffix: $0) } }.flatMap(list)
        }
    }
}
