// SPDX-License-Identifier: Apache-2.0

internal import Environment

/// All that goes wrong in one run, in order of time: drawn from the seed, printed, read and shrunk.
package struct FaultSchedule: Hashable, Sendable {
    package var faults: [Fault]

    package init(_ faults: [Fault] = []) {
        self.faults = faults.sorted { $0.time < $1.time }
    }

    /// Draws a schedule of `kinds` over `duration` milliseconds: in some runs two faults come each second, in others one
    /// in five seconds. A short run has about six at least.
    package init(
        seed: UInt64,
        kinds: Set<FaultKind>,
        nodeCount: Int,
        duration: Int
    ) {
        var random = SplitMix64(seed: SplitMix64.mixed(seed ^ 0x6661_756c_7473))
        let chosen = FaultKind.possible(nodeCount: nodeCount).filter { kinds.contains($0) && $0 != .interruption }
        var faults: [Fault] = []
        let pause = min([500, 1000, 2500, 5000][random.pick(0...3)], duration / 6 + 1)
        var time = 0
        // Those that come later have their faults, too.
        var nodes = nodeCount
        // When the last stale node hears of everything again: there is one at a time.
        var staleEnd = 0
        func add(_ kind: FaultKind, at time: Int) {
            if kind == .staleNode, time < staleEnd { return }
            let fault = FaultSchedule.draw(kind, at: time, nodes, &random)
            faults.append(fault)
            if kind.movesRanges, kinds.contains(.crash), random.pick(0...1) == 0 {
                let crash = FaultSchedule.drawCrash(during: fault, nodes, &random)
                if crash.time < duration { faults.append(crash) }
            }
            guard kind == .staleNode else { return }
            staleEnd = time + fault.duration
            if fault.amount > 0, kinds.contains(.move) {
                faults.append(FaultSchedule.drawMove(missedBy: fault, nodes, &random))
            }
        }
        // Much has to come together until a stale node does harm: so a run that may have some has one for sure, and early.
        if chosen.contains(.staleNode) { add(.staleNode, at: random.pick(0...duration / 2)) }
        // Recovery and expired time slices concern every feature, so they are not left to one draw among all kinds.
        for kind in [FaultKind.crash, .preemption] where chosen.contains(kind) {
            for start in stride(from: 0, to: duration, by: pause * 6) {
                add(kind, at: random.pick(start...min(start + pause * 6, duration) - 1))
            }
        }
        while !chosen.isEmpty {
            time += random.pick(1...pause * 2)
            guard time < duration else { break }
            let kind = chosen[random.pick(0...chosen.count - 1)]
            add(kind, at: time)
            if kind == .join || kind == .replace {
                nodes = min(nodes + 1, nodeCount + ClusterOperations.newcomersMax)
            }
        }
        // Each tries one of many combinations, so they have a pace of their own.
        time = random.pick(1...1000)
        while kinds.contains(.interruption), nodeCount > 1, time < duration {
            add(.interruption, at: time)
            time += random.pick(1...2000)
        }
        self.init(faults)
    }

    /// What stale nodes are to miss: another one moves.
    private static func drawMove(missedBy stale: Fault, _ nodeCount: Int, _ random: inout SplitMix64) -> Fault {
        let node = (stale.node + random.pick(stale.amount...max(stale.amount, nodeCount - 1))) % nodeCount
        // One stale node: to one token, so that it takes ranges from few others. Who had the only replica of one has to know
        // before the move ends. Two: to many, so that there are ranges of which both are old owners and one is no new one.
        return Fault(time: stale.time + 1, kind: .move, node: node, amount: stale.amount == 1 ? 1 : 16)
    }

    /// A node that loses its power in a step of a movement: the one that moves, or another, which may have a part in it.
    private static func drawCrash(during movement: Fault, _ nodeCount: Int, _ random: inout SplitMix64) -> Fault {
        // One that joins takes some seconds before its first step; those of others follow each other within one or two.
        let longest = [100, 1000, 8000][random.pick(0...2)]
        var crash = draw(.crash, at: movement.time + random.pick(1...longest), nodeCount, &random)
        crash.amount = -random.pick(1...200)
        // Who comes is the next machine.
        let mover = movement.kind == .join || movement.kind == .replace ? nodeCount : movement.node
        if random.pick(0...1) == 0 { crash.node = mover }
        return crash
    }

    private static func draw(
        _ kind: FaultKind,
        at time: Int,
        _ nodeCount: Int,
        _ random: inout SplitMix64
    ) -> Fault {
        let node = random.pick(0...nodeCount - 1)
        // Short faults leave room for many requests between them.
        let duration = random.pick(random.chance(0.6) ? 50...1000 : 1000...10_000)
        var fault = Fault(time: time, kind: kind, node: node, duration: duration)
        switch kind {
        case .crash:
            fault.duration = [10, 500, 3000, 15_000][random.pick(0...3)]
            // Half of them in the middle of something that writes or sends.
            fault.amount = random.pick(0...1) == 0 ? 0 : random.pick(1...200)
            fault.kept = [.torn, .torn, .none, .all][random.pick(0...3)]
            // The time is as random as a draw.
            if fault.amount == 0 { fault.reach = [.node, .node, .zone, .dataCenter][time % 4] }
        case .partition: fault.amount = random.pick(1...max(1, (1 << min(nodeCount, 62)) - 2))
        case .oneWay: fault.amount = (node + random.pick(1...max(1, nodeCount - 1))) % nodeCount
        case .loss: fault.amount = [5, 50, 200, 500][random.pick(0...3)]
        case .delay: fault.amount = [5, 50, 500, 3000][random.pick(0...3)]
        case .duplication: fault.amount = [10, 100, 500][random.pick(0...2)]
        case .staleNode:
            // Long enough for others to write what it then misses.
            fault.duration = [10_000, 20_000][random.pick(0...1)]
            // Most wait for a movement's second half: one that doesn't know of the first half holds many movements up.
            fault.amount = [0, 1, 2, 2][random.pick(0...3)]
            // The others have to be a majority, or nothing is decided that could be missed.
            if nodeCount < 5 { fault.amount = min(fault.amount, 1) }
        case .hang: break
        case .interruption:
            // Long enough for a resolver to end the record, and for a rival to follow.
            fault.duration = random.pick(400...1500)
            fault.amount = random.pick(1...1_000_000)
        case .preemption:
            // Few requests look at the clock twice in one computation.
            fault.duration = random.pick(2000...10_000)
            fault.amount = [50, 200][random.pick(0...1)]
        case .slowNode: fault.amount = [1, 5, 20][random.pick(0...2)]
        case .slowDisk: fault.amount = [5, 50, 500][random.pick(0...2)]
        case .fullDisk: fault.amount = [0, 100, 4000, 40_000][random.pick(0...3)]
        case .readErrors:
            // Trying again helps against most, but not where a place of the disk is bad.
            fault.amount = [5, 50, 500, -100][random.pick(0...3)]
        case .writeErrors: fault.amount = [5, 50, 500][random.pick(0...2)]
        case .bitFlips: fault.amount = [5, 50, 500, -300][random.pick(0...3)]
        case .clockJump:
            // Half of the clocks are soon set right.
            if random.pick(0...1) == 0 { fault.duration = 0 }
            fault.amount = [10, 500, 10_000, 3_600_000][random.pick(0...3)] * (random.pick(0...1) * 2 - 1)
        case .clockDrift:
            fault.amount = [20, 500, 50_000][random.pick(0...2)] * (random.pick(0...1) * 2 - 1)
        case .emptyDisk:
            fault.duration = [10, 3000, 25_000][random.pick(0...2)]
            fault.amount = [0, 0, 8000][random.pick(0...2)]
            // The first node may be its own only seed.
            if random.pick(0...1) == 0 { fault.node = 0 }
        case .join, .decommission, .replace, .move, .repair, .rebuild, .cleanup, .replication: fault.duration = 0
        }
        return fault
    }

    /// How far the clocks of two nodes may be apart for it, in milliseconds.
    var clockError: Int {
        faults.reduce(0) { sum, fault in
            switch fault.kind {
            case .clockJump: sum + abs(fault.amount)
            case .clockDrift: sum + abs(fault.amount) * fault.duration / 1_000_000
            default: sum
            }
        }
    }

    /// The numbers of the faults of `part`, which are some of these, in their order; the first is 1.
    func numbers(of part: FaultSchedule) -> [Int] {
        var rest = part.faults[...]
        var numbers: [Int] = []
        for (index, fault) in faults.enumerated() where rest.first == fault {
            rest.removeFirst()
            numbers.append(index + 1)
        }
        return numbers
    }

    /// The faults of these numbers; nil if one of them is no fault's.
    func only(_ numbers: [Int]) -> FaultSchedule? {
        guard numbers.allSatisfy({ $0 > 0 && $0 <= faults.count }) else { return nil }
        return FaultSchedule(numbers.map { faults[$0 - 1] })
    }

    /// A line a fault.
    package var text: String { faults.map { "\($0)\n" }.joined() }

    /// Reads a schedule; empty lines and lines that begin with "#" are passed over.
    package init(text: String) throws(ScheduleError) {
        var faults: [Fault] = []
        for (index, line) in text.split(separator: "\n", omittingEmptySubsequences: false).enumerated() {
            if line.isEmpty || line.hasPrefix("#") { continue }
            guard let fault = Fault(line) else {
                throw ScheduleError(line: index + 1, text: String(line))
            }
            faults.append(fault)
        }
        self.init(faults)
    }
}

/// A line that isn't a fault.
package struct ScheduleError: Error, CustomStringConvertible {
    let line: Int
    let text: String

    package var description: String {
        "line \(line) of the schedule is not a fault: \"\(text)\"; one looks like"
            + " \"12.345s crash node=1 for=2.000s amount=17 kept=torn\""
    }
}
