// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import Environment
package import Model
import Synchronization

/// The `UpsertLocks` that one round of upserts has taken, at the nodes that keep those of its collection.
package struct UpsertLease {
    /// With two, rivals still meet at one keeper if the other fails, restarts or is displaced by a new node.
    private static let keeperCount: Int = 2
    /// After so many nanoseconds without an answer, the next node keeps the locks.
    private static let timeout: UInt64 = 2_000_000_000
    /// The nanoseconds that the inserts may take. The lease only matters if their node hangs, or the release is lost.
    private static let writeTime: UInt64 = 10_000_000_000

    /// For each of the leading keys that are locked, whether another upsert may have inserted since the lookups began.
    package private(set) var isStale: [Bool] = []
    private let keys: [UInt64]
    private let owner: UpsertLocks.Owner
    private let node: Node
    private var asked: [NodeID] = []

    /// Takes the locks without waiting for any. Call `release` in the end.
    ///
    /// - Parameter start: when the lookups began, on the monotonic clock.
    package init(_ keys: [UInt64], in table: TableSchema, lookedUpAt start: UInt64, _ proxy: StorageProxy) async {
        let local = NodeID(proxy.node.hostID)
        let clock = proxy.node.environment.clock
        self.keys = keys
        node = proxy.node
        owner = UpsertLocks.Owner(node: local, ticket: node.intents.upsertTickets.wrappingAdd(1, ordering: .relaxed).newValue)
        // With rendezvous hashing, the failure of one node moves only the locks that it has kept.
        func rank(_ id: NodeID) -> UInt64 { (id.uuid.low ^ table.id.low) &* 0x9E37_79B9_7F4A_7C15 }
        let keepers = ((proxy.isEnabled(.upsertLocks) ? proxy.responsivePeers : []) + [local]).sorted { rank($0) < rank($1) }
        // The lookups may have to run again.
        let lease = Self.writeTime + 2 * (clock.monotonicNanoseconds() - start)
        isStale = keys.map { _ in false }
        var answerCount = 0
        // All ask in the same order, so two rivals cannot block each other.
        for keeper in keepers where answerCount < Self.keeperCount && !isStale.isEmpty {
            let keys = Array(keys.prefix(isStale.count))
            asked.append(keeper)
            let answer =
                keeper == local
                ? node.lockUpserts(keys, for: owner, lease: .max)
                : await proxy.ask([keeper], .lock(owner, lease: lease, keys: keys), timeout: Self.timeout).first
            guard let freeTimes = answer else { continue }
            // Only durations are compared, with a margin for the rates of the two clocks.
            let elapsed = clock.monotonicNanoseconds() - start
            isStale = zip(isStale, freeTimes).map { $0 || $1 <= elapsed + elapsed / 8 }
            answerCount += 1
        }
    }

    package func release() {
        for keeper in asked {
            if keeper == owner.node {
                node.unlockUpserts(keys, of: owner)
            } else if let coordinator = node.coordinator {
                let message = InternodeMessage(.intent, epoch: 0, body: IntentMessage.unlock(owner, keys: keys).bytes)
                coordinator.messenger.send(message, to: keeper, coordinator.view)
            }
        }
    }
}

extension Node {
    func lockUpserts(_ keys: [UInt64], for owner: UpsertLocks.Owner, lease: UInt64) -> [UInt64] {
        intents.upsertLocks.withLock { locks in
            locks.lock(keys, for: owner, lease: lease, now: environment.clock.monotonicNanoseconds()) {
                $0.uuid == hostID || coordinator?.peers.isReachable($0) == true
            }
        }
    }

    func unlockUpserts(_ keys: [UInt64], of owner: UpsertLocks.Owner) {
        intents.upsertLocks.withLock { $0.unlock(keys, of: owner, now: environment.clock.monotonicNanoseconds()) }
    }
}
