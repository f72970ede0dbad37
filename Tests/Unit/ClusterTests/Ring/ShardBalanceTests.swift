// SPDX-License-Identifier: Apache-2.0

import Cluster
import Environment
import Model
import TestEffort
import Testing

/// How evenly a node's shards share what it owns. With `THOLOS_THOROUGH=1`, it prints the table of docs/internals/storage.md.
@Suite struct ShardBalanceTests {
    /// The share of the busiest shard of any node, over its node's mean.
    private func busiest(_ owned: [[TokenRange]], _ map: ShardMap) -> Double {
        owned.reduce(1) { worst, ranges in
            let shares = map.shares(of: ranges)
            return max(worst, (shares.max() ?? 0) * Double(map.count) / shares.reduce(0, +))
        }
    }

    /// What each node owns, for each of some sizes of a growing ring.
    private func rings(sizes: [Int], racks: Int, seed: UInt64) -> [[[TokenRange]]] {
        var generator = SplitMix64(seed: seed)
        var nodes: [NodeRecord] = []
        return sizes.map { size in
            for number in nodes.count..<size {
                let location = RingFixture.location(1, 1 + number % racks)
                let tokens = TokenAllocator.allocate(16, for: location, factor: 3, among: nodes, using: &generator)
                nodes.append(RingFixture.record(number, tokens.map(\.value), location))
            }
            let map = RingFixture.map(.networkTopology([DataCenterFactor(dataCenter: "dc1", factor: 3)]), nodes)
            return nodes.map { map.ranges(of: $0.id) }
        }
    }

    @Test(arguments: Effort.isThorough ? [1, 3] : [1]) func everyShardHasItsShare(racks: Int) {
        let sizes = [3, 4, 6, 12, 24, 48]
        for (size, owned) in zip(sizes, rings(sizes: sizes, racks: racks, seed: 1)) {
            for count in [8, 12, 32, 64] {
                let ratio = busiest(owned, ShardMap(count: count, ignoredBits: ShardMap.interleavedBits))
                #expect(ratio <= (size <= 24 ? 1.1 : 1.15), "\(size) nodes of \(count) shards")
            }
            if size == 12 { #expect(busiest(owned, ShardMap(count: 32, ignoredBits: 1)) > 2) }
            for count in Effort.isThorough ? [2, 4, 8, 64] : [] {
                let ratios = [1, 6, 8, 9, 10, 12].map {
                    (busiest(owned, ShardMap(count: count, ignoredBits: $0)) * 100).rounded() / 100
                }
                print("\(racks) racks, \(size) nodes, \(count) shards, by 1, 6, 8, 9, 10 and 12 bits: \(ratios)")
            }
        }
    }
}
