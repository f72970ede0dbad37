// SPDX-License-Identifier: Apache-2.0

internal import Cluster
import Model
internal import Node
import Storage

/// What a node could gain from its cores and its disk. These are notes, since an upgrade must leave a clean result clean.
extension Doctor {
    /// Up to so many times the mean, the busiest shard is no reason for a change.
    private static let shardLoadMax: Double = 1.3

    static func notesOfMachine(_ node: Node, _ state: NodeCondition) -> [String] {
        [noteOfShards(node, state), noteOfReserve(node)].compactMap(\.self)
    }

    private static func noteOfShards(_ node: Node, _ state: NodeCondition) -> String? {
        guard let view = node.coordinator?.view, node.shardMap.ignoredBits < ShardMap.interleavedBits else { return nil }
        let sizes = Dictionary(state.tables.map { ($0.schema.keyspace, $0.metrics.data.size) }, uniquingKeysWith: +)
        let keyspaces: [(ranges: [TokenRange], size: Int)] = sizes.compactMap { keyspace, size in
            view.placement(of: keyspace).map { ($0.map.ranges(of: view.local), size) }
        }
        let present: Double = busiestShard(of: node.shardMap, in: keyspaces)
        let possible: Double = busiestShard(
            of: ShardMap(count: node.shards.count, ignoredBits: ShardMap.interleavedBits),
            in: keyspaces
        )
        guard present > max(shardLoadMax, 1.1 * possible) else { return nil }
        func text(_ ratio: Double) -> String { String((ratio * 10).rounded() / 10) }
        return "The busiest shard owns \(text(present)) times the mean, and would own \(text(possible)) with"
            + " 'ignored_token_bits: \(ShardMap.interleavedBits)'; see 'Change the cores' in docs/machines.md"
    }

    /// The part of the data that the busiest shard owns, over the mean.
    static func busiestShard(of map: ShardMap, in keyspaces: [(ranges: [TokenRange], size: Int)]) -> Double {
        var loads = [Double](repeating: 0, count: map.count)
        for (ranges, size) in keyspaces {
            let shares: [Double] = map.shares(of: ranges)
            let total: Double = shares.reduce(0, +)
            // An empty keyspace counts only if all are.
            for shard in loads.indices where total > 0 { loads[shard] += shares[shard] / total * Double(size + 1) }
        }
        let total: Double = loads.reduce(0, +)
        return total > 0 ? (loads.max() ?? 0) * Double(map.count) / total : 1
    }

    private static func noteOfReserve(_ node: Node) -> String? {
        let reserve: CompactionReserve = node.files.compactionReserve
        guard reserve.isPending, reserve.wanted > 0 else { return nil }
        return "This node does not keep the \(size(reserve.wanted)) free that 'compact' may need on a full disk; it will once"
            + " \(size(2 * (reserve.wanted + node.options.store.diskReserve))) have been free"
    }
}
