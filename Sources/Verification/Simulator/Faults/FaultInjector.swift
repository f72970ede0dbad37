// SPDX-License-Identifier: Apache-2.0

internal import Environment

/// Brings the faults of a schedule about, takes them back in time, and all at the end.
final class FaultInjector {
    /// A node that is off for so many milliseconds comes back with other limits.
    private static let changeTime = 3000

    private let world: World
    private let operations: ClusterOperations
    private let start: (Machine) -> Void
    private var isOver = false
    private var hasCrashes: Bool = false
    private lazy var interruptions: Interruptions = Interruptions(world) { [weak self] in
        if self?.isOver == false { self?.begin($0) }
    }
    /// How often each kind happened; a fault of a node that was down at the time, or gone, didn't.
    private(set) var counts: [FaultKind: Int] = [:]

    /// - Parameter start: starts a machine that is down, and sees to it that it comes up in the end.
    init(_ world: World, _ operations: ClusterOperations, start: @escaping (Machine) -> Void) {
        self.world = world
        self.operations = operations
        self.start = start
    }

    func arm(_ schedule: FaultSchedule) {
        hasCrashes = schedule.faults.contains { $0.kind == .crash }
        for fault in schedule.faults {
            world.after(UInt64(fault.time) * SimulatedTime.millisecond) { [self] in
                if !isOver { begin(fault) }
            }
        }
    }

    /// Takes everything back but a `LastingFault`: from now on nothing else goes wrong.
    func heal() {
        isOver = true
        world.network.weather = SimulatedNetwork.Weather()
        world.network.mendAll()
        interruptions.end()
        for machine in world.machines {
            machine.onNewOwners = nil
            machine.afterJob = nil
            machine.isStale = false
            machine.slowness = 0
            machine.diskSlowness = 0
            machine.disk.keepPower()
            machine.disk.readErrorShare = 0
            // As at the end of such a fault: the process is started again.
            if machine.disk.writeErrorShare > 0, machine.isUp { machine.crash(.all) }
            machine.disk.writeErrorShare = 0
            machine.disk.bitFlipShare = 0
            makeRoom(machine)
            resume(machine)
            machine.clock.preemptionShare = 0
            machine.clock.setDrift(0)
            machine.clock.setRight()
        }
    }

    private func makeRoom(_ machine: Machine) {
        if machine.lastingFault != .full { machine.disk.capacity = .max }
    }

    private func resume(_ machine: Machine) {
        if machine.lastingFault != .hung { machine.resume() }
    }

    private func begin(_ fault: Fault) {
        guard fault.node < world.machines.count else { return }
        let machine = world.machines[fault.node]
        if fault.kind.needsProcess, !machine.isUp || machine.isHung || machine.lastingFault != nil { return }
        if fault.kind == .oneWay, fault.amount >= world.machines.count { return }
        // One such fault at a time: with more nodes, too few would be left to decide anything, and no rows would move.
        if fault.kind == .staleNode, world.machines.contains(where: \.isStale) { return }
        if fault.kind == .bitFlips || fault.kind == .readErrors, !leavesOthersSound(fault, machine) { return }
        world.log.note(.fault, at: world.now, machine: fault.node, detail: "\(fault)")
        switch fault.kind {
        case .join, .decommission, .replace, .move, .repair, .rebuild, .cleanup, .replication:
            guard operations.begin(fault, machine) else { return }
            if hasCrashes, fault.kind != .repair, fault.kind != .cleanup { crashAmidUnit(after: fault) }
        case .emptyDisk:
            guard operations.begin(fault, machine) else { return }
            guard fault.amount > 0 else { break }
            cut(Fault(time: fault.time, kind: .partition, duration: fault.duration + fault.amount, amount: 1 << fault.node))
        case .crash: for victim in victims(of: fault, machine) { crash(victim, fault) }
        case .partition, .oneWay: cut(fault)
        case .loss, .delay, .duplication: changeWeather(fault)
        case .staleNode: cutOffLog(machine, fault)
        case .interruption: interruptions.arm(fault)
        case .clockJump:
            machine.clock.jump(microseconds: Int64(fault.amount) * 1000)
            if fault.duration > 0 { after(fault) { machine.clock.jump(microseconds: Int64(fault.amount) * -1000) } }
        case .clockDrift:
            machine.clock.setDrift(Int64(fault.amount))
            after(fault) { machine.clock.setDrift(0) }
        case .hang:
            machine.hang()
            after(fault) { [self] in resume(machine) }
        case .preemption:
            machine.clock.preemptionShare = Double(fault.amount) / 1000
            after(fault) { machine.clock.preemptionShare = 0 }
        case .slowNode:
            machine.slowness = UInt64(fault.amount) * SimulatedTime.millisecond
            after(fault) { machine.slowness = 0 }
        case .slowDisk:
            machine.diskSlowness = UInt64(fault.amount) * SimulatedTime.millisecond
            after(fault) { machine.diskSlowness = 0 }
        case .fullDisk:
            machine.disk.capacity = machine.disk.usedBytes + fault.amount
            machine.disk.hasBeenFilled = true
            after(fault) { [self] in makeRoom(machine) }
        case .readErrors:
            machine.disk.readErrorShare = Double(fault.amount) / 1000
            after(fault) { machine.disk.readErrorShare = 0 }
        case .bitFlips:
            machine.disk.bitFlipShare = Double(fault.amount) / 1000
            after(fault) { machine.disk.bitFlipShare = 0 }
        case .writeErrors: failWrites(machine, fault)
        }
        counts[fault.kind, default: 0] += 1
    }

    /// Half of the transfers lose their source or their receiver between two pieces. That takes too little time for a drawn crash to hit.
    private func crashAmidUnit(after operation: Fault) {
        var random = SplitMix64(seed: SplitMix64.mixed(UInt64(operation.time)))
        guard random.chance(0.5) else { return }
        var left = random.pick(1...100)
        world.network.streamObserver = { [unowned self] source, receiver in
            left -= 1
            guard left == 0 else { return }
            let duration = [10, 500, 3000][random.pick(0...2)]
            let crash = Fault(time: Int(world.now / SimulatedTime.millisecond), kind: .crash, node: random.chance(0.5) ? source : receiver, duration: duration)
            world.after(random.next(upperBound: SimulatedTime.millisecond)) { [self] in if !isOver { begin(crash) } }
        }
    }

    private func after(_ fault: Fault, _ action: @escaping () -> Void) {
        world.after(UInt64(fault.duration) * SimulatedTime.millisecond) { [self] in
            if !isOver { action() }
        }
    }

    /// Keeps the metadata log from a node at once, or from as many as `fault` says when ranges next get other owners.
    private func cutOffLog(_ machine: Machine, _ fault: Fault) {
        let begin = { [self] (machine: Machine) in
            machine.isStale = true
            after(fault) { machine.isStale = false }
        }
        // One such fault at a time: of those that wait, the last.
        for other in world.machines { other.onNewOwners = nil }
        guard fault.amount > 0 else { return begin(machine) }
        let count = world.machines.count
        for offset in 0..<min(fault.amount, count) {
            let machine = world.machines[(fault.node + offset) % count]
            machine.onNewOwners = { [world] in
                world.log.note(.fault, at: world.now, machine: machine.index, detail: "misses that ranges have other owners")
                begin(machine)
            }
        }
    }

    /// Damage that lasts is on one disk at a time, and all others give what they have meanwhile: else no replica might be able to
    /// read a row, and then none writes to views what follows from a change of it.
    private func leavesOthersSound(_ fault: Fault, _ machine: Machine) -> Bool {
        let isLasting = fault.kind == .bitFlips && fault.amount < 0
        return world.machines.allSatisfy { other in
            other === machine || (isLasting ? other.disk.isSound : other.disk.bitFlipShare >= 0)
        }
    }

    private func victims(of crash: Fault, _ machine: Machine) -> [Machine] {
        guard crash.reach != .node, operations.dataCenterCount > 1 else { return [machine] }
        let place = operations.location(of: machine)
        return operations.members.filter { other in
            let location = operations.location(of: other)
            return other.isUp && !other.isHung && other.lastingFault == nil
                && (crash.reach == .zone ? location == place : location.dataCenter == place.dataCenter)
        }
    }

    private func crash(_ machine: Machine, _ fault: Fault) {
        let restart = { [self] in
            // Whoever has looked after the node for so long may have changed its settings.
            if fault.duration >= Self.changeTime { machine.limitsSeed = UInt64(fault.time) }
            world.after(UInt64(fault.duration) * SimulatedTime.millisecond) { [self] in start(machine) }
        }
        guard fault.amount != 0 else {
            machine.crash(fault.kept)
            return restart()
        }
        machine.onPowerLoss = restart
        guard fault.amount < 0 else { return machine.disk.powerOff(afterOperations: fault.amount) }
        // It is another after each step of a movement.
        let known = operations.placementEpoch(of: machine)
        machine.afterJob = { [operations, unowned machine] in
            guard operations.placementEpoch(of: machine) != known else { return }
            machine.afterJob = nil
            machine.disk.powerOff(afterOperations: -fault.amount)
        }
    }

    /// A disk whose writes fail leaves logs that take nothing more: whoever runs the node mends the disk
    /// and starts it again.
    private func failWrites(_ machine: Machine, _ fault: Fault) {
        machine.disk.writeErrorShare = Double(fault.amount) / 1000
        after(fault) { [self] in
            machine.disk.writeErrorShare = 0
            guard machine.isUp else { return }
            machine.crash(.all)
            start(machine)
        }
    }

    private func cut(_ fault: Fault) {
        var ways: [(Int, Int)] = []
        if fault.kind == .oneWay {
            ways = [(fault.node, fault.amount)]
        } else {
            let count = world.machines.count
            let isInside = { (node: Int) in fault.amount >> node & 1 == 1 }
            for from in 0..<count {
                for to in 0..<count where isInside(from) != isInside(to) { ways.append((from, to)) }
            }
        }
        for (from, to) in ways { world.network.cut(from: from, to: to) }
        after(fault) { [self] in
            for (from, to) in ways { world.network.mend(from: from, to: to) }
        }
    }

    private func changeWeather(_ fault: Fault) {
        switch fault.kind {
        case .loss:
            world.network.weather.loss = Double(fault.amount) / 1000
            after(fault) { [self] in world.network.weather.loss = 0 }
        case .duplication:
            world.network.weather.duplication = Double(fault.amount) / 1000
            after(fault) { [self] in world.network.weather.duplication = 0 }
        default:
            world.network.weather.delay = UInt64(fault.amount) * SimulatedTime.millisecond
            after(fault) { [self] in world.network.weather.delay = 0 }
        }
    }
}
