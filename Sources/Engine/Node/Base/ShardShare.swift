// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
internal import Model

/// The items of a request that one shard owns.
struct ShardShare: Sendable {
    /// Up to so many items cost less than waking their shard.
    fileprivate static let smallCountMax: Int = 24

    let shard: Shard
    var indices: [Int]
}

extension NodeContext {
    /// The shard on whose executor the caller runs.
    var currentShard: Shard? { shards.first { $0.executor.isCurrent } }

    /// The shard that coordinates the caller's requests, also when a long command has left it.
    package var homeShard: Shard { currentShard ?? shards[Work.homeShard % shards.count] }

    func shard(ofKey key: [UInt8]) -> Shard { shard(of: key.withView { Key.token(of: $0) }) }

    /// Groups items by the shards of their keys. Each share keeps their order.
    func shares(of indices: some Collection<Int>, keyAt: (Int) -> [UInt8]) -> [ShardShare] {
        shares(byTokensOf: indices) { keyAt($0).withView { Key.token(of: $0) } }
    }

    func shares(byTokensOf indices: some Collection<Int>, tokenAt: (Int) -> Token) -> [ShardShare] {
        var shares: [ShardShare] = []
        shares.reserveCapacity(min(indices.count, shards.count))
        var places = [Int](repeating: -1, count: shards.count)
        for index in indices {
            let owner = shardMap.shard(of: tokenAt(index))
            if places[owner] < 0 {
                places[owner] = shares.count
                shares.append(ShardShare(shard: shards[owner], indices: []))
                shares[places[owner]].indices.reserveCapacity(2 * indices.count / shards.count + 1)
            }
            shares[places[owner]].indices.append(index)
        }
        return shares
    }
}

extension [ShardShare] {
    /// Runs `body` in a turn of each share's shard. The caller's shard takes the turns of those that sleep and have little to do.
    func visit(_ body: @escaping @Sendable (ShardShare) -> Void) {
        var own: ShardShare?
        for share in self {
            if share.shard.executor.isCurrent {
                own = share
            } else if share.indices.count > ShardShare.smallCountMax || !share.shard.executor.runIfIdle({ body(share) }) {
                share.shard.executor.execute { body(share) }
            }
        }
        guard let own else { return }
        // Jobs for other shards leave after this turn, and should not wait for a large share.
        if count > 1, own.indices.count > ShardShare.smallCountMax { own.shard.executor.execute { body(own) } } else { body(own) }
    }
}
