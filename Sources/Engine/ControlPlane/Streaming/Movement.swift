// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import Model
internal import Node

/// A change of the replicas of some ranges, for which nodes must fetch rows.
enum Movement: Sendable {
    /// A join, a leave or a move.
    case node(NodeRecord)
    case replication(ReplicationChange)

    /// The epoch at which it began, which identifies it in messages and notes.
    var number: UInt64 {
        switch self {
        case .node(let mover): mover.movement
        case .replication(let change): change.movement
        }
    }

    var purpose: TransferPlan.Purpose {
        switch self {
        case .node(let mover): .gain(by: mover)
        case .replication(let change): .replicate(change)
        }
    }

    /// The nodes that have work to do before the movement can go on, sorted.
    func receivers(in view: ClusterView) -> [NodeID] {
        switch self {
        case .node(let mover):
            var strategies: Set<ReplicationStrategy> = []
            var receivers: Set<NodeID> = []
            for (_, placement) in view.replicated where strategies.insert(placement.map.strategy).inserted {
                receivers.formUnion(placement.map.gains(by: mover.id, in: view.nodes).keys)
            }
            return receivers.sorted()
        case .replication(let change): return ReplicaDelta(change, nodes: view.nodes).receivers.sorted()
        }
    }

    /// The ranges that this node gains in a keyspace that the movement concerns, with their present replicas.
    func gains(from map: ReplicaMap, in view: ClusterView) -> [ReplicatedRange] {
        switch self {
        case .node(let mover): return (map.gains(by: mover.id, in: view.nodes)[view.local] ?? []).flatMap { map.ranges(in: $0) }
        case .replication(let change):
            return ReplicaDelta(change, nodes: view.nodes).ranges.filter {
                // Every node keeps a range that has no replicas.
                $0.replicas.pending.contains(view.local) || $0.replicas.joint.isEmpty && !$0.replicas.natural.contains(view.local)
            }
        }
    }
}

extension ClusterView {
    /// The movements that have begun and are not handed over yet.
    var movements: [Movement] {
        nodes.filter { $0.state.isUnderWay && !$0.isHandedOver }.map(Movement.node)
            + replicationChanges.filter { $0.phase == .clearing || $0.phase == .streaming }.map(Movement.replication)
    }
}
