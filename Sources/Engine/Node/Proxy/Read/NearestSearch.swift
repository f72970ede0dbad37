// SPDX-License-Identifier: Apache-2.0

internal import Bytes
package import Cluster
internal import Environment
package import Model
package import Storage

/// A vector search as a query language asks for it.
package struct NearestSearch: Sendable {
    /// So many bytes of rows need no reservation on a shard.
    package static let unreservedBytes: Int = 1 << 20

    package let table: TableSchema
    /// Must not be serial.
    package let level: Consistency
    /// What replicas can test is in here.
    ///
    /// Each node fills in its tokens.
    package var request: NearestRequest
    /// The whole filter, which is applied to the merged rows.
    ///
    /// Called once for each thread that tests rows.
    package var makePredicate: (@Sendable () -> VectorQuery.Predicate)?
    package var wantsStatics: Bool = false
    /// See `VectorQuery.rowBytesMax`.
    package var rowBytesMax: Int = .max
    /// How long it may take, in nanoseconds; at least a cluster's timeout of range reads.
    package var timeout: UInt64 = 0
    /// Asked between steps, on any thread.
    ///
    /// If it says so, the search ends with `StorageError.stopped`.
    package var isCancelled: (@Sendable () -> Bool)?

    package init(_ request: NearestRequest, of table: TableSchema, at level: Consistency) {
        self.request = request
        self.table = table
        self.level = level
    }

    /// The query for this node's shards.
    var query: VectorQuery {
        var query: VectorQuery = VectorQuery(request, table)
        query.makePredicate = makePredicate
        query.wantsStatics = wantsStatics
        query.rowBytesMax = rowBytesMax
        return query
    }
}

package struct NearestResult: Sendable {
    package typealias Completion = @Sendable (Result<NearestResult, ProxyError>) -> Void

    /// Nearest first.
    package var matches: [VectorMatch] = []
    /// Only replicas name any, since a shard searches one state of its rows.
    package var suspects: [SuspectHit] = []
    /// The candidates whose rows the coordinator has read, and those of them that failed the filter.
    package var readCount: Int = 0
    package var filteredCount: Int = 0
    /// The same with SSTables and blocks; nil if other nodes have searched.
    package var usage: ReadUsage?

    package init() {}
}

extension MemoryReservation {
    /// Reserves the rows that a search has found so far.
    func cover(_ nearest: NearestMatches) throws(ProxyError) {
        let needed = nearest.byteCount - NearestSearch.unreservedBytes
        guard needed <= size || resize(to: needed) else { throw .caller(shortage(of: needed)) }
    }
}

extension VectorQuery {
    init(_ request: NearestRequest, _ table: TableSchema) {
        self.init(index: request.index, vector: request.vector, limit: request.limit, now: request.now)
        breadth = request.breadth
        isExact = request.isExact
        tokens = request.tokens
        bounds = request.bounds
        conditions = request.conditions.map { ($0.index, IndexCondition($0, table)) }
        program = request.program
    }
}

extension StorageProxy {
    /// Finds the live rows that are nearest to a vector, from all shards and replicas.
    ///
    /// Fewer rows than the limit come only if no more pass the filter. `.staleSchema` says that the index is gone.
    package func findNearest(_ search: NearestSearch, completion: @escaping NearestResult.Completion) {
        let owner: Shard = node.homeShard
        owner.run { shard in
            guard let coordinator = coordinator(of: search.table.keyspace, on: shard) else {
                return LocalNearest(search.query, of: search.table.storageID, on: node, search.isCancelled, completion).start()
            }
            let rows: NearestRows = NearestRows(search, self, coordinator, owner: shard)
            Task(executorPreference: shard.executor) {
                do throws(ProxyError) { completion(.success(try await rows.find())) } catch { completion(.failure(error)) }
            }
        }
    }

    package func findNearest(_ search: NearestSearch) async throws(ProxyError) -> NearestResult {
        let result = await completion { done in findNearest(search) { done($0) } }
        return try result.get()
    }
}

extension ReplicaService {
    /// Searches this node's rows for a coordinator.
    func findNearest(
        _ request: NearestRequest,
        _ terms: RequestTerms,
        on node: Node,
        done: @escaping @Sendable (Result<NearestAnswer, RequestFailure>) -> Void
    ) {
        node.homeShard.run { [self] shard in
            guard let table = shard.store.table(storageID: request.storageID)?.schema else {
                return done(.failure(.unknownTable(request.storageID)))
            }
            var query: VectorQuery = VectorQuery(request, table)
            query.rowBytesMax = 0
            let clock: any Clock = node.environment.clock
            let isLate: @Sendable () -> Bool = { clock.monotonicNanoseconds() >= terms.deadline }
            LocalNearest(query, of: request.storageID, on: node, isLate) { [self] outcome in
                // Afterwards, since rows may have moved while the shards were reading.
                if let failure = staleness(of: terms) { return done(.failure(failure)) }
                switch outcome {
                case .success(let result): done(.success(NearestAnswer(hits: result.matches.map { ($0.distance, $0.key) })))
                // The coordinator has stopped waiting.
                case .failure(.storage(.stopped)): break
                case .failure(.storage(let error)): done(.failure(RequestFailure(error)))
                case .failure: done(.failure(RequestFailure(.unknown, "the table has no such vector index on this node")))
                }
            }.start()
        }
    }
}
