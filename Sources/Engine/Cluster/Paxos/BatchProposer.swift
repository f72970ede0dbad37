// SPDX-License-Identifier: Apache-2.0

/// The first attempt of many writes, which go through one chain (`ThriftyRounds`) together.
///
/// A write stays in the batch only while a `PaxosProposer` would have nothing else to do: neither promise shows an unfinished value,
/// both show the same last commit and rows, and nobody refuses. The driver sends `next` for the `open` writes, and passes on the votes.
package struct BatchProposer: Hashable, Sendable {
    package enum Outcome: Sendable {
        /// A majority has applied it.
        case applied
        /// It was not accepted anywhere, and never will be.
        case untouched
        case unknown
    }

    private static let steps: [(round: PaxosBatch.Round, isOwn: Bool)] = [
        (.prepare, true), (.prepare, false), (.propose, true), (.conclude, false), (.commit, true),
    ]

    /// The positions of the writes that have no outcome.
    package private(set) var open: [Int]
    private var step: Int = 0
    /// The last votes for them.
    private var previous: [UInt64] = []

    package init(count: Int) { open = Array(0..<count) }

    /// The round, and whether it is for the own replica or the partner; nil at the end.
    package var next: (round: PaxosBatch.Round, isOwn: Bool)? { open.isEmpty ? nil : Self.steps[step] }

    /// Takes a vote for each open write, or nil after a failure or a timeout, and returns the writes that end.
    package mutating func take(_ votes: [UInt64]?) -> (positions: [Int], outcome: Outcome) {
        let (round, isOwn): (PaxosBatch.Round, Bool) = Self.steps[step]
        guard let votes, votes.count == open.count else {
            return (exchange(&open, with: []), round == .prepare ? .untouched : .unknown)
        }
        guard round != .commit else { return (exchange(&open, with: []), .applied) }
        let expected: [UInt64] = round == .prepare && !isOwn ? previous : votes
        let stays: (Int) -> Bool = { votes[$0] != 0 && votes[$0] == expected[$0] }
        let all: [Int] = open
        (open, previous, step) = (all.indices.filter(stays).map { all[$0] }, all.indices.filter(stays).map { votes[$0] }, step + 1)
        return (all.indices.filter { !stays($0) }.map { all[$0] }, round == .conclude ? .unknown : .untouched)
    }
}
