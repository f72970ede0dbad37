// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
package import Environment
package import Model
internal import Storage

/// A partition of a tracked CQL table, with its two rows in `$locks` (docs/internals/documents.md).
///
/// Every write renews the *version* (`PartitionVersion`), so one comparison covers all rows, those that did not exist too.
/// A transaction that keeps losing announces an *intent*, for which younger ones wait. Intents affect only progress.
package struct VersionedPartition: Sendable {
    /// A partition without a lock, after a majority has applied all its writes.
    package struct State: Sendable {
        /// The timestamp of the last write; 0 if there is none.
        package let version: Int64
        /// For the cells of a transaction: the same in all states of one call, and later than that of every earlier transaction.
        package fileprivate(set) var timestamp: Int64
        fileprivate var latestOverwritten: Int64?
        /// What `Overwritten` says of the written ranges, and of `plannedMutation`.
        package fileprivate(set) var hasLargestTimestamp: Bool = false
        package fileprivate(set) var hidesWrite: Bool = false
        fileprivate var unreadRanges: [KeyBounds] = []
        /// The rows of `keys`, if they were asked for.
        package var fragments: [[UInt8]: [UInt8]] = [:]
        fileprivate var memory: [MemoryReservation] = []
    }

    package enum IntentChange: Sendable { case keep, announce, withdraw }

    /// How long an intent counts, in seconds.
    fileprivate static let intentLifetime: Int64 = 2

    /// Its current definition.
    package let table: TableSchema
    package let key: [UInt8]
    /// The rows that are read with the version.
    package let keys: [[UInt8]]
    /// The rows and ranges of which only the timestamps are read.
    package var writtenRanges: [KeyBounds] = []
    /// A write that `State.hidesWrite` is to judge. Its rows must be among those that are read.
    package var plannedMutation: [UInt8] = []
    fileprivate let lockRow: RowKey
    fileprivate let versionRow: RowKey
    fileprivate let intentRow: RowKey

    package init(_ planned: TableSchema, _ key: [UInt8], reading keys: [[UInt8]] = [], in schema: Schema) throws(ProxyError) {
        guard let table = schema.table(storageID: planned.storageID), let tracked = TrackedKeyspace(table.keyspace, in: schema)
        else { throw .tableDropped }
        (self.table, self.key, self.keys) = (table, key, keys)
        let partition: TablePartition = TablePartition(table.storageID, key)
        lockRow = tracked.lockRow(of: partition)
        versionRow = tracked.lockRow(of: partition, suffix: [1])
        intentRow = tracked.lockRow(of: partition, suffix: [2])
    }

    /// Its share of a group, which holds if nothing was written since `state`.
    ///
    /// - Parameter mutation: empty if the partition was only read.
    package func part(after state: State, writing mutation: [UInt8]) -> GroupPart {
        // The first row names the table, and this one cannot exist.
        let nothing: [UInt8] = key + (table.statics.isEmpty ? [Key.staticRow] : [Key.clustered, Key.endRow])
        let next: PartitionVersion = PartitionVersion(time: TrackedKeyspace.keptTimestamps, cellTime: state.timestamp)
        return GroupPart(rows: [RowKey(table, nothing), versionRow], mutation: versioned(mutation, as: next)) {
            [version = state.version] rows in
            Self.version(in: rows[1]).time == version
        }
    }

    fileprivate static func version(in fragment: [UInt8]?) -> PartitionVersion {
        fragment?.withView { PartitionVersion($0) } ?? PartitionVersion(nil)
    }

    fileprivate func versioned(_ mutation: [UInt8], as version: PartitionVersion) -> [UInt8] {
        guard !mutation.isEmpty else { return [] }
        var writer: MutationWriter = MutationWriter()
        var fragment: ByteWriter = ByteWriter(capacity: 64)
        version.append(to: &fragment)
        writer.begin(table: versionRow.table.storageID)
        versionRow.key.withView { writer.add(key: $0, value: fragment.view) }
        return writer.bytes.array + mutation
    }

    /// Writes an expiring value to a row of `$locks`, or deletes the row.
    fileprivate static func mutation(of row: RowKey, value: [UInt8]?, at time: Int64) -> [UInt8] {
        var writer: MutationWriter = MutationWriter()
        var fragment: ByteWriter = ByteWriter(capacity: 64)
        let now: Int64 = time / 1_000_000
        if let value {
            RowEncoder.begin(liveness: nil, base: time, to: &fragment)
            value.withView { value in
                var cell: Cell = Cell(column: TrackedKeyspace.column, flags: .expiring, timestamp: time, value: value)
                (cell.ttl, cell.localTime) = (UInt32(intentLifetime + 1), now + intentLifetime + 1)
                RowEncoder.append(cell, base: time, to: &fragment)
            }
        } else {
            RowEncoder.begin(liveness: nil, deletion: Deletion(timestamp: time, localTime: now), to: &fragment)
        }
        writer.begin(table: row.table.storageID)
        row.key.withView { writer.add(key: $0, value: fragment.view) }
        return writer.bytes.array
    }
}

/// Orders the requests that compete for a partition: the lowest is the oldest.
package struct Seniority: Sendable {
    /// When the request began, in microseconds since 1970.
    package let age: Int64
    fileprivate let bytes: [UInt8]
    /// From then on it ignores intents, which do not expire while the hybrid clock is ahead of the wall clock.
    fileprivate let patienceEnd: UInt64

    package init(_ node: Node) {
        let clock: any Clock = node.environment.clock
        age = clock.microsecondsSinceEpoch()
        var writer: ByteWriter = ByteWriter(capacity: 16)
        writer.appendBigEndian(age)
        writer.appendBigEndian(node.environment.random.next())
        bytes = writer.array
        patienceEnd = clock.monotonicNanoseconds() + UInt64(2 * VersionedPartition.intentLifetime) * 1_000_000_000
    }
}

/// A compare-and-set of a versioned partition. It takes an older request's intent for a lock.
private struct VersionedUpdate<Value: Sendable>: PartitionUpdate {
    typealias Decide =
        @Sendable (RowLookup, _ version: Int64, _ hasIntent: Bool, _ next: PartitionVersion) throws(ProxyError) ->
        UpdateDecision<Value>

    let target: VersionedPartition
    let seniority: Seniority
    /// Nil if it waits for no intent.
    let clock: (any Clock)?
    var expiryTime: Int64?
    var isDeletion: Bool = true
    let body: Decide

    var table: TableSchema { target.table }
    var partition: [UInt8] { target.key }
    var ranges: [KeyBounds] { target.writtenRanges }
    func rowKeys() throws(ProxyError) -> [RowKey] { target.keys.map { RowKey(table, $0) } + [target.versionRow, target.intentRow] }
    func failure(_ error: ProxyError) -> ProxyError { error }

    func decide(_ lookup: RowLookup, timestamp: Int64) throws(ProxyError) -> UpdateDecision<Value> {
        try decide(lookup, timestamp: timestamp, wallTime: timestamp)
    }

    func decide(_ lookup: RowLookup, timestamp: Int64, wallTime: Int64) throws(ProxyError) -> UpdateDecision<Value> {
        let version: PartitionVersion = VersionedPartition.version(in: try lookup.fragment(of: target.versionRow))
        let intent: [UInt8]? = try lookup.fragment(of: target.intentRow)?.withView { view in
            guard var row = try? RowFragment(view), let cell = try? row.nextCell(), cell.flags.hasValue,
                row.deletion?.covers(cell.timestamp) != true,
                cell.timestamp > timestamp - VersionedPartition.intentLifetime * 1_000_000
            else { return nil }
            return cell.value.array
        }
        if let intent, intent.lexicographicallyPrecedes(seniority.bytes), let clock,
            clock.monotonicNanoseconds() < seniority.patienceEnd
        {
            throw .locked
        }
        return try body(lookup, version.time, intent == seniority.bytes, version.next(time: timestamp, wallTime: wallTime))
    }
}

extension VersionedPartition.State {
    fileprivate mutating func readTimestamps(of target: VersionedPartition, from lookup: RowLookup, now: Int64) throws(ProxyError) {
        do throws(StorageError) {
            let stored = try Overwritten(
                by: target.plannedMutation,
                ranges: target.writtenRanges,
                of: target.table,
                in: lookup,
                among: timestamp...max(timestamp, .max - 1),
                now: now
            )
            latestOverwritten = stored.latest
            hasLargestTimestamp = stored.hasLargestTimestamp
            hidesWrite = stored.hidesWrite
            unreadRanges = stored.unreadRanges
        } catch {
            throw .storage(error)
        }
    }

    fileprivate mutating func readRows(
        of target: VersionedPartition,
        from lookup: RowLookup,
        _ reserve: (Int) throws -> MemoryReservation?
    ) throws(ProxyError) {
        var unreserved = 0
        for key in target.keys {
            let fragment = try lookup.fragment(of: RowKey(target.table, key))
            fragments[key] = fragment
            unreserved += fragment?.count ?? 0
            do {
                guard let reservation = try reserve(unreserved) else { continue }
                memory.append(reservation)
                unreserved = 0
            } catch {
                throw .caller(error)
            }
        }
    }
}

extension RowLookup {
    fileprivate func fragment(of row: RowKey) throws(ProxyError) -> [UInt8]? {
        do throws(StorageError) {
            return try withRow(row.key, partitionLength: row.key.withView { Key.partitionLength(of: $0) }, of: row.table) {
                $0?.array
            }
        } catch {
            throw .storage(error)
        }
    }
}

extension StorageProxy {
    /// Runs an update of a tracked CQL table. It waits for locks, and renews the partition's version.
    ///
    /// What the update itself throws comes back as `ProxyError.caller`.
    package func compareAndSet<Update: PartitionUpdate>(
        versioned update: Update,
        options: UpdateOptions
    ) async throws(ProxyError) -> UpdateResult<Update.Value> {
        let seniority = Seniority(node)
        let rows: [RowKey]
        do { rows = try update.rowKeys() } catch { throw .caller(error) }
        // In such a table, a row either is needed whole or is only written.
        let isOnlyWritten = { (row: RowKey) in row.table.options.isTransactional && !row.omittedColumns.isEmpty }
        let keys = rows.filter { !isOnlyWritten($0) }.map(\.key)
        let ranges = update.ranges + rows.filter(isOnlyWritten).map { KeyBounds.oneRow($0.key) }
        var attempt: Int = 0
        while true {
            var target = try VersionedPartition(update.table, update.partition, reading: keys, in: node.schema)
            target.writtenRanges = ranges
            var versioned: VersionedUpdate<Update.Value> = VersionedUpdate(
                target: target,
                seniority: seniority,
                clock: node.environment.clock
            ) {
                [target] (lookup, _, _, next) throws(ProxyError) in
                do {
                    let decision: UpdateDecision<Update.Value> = try update.decide(lookup, timestamp: next.cellTime)
                    return .write(target.versioned(decision.mutation, as: next), decision.value)
                } catch {
                    throw .caller(error)
                }
            }
            (versioned.expiryTime, versioned.isDeletion) = (update.expiryTime, update.isDeletion)
            let outcome: Result<UpdateResult<Update.Value>, ProxyError> = await run([versioned], options: options)[0]
            guard case .failure(let error) = outcome, error.kind == .staleSchema, attempt < 20 else { return try outcome.get() }
            attempt += 1
            await backOff(attempt: attempt)
        }
    }

    /// Reads the states of some partitions, each once it has no lock. Reads at `QUORUM` then find all writes up to those versions.
    ///
    /// - Parameters:
    ///   - yields: whether it also waits for the intents of older requests.
    ///   - reserve: reserves so many bytes for rows, or returns nil if they are too few to count. Without it no row is returned.
    ///     What it throws comes back as `ProxyError.caller`.
    package func states(
        of partitions: [VersionedPartition],
        for seniority: Seniority,
        yields: Bool,
        intent change: VersionedPartition.IntentChange = .keep,
        reserve: (@Sendable (Int) throws -> MemoryReservation?)? = nil
    ) async throws(ProxyError) -> [VersionedPartition.State] {
        var states: [VersionedPartition.State?] = partitions.map { _ in nil }
        let byKeyspace: [String: [Int]] = Dictionary(grouping: partitions.indices) { partitions[$0].table.keyspace }
        for (_, indices) in byKeyspace.sorted(by: { $0.key < $1.key }) {
            let updates: [VersionedUpdate<VersionedPartition.State>] = indices.map { index in
                let target: VersionedPartition = partitions[index]
                let clock = node.environment.clock
                return VersionedUpdate(target: target, seniority: seniority, clock: yields ? clock : nil) {
                    (lookup, version, hasIntent, next) throws(ProxyError) in
                    var state = VersionedPartition.State(version: version, timestamp: next.cellTime)
                    if let reserve { try state.readRows(of: target, from: lookup, reserve) }
                    try state.readTimestamps(of: target, from: lookup, now: clock.secondsSinceEpoch())
                    guard change == .announce || change == .withdraw && hasIntent else { return .keep(state) }
                    let value: [UInt8]? = change == .announce ? seniority.bytes : nil
                    return .write(VersionedPartition.mutation(of: target.intentRow, value: value, at: next.time), state)
                }
            }
            for (index, outcome) in zip(indices, await run(updates, options: UpdateOptions())) {
                let result: UpdateResult<VersionedPartition.State> = try outcome.get()
                if let error = result.unconfirmed { throw error }
                states[index] = result.value
            }
        }
        let latest: Int64 = states.reduce(0) { max($0, $1?.timestamp ?? 0) }
        // A version is never below the timestamp of its cells, so the commit's time must be above it.
        node.clock.raise(to: latest)
        for index in states.indices { states[index]?.timestamp = latest }
        return states.compactMap { $0 }
    }

    /// The timestamp for a transaction's cells in a partition, which is above all in its `writtenRanges`.
    ///
    /// A long range takes several rounds. A write in between changes the version, and so fails the commit.
    /// What those rounds find out about the largest timestamp is added to `first`.
    package func timestamp(
        forWriting partition: VersionedPartition,
        after first: inout VersionedPartition.State,
        for seniority: Seniority
    ) async throws(ProxyError) -> Int64 {
        var partition = partition
        var state = first
        var timestamp = first.timestamp
        while true {
            if let latest = state.latestOverwritten { timestamp = max(timestamp, min(latest, .max - 1) + 1) }
            guard !state.unreadRanges.isEmpty else { return timestamp }
            guard node.environment.clock.monotonicNanoseconds() < deadline else {
                throw .paxos(.timeout(received: 0, required: 1, contended: 0))
            }
            await backOff(attempt: 1)
            partition.writtenRanges = state.unreadRanges
            state = try await states(of: [partition], for: seniority, yields: false)[0]
            timestamp = max(timestamp, state.timestamp)
            first.hasLargestTimestamp = first.hasLargestTimestamp || state.hasLargestTimestamp
            first.hidesWrite = first.hidesWrite || state.hidesWrite
        }
    }

    /// Returns when a serial read of the partition will find every group that was decided before the call.
    package func awaitUnlock(of partition: VersionedPartition) async throws(ProxyError) {
        // In a cluster the row does not tell: a repair may have spread the lock's deletion without the rows that came with it.
        if isAlone {
            await awaitLocalCommits(in: partition.table.keyspace)
            let fragment: [UInt8]? = try await read([partition.lockRow.key], of: partition.lockRow.table, at: .quorum)[0]
            guard (try? TrackedKeyspace.record(in: fragment)) != nil else { return }
        }
        _ = try await states(of: [partition], for: Seniority(node), yields: false)
    }

    private func run<Value>(_ updates: [VersionedUpdate<Value>], options: UpdateOptions) async -> [VersionedUpdate<Value>.Outcome] {
        var options: UpdateOptions = options
        options.fencesIndexes = true
        return await waitingForLocks(updates, await compareAndSet(updates, options: options), options: options)
    }
}
