// SPDX-License-Identifier: Apache-2.0

/// The first attempt of many writes, which go through one chain (`ThriftyRounds`) together.
///
/// A write stays in the batch only while a `PaxosProposer` would have nothing else to do: neither replica shows an unfinished value,
/// both show the same last commit and rows, and nobody refuses. The driver sends `next` for the `open` writes, and passes on the votes.
///
/// The chain's *head* is the own replica, if the coordinator has one. Its first step only looks, and promises nothing. It promises and
/// accepts in one step once the partner has promised, if it still has the same commit and rows.
///
/// A *remote* head promises first and sends its rows. The round `propose` is then the coordinator's decision alone, and `accept` follows.
package struct BatchProposer: Hashable, Sendable {
    package enum Outcome: Sendable {
        /// A majority has applied it.
        case applied
        /// It can be sent again: it was not accepted anywhere and never will be, or it is a follow-up.
        case untouched
        case unknown
    }

    private typealias Step = (round: PaxosBatch.Round, isHead: Bool)

    private static let writeSteps: [Step] = [
        (.prepare, true), (.prepare, false), (.propose, true), (.conclude, false), (.commit, true),
    ]
    private static let remoteSteps: [Step] = [
        (.read, true), (.prepare, false), (.propose, true), (.accept, true), (.conclude, false), (.commit, true),
    ]
    private static let followUpSteps: [Step] = [(.commit, true), (.commit, false)]

    /// The vote of a head that has never accepted a value and never will. A plain refusal may answer a repeated proposal.
    package static let declined: UInt64 = 2

    /// The positions of the writes that have no outcome.
    package private(set) var open: [Int]
    /// The last votes for them.
    package private(set) var votes: [UInt64] = []
    private let areFollowUps: Bool
    private let isRemote: Bool
    private var step: Int = 0

    /// - Parameter areFollowUps: whether the values need only be committed (`PaxosVote.init(following:with:)`).
    package init(count: Int, areFollowUps: Bool = false, isRemote: Bool = false) {
        open = Array(0..<count)
        self.areFollowUps = areFollowUps
        self.isRemote = isRemote
    }

    /// Leaves out the own replica's first look. A difference between the replicas then shows only at the proposal.
    package mutating func skipLook() { if step == 0, !areFollowUps, !isRemote { step = 1 } }

    private var steps: [Step] { areFollowUps ? Self.followUpSteps : isRemote ? Self.remoteSteps : Self.writeSteps }

    /// The round, and whether it is for the head or the partner; nil at the end.
    package var next: (round: PaxosBatch.Round, isHead: Bool)? { open.isEmpty ? nil : steps[step] }

    /// Whether the next round is the last, after which a majority has applied the values.
    package var isCompleting: Bool { step == steps.count - 1 }

    /// Takes a vote for each open write, or nil after a failure or a timeout, and returns the writes that end.
    package mutating func take(_ new: [UInt64]?) -> (positions: [Int], outcome: Outcome) {
        let (round, isHead): Step = steps[step]
        guard let new, new.count == open.count else {
            return (exchange(&open, with: []), round.promises || areFollowUps ? .untouched : .unknown)
        }
        guard !isCompleting else { return (exchange(&open, with: []), .applied) }
        let expected: [UInt64] = round == .prepare && !isHead && !votes.isEmpty ? votes : new
        let stays: (Int) -> Bool = { new[$0] != 0 && new[$0] == expected[$0] && (round != .accept || new[$0] != Self.declined) }
        guard !open.indices.allSatisfy(stays) else {
            votes = new
            step += 1
            return ([], .untouched)
        }
        let all: [Int] = open
        let staying: [Int] = all.indices.filter(stays)
        open = staying.map { all[$0] }
        votes = staying.map { new[$0] }
        step += 1
        let mayBeAccepted: Bool = round == .conclude || round == .accept && new.contains(0)
        return (all.indices.filter { !stays($0) }.map { all[$0] }, mayBeAccepted ? .unknown : .untouched)
    }
}
