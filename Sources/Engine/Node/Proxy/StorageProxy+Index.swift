// SPDX-License-Identifier: Apache-2.0

internal import Environment
package import Model
package import Storage

extension StorageProxy {
    /// Reads the next page of an index with extracted terms, in term order, merged from all shards and replicas.
    ///
    /// At `quorum` it finds every row whose write a quorum acknowledged before the call. A scan without ranges reads nothing,
    /// and tells whether enough replicas have built the index and which fields are multikey.
    ///
    /// - Parameters:
    ///   - durable: on a lone node, waits until what was read is durable.
    ///   - snapshot: the state to read. If it is lost, the result is `notBuilt`.
    ///   - makeFold: on a lone node, takes the place of the scan's program.
    package func scanIndex(
        _ scan: OrderedScan,
        of table: TableSchema,
        at level: Consistency,
        durable: Bool = false,
        snapshot: ScanSnapshot? = nil,
        makeFold: IndexProgram.FoldMaker? = nil,
        completion: @escaping @Sendable (Result<OrderedScanResult, ProxyError>) -> Void
    ) {
        guard let shard = node.currentShard else {
            return node.shards[0].executor.execute {
                scanIndex(
                    scan,
                    of: table,
                    at: level,
                    durable: durable,
                    snapshot: snapshot,
                    makeFold: makeFold,
                    completion: completion
                )
            }
        }
        guard !readsOwnReplica, let coordinator = coordinator(of: table.keyspace, on: shard) else {
            let now = node.environment.clock.secondsSinceEpoch()
            var local = LocalIndexScan(scan: scan, storageID: table.storageID, now: now, isDurable: durable, gate: gate)
            local.deadline = deadline
            local.makeFold = makeFold
            local.snapshot = snapshot
            if scan.isFold { local.countEnd = min(shard.store.monotonicNanoseconds + LocalIndexScan.countTimeMax, deadline) }
            return local.start(on: node, completion: completion)
        }
        if let refusal = refusal(ofScanning: table, on: shard) { return completion(.failure(refusal)) }
        // A count that began on a lone node has no position from which replicas could go on.
        guard scan.afterInShards.isEmpty else { return completion(.success(.notBuilt)) }
        ReplicaIndexScan(scan, of: table, at: level, self, coordinator, owner: shard, in: snapshot, completion: completion)
            .start()
    }

    package func scanIndex(
        _ scan: OrderedScan,
        of table: TableSchema,
        at level: Consistency,
        durable: Bool = false,
        snapshot: ScanSnapshot? = nil,
        makeFold: IndexProgram.FoldMaker? = nil
    ) async throws(ProxyError) -> OrderedScanResult {
        let result: Result<OrderedScanResult, ProxyError> = await withUnsafeContinuation { continuation in
            scanIndex(scan, of: table, at: level, durable: durable, snapshot: snapshot, makeFold: makeFold) {
                continuation.resume(returning: $0)
            }
        }
        return try result.get()
    }

    /// Reads the next page of this node's own copy of some tokens, which must be in order. It may lack acknowledged writes.
    package func scanOwnIndex(
        _ scan: OrderedScan,
        of table: TableSchema,
        tokens: [TokenRange]
    ) async throws(ProxyError) -> OrderedScanResult {
        let result: Result<OrderedScanResult, ProxyError> = await withUnsafeContinuation { continuation in
            node.shards[0].executor.execute {
                let now = node.environment.clock.secondsSinceEpoch()
                LocalIndexScan(scan: scan, storageID: table.storageID, tokens: tokens, now: now)
                    .start(on: node) { continuation.resume(returning: $0) }
            }
        }
        return try result.get()
    }

    /// Whether a scan of an index asks more shards than two reads by key do.
    package var scansManyShards: Bool { !isAlone || node.shards.count > 2 }

    /// Whether this node has built an index.
    ///
    /// Only a hint for planning: `scanIndex` may still answer `notBuilt`.
    package func isBuilt(_ index: IndexSchema, of table: TableSchema) -> Bool { node.progress(of: index, table).isBuilt }
}
