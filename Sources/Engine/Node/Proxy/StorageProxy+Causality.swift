// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import Environment
package import Model

/// Carrying a client's order of requests from one coordinator to the next (docs/internals/cluster.md).
extension StorageProxy {
    /// How long it waits for the other nodes' clocks, in nanoseconds.
    private static let clockTimeout: UInt64 = 5_000_000_000
    /// How long a reply waits for the replicas to raise their clocks, in nanoseconds.
    private static let raiseTimeout: UInt64 = 500_000_000
    /// A lead of so many microseconds may be an error of measurement, and is not worth a round of messages.
    private static let leadMax: Int64 = 1000

    /// Raises this node's clock to a time that a client has seen, so that its next write gets a later one.
    ///
    /// Clients' times are not signed. One that is more than `HybridClock.offsetMax` ahead counts only as far as some node has it.
    package func advanceClock(toClientTime time: Int64) async {
        guard time > node.clock.now(), !isAlone, let coordinator = node.coordinator,
            !node.environment.planted.contains(.reorderSession)
        else { return }
        guard time > node.clock.physicalTime + HybridClock.offsetMax else { return node.clock.raise(to: time) }
        guard !TrackedKeyspace.all(in: node.schema).isEmpty else { return }
        // A majority of its replicas has the time of an acknowledged write, so a hung node need not be waited for again.
        let silent: [NodeID] = coordinator.peers.silentNodes
        let peers: [NodeID] = coordinator.view.nodes.map(\.id).filter {
            $0 != coordinator.local && coordinator.peers.isReachable($0) && !silent.contains($0)
        }
        guard !peers.isEmpty else { return }
        await withUnsafeContinuation { (continuation: UnsafeContinuation<Void, Never>) in
            let end: Once<Void> = Once { continuation.resume() }
            let answers: Countdown<Never> = Countdown(peers.count) { _ in end.call(()) }
            for id in peers {
                coordinator.messenger.readClock(.read, of: id, timeout: limit(Self.clockTimeout)) { clock in
                    node.clock.raise(to: clock ?? 0)
                    if node.clock.now() >= time { end.call(()) }
                    answers.finish()
                }
            }
        }
    }

    /// The time for the reply to a read. It covers all that this node has seen, and no later write gets an earlier timestamp.
    ///
    /// Mostly that is the time which the replicas' wall clocks have reached. If this node has seen a later one, it raises their clocks.
    ///
    /// - Parameter keyspace: nil for all tracked keyspaces.
    package func reachedTime(in keyspace: String?, atLeast wanted: Int64) async -> Int64 {
        let now = node.clock.now()
        func groups() -> [[NodeID]] {
            let keyspaces = keyspace.map { [$0] } ?? Array(TrackedKeyspace.all(in: node.schema).keys)
            return keyspaces.flatMap(replicaGroups)
        }
        guard let coordinator = node.coordinator,
            let offset = coordinator.reachedClocks.offset(of: keyspace, groups: groups)
        else { return max(now, wanted) }
        let reached = Int64(node.environment.clock.monotonicNanoseconds() / 1000) + offset
        let time = max(min(now, reached), now - HybridClock.offsetMax, node.clock.raisedTime, wanted)
        guard time > reached + Self.leadMax else { return time }
        // A read that was answered without a majority must not fail here.
        let message = ClockMessage.raise(to: time)
        let round = MajorityRound(Array(Set(groups())), known: [], coordinator.view, coordinator)
        _ = await round.ask(.clock, message.bytes, timeout: limit(Self.raiseTimeout))
        return time
    }

    /// The different sets of replicas of a keyspace. A write needs a majority of one of them.
    package func replicaGroups(of keyspace: String) -> [[NodeID]] { node.placement(of: keyspace)?.groups ?? [] }

    /// Raises this node's clock to those of some nodes, and returns the nodes that have answered promptly.
    package func adoptClocks(of nodes: [NodeID]) async -> Set<NodeID> {
        guard let coordinator = node.coordinator else { return [] }
        let peers = nodes.filter { $0 != coordinator.local }
        let answers = await coordinator.messenger.askResponsive(peers, .read, for: ClockAnswer.self)
        for answer in answers.values { node.clock.raise(to: answer.clock) }
        return Set(answers.keys).union([coordinator.local])
    }

    package var recordedWallTime: Int64 { node.recordedWallTime }
}
