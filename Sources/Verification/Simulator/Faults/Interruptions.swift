// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Cluster
internal import Environment

/// Makes things go wrong at a step of a record. A step lasts about a millisecond, so faults at drawn times seldom meet one.
final class Interruptions {
    private enum Step: CaseIterable { case vote, voted, prepare, accept, decided, commit, write, applied }

    private let world: World
    private let begin: (Fault) -> Void
    /// The faults that wait for their step.
    private var waiting: [(step: Step, fault: Fault)] = []

    /// - Parameter begin: brings an ordinary fault about.
    init(_ world: World, begin: @escaping (Fault) -> Void) {
        self.world = world
        self.begin = begin
    }

    /// Lets a fault wait for the next message of its step. It takes the place of one that still waits for the same.
    func arm(_ fault: Fault) {
        let step: Step = Step.allCases[Int(fault.amount.magnitude % UInt(Step.allCases.count))]
        waiting = waiting.filter { $0.step != step } + [(step, fault)]
        world.network.fate = { [unowned self] in fate(of: $2, from: $0, to: $1) }
    }

    func end() {
        waiting = []
        world.network.fate = nil
    }

    private func fate(of message: [UInt8], from sender: Int, to receiver: Int) -> SimulatedNetwork.Fate {
        guard !waiting.isEmpty, let step = Self.step(of: message), let index = waiting.firstIndex(where: { $0.step == step }) else {
            return .usual
        }
        let fault: Fault = waiting.remove(at: index).fault
        var random: SplitMix64 = SplitMix64(seed: SplitMix64.mixed(UInt64(fault.amount.magnitude)))
        for (node, other) in [(sender, receiver), (receiver, sender)] {
            guard let mishap = mishap(of: node, with: other, for: fault.duration, &random) else { continue }
            world.after(random.chance(0.5) ? 0 : random.next(upperBound: 2 * SimulatedTime.millisecond)) { [begin] in begin(mishap)
            }
        }
        return [.usual, .lost, .late(by: UInt64(fault.duration) * SimulatedTime.millisecond)][random.pick(0...2)]
    }

    private func mishap(of node: Int, with other: Int, for duration: Int, _ random: inout SplitMix64) -> Fault? {
        let time: Int = Int(world.now / SimulatedTime.millisecond)
        return switch random.pick(0...6) {
        case 0: Fault(time: time, kind: .crash, node: node, duration: random.chance(0.5) ? 10 : duration, kept: .none)
        case 1, 2: Fault(time: time, kind: .hang, node: node, duration: duration)
        case 3: Fault(time: time, kind: .partition, duration: duration, amount: 1 << node)
        case 4: Fault(time: time, kind: .oneWay, node: node, duration: duration, amount: other)
        default: nil
        }
    }

    private static func step(of bytes: [UInt8]) -> Step? {
        switch RecordTraffic(bytes) {
        case .request(.vote): .vote
        case .request(.prepare): .prepare
        case .request(.accept): .accept
        case .request(.commit): .commit
        case .request(.write): .write
        case .answer(.voted): .voted
        case .answer(.decider): .decided
        case .answer(.applied): .applied
        default: nil
        }
    }
}

/// A message between nodes that belongs to a record.
enum RecordTraffic {
    case request(RecordMessage)
    case answer(RecordAnswer)

    /// Nil for any other message.
    init?(_ bytes: [UInt8]) {
        guard let message = bytes.withView({ try? InternodeMessage(decoding: $0) }) else { return nil }
        if message.kind == .record, let request = try? RecordMessage(decoding: message.body) {
            self = .request(request)
        } else if message.kind == .recordAnswer, let answer = try? RecordAnswer(decoding: message.body) {
            self = .answer(answer)
        } else {
            return nil
        }
    }
}
