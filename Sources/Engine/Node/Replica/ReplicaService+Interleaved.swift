// SPDX-License-Identifier: Apache-2.0

internal import Bytes
package import Cluster
internal import Environment
internal import Model
package import Storage

/// Reads of runs of keys that lie on several interleaved shards.
extension ReplicaService {
    /// With fewer ranges, a look at each shard costs more than it saves.
    private static let probedCountMin: Int = 4

    @inline(__always)
    func isMerged(_ request: ReadRequest) -> Bool {
        node.shardMap.isInterleaved && !request.isReversed && request.parts.isEmpty && request.timestampsFrom == nil
            && node.shardMap.interleaves(request.bounds)
    }

    /// Call it in the turn of the shard that has the first key, on which `done` is called too.
    func readMerged(
        _ request: ReadRequest,
        _ terms: RequestTerms,
        on originShard: Shard,
        _ occupancy: ShardOccupancy?,
        done: @escaping @Sendable (Result<ReadAnswer, RequestFailure>) -> Void
    ) {
        guard let table = originShard.store.table(storageID: request.storageID) else {
            return done(.failure(.unknownTable(request.storageID)))
        }
        let hasConditions = !request.conditions.isEmpty
        let run = hasConditions ? ReplicaRead.Run(request) : plainRun(for: request, of: table.schema)
        let merge = ShardMerge(run, of: request.storageID, node.shardMap, hasConditions: hasConditions, occupancy)
        let usesLog = request.storageID == PaxosStore.table.storageID || request.storageID == OpenWriteStore.table.storageID
        let read = MergedRead(merge, on: node, originShard: originShard, mayBorrow: !usesLog) { [self] shard, run, finish in
            readPart(run, of: request, terms, on: shard, done: finish)
        }
        read.start { [self] result in
            if let failure = staleness(of: terms) { return done(.failure(failure)) }
            done(
                result.map { rows in
                    guard hasConditions else { return answer(to: request, with: rows, border: nil, terms) }
                    return answer(to: request, withCandidates: rows, border: nil, terms)
                }
            )
        }
    }

    /// Reads what one shard has of a run. `done` is not called if the request has expired.
    private func readPart(
        _ run: ReplicaRead.Run,
        of request: ReadRequest,
        _ terms: RequestTerms,
        on shard: Shard,
        done: @escaping MergedRead.Completion
    ) {
        guard request.conditions.isEmpty else { return readCandidates(run, of: request, terms, on: shard, done: done) }
        let storageID = request.storageID
        if storageID == OpenWriteStore.table.storageID, !shard.openWrites.prepareForStreaming(shard, node) {
            return done(.failure(RequestFailure(.overloaded, "the open writes cannot be read or stored yet")))
        }
        let measured = shard.store.beginRead(of: shard.store.table(storageID: storageID))
        shard.store.read { () throws(RequestFailure) -> ReplicaRead.Result? in
            guard !self.isExpired(terms) else { return nil }
            guard let table = shard.store.table(storageID: storageID) else { throw RequestFailure.unknownTable(storageID) }
            do throws(StorageError) {
                let contents: TableStore = try terms.contents(of: table, for: run, on: shard)
                let columns: [UInt32]? = request.narrowedColumns(of: table.schema, terms)
                var result: ReplicaRead.Result = try ReplicaRead.read(run, of: contents, columns: columns)
                result.keepView(for: run, of: table)
                return result
            } catch {
                throw RequestFailure(error)
            }
        } done: { result in
            shard.store.endRead(measured)
            switch result {
            case .success(nil): break
            case .success(let rows?) where storageID == PaxosStore.table.storageID:
                // As for any read of Paxos states.
                shard.store.whenDurable { done($0.map { .failure(RequestFailure($0)) } ?? .success(rows)) }
            case .success(let rows?): done(.success(rows))
            case .failure(let failure): done(.failure(failure))
            }
        }
    }

    /// Finds which shards have rows in some ranges; nil if that does not pay. `done` may be called on any shard, or within the call.
    ///
    /// - Parameter request: names the table and the conditions.
    func probe(
        _ ranges: [KeyBounds],
        for request: ReadRequest,
        _ terms: RequestTerms,
        done: @escaping @Sendable (ShardOccupancy?) -> Void
    ) {
        let wide = ranges.filter(node.shardMap.interleaves).map(\.tokens)
        guard wide.count >= Self.probedCountMin, let first = wide.map(\.first).min(), let last = wide.map(\.last).max() else {
            return done(nil)
        }
        let table = request.conditions.isEmpty ? node.schema.table(storageID: request.storageID) : nil
        let unknown = ShardOccupancy(
            of: TokenRange(first, last),
            shardCount: node.shards.count,
            now: request.now,
            hashesMutation: table.map { plainRun(for: request, of: $0).hashesMutation } ?? false
        )
        let (run, occupancy) = (unknown.probe, Collected(unknown))
        let gate = Countdown<Never>(node.shards.count) { _ in done(occupancy.value) }
        node.readBriefly(on: node.shards) { [self] index in
            readPart(run, of: request, terms, on: node.shards[index]) { result in
                // After a failure, the reads themselves go to that shard and meet it again.
                if case .success(let rows) = result { occupancy.change { $0.note(rows, of: index) } }
                gate.finish()
            }
        }
    }
}

extension ReadRequest {
    /// The only columns that need to be decoded; nil for all, as when other replicas' digests cover all.
    func narrowedColumns(of table: TableSchema, _ terms: RequestTerms) -> [UInt32]? {
        // Only a scan of this node's own store is bound to no epoch, and stays on the node.
        guard terms.isLocal && terms.epoch == .max || isProjected && conditions.isEmpty, !omittedColumns.isEmpty else { return nil }
        return table.columns.map(\.id).filter { !omittedColumns.contains($0) }
    }
}

/// Runs the visits of a `ShardMerge` on their shards.
package final class MergedRead: @unchecked Sendable {  // Owner: the executor of `originShard`.
    package typealias Completion = @Sendable (Result<ReplicaRead.Result, RequestFailure>) -> Void
    /// Reads a run in a turn of a shard.
    package typealias Reader = @Sendable (Shard, ReplicaRead.Run, @escaping Completion) -> Void

    private let merge: ShardMerge
    private let node: NodeContext
    private let originShard: Shard
    private let mayBorrow: Bool
    private let read: Reader

    /// - Parameter mayBorrow: whether `read` leaves the commit log alone, and so may run in a borrowed turn.
    package init(_ merge: ShardMerge, on node: NodeContext, originShard: Shard, mayBorrow: Bool, read: @escaping Reader) {
        self.merge = merge
        self.node = node
        self.originShard = originShard
        self.mayBorrow = mayBorrow
        self.read = read
    }

    /// Call it on the executor of `originShard`, where `done` is called too.
    package func start(_ done: @escaping Completion) {
        let visits = merge.nextVisits()
        guard !visits.isEmpty else { return done(.success(merge.finish())) }
        let results = Collected<[ReplicaRead.Result?]>(visits.map { _ in nil })
        let gate = Countdown<RequestFailure>(visits.count) { [self] failure in
            originShard.executor.execute { [self] in
                if let failure { return done(.failure(failure)) }
                for case (let visit, let result?) in zip(visits, results.value) { merge.take(result, of: visit) }
                start(done)
            }
        }
        let shards = visits.map { node.shards[$0.shard] }
        let run: @Sendable (Int) -> Void = { [read] place in
            read(shards[place], visits[place].run) { result in
                switch result {
                case .success(let rows):
                    results.change { $0[place] = rows }
                    gate.finish()
                case .failure(let failure): gate.finish(failure)
                }
            }
        }
        if shards.count == 1, shards[0] === originShard { return run(0) }
        guard !mayBorrow else { return node.readBriefly(on: shards, run) }
        for place in shards.indices { shards[place].executor.execute { run(place) } }
    }
}
