// SPDX-License-Identifier: Apache-2.0

internal import Model
internal import Synchronization

/// Enforces `per_partition_rate_limit` in at most 256 KiB.
///
/// Safe to use from any thread.
///
/// A set-associative table keeps a token bucket for each partition, and evicts the one with the least debt. So hot partitions
/// stay in it, and no partition is ever refused for the requests of another.
final class PartitionLimits: Sendable {
    private struct Bucket {
        var key: UInt64 = 0
        var paidAt: UInt64 = 0
    }

    private final class Stripe: Sendable {
        /// Empty until its first use.
        let buckets: Mutex<[Bucket]> = Mutex([])
    }

    private static let stripeCount: Int = 64
    private static let setCount: Int = 32
    private static let setSize: Int = 8

    private let stripes: [Stripe] = (0..<stripeCount).map { _ in Stripe() }

    /// Counts one read or write of a partition, and throws if it is over the table's limit.
    func admit(_ token: Token, of table: TableSchema, isWrite: Bool, now: UInt64) throws(Refusal) {
        let rate: Int = Int(isWrite ? table.options.partitionRateLimit.writes : table.options.partitionRateLimit.reads)
        guard rate > 0 else { return }
        // A token is a hash already.
        let key: UInt64 = UInt64(bitPattern: token.value) ^ (isWrite ? table.id.low : table.id.high)
        let first: Int = Int((key >> 16) % UInt64(Self.setCount)) * Self.setSize
        let isAdmitted: Bool = stripes[Int(key % UInt64(Self.stripeCount))].buckets.withLock { buckets in
            if buckets.isEmpty { buckets = Array(repeating: Bucket(), count: Self.setCount * Self.setSize) }
            var place: Int = first
            for index in first..<first + Self.setSize {
                if buckets[index].key == key {
                    place = index
                    break
                }
                if buckets[index].paidAt < buckets[place].paidAt { place = index }
            }
            let paidAt: UInt64 = buckets[place].key == key ? buckets[place].paidAt : 0
            guard let next = RateLimiter.advance(paidAt, rate: rate, now: now) else { return false }
            buckets[place] = Bucket(key: key, paidAt: next)
            return true
        }
        guard isAdmitted else { throw Refusal(partitionOf: table, isWrite: isWrite, rate: rate) }
    }
}
