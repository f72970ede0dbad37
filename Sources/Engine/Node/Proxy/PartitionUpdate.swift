// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
package import Model
internal import Storage

/// What an update makes of the rows that it read.
package struct UpdateDecision<Value: Sendable>: Sendable {
    /// Empty if nothing is to be written.
    let mutation: [UInt8]
    let value: Value
    /// Whether the partition has a lock afterwards. Only an update that `managesLocks` sets it.
    var leavesLock: Bool = false
    /// Whether that lock may have been abandoned. The update's own open writes then stay, so that replicas have it resolved.
    var doubtsLock: Bool = false
    /// Whether the caller must prepare more and send the update again. Later updates of its call and partition then wait for that.
    package var isPending: Bool = false

    /// Writes a mutation (`MutationWriter`).
    ///
    /// It may cover several tables of the keyspace, all under the update's partition key.
    package static func write(_ mutation: [UInt8], _ value: Value) -> Self { Self(mutation: mutation, value: value) }

    /// Leaves the rows as they are.
    package static func keep(_ value: Value) -> Self { Self(mutation: [], value: value) }
}

/// The decision of an update that took effect.
package struct UpdateResult<Value: Sendable>: Sendable {
    /// Whether the decision was to write.
    package let isApplied: Bool
    package let value: Value
    /// Set if the write is applied, but fewer replicas than `UpdateOptions.commit` confirmed it in time.
    package internal(set) var unconfirmed: ProxyError?
    /// What a record has added to the timestamp that `decide` was given.
    package internal(set) var shift: Int64 = 0
    /// The ballot under which Paxos has committed the write.
    var ballot: Ballot?
}

/// The only write that can come after a confirmed one, such as the end of a lock whose group has committed.
///
/// In a cluster it takes one round instead of three.
package struct FollowUp<Value: Sendable>: Sendable {
    /// The confirmed write's `UpdateResult.ballot`.
    let ballot: Ballot
    let decision: UpdateDecision<Value>
}

/// How `StorageProxy.compareAndSet` runs its updates.
package struct UpdateOptions: Equatable, Sendable {
    /// Which replicas decide: `serial` or `localSerial`.
    package var serial = Consistency.serial
    /// How many replicas must have applied a write before it is reported.
    package var commit = Consistency.quorum
    /// How many nanoseconds `commit` is waited for once a write is decided; nil for as long as the update may take.
    package var commitTimeout: UInt64?
    /// On a lone node, waits for the sync even if `commitlog_sync` is periodic.
    package var durable = false
    /// Refuses an update with `ProxyError.staleSchema` if its table has gained an index since it was planned.
    ///
    /// The test is `TableSchema.nextIndexID`, on the deciding shard and on each replica that is asked to accept the write.
    package var fencesIndexes = false
    /// Whether an update waits for seconds, both for memtable space and behind this node's earlier updates of its partition.
    ///
    /// Otherwise it waits only with `RoomPatience.short`, and as long as `cas_contention_timeout`.
    package var queues = true
    /// Whether the updates of a tracked table get ascending timestamps: the first one's plus their index (`TimestampOrder`).
    ///
    /// Those behind one that must wait fail with `ProxyError.locked`, but one that is refused later loses its place. A call has at most
    /// `StorageProxy.orderedCountMax` updates.
    package var isOrdered: Bool = false
    /// Set for the first attempt of a group's locks, and for its decision.
    var preparedHome: PreparedHome?
    /// Whether closes need not wait for the locks, since the home will make them (`GroupRules.largePartCount`).
    var areLocksOfLargeGroup: Bool = false

    package init() {}
}

/// An atomic read-modify-write of one partition.
///
/// `CompareAndSet` is the usual one.
package protocol PartitionUpdate: Sendable {
    associatedtype Value: Sendable
    associatedtype Failure: Error
    typealias Outcome = Result<UpdateResult<Value>, Failure>

    /// Updates exclude each other if they have the same table and partition.
    var table: TableSchema { get }
    /// The partition part of its keys.
    var partition: [UInt8] { get }
    /// The time by which replicas judge expiry, in seconds since 1970; nil for the present.
    var expiryTime: Int64? { get }
    /// Whether it only deletes, or is a step of a deletion or of a lock's end. Replicas then keep its Paxos state below `disk_reserve` too.
    var isDeletion: Bool { get }
    /// Whether it reads the partition's lock itself. In a tracked keyspace, any other fails with `ProxyError.locked` at a lock.
    var managesLocks: Bool { get }
    /// What `decide` is known to decide, unless that has been written already.
    var followUp: FollowUp<Value>? { get }
    /// The mutation that it stores in a lock, if it is that step of a group.
    var lockedMutation: [UInt8] { get }
    /// The ranges of its partition that `Overwritten` should find in the lookup, besides the rows.
    var ranges: [KeyBounds] { get }

    /// All rows that `decide` may look at.
    func rowKeys() throws(Failure) -> [RowKey]

    /// Looks at the rows and decides, on a shard's executor. A mutation must carry `timestamp`.
    ///
    /// It may be called several times, so it must have no side effects. The result names the decision that took effect.
    func decide(_ lookup: RowLookup, timestamp: Int64) throws(Failure) -> UpdateDecision<Value>

    /// The same in a tracked table, where `timestamp` is of the hybrid clock and may be far ahead of the present.
    ///
    /// - Parameter wallTime: the timestamp that the update would get in another table; at most `timestamp`.
    func decide(_ lookup: RowLookup, timestamp: Int64, wallTime: Int64) throws(Failure) -> UpdateDecision<Value>

    /// The same in a table that is not tracked, in a cluster.
    ///
    /// - Parameter previous: the time of the partition's last proposal, which the mutation must stay above.
    func decide(_ lookup: RowLookup, timestamp: Int64, after previous: Int64) throws(Failure) -> UpdateDecision<Value>

    /// Translates a failure of the proxy.
    func failure(_ error: ProxyError) -> Failure
}

extension PartitionUpdate {
    package var managesLocks: Bool { false }
    package var followUp: FollowUp<Value>? { nil }
    package var lockedMutation: [UInt8] { [] }
    package var ranges: [KeyBounds] { [] }

    package func decide(_ lookup: RowLookup, timestamp: Int64, wallTime: Int64) throws(Failure) -> UpdateDecision<Value> {
        try decide(lookup, timestamp: timestamp)
    }

    package func decide(_ lookup: RowLookup, timestamp: Int64, after previous: Int64) throws(Failure) -> UpdateDecision<Value> {
        try decide(lookup, timestamp: timestamp)
    }
}

/// An update that names its rows in advance and decides on their fragments.
package struct CompareAndSet<Value: Sendable>: PartitionUpdate {
    /// Gets the rows as `StorageProxy.read` returns them, and a timestamp that is later than everything in them.
    package typealias Decide = @Sendable (_ fragments: [[UInt8]?], _ timestamp: Int64) -> UpdateDecision<Value>

    package let partition: [UInt8]
    package let isDeletion: Bool
    /// Asked before a large row is copied for `decide`.
    package var gate: (any LargeRowGate)?
    /// If this is the latest timestamp in the first row, `decide` gets the large values of that write empty, which saves a copy.
    package var knownTimestamp: Int64?
    /// Set by the steps of groups: the table whose partition's lock is among the rows.
    var lockedTable: TableSchema?
    package internal(set) var followUp: FollowUp<Value>?
    package internal(set) var lockedMutation: [UInt8] = []
    let rows: [RowKey]
    private let body: Decide

    /// - Parameters:
    ///   - rows: at least one, all with one partition key. The first one's table is the update's `table`.
    ///   - decide: may be called several times, on a shard's executor.
    package init(_ rows: [RowKey], isDeletion: Bool = false, decide: @escaping Decide) {
        invariant(!rows.isEmpty, "a compare-and-set names a row")
        partition = rows[0].key.withView { Key.partition(of: $0).array }
        self.rows = rows
        self.isDeletion = isDeletion
        body = decide
    }

    package var table: TableSchema { lockedTable ?? rows[0].table }
    package var managesLocks: Bool { lockedTable != nil }
    package var expiryTime: Int64? { nil }
    package func rowKeys() throws(ProxyError) -> [RowKey] { rows }
    package func failure(_ error: ProxyError) -> ProxyError { error }

    package func decide(_ lookup: RowLookup, timestamp: Int64) throws(ProxyError) -> UpdateDecision<Value> {
        var fragments: [[UInt8]?] = []
        fragments.reserveCapacity(rows.count)
        // A row may be ahead of the clock if another node wrote it before this one joined a cluster, or was left alone.
        var latest = timestamp - 1
        var refused: Int?
        do throws(StorageError) {
            for row in rows where refused == nil {
                try lookup.withRow(row.key, partitionLength: partition.count, of: row.table) { (fragment) throws(StorageError) in
                    if let size = fragment?.count, size > StorageProxy.smallRowSizeMax, gate?.admits(rowsOf: size) == false {
                        return refused = size
                    }
                    guard let fragment else { return fragments.append(nil) }
                    let own: Int64 = try Self.latestTimestamp(in: fragment, of: row.table)
                    let isKnown: Bool = fragment.count >= RowMerge.largeSizeMin && fragments.isEmpty && own == knownTimestamp
                    fragments.append(isKnown ? RowMerge.withoutLargeValues(fragment, writtenAt: own) : fragment.array)
                    latest = max(latest, own)
                }
            }
        } catch {
            throw .storage(error)
        }
        if let refused { throw .largeRow(size: refused) }
        return body(fragments, min(latest, .max - 1) + 1)
    }

    static func latestTimestamp(in fragment: ByteView, of table: TableSchema) throws(StorageError) -> Int64 {
        do throws(MalformedBytes) {
            var row = try RowFragment(fragment)
            var latest = max(row.liveness?.timestamp ?? .min, row.deletion?.timestamp ?? .min)
            while let cell = try row.nextCell() { latest = max(latest, cell.timestamp) }
            return latest
        } catch {
            throw StorageError(error, inRowOf: table)
        }
    }
}

extension TrackedKeyspace {
    /// Runs the decision of an update, unless its partition is locked.
    func decide<Update: PartitionUpdate>(
        _ update: Update,
        _ lookup: RowLookup,
        timestamp: Int64,
        wallTime: Int64,
        planted: PlantedBugs
    ) throws(Update.Failure) -> UpdateDecision<Update.Value> {
        let wallTime: Int64 = planted.contains(.stampByWallClock) ? timestamp : wallTime
        guard !update.managesLocks, !planted.contains(.writeThroughLock) else {
            return try update.decide(lookup, timestamp: timestamp, wallTime: wallTime)
        }
        let isLocked: Bool
        do throws(StorageError) {
            isLocked = try self.isLocked(TablePartition(update.table.storageID, update.partition), lookup)
        } catch {
            throw update.failure(.storage(error))
        }
        guard !isLocked else { throw update.failure(.locked) }
        return try update.decide(lookup, timestamp: timestamp, wallTime: wallTime)
    }

    private func isLocked(_ partition: TablePartition, _ lookup: RowLookup) throws(StorageError) -> Bool {
        try lookup.withRow(lockRow(of: partition).key, partitionLength: partition.key.count, of: locks, Self.holdsLock)
    }
}

extension Latches {
    func covers(_ update: some PartitionUpdate) -> Bool {
        count > 0 && update.partition.withView { covers($0, of: update.table) }
    }
}
