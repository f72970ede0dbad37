// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
package import Model
internal import Storage

/// Reads and writes rows for a query language, on a lone node and in a cluster alike.
///
/// Every function may be called on any thread. A completion is called once, on any thread, possibly within the call.
/// The async forms resume on the task's preferred executor.
package struct StorageProxy: Sendable {
    let node: Node
    /// When waits for replicas end with a timeout, on the monotonic clock.
    ///
    /// The coordinator's own timeouts apply too.
    package var deadline: UInt64 = .max
    /// Asked before reads and scans copy large rows, and before an update asks replicas for one.
    package var gate: (any LargeRowGate)?
    /// The replicas that reads ask first; nil for the nearest.
    package var preference: ReplicaPreference?
    /// Whether a read by key waits for the commits that have latched its rows, as a write of them would.
    package var awaitsLatchedRows: Bool = false
    /// Whether a plain read of one row in a cluster does the work of `awaitWrites` on its way.
    package var awaitsOpenWrites: Bool = false
    /// Whether reads by key and scans of indexes take a lone node's routes (`OwnReplica`).
    package var readsOwnReplica: Bool = false

    var readsLocally: Bool { readsOwnReplica || isAlone }

    /// A timeout in nanoseconds, shortened so that it ends just after the deadline.
    func limit(_ timeout: UInt64) -> UInt64 {
        guard deadline < .max else { return timeout }
        // Messages round it down to microseconds.
        return min(timeout, deadline - min(deadline, node.environment.clock.monotonicNanoseconds()) + 1000)
    }

    /// The coordinator for a keyspace; nil if this node's store alone has its rows.
    ///
    /// Call it on the shard's executor.
    package func coordinator(of keyspace: String, on shard: Shard) -> Coordinator? {
        node.coordinator.flatMap { $0.placement(of: keyspace, owner: shard) == nil ? nil : $0 }
    }

    /// Reads rows by their whole keys, in parallel, and returns their merged fragments in the order of the keys.
    ///
    /// A fragment includes the row's deletion and its cell tombstones. It is nil if nothing is stored for the row, or if a
    /// partition or range deletion hides all of it.
    ///
    /// - Parameters:
    ///   - level: `serial` and `localSerial` also finish pending compare-and-set writes to the same table.
    ///   - durable: on a lone node, waits until what was read is durable. A serial read always does.
    ///   - bytesMax: the result ends early, after one row at least, where the rows would take much more than this.
    package func read(
        _ keys: [[UInt8]],
        of table: TableSchema,
        at level: Consistency,
        durable: Bool = false,
        bytesMax: Int = .max,
        completion: @escaping @Sendable (Result<[[UInt8]?], ProxyError>) -> Void
    ) {
        if level.isSerial, writesRecords(to: table) { return check(keys, of: table, completion: completion) }
        let isDurable: Bool = durable || level.isSerial
        let read = KeyRead(proxy: self, keys: keys, table: table, level: level, isDurable: isDurable, bytesMax: bytesMax)
        let batch = ShardedBatch<Result<[UInt8]?, ProxyError>>(count: keys.count) { rows in
            // A caller without a limit expects a row for each key.
            let end: Int? =
                bytesMax == .max ? nil : rows.dropFirst().firstIndex { if case .failure(.largeRow) = $0 { true } else { false } }
            let rows: ArraySlice<KeyRead.Row> = rows[..<(end ?? rows.count)]
            completion(Result { () throws(ProxyError) in try rows.map { (row) throws(ProxyError) in try row.get() } })
        }
        read.start(batch)
    }

    /// A serial read of a collection: an update that keeps its rows.
    private func check(
        _ keys: [[UInt8]],
        of table: TableSchema,
        completion: @escaping @Sendable (Result<[[UInt8]?], ProxyError>) -> Void
    ) {
        let updates: [CompareAndSet<[UInt8]?>] = keys.map { key in
            CompareAndSet([RowKey(table, key)], isDeletion: true) { rows, _ in .keep(rows[0]) }
        }
        Task(executorPreference: node.homeShard.executor) {
            let outcomes = await waitingForLocks(updates, compareAndSet(updates), options: UpdateOptions())
            completion(
                Result { () throws(ProxyError) in try outcomes.map { (outcome) throws(ProxyError) in try outcome.get().value } }
            )
        }
    }

    /// Reads the next page of a scan, in key order: by token, and within a partition by clustering key.
    package func scan(_ request: ScanRequest, completion: @escaping @Sendable (Result<ScanPage, ProxyError>) -> Void) {
        RangeScan(request, proxy: self, completion: completion).start()
    }

    /// Cuts some tokens into ranges whose scans can run in parallel, in order.
    ///
    /// They are the shards' ranges. Interleaved shards are all visited for each range, so only a large table is cut there.
    package func scanRanges(of table: TableSchema, in tokens: TokenRange = .all) -> [TokenRange] {
        guard node.shardMap.isInterleaved else {
            return node.shards.flatMap(\.store.tokenRanges).sorted { $0.first < $1.first }.common(with: [tokens])
        }
        // A range should be worth a full turn of each shard.
        let rows: Int = node.currentShard.map { $0.store.table(storageID: table.storageID)?.fragmentCount ?? 0 } ?? .max
        let count: Int = min(max(rows / 4096, 1), node.shards.count)
        let lanes = ShardMap(count: count)
        return (0..<count).flatMap { lanes.ranges(of: $0) }.common(with: [tokens])
    }

    /// Whether scans read rows where they are stored, without a copy.
    package var scansInPlace: Bool { isAlone && !node.shardMap.isInterleaved }

    /// Runs each update as an atomic read-modify-write of its partition, and returns a result for each, in order.
    ///
    /// The updates are independent: some may fail while others are applied. Those of one partition run in order. All must be
    /// of one keyspace. A lone node decides them in one turn of each shard, with one sync; a cluster writes them
    /// as one record, or runs Paxos for each.
    package func compareAndSet<Update: PartitionUpdate>(
        _ updates: [Update],
        options: UpdateOptions = UpdateOptions(),
        completion: @escaping @Sendable ([Update.Outcome]) -> Void
    ) {
        let batch = ShardedBatch<Update.Outcome>(count: updates.count, completion: completion)
        if updates.count > 1, updates.allSatisfy(writesRecords), let coordinator = node.coordinator {
            return RecordedUpdates(updates: updates, options: options, results: batch, proxy: self, coordinator: coordinator)
                .start()
        }
        let order: TimestampOrder? = options.isOrdered && updates.count > 1 ? TimestampOrder(count: updates.count, on: node) : nil
        if BatchedUpdates.start(updates, options, batch, order, self) { return }
        let isSingle: Bool = updates.count == 1 && !updates[0].managesLocks && updates[0].table.collection != nil
        let caller: Int? = isSingle ? node.shards.firstIndex { $0.executor.isCurrent } : nil
        batch.start(on: node, keyAt: { updates[$0].partition }) { indices, shard, batch in
            let run: ShardUpdates = ShardUpdates(updates, options: options, batch: batch, shard: shard, proxy: self)
            run.order = order
            run.originShard = caller == shard.index ? nil : caller
            run.start(indices[...])
        }
    }

    /// The most bytes before the last update, and the most updates, of a call that `UpdateOptions.isOrdered`.
    ///
    /// With Paxos, all their first rounds must run at once.
    package static let orderedSizeMax: Int = 1 << 20
    package var orderedCountMax: Int { writesTogether ? 1024 : 512 }
}

extension StorageProxy {
    package func read(
        _ keys: [[UInt8]],
        of table: TableSchema,
        at level: Consistency,
        durable: Bool = false,
        bytesMax: Int = .max
    ) async throws(ProxyError) -> [[UInt8]?] {
        let result: Result<[[UInt8]?], ProxyError> = await withUnsafeContinuation { continuation in
            read(keys, of: table, at: level, durable: durable, bytesMax: bytesMax) { continuation.resume(returning: $0) }
        }
        return try result.get()
    }

    package func scan(_ request: ScanRequest) async throws(ProxyError) -> ScanPage {
        let result: Result<ScanPage, ProxyError> = await withUnsafeContinuation { continuation in
            scan(request) { continuation.resume(returning: $0) }
        }
        return try result.get()
    }

    package func compareAndSet<Update: PartitionUpdate>(
        _ updates: [Update],
        options: UpdateOptions = UpdateOptions()
    ) async -> [Update.Outcome] {
        await withUnsafeContinuation { continuation in
            compareAndSet(updates, options: options) { continuation.resume(returning: $0) }
        }
    }

    package typealias Boxed = any AnyObject & Sendable

    /// `compareAndSet` for hot paths in other modules, which would run the generic form unspecialized.
    ///
    /// Unlike that, it waits for locks, and gives the updates of a partition one round (`compareAndSet(combining:)`).
    package func compareAndSet(
        boxed updates: [CompareAndSet<Boxed>],
        options: UpdateOptions
    ) async -> [Result<UpdateResult<Boxed>, ProxyError>] {
        var tokens: TokenSet? = updates.count > 1 ? TokenSet(capacity: updates.count) : nil
        if updates.contains(where: { tokens?.insertIfNew($0.partition.withView { Key.token(of: $0) }, of: $0.table) == false }) {
            return await compareAndSet(combining: updates, options: options)
        }
        let outcomes: [Result<UpdateResult<Boxed>, ProxyError>] = await withUnsafeContinuation { continuation in
            compareAndSet(updates, options: options) { continuation.resume(returning: $0) }
        }
        return outcomes.contains(where: \.isLocked) ? await waitingForLocks(updates, outcomes, options: options) : outcomes
    }
}
