// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import Environment
internal import Model
internal import Storage
import Synchronization

extension ReplicaService {
    /// Takes part in the repair of a range. On any thread.
    func repair(
        _ message: RepairMessage,
        _ terms: RequestTerms,
        done: @escaping @Sendable (Result<RepairAnswer, RequestFailure>) -> Void
    ) {
        let parts = node.shards.map { shard in
            (shard, shard.store.tokenRanges.compactMap { $0.intersection(message.range) })
        }.filter { !$0.1.isEmpty }
        let sum = RepairSum()
        let gate = Countdown<RequestFailure>(parts.count) { [node] failure in
            if let failure { return done(.failure(failure)) }
            if message.step == .prove { node.control?.note(.repaired(message)) }
            done(.success(sum.answer))
        }
        for (shard, ranges) in parts {
            run(on: ranges[0].first, terms, refused: { gate.finish($0) }) { _ in
                guard let table = shard.store.table(storageID: message.storageID) else {
                    return gate.finish(RequestFailure.unknownTable(message.storageID))
                }
                switch message.step {
                case .begin:
                    table.changes.begin(message.repair)
                    let size = shard.store.size(of: table, in: ranges)
                    sum.add(shard.store.unchanged(in: ranges, of: table), size: size)
                    gate.finish()
                case .confirm:
                    guard table.changes.hasBegun(message.repair) else {
                        let text = "this node has restarted since the repair began"
                        return gate.finish(RequestFailure(.unknown, text))
                    }
                    shard.store.whenDurable { gate.finish($0.map { RequestFailure($0) }) }
                case .prove:
                    table.changes.prove(ranges, by: message.repair)
                    gate.finish()
                }
            }
        }
    }
}

/// What the shards of a replica say of a range.
private final class RepairSum: Sendable {
    private let state = Mutex(RepairAnswer())

    var answer: RepairAnswer {
        state.withLock { answer in
            answer.unchanged.sort { $0.range.first < $1.range.first }
            return answer
        }
    }

    func add(_ unchanged: [RepairedRange], size: Int) {
        state.withLock { answer in
            answer.unchanged += unchanged
            answer.size += size
        }
    }
}
