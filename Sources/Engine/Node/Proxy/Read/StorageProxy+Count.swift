// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import Environment
package import Model
package import Storage

/// The number of a table's rows, as far as it is known without a scan.
package struct RowCount: Sendable {
    /// Of all tokens but `unknown`.
    package var tally: RowTally = RowTally()
    /// The ranges whose replicas differ or have not answered. The caller must scan them.
    package var unknown: [TokenRange] = []
}

extension StorageProxy {
    /// Counts the rows of a collection's table: exactly if it is small or quiet, and otherwise within 2 %.
    ///
    /// - Parameters:
    ///   - column: the first column, of which each live row has a value.
    ///   - level: must not be serial.
    package func countRows(
        of table: TableSchema,
        column: UInt32,
        options: RowCountRequest.Options,
        at level: Consistency
    ) async throws(ProxyError) -> RowCount {
        let request: RowCountRequest = RowCountRequest(storageID: table.storageID, column: column, options: options)
        let result: Result<RowCount, ProxyError> = await withUnsafeContinuation { continuation in
            node.homeShard.run { shard in
                guard let coordinator = coordinator(of: table.keyspace, on: shard) else {
                    return node.countRows(request) { continuation.resume(returning: $0.map { RowCount(tally: $0[0]) }) }
                }
                CoordinatedCount.run(request, of: table, at: level, self, coordinator, owner: shard) {
                    continuation.resume(returning: .success($0))
                }
            }
        }
        return try result.get()
    }
}

extension NodeContext {
    /// Adds up the tallies of this node's shards.
    fileprivate func countRows(_ request: RowCountRequest, done: @escaping @Sendable (Result<[RowTally], ProxyError>) -> Void) {
        let sums: Collected<[RowTally]> = Collected(request.ranges.map { _ in RowTally() })
        let gate: Countdown<ProxyError> = Countdown(shards.count) { done($0.map { .failure($0) } ?? .success(sums.value)) }
        for shard in shards {
            shard.run { shard in
                guard let table = shard.store.table(storageID: request.storageID) else { return gate.finish(.tableDropped) }
                shard.store.countRows(request, of: table) { result in
                    switch result {
                    case .success(let tallies):
                        sums.change { for index in tallies.indices { $0[index].add(tallies[index]) } }
                        gate.finish()
                    case .failure(let error):
                        gate.finish(shard.store.table(storageID: request.storageID) == nil ? .tableDropped : .storage(error))
                    }
                }
            }
        }
    }
}

extension ReplicaService {
    func count(
        _ request: RowCountRequest,
        _ terms: RequestTerms,
        done: @escaping @Sendable (Result<RowCountAnswer, RequestFailure>) -> Void
    ) {
        node.countRows(request) { [self] result in
            if let failure = staleness(of: terms) { return done(.failure(failure)) }
            done(result.map(RowCountAnswer.init).mapError { RequestFailure(.unknown, $0.description) })
        }
    }
}
