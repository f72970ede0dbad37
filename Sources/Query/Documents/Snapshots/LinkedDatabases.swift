// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import Model
internal import Synchronization

/// For each database, the replicas of the other databases that its transactions have lately gone on to read.
///
/// A snapshot asks them for their clocks before it picks its time. Asking all nodes instead would undo the gain of colocation.
final class LinkedDatabases: Sendable {
    /// In nanoseconds.
    private static let lifetime: UInt64 = 3_600_000_000_000

    private let links: Mutex<[String: (replicas: Set<NodeID>, usedAt: UInt64)]> = Mutex([:])

    func replicas(linkedTo database: String, now: UInt64) -> [NodeID] {
        guard let link = links.withLock({ $0[database] }), now < link.usedAt + Self.lifetime else { return [] }
        return link.replicas.sorted()
    }

    func link(_ replicas: some Sequence<NodeID>, to database: String, now: UInt64) {
        let added = Set(replicas)
        links.withLock { links in
            if links[database] == nil { links = links.filter { now < $0.value.usedAt + Self.lifetime } }
            links[database] = (added.union(links[database]?.replicas ?? []), now)
        }
    }
}
