// SPDX-License-Identifier: Apache-2.0

import CQL
internal import Environment
import Model
internal import Node
import Synchronization

/// How long the requests of clients have taken in the last five to ten minutes, by what they did, and their counts since the start.
final class RequestLatencies: Sendable {
    /// Of the connections of one shard. A request takes one look at the clock, and a lock only if another shard answers it.
    final class OfShard: @unchecked Sendable {  // Owner: the shard's executor, but for `others`.
        private static let none = [RecentHistogram](repeating: RecentHistogram(), count: StatementKind.allCases.count)

        let clock: any Clock
        let executor: any Executor
        /// By `StatementKind`, in nanoseconds.
        @ShardOwned private var times = OfShard.none
        @ShardOwned private var counters: RequestCounters = RequestCounters()
        /// The same of requests that were answered on other executors.
        private let others = Mutex((times: OfShard.none, counters: RequestCounters()))
        /// When the requests came that are being handed over, for `end`.
        @ShardOwned private(set) var arrival: UInt64 = 0

        fileprivate init(_ executor: any Executor, _ clock: any Clock) {
            self.executor = executor
            self.clock = clock
        }

        /// Notes that requests have come, which are handed over now.
        func noteArrival() { arrival = clock.monotonicNanoseconds() }

        /// Notes a request that has its answer; one without a kind is left out of the recent times. On any thread.
        ///
        /// - Returns: whether this is known to be the shard's.
        @discardableResult
        func end(
            _ operation: RequestOperation,
            _ kind: StatementKind? = nil,
            error: RequestErrorKind?,
            since start: UInt64,
            at time: UInt64? = nil
        ) -> Bool {
            let now = time ?? clock.monotonicNanoseconds()
            let isLong: Bool = now - start >= Work.quantum && Work.isLong
            guard executor.isCurrent else {
                others.withLock { others in
                    if let kind { others.times[kind.rawValue].note(now - start, at: now) }
                    others.counters.count(operation, error: error, nanoseconds: now - start, isLong: isLong)
                }
                return false
            }
            if let kind { times[kind.rawValue].note(now - start, at: now) }
            counters.count(operation, error: error, nanoseconds: now - start, isLong: isLong)
            return true
        }

        fileprivate func totals() async -> RequestCounters {
            await withCheckedContinuation { continuation in
                executor.execute { [self] in
                    var sums: RequestCounters = RequestCounters()
                    sums.add(counters)
                    others.withLock { sums.add($0.counters) }
                    continuation.resume(returning: sums)
                }
            }
        }

        fileprivate func counts() async -> [Histogram] {
            await withCheckedContinuation { continuation in
                executor.execute { [self] in
                    let now = clock.monotonicNanoseconds()
                    let elsewhere = others.withLock { $0.times }
                    var sums = times.map { $0.counts(at: now) }
                    for kind in sums.indices { sums[kind].add(elsewhere[kind].counts(at: now)) }
                    continuation.resume(returning: sums)
                }
            }
        }
    }

    let shards: [OfShard]

    init(_ node: Node) { shards = node.shards.map { OfShard($0.executor, node.environment.clock) } }

    /// The counters of all shards together.
    func totals() async -> RequestCounters {
        var sums: RequestCounters = RequestCounters()
        for shard in shards { sums.add(await shard.totals()) }
        return sums
    }

    /// In nanoseconds, by `StatementKind`.
    func counts() async -> [Histogram] {
        var sums = [Histogram](repeating: Histogram(), count: StatementKind.allCases.count)
        for shard in shards {
            for (kind, counts) in await shard.counts().enumerated() { sums[kind].add(counts) }
        }
        return sums
    }
}
