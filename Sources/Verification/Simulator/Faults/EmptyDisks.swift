// SPDX-License-Identifier: Apache-2.0

internal import ControlPlane
internal import Environment
internal import Model
internal import Node

/// Restarts nodes with empty disks and unchanged settings, and checks that no second cluster serves.
///
/// A node that is its own only seed and that no member reaches cannot know better than to found a cluster. Clients do not reach
/// it either. It must stop soon after the members reach it; then an operator empties its disk again, as its log advises.
final class EmptyDisks {
    private static let interval: UInt64 = 250 * SimulatedTime.millisecond
    /// How long a second cluster may serve while the first can reach it.
    private static let detectionTime: UInt64 = 10 * SimulatedTime.second

    private let world: World
    private unowned let operations: ClusterOperations
    /// The node that has lost its disk and has not found its cluster yet.
    private(set) var searching: Machine?
    private(set) var violations: [Violation] = []
    /// When the members were last unable to reach it.
    private var disturbedAt: UInt64 = 0
    /// Whether they could reach it ever since its disk was emptied.
    private var wasUndisturbed: Bool = true

    init(_ world: World, _ operations: ClusterOperations) {
        self.world = world
        self.operations = operations
    }

    /// Empties a machine's disk, and restarts it after the fault's duration.
    func begin(_ fault: Fault, _ machine: Machine) {
        searching = machine
        empty(machine, downFor: UInt64(fault.duration) * SimulatedTime.millisecond)
        watch(machine)
    }

    private func empty(_ machine: Machine, downFor time: UInt64) {
        machine.crash(.none)
        machine.disk.erase()
        wasUndisturbed = true
        disturbedAt = world.now
        world.after(time) { [self] in operations.start(machine) }
    }

    private func watch(_ machine: Machine) {
        world.after(Self.interval) { [self] in
            if !isReached(machine) { (disturbedAt, wasUndisturbed) = (world.now, false) }
            // A node can find the first cluster only while it runs.
            if !machine.isUp { disturbedAt = world.now }
            guard let process = machine.process as? DatabaseProcess, let member = process.node.member, member.identity != nil
            else { return watch(machine) }
            // Until the node is registered, a power loss may still take the cluster's metadata from it.
            if operations.view?.node(NodeID(process.node.hostID)) != nil { return searching = nil }
            if member.outage == .superseded {
                empty(machine, downFor: 0)
            } else if process.isInOtherCluster, wasUndisturbed || world.now - disturbedAt > Self.detectionTime {
                let sentence: String = "node \(machine.index) serves a second cluster, although the first one can reach it"
                return violations.append(Violation(workload: "founding", sentence: sentence))
            }
            watch(machine)
        }
    }

    /// Whether messages flow freely between a machine and all members.
    private func isReached(_ machine: Machine) -> Bool {
        let network: SimulatedNetwork = world.network
        guard network.weather.loss == 0, network.weather.delay == 0 else { return false }
        return operations.members.allSatisfy { other in
            let isFast: Bool = other.slowness == 0 && other.diskSlowness == 0 && !other.isStale && !other.isHung
            let isSound: Bool = other.disk.capacity == .max && other.disk.writeErrorShare == 0
            let isOpen: Bool =
                network.isOpen(from: other.index, to: machine.index) && network.isOpen(from: machine.index, to: other.index)
            return isFast && isSound && isOpen && (other === machine || other.isUp)
        }
    }
}
