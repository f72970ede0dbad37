// SPDX-License-Identifier: Apache-2.0

internal import Environment

/// What can go wrong in a world.
package enum FaultKind: String, Sendable, CaseIterable {
    case crash
    case partition
    case oneWay = "one-way"
    case loss
    case delay
    case duplication
    case staleNode = "stale-node"
    case hang
    case preemption
    case slowNode = "slow-node"
    case slowDisk = "slow-disk"
    case fullDisk = "full-disk"
    case readErrors = "read-errors"
    case writeErrors = "write-errors"
    case bitFlips = "bit-flips"
    case clockJump = "clock-jump"
    case clockDrift = "clock-drift"
    case join
    case decommission
    case replace
    case emptyDisk = "empty-disk"
    case move
    case repair
    case rebuild
    case cleanup
    case replication
    case interruption

    /// Whether it needs several nodes.
    package var needsCluster: Bool { isOfNetwork || isOperation }

    /// Those that can happen to so many nodes.
    static func possible(nodeCount: Int) -> [FaultKind] {
        allCases.filter { nodeCount > 1 || !$0.needsCluster }
    }

    /// Whether it happens to messages between nodes.
    package var isOfNetwork: Bool {
        switch self {
        case .partition, .oneWay, .loss, .delay, .duplication, .staleNode, .interruption: true
        default: false
        }
    }

    /// Whether it is what an operator does, and no fault of anything.
    package var isOperation: Bool {
        switch self {
        case .join, .decommission, .replace, .emptyDisk, .move, .repair, .rebuild, .cleanup, .replication: true
        default: false
        }
    }

    /// Whether ranges get other owners by it, step by step.
    var movesRanges: Bool {
        switch self {
        case .join, .decommission, .replace, .emptyDisk, .move: true
        default: false
        }
    }

    /// Whether it happens to a process, and so needs one that runs.
    package var needsProcess: Bool {
        switch self {
        case .clockJump, .clockDrift, .join, .replace, .emptyDisk: false
        default: !isOfNetwork
        }
    }

    /// What `amount` says, for people.
    package var meaning: String {
        switch self {
        case .crash:
            "a node loses its power, or its process is killed (`all`), and is started again after the time;"
                + " amount: after so many file operations and messages; below 0: after so many once it has heard of the next step"
                + " of a movement; reach: its zone or data-center goes down with it"
        case .partition: "the nodes of the bits of amount, and all others, don't reach each other"
        case .oneWay: "nothing gets from the node to node amount"
        case .loss: "amount of 1,000 messages are lost"
        case .delay: "messages are late by up to amount ms"
        case .duplication: "amount of 1,000 messages arrive twice"
        case .staleNode:
            "nothing of the metadata log reaches a node, while all else does: it goes by what it knew; amount: 0 for at once, 1"
                + " for when ranges next get other owners, 2 for the next node, too"
        case .hang: "a node's process is stopped for the time, and then goes on with the requests that it holds"
        case .preemption: "a job loses its CPU before amount of 1,000 looks at the clock, so that time slices expire"
        case .slowNode: "every job of a node takes about amount ms"
        case .slowDisk: "every wait for a node's disk takes about amount ms"
        case .fullDisk: "a node's disk has room for amount bytes more"
        case .readErrors: "amount of 1,000 reads of a node's files fail; below 0: all reads of so many of 1,000 files"
        case .writeErrors:
            "amount of 1,000 writes, syncs and changes of names fail; then the process is started again"
        case .bitFlips:
            "in amount of 1,000 reads of SSTables one bit is wrong; below 0: in so many of 1,000 SSTables, always the same one"
        case .clockJump: "a node's wall clock is set forward by amount ms, or back; if there is a time, it is set right after that"
        case .clockDrift: "a node's clocks are too fast by amount millionths, or too slow"
        case .join: "a new node joins"
        case .decommission: "a node gives its rows to the others and leaves"
        case .replace: "a node is lost with its disk, and a new one takes its place, or the others go on without"
        case .emptyDisk:
            "a node loses its disk and restarts after the time with the same settings; the others reach it amount ms after that"
        case .move: "a node gets other tokens: amount of them, or 4"
        case .repair: "a node's ranges are repaired"
        case .rebuild: "a node fetches all rows of its ranges anew"
        case .cleanup: "a node removes what it has of others' ranges"
        case .replication: "a keyspace gets any other replication, or is colocated or spread, also while an earlier change runs"
        case .interruption:
            "at the next step of a document's commit, the message is lost or late, and its two nodes may crash, hang or be cut off"
                + " for the time; amount: draws the step and what happens"
        }
    }
}

/// One thing that goes wrong: when, where, for how long and how much. The text of one is what is printed
/// and read again:
///
///     12.345s crash node=1 for=2.000s amount=17 kept=torn
package struct Fault: Hashable, Sendable, CustomStringConvertible {
    /// Who crashes together with the node, if there are several data centers.
    package enum Reach: String, Sendable {
        case node
        case zone
        case dataCenter = "data-center"
    }

    /// Milliseconds after the beginning.
    package var time: Int
    package var kind: FaultKind
    package var node: Int
    /// Milliseconds.
    package var duration: Int
    /// As `FaultKind.meaning` says.
    package var amount: Int
    /// What a crash leaves of what was not synced.
    package var kept: SimulatedDisk.Kept
    package var reach: Reach = .node

    package init(
        time: Int,
        kind: FaultKind,
        node: Int = 0,
        duration: Int = 0,
        amount: Int = 0,
        kept: SimulatedDisk.Kept = .torn
    ) {
        self.time = time
        self.kind = kind
        self.node = node
        self.duration = duration
        self.amount = amount
        self.kept = kept
    }

    package var description: String {
        var text = "\(Fault.seconds(time)) \(kind.rawValue) node=\(node)"
        if duration > 0 { text += " for=\(Fault.seconds(duration))" }
        if amount != 0 { text += " amount=\(amount)" }
        if kind == .crash { text += " kept=\(kept.rawValue)" }
        if reach != .node { text += " reach=\(reach.rawValue)" }
        return text
    }

    /// Reads what `description` wrote; nil if it isn't a fault.
    package init?(_ text: some StringProtocol) {
        let words = text.split(separator: " ")
        guard words.count >= 2, let time = Fault.milliseconds(words[0]),
            let kind = FaultKind(rawValue: String(words[1]))
        else { return nil }
        self.init(time: time, kind: kind)
        for word in words.dropFirst(2) {
            let parts = word.split(separator: "=", maxSplits: 1)
            guard parts.count == 2 else { return nil }
            switch parts[0] {
            case "node":
                guard let value = Int(parts[1]), value >= 0 else { return nil }
                node = value
            case "for":
                guard let value = Fault.milliseconds(parts[1]) else { return nil }
                duration = value
            case "amount":
                guard let value = Int(parts[1]) else { return nil }
                amount = value
            case "kept":
                guard let value = SimulatedDisk.Kept(rawValue: String(parts[1])) else { return nil }
                kept = value
            case "reach":
                guard let value = Reach(rawValue: String(parts[1])) else { return nil }
                reach = value
            default: return nil
            }
        }
    }

    private static func seconds(_ milliseconds: Int) -> String {
        let rest = String(milliseconds % 1000)
        return "\(milliseconds / 1000)." + String(repeating: "0", count: 3 - rest.count) + rest + "s"
    }

    private static func milliseconds(_ text: some StringProtocol) -> Int? {
        guard text.hasSuffix("s"), let value = Double(String(text.dropLast())), value >= 0, value < 1e9
        else { return nil }
        return Int((value * 1000).rounded())
    }
}
