// SPDX-License-Identifier: Apache-2.0

@testable import Simulator
import Testing

/// A process that does nothing.
private final class Idle: Machine.Process {}

/// Schedules of faults: their text, their drawing, and how they are made smaller.
@Suite struct FaultTests {
    @Test func everyFaultIsReadAsItWasPrinted() throws {
        for seed in 1...200 as ClosedRange<UInt64> {
            let schedule = FaultSchedule(
                seed: seed,
                kinds: Set(FaultKind.allCases),
                nodeCount: 5,
                duration: 60_000
            )
            #expect(try FaultSchedule(text: "# drawn\n\n" + schedule.text) == schedule)
        }
    }

    @Test func helpGoesOnBelowWhereATextBegins() {
        #expect(SimulateCommand.folded("a node joins", behind: "  join  ") == "  join  a node joins")
        let text = Array(repeating: "word", count: 30).joined(separator: " ")
        let lines = SimulateCommand.folded(text, behind: "  join  ").split(separator: "\n")
        #expect(lines.map(\.count) == [77, 77, 17])
        #expect(lines[1].hasPrefix("        word word"))
    }

    @Test func lineThatIsNoFaultIsNamed() {
        for line in ["1.0s", "1.0s quake node=1", "x crash", "1.0s crash node=-1", "1.0s crash kept=half"] {
            #expect(throws: ScheduleError.self) { try FaultSchedule(text: "1.0s crash node=0\n" + line) }
        }
    }

    @Test func oneNodeHasNoFaultsOfTheNetwork() {
        for seed in 1...100 as ClosedRange<UInt64> {
            let schedule = FaultSchedule(
                seed: seed,
                kinds: Set(FaultKind.allCases),
                nodeCount: 1,
                duration: 60_000
            )
            #expect(!schedule.faults.contains { $0.kind.isOfNetwork || $0.node != 0 })
        }
    }

    /// Most stale nodes wait for ranges to get other owners, which another node's move brings about.
    @Test func nodeMovesWhenAnotherIsToMissIt() {
        var waiting = [0, 0, 0]
        for seed in 1...100 as ClosedRange<UInt64> {
            let faults = FaultSchedule(seed: seed, kinds: [.staleNode, .move, .crash], nodeCount: 5, duration: 60_000).faults
            let stale = faults.filter { $0.kind == .staleNode }
            #expect(!stale.isEmpty)
            // One at a time.
            #expect(zip(stale, stale.dropFirst()).allSatisfy { $0.time + $0.duration <= $1.time })
            for fault in stale where fault.amount > 0 {
                waiting[fault.amount] += 1
                let stale = (0..<fault.amount).map { (fault.node + $0) % 5 }
                #expect(faults.contains { $0.kind == .move && $0.time == fault.time + 1 && !stale.contains($0.node) })
            }
        }
        #expect(waiting[1] > 30)
        #expect(waiting[2] > 60)
    }

    /// A quorum of a range's old owners goes on by what it knew only if two of three do.
    @Test func twoNodesCanMissTheSameMovement() {
        let world = World(seed: 3)
        defer { world.end() }
        let machines = (0..<5).map { _ in world.addMachine() }
        let operations = ClusterOperations(world, nodeCount: 5, dataCenterCount: 1)
        let injector = FaultInjector(world, operations) { _ in }
        injector.arm(FaultSchedule([Fault(time: 0, kind: .staleNode, node: 4, duration: 10_000, amount: 2)]))
        world.run(for: SimulatedTime.second)
        #expect(machines.allSatisfy { !$0.isStale })
        for machine in machines { machine.onNewOwners?() }
        #expect(machines.map(\.isStale) == [true, false, false, false, true])
        world.run(for: 11 * SimulatedTime.second)
        #expect(machines.allSatisfy { !$0.isStale })
        injector.heal()
    }

    /// Only where there are crashes and movements.
    @Test func nodesLosePowerInStepsOfMovements() {
        func crashes(_ kinds: Set<FaultKind>) -> [Fault] {
            (1...50 as ClosedRange<UInt64>).flatMap { seed -> [Fault] in
                let faults = FaultSchedule(seed: seed, kinds: kinds, nodeCount: 5, duration: 60_000).faults
                let found = faults.filter { $0.kind == .crash && $0.amount < 0 }
                for crash in found {
                    #expect(faults.contains { $0.kind.movesRanges && (1...8000).contains(crash.time - $0.time) })
                }
                return found
            }
        }
        #expect(crashes([.crash, .move, .join]).count > 50)
        #expect(crashes([.crash, .repair]).isEmpty)
    }

    @Test func aNodeLosesItsPowerWhenItHasHeardOfAStep() throws {
        let cluster = try SmallCluster(seed: 3)
        defer { cluster.world.end() }
        let operations = ClusterOperations(cluster.world, nodeCount: 3, dataCenterCount: 1)
        let injector = FaultInjector(cluster.world, operations) { _ in }
        injector.arm(
            FaultSchedule([
                Fault(time: 0, kind: .crash, node: 1, duration: 10, amount: -5), Fault(time: 5000, kind: .move, node: 2),
            ])
        )
        let machine = cluster.world.machines[1]
        cluster.world.run(for: 4 * SimulatedTime.second)
        #expect(machine.isUp)
        cluster.world.run(for: 10 * SimulatedTime.second)
        #expect(!machine.isUp)
    }

    /// As if somebody had changed its settings meanwhile. They stay so.
    @Test func aNodeThatWasOffForLongHasOtherLimits() throws {
        let world = World(seed: 3)
        defer { world.end() }
        let machine = world.addMachine()
        try machine.start(shardCount: 1) { _ in Idle() }
        let seeds = Box<[UInt64?]>([])
        let injector = FaultInjector(world, ClusterOperations(world, nodeCount: 1, dataCenterCount: 1)) { machine in
            seeds.value.append(machine.limitsSeed)
            try? machine.start(shardCount: 1) { _ in Idle() }
        }
        injector.arm(
            FaultSchedule([
                Fault(time: 100, kind: .crash, duration: 500), Fault(time: 1000, kind: .crash, duration: 3000),
                Fault(time: 5000, kind: .crash, duration: 10),
            ])
        )
        world.run(for: 10 * SimulatedTime.second)
        #expect(seeds.value == [nil, 1000, 1000])
    }

    @Test func aClockMayBeSetRight() {
        let world = World(seed: 3)
        defer { world.end() }
        let clock = world.addMachine().clock
        let injector = FaultInjector(world, ClusterOperations(world, nodeCount: 1, dataCenterCount: 1)) { _ in }
        injector.arm(FaultSchedule([Fault(time: 0, kind: .clockJump, duration: 1000, amount: 60_000)]))
        world.run(for: SimulatedTime.second / 2)
        #expect(clock.microsecondsSinceEpoch() == SimulatedClock.epoch + 60_500_000)
        world.run(for: SimulatedTime.second)
        #expect(clock.microsecondsSinceEpoch() == SimulatedClock.epoch + 1_500_000)
    }

    /// Somebody has to be able to read a row, or nobody writes to views what follows from its changes.
    @Test func damageThatLastsIsOnOneDiskAlone() throws {
        let world = World(seed: 3)
        defer { world.end() }
        let disks = try (0..<3).map { _ in
            let machine = world.addMachine()
            try machine.start(shardCount: 1) { _ in Idle() }
            return machine.disk
        }
        let injector = FaultInjector(world, ClusterOperations(world, nodeCount: 3, dataCenterCount: 1)) { _ in }
        injector.arm(
            FaultSchedule([
                Fault(time: 0, kind: .bitFlips, node: 0, duration: 2000, amount: -300),
                Fault(time: 100, kind: .bitFlips, node: 1, duration: 1000, amount: -300),
                Fault(time: 200, kind: .readErrors, node: 2, duration: 1000, amount: 500),
                Fault(time: 3000, kind: .readErrors, node: 2, duration: 2000, amount: 500),
                Fault(time: 3100, kind: .bitFlips, node: 0, duration: 1000, amount: -300),
            ])
        )
        world.run(for: SimulatedTime.second)
        #expect(disks.map(\.isSound) == [false, true, true])
        world.run(for: 3 * SimulatedTime.second)
        #expect(disks.map(\.isSound) == [true, true, false])
    }

    @Test func replicationChangesByAnyStep() {
        #expect(ReplicationChanges.choices(after: [1], nodes: [3]) == [[2], [3]])
        #expect(ReplicationChanges.choices(after: [4], nodes: [6]) == [[1], [2], [3], [5]])
        // The first data center keeps a replica.
        #expect(ReplicationChanges.choices(after: [2, 1], nodes: [2, 1]) == [[1, 0], [1, 1], [2, 0]])
    }

    @Test func shrinkingLeavesWhatIsNeeded() {
        let faults = (0..<40).map { Fault(time: $0 * 1000, kind: .crash) }
        let needed: Set<Fault> = [faults[3], faults[17], faults[38]]
        let (schedule, runs) = Shrinking.shrink(FaultSchedule(faults), runsMax: 500) { schedule in
            needed.isSubset(of: schedule.faults)
        }
        #expect(Set(schedule.faults) == needed)
        #expect(runs < 200)
    }

    /// So that a command can name what is needed.
    @Test func whatIsLeftIsKnownByItsNumbers() {
        var faults = (0..<5).map { Fault(time: $0 * 1000, kind: .crash) }
        // Two that are alike.
        faults.append(faults[4])
        let schedule = FaultSchedule(faults)
        for numbers in [[], [1], [2, 4], [5, 6], [1, 2, 3, 4, 5, 6]] {
            let part = schedule.only(numbers)
            #expect(part?.faults == numbers.map { faults[$0 - 1] })
            #expect(part.map { schedule.numbers(of: $0) } == numbers)
        }
        #expect(schedule.only([0]) == nil)
        #expect(schedule.only([7]) == nil)
        #expect(FaultSchedule().only([1]) == nil)
    }

    @Test func failureWithoutFaultsNeedsNone() {
        let faults = (0..<10).map { Fault(time: $0, kind: .slowDisk) }
        let (schedule, runs) = Shrinking.shrink(FaultSchedule(faults), runsMax: 100) { _ in true }
        #expect(schedule.faults.isEmpty)
        #expect(runs == 1)
    }
}
