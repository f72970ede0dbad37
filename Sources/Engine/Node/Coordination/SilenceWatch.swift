// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import Environment
internal import Model

/// Tells the nodes that hang from those that only work long on a request.
///
/// An awaited node gets probes, which it answers without any work. If it misses one and then sends nothing else either, it hangs.
/// So a cluster that is slow as a whole gets no query twice.
struct SilenceWatch {
    /// How long a request waits before its first check, and between two, in nanoseconds.
    static let interval: UInt64 = 20_000_000

    /// The nodes that were silent at the last check.
    private var suspects: [NodeID] = []

    /// Probes the awaited nodes, and returns those that hang. Call it on the shard's executor, after each `interval`.
    mutating func check(_ awaited: [NodeID], _ coordinator: Coordinator, on shard: Shard) -> [NodeID] {
        let (view, statistics): (ClusterView, ReadStatistics) = (coordinator.view, coordinator.statistics[shard.index])
        for id in awaited where id != view.local && statistics.probed.insert(id).inserted {
            let timeout: UInt64 = Self.probeTimeout(isNear: view.dataCenter(of: id) == view.localDataCenter)
            // A round notes the nodes that miss it as silent, until their next message.
            let round: Round = Round(of: [id], view, coordinator.messenger, owner: shard) { _ in
                shard.executor.schedule(after: Self.interval / 2) { statistics.probed.remove(id) }
            }
            round.ask(.write, WriteRequest(timeout: timeout / 1000, mutation: []).bytes, timeout: timeout, epoch: 0)
        }
        return note(silent: coordinator.peers.silentNodes.filter(awaited.contains))
    }

    /// One check is not enough: after a stall of this node, its timers fire before it reads the messages that have come.
    private mutating func note(silent: [NodeID]) -> [NodeID] {
        defer { suspects = silent }
        return silent.filter(suspects.contains)
    }

    /// In nanoseconds. Another data center may be on the other side of the world.
    private static func probeTimeout(isNear: Bool) -> UInt64 { isNear ? 30_000_000 : 500_000_000 }
}
