// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import Environment
internal import Model
import Synchronization

/// The `ScanSnapshot`s that this node shares with others, by their ids. Any thread may use it.
///
/// A coordinator releases the ended ones in batches, so that a short read costs no further message.
final class ScanSnapshots: Sendable {
    /// In nanoseconds.
    private static let sweepInterval: UInt64 = 100_000_000
    /// How many nanoseconds a replica waits for the next page, since the coordinator may have stopped.
    private static let lease: UInt64 = 600_000_000_000

    private struct State {
        /// Those of this node's own requests have no expiry.
        var entries: [UInt64: (snapshot: ScanSnapshot, expiry: UInt64?)] = [:]
        var isSweepScheduled: Bool = false
    }

    private let state: Mutex<State> = Mutex(State())

    /// Registers a snapshot that this node coordinates.
    func identity(of snapshot: ScanSnapshot, on node: Node) -> ScanSnapshot.Identity {
        snapshot.identity {
            let id: UInt64 = node.environment.random.next()
            state.withLock { $0.entries[id] = (snapshot, nil) }
            scheduleSweep(on: node)
            return ScanSnapshot.Identity(id: id, start: node.environment.clock.monotonicNanoseconds())
        }
    }

    /// The snapshot that a coordinator asks for; nil if it has expired, or if this node has restarted.
    func snapshot(for asked: OrderedReadRequest.Snapshot, on node: Node) -> ScanSnapshot? {
        let expiry = node.environment.clock.monotonicNanoseconds() + Self.lease
        defer { scheduleSweep(on: node) }
        return state.withLock { state in
            let known = state.entries[asked.id]
            guard known != nil || !asked.isTaken else { return nil }
            let snapshot = known?.snapshot ?? ScanSnapshot(on: node)
            if known == nil || known?.expiry != nil { state.entries[asked.id] = (snapshot, expiry) }
            return snapshot
        }
    }

    func release(_ ids: [UInt64]) {
        state.withLock { state in
            for id in ids { state.entries.removeValue(forKey: id)?.snapshot.end() }
        }
    }

    private func scheduleSweep(on node: Node) {
        guard state.withLock({ !$0.entries.isEmpty && !exchange(&$0.isSweepScheduled, with: true) }) else { return }
        node.shards[0].executor.schedule(after: Self.sweepInterval) { [self] in sweep(on: node) }
    }

    private func sweep(on node: Node) {
        let now = node.environment.clock.monotonicNanoseconds()
        let ended = state.withLock { state in
            state.isSweepScheduled = false
            return state.entries.filter { $0.value.snapshot.isEnded || $0.value.expiry ?? .max < now }
        }
        release(Array(ended.keys))
        guard let coordinator = node.coordinator, !node.isClosed else { return }
        scheduleSweep(on: node)
        let own = ended.filter { $0.value.expiry == nil }.keys.sorted()
        guard !own.isEmpty else { return }
        let message = InternodeMessage(.clock, epoch: 0, body: ClockMessage.releaseScans(own).bytes)
        for id in node.proxy.otherOwners where coordinator.peers.isReachable(id) {
            coordinator.messenger.send(message, to: id, coordinator.view)
        }
    }
}
