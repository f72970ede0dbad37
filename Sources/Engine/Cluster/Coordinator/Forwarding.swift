// SPDX-License-Identifier: Apache-2.0

package import Model

/// Decides how one message reaches the replicas of other data centers: through one of them in each, the relay.
///
/// If a relay fails or an answer is late, the replicas that have not answered get the message directly, once. So it never crosses
/// more often than without relays. A replica may get it twice.
package struct Forwarding: Sendable {
    package struct Relay: Sendable {
        package let id: NodeID
        package let targets: [NodeID]
    }

    package let relays: [Relay]
    /// The replicas that have neither answered nor been given up.
    private var awaited: [NodeID]

    /// The live replicas of each other data center that has several.
    package static func groups(of replicas: [Replica], outside dataCenter: String) -> [[NodeID]] {
        let remote = Dictionary(grouping: replicas.filter { $0.isAlive && $0.dataCenter != dataCenter }, by: \.dataCenter)
        return remote.sorted { $0.key < $1.key }.map { $0.value.map(\.id) }.filter { $0.count > 1 }
    }

    /// A group of which all are silent gets no relay.
    package init(_ groups: [[NodeID]], silent: [NodeID]) {
        relays = groups.compactMap { group in
            guard let id = group.first(where: { !silent.contains($0) }) else { return nil }
            return Relay(id: id, targets: group.filter { $0 != id })
        }
        awaited = relays.flatMap { [$0.id] + $0.targets }
    }

    /// Whether a replica is a relay or the target of one.
    package func covers(_ id: NodeID) -> Bool { relays.contains { $0.id == id || $0.targets.contains(id) } }

    package mutating func answered(by id: NodeID) { awaited.removeAll { $0 == id } }

    /// Gives a replica up, and returns those that now need the message directly.
    package mutating func lose(_ id: NodeID) -> [NodeID] {
        let direct = relays.first { $0.id == id }?.targets.filter { awaited.contains($0) } ?? []
        awaited.removeAll { $0 == id || direct.contains($0) }
        return direct
    }

    /// Gives all relays up. Returns those that have not answered, and the replicas that now need the message directly.
    package mutating func timedOut() -> (silent: [NodeID], direct: [NodeID]) {
        let ids = relays.map(\.id)
        let silent = ids.filter { awaited.contains($0) }
        return (silent, ids.flatMap { lose($0) })
    }
}
