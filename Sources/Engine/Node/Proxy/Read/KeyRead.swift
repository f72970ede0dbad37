// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment
internal import Model
internal import Storage
import Synchronization

/// A read of rows by their whole keys (`StorageProxy.read`).
final class KeyRead: Sendable {
    typealias Row = Result<[UInt8]?, ProxyError>

    private static let rowsPerTurn = 1024
    /// How often a read checks whether a latch has ended, in nanoseconds.
    private static let latchInterval: UInt64 = 1_000_000
    /// The most bytes of the rows of one `ListRead`.
    private static let listBytesMax: Int = 4 << 20
    /// How many rows' blocks are requested together when one row has to wait for the disk.
    static let prefetchCount = 32
    /// Rows of fewer bytes do not count towards `bytesMax`.
    private static let countedSizeMin: Int = 2 << 10

    let proxy: StorageProxy
    let keys: [[UInt8]]
    let table: TableSchema
    let level: Consistency
    let isDurable: Bool
    /// Rows but the first fail with `largeRow` once they have this many bytes together.
    let bytesMax: Int

    init(proxy: StorageProxy, keys: [[UInt8]], table: TableSchema, level: Consistency, isDurable: Bool, bytesMax: Int) {
        self.proxy = proxy
        self.keys = keys
        self.table = table
        self.level = level
        self.isDurable = isDurable
        self.bytesMax = bytesMax
    }

    /// Starts the read, on any thread.
    func start(_ batch: ShardedBatch<Row>) {
        if keys.count <= NodeContext.briefCountMax, !isDurable, proxy.readsLocally {
            return batch.start(on: proxy.node, isBriefRead: true, keyAt: { keys[$0] }) { [self] indices, shard, batch in
                if proxy.readsLocally {
                    readLocally(indices[...], on: shard, batch)
                } else {
                    shard.run { self.start(indices, on: $0, batch) }
                }
            }
        }
        guard keys.count > 1, !level.isSerial, !proxy.readsLocally else {
            return batch.start(on: proxy.node, keyAt: { keys[$0] }, start)
        }
        let owner: Shard = proxy.node.homeShard
        owner.run { self.readList(from: 0, batch, owner: $0) }
    }

    /// Reads the keys from `first` on, in as many lists as they need. Call it on the owner's executor.
    private func readList(from first: Int, _ batch: ShardedBatch<Row>, owner: Shard) {
        guard let source = ReplicaSource(of: table.keyspace, at: level, proxy.node, on: owner, preference: proxy.preference),
            !isCutOff(first, batch)
        else { return batch.start(Array(first..<keys.count), on: proxy.node, keyAt: { keys[$0] }, start) }
        let end = min(first + ReadListRequest.countMax, keys.count)
        var ranges = KeyRangeList(capacity: end - first)
        for key in keys[first..<end] { key.withView { ranges.append(row: $0) } }
        let timeout = proxy.limit(source.options.readTimeout)
        let request = ReadRequest(
            row: keys[first],
            of: table,
            now: proxy.node.environment.clock.secondsSinceEpoch(),
            timeout: timeout
        )
        // Rows count towards `bytesMax` in the order of their keys, so they are collected first.
        let list = ShardedBatch<Result<MergedAnswers, ProxyError>?>(count: ranges.count) { [self] results in
            let rows = zip(first..., results).compactMap { index, result in result.map { row(of: $0, at: index, batch) } }
            if !rows.isEmpty { batch.finish((first..<end).filter { results[$0 - first] != nil }[...]) { rows[$0] } }
            let unsettled = (first..<end).filter { results[$0 - first] == nil }
            if !unsettled.isEmpty { batch.start(unsettled, on: proxy.node, keyAt: { keys[$0] }, start) }
            if end < keys.count { owner.executor.execute { self.readList(from: end, batch, owner: owner) } }
        }
        let size = min(max(bytesMax, ranges.count * Self.countedSizeMin), Self.listBytesMax)
        let positions = Array(0..<ranges.count)
        ListRead.start(request, ranges, of: table, bytesMax: size, from: source, owner: owner) { position, result in
            list.finish(positions[position...position]) { _ in result }
        }
    }

    /// Reads the keys that one shard owns, from replicas one by one. Call it on the shard's executor.
    @Sendable private func start(_ indices: [Int], on shard: Shard, _ batch: ShardedBatch<Row>) {
        guard !proxy.readsOwnReplica,
            let source = ReplicaSource(of: table.keyspace, at: level, proxy.node, on: shard, preference: proxy.preference)
        else {
            return readLocally(indices[...], on: shard, batch)
        }
        batch.runConcurrently(indices[...], on: shard) { [self] index, done in
            guard !isCutOff(index, batch) else { return done(.failure(.largeRow(size: 0))) }
            guard proxy.expectsLargeRows(in: table, on: shard) else { return read(index, from: source, batch, done) }
            proxy.localSize(of: RowKey(table, keys[index]), on: shard) { [self] size in
                if let refusal = refusal(of: size, at: index, batch) { return done(.failure(refusal)) }
                read(index, from: source, admitted: size, batch, done)
            }
        }
    }

    /// - Parameter admitted: the bytes of the row that have been admitted already.
    private func read(
        _ index: Int,
        from source: ReplicaSource,
        admitted: Int = 0,
        _ batch: ShardedBatch<Row>,
        _ done: @escaping @Sendable (Row) -> Void
    ) {
        readReplicas(keys[index], from: source) { [self] in done(row(of: $0, at: index, admitted: admitted, batch)) }
    }

    private func row(
        of result: Result<MergedAnswers, ProxyError>,
        at index: Int,
        admitted: Int = 0,
        _ batch: ShardedBatch<Row>
    ) -> Row {
        result.flatMap { answers in
            do throws(StorageError) {
                return try answers.withRow(keys[index]) { copy($0, at: index, admitted: admitted, batch) }
            } catch {
                return .failure(.storage(error))
            }
        }
    }

    /// Whether the row would be refused whatever its size.
    private func isCutOff(_ index: Int, _ batch: ShardedBatch<Row>) -> Bool {
        index > 0 && batch.byteCount.load(ordering: .relaxed) > bytesMax
    }

    /// Counts a row; nil if it may be copied.
    private func refusal(of size: Int, at index: Int, admitted: Int = 0, _ batch: ShardedBatch<Row>) -> ProxyError? {
        guard size - admitted >= Self.countedSizeMin else { return nil }
        guard batch.byteCount.add(size - admitted, ordering: .relaxed).newValue <= bytesMax || index == 0 else {
            return .largeRow(size: size)
        }
        return proxy.refusal(ofRows: size)
    }

    private func copy(_ fragment: ByteView?, at index: Int, admitted: Int = 0, _ batch: ShardedBatch<Row>) -> Row {
        if let refusal = refusal(of: fragment?.count ?? 0, at: index, admitted: admitted, batch) { return .failure(refusal) }
        return .success(fragment?.array)
    }

    private func readLocally(_ indices: ArraySlice<Int>, on shard: Shard, _ batch: ShardedBatch<Row>) {
        guard proxy.awaitsLatchedRows, shard.latches.count > 0 else { return readStored(indices, on: shard, batch) }
        let deadline = proxy.node.environment.clock.monotonicNanoseconds() + proxy.limit(StorageProxy.lockTimeout)
        awaitLatches(of: indices, on: shard, deadline: deadline) { [self] error in
            if let error { batch.finish(indices) { _ in .failure(error) } } else { readStored(indices, on: shard, batch) }
        }
    }

    /// Calls back once each row has been seen without a latch. It fails after the deadline, or at a commit in doubt.
    private func awaitLatches(
        of indices: ArraySlice<Int>,
        on shard: Shard,
        deadline: UInt64,
        done: @escaping @Sendable (ProxyError?) -> Void
    ) {
        let rest = indices.drop { index in !keys[index].withView { shard.latches.covers($0, of: table) } }
        guard let first = rest.first else { return done(nil) }
        let holder = keys[first].withView { shard.latches.holder(of: $0, in: table) }
        if let cause = proxy.node.commits.doubt(of: holder) { return done(cause) }
        guard proxy.node.environment.clock.monotonicNanoseconds() < deadline else { return done(.locked) }
        shard.executor.schedule(after: Self.latchInterval) {
            self.awaitLatches(of: rest, on: shard, deadline: deadline, done: done)
        }
    }

    private func readStored(_ indices: ArraySlice<Int>, on shard: Shard, _ batch: ShardedBatch<Row>) {
        let measured = shard.store.beginRead(of: shard.store.table(storageID: table.storageID))
        shard.store.read { [self] () throws(StorageError) in
            try readAvailable(indices.prefix(Self.rowsPerTurn), on: shard, batch)
        } done: { [self] result in
            shard.store.endRead(measured)
            switch result {
            case .failure(.tableDropped) where proxy.node.environment.planted.contains(.readDroppedAsEmpty):
                batch.finish(indices) { _ in .success(nil) }
            case .failure(let error): batch.finish(indices) { _ in .failure(.storage(error)) }
            case .success(let rows):
                let (read, rest) = (indices.prefix(rows.count), indices.dropFirst(rows.count))
                if !rest.isEmpty { shard.executor.execute { self.readLocally(rest, on: shard, batch) } }
                guard isDurable else { return batch.finish(read) { rows[$0] } }
                shard.store.whenDurable { error in
                    batch.finish(read) { offset in error.map { .failure(.storage($0)) } ?? rows[offset] }
                }
            }
        }
    }

    /// Reads rows up to the first that fails or has to wait for the disk.
    ///
    /// Throws only if that is the first of all.
    private func readAvailable(
        _ indices: ArraySlice<Int>,
        on shard: Shard,
        _ batch: ShardedBatch<Row>
    ) throws(StorageError) -> [Row] {
        let lookup: RowLookup = .shard(shard)
        var rows: [Row] = []
        rows.reserveCapacity(indices.count)
        for index in indices {
            guard !isCutOff(index, batch) else {
                rows.append(.failure(.largeRow(size: 0)))
                continue
            }
            do throws(StorageError) {
                let length: Int = keys[index].withView { Key.partitionLength(of: $0) }
                rows.append(try lookup.withRow(keys[index], partitionLength: length, of: table) { copy($0, at: index, batch) })
            } catch {
                guard rows.isEmpty else { break }
                for next in indices.dropFirst().prefix(Self.prefetchCount) { _ = try? lookup.size(of: RowKey(table, keys[next])) }
                throw error
            }
        }
        return rows
    }

    private func readReplicas(_ key: [UInt8], from source: ReplicaSource, done: @escaping ReplicaSource.Completion) {
        let timeout = proxy.limit(source.options.readTimeout)
        var request = ReadRequest(row: key, of: table, now: proxy.node.environment.clock.secondsSinceEpoch(), timeout: timeout)
        request.awaitsWrites = proxy.awaitsOpenWrites
        guard level.isSerial else { return source.read(request, of: table, completion: done) }
        source.readSerially([request], of: table, timeout: timeout) { done($0.map { $0[0] }) }
    }
}

extension ProxyError {
    /// The failure of a Paxos operation.
    ///
    /// Its `decide` must have given up only because the schema was stale.
    init(_ result: PaxosResult) {
        switch result {
        case .finished(let outcome, _): self = .paxos(outcome)
        case .overloaded(let limit): self = .replicaRead(.outcome(.overloaded(limit: limit)))
        case .refused(let refusal): self = .replicaRead(refusal)
        case .abandoned: self = .staleSchema
        }
    }
}
