// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Model

/// Carrying a client's order of requests from one coordinator to the next (docs/internals/clocks.md).
extension StorageProxy {
    /// How long it waits for the other nodes' clocks, in nanoseconds.
    private static let clockTimeout: UInt64 = 5_000_000_000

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

    package var recordedWallTime: Int64 { node.recordedWallTime }
}
