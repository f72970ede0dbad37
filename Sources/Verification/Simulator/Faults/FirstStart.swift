// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import Environment
internal import Model

/// Starts a new cluster: in half of the runs with three seeds, in any order, with late names, partitions and crashes.
final class FirstStart {
    /// The disturbances begin within so many milliseconds, and last as long at most.
    private static let span: Int = 5000

    private let world: World
    private var random: SplitMix64
    /// How many of the first machines are every node's seeds.
    let seedCount: Int
    /// When each seed's name begins to resolve.
    private var resolvesAt: [UInt64] = []

    init(_ world: World, nodeCount: Int) {
        self.world = world
        random = SplitMix64(seed: SplitMix64.mixed(world.seed ^ 0x73_6565_6473))
        seedCount = random.pick(0...1) == 0 ? 1 : min(3, nodeCount)
        guard seedCount > 1 else { return }
        for _ in 0..<seedCount { resolvesAt.append(drawTime()) }
    }

    private func drawTime() -> UInt64 {
        random.pick(0...2) == 0 ? 0 : UInt64(random.pick(0...Self.span)) * SimulatedTime.millisecond
    }

    /// The seeds as they resolve now.
    func resolve(_ seeds: [NodeAddress]) -> SeedList {
        let late: [NodeAddress] = zip(world.machines, resolvesAt).filter { $1 > world.now }.map(\.0.address)
        return SeedList(seeds.filter { !late.contains($0) }, unresolved: late.map { "name of \($0)" })
    }

    /// Starts all machines, and returns when the disturbances are over.
    func run(faults: Set<FaultKind>, start: @escaping (Machine) -> Void) {
        guard seedCount > 1 else {
            for machine in world.machines { start(machine) }
            return
        }
        let world: World = world
        for machine in world.machines {
            world.after(drawTime()) { start(machine) }
            if faults.contains(.crash), random.pick(0...1) == 0 {
                let downTime: UInt64 = drawTime()
                world.after(drawTime()) {
                    machine.crash(.torn)
                    world.after(downTime) { start(machine) }
                }
            }
            guard faults.contains(.partition) else { continue }
            for other in world.machines where other !== machine && random.pick(0...2) == 0 {
                let cutTime: UInt64 = drawTime()
                world.after(drawTime()) {
                    world.network.cut(from: machine.index, to: other.index)
                    world.after(cutTime) { world.network.mend(from: machine.index, to: other.index) }
                }
            }
        }
        world.run(for: UInt64(2 * Self.span + 1) * SimulatedTime.millisecond)
    }
}
