// SPDX-License-Identifier: Apache-2.0

/// A partition that a workload makes itself, around one of its requests: one machine reaches no other.
struct Isolation {
    /// A member on the other side.
    let other: Machine
    private let machine: Machine
    private let peers: [Machine]

    /// Nil unless the run has partitions anyway, and a majority remains.
    init?(of machine: Machine, _ context: WorkloadContext) {
        peers = context.members.filter { $0 !== machine }
        guard context.hasPartitions, peers.count >= 2, !context.isCheckingProgress else { return nil }
        self.machine = machine
        other = peers[context.random.pick(0...peers.count - 1)]
        for peer in peers {
            machine.world.network.cut(from: machine.index, to: peer.index)
            machine.world.network.cut(from: peer.index, to: machine.index)
        }
    }

    func end() {
        for peer in peers {
            machine.world.network.mend(from: machine.index, to: peer.index)
            machine.world.network.mend(from: peer.index, to: machine.index)
        }
    }
}
