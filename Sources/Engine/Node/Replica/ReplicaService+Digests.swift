// SPDX-License-Identifier: Apache-2.0

internal import Bytes
package import Cluster
internal import Environment
internal import Model
package import Storage

extension ReplicaService {
    /// A replica scans so many times the bytes of a leaf before it gives up: the answer lists each of its tokens.
    private static let leafExcess: Int = 8

    /// Runs a scan to its end, with other work between its turns. On any thread.
    package func run(_ scan: DigestScan, _ terms: RequestTerms, done: @escaping @Sendable (RequestFailure?) -> Void) {
        let shard = node.shards[scan.shard]
        let turn = { @Sendable [self] in
            guard node.environment.clock.monotonicNanoseconds() < terms.deadline else {
                return done(RequestFailure(.timeout, "the digest has taken too long"))
            }
            shard.store.read { () throws(RequestFailure) in
                guard let table = shard.store.table(storageID: scan.storageID) else {
                    throw RequestFailure.unknownTable(scan.storageID)
                }
                do throws(StorageError) { try scan.step(table, in: shard.store) } catch { throw RequestFailure(error) }
            } done: { [self] (result: Result<Void, RequestFailure>) in
                if case .failure(let failure) = result { return done(failure) }
                if let failure = staleness(of: terms) { return done(failure) }
                scan.isDone ? done(nil) : run(scan, terms, done: done)
            }
        }
        shard.executor.isCurrent ? shard.executor.yield(to: turn) : shard.executor.execute(turn)
    }

    /// Compares leaves with this node's entries, as many as it can by the deadline of `terms`.
    func compare(_ request: DigestRequest, _ terms: RequestTerms) async -> Result<DigestAnswer, RequestFailure> {
        var answer = DigestAnswer()
        for leaf in request.leaves {
            let limit = DigestScan.Limit.atMost(Self.leafExcess * max(leaf.size, 128 << 10))
            let scan = DigestScan(leaf.bounds, of: leaf.storageID, node.shardMap, now: request.now, proof: leaf.proof, limit: limit)
            let failure: RequestFailure? = await completion { run(scan, terms, done: $0) }
            if let failure, failure.reason == .staleEpoch { return .failure(failure) }
            if failure?.reason == .timeout { break }
            if failure != nil || scan.hasGivenUp {
                answer.verdicts.append(.unknown)
            } else {
                answer.verdicts.append(scan.digest == (leaf.digest.high, leaf.digest.low) ? .equal : .differs(scan.tokens))
            }
        }
        return .success(answer)
    }
}
