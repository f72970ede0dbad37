// SPDX-License-Identifier: Apache-2.0

package import Model

/// How long each replica has lately taken to vote, by which a coordinator chooses its voters. Times are in nanoseconds.
package struct VoterScores: Sendable {
    /// A replica that could vote.
    package struct Candidate: Sendable {
        package let id: NodeID
        package let isNear: Bool
        /// Whether it is known to be silent or unfit, so that it votes only where no other can.
        package let isSuspect: Bool

        package init(_ id: NodeID, isNear: Bool, isSuspect: Bool) {
            self.id = id
            self.isNear = isNear
            self.isSuspect = isSuspect
        }
    }

    private struct Score {
        var mean: Int64
        var deviation: Int64
        var time: UInt64
    }

    /// A replica that has not voted for so long gets another chance.
    private static let memory: UInt64 = 5_000_000_000
    /// A replica is passed over for one that is so many times as fast, and faster by `leadMin` too.
    private static let speedRatio: Int64 = 4
    private static let leadMin: Int64 = 5_000_000
    private static let pauseMin: UInt64 = 200_000_000

    private var scores: [NodeID: Score] = [:]
    /// The replicas that have lately outlasted their patience: for how long they are passed over, and until when.
    private var demotions: [NodeID: (pause: UInt64, end: UInt64)] = [:]

    package init() {}

    package mutating func note(_ duration: UInt64, of id: NodeID, at now: UInt64) {
        let duration: Int64 = Int64(min(duration, Self.memory))
        var score: Score = score(of: id, at: now) ?? Score(mean: duration, deviation: duration / 2, time: now)
        score.deviation += (abs(duration - score.mean) - score.deviation) / 8
        score.mean += (duration - score.mean) / 8
        score.time = now
        scores[id] = score
    }

    /// Passes a replica over for a while, and for twice as long if it is late again right afterwards.
    package mutating func demote(_ id: NodeID, at now: UInt64) {
        guard !isDemoted(id, at: now) else { return }
        let pause: UInt64 =
            demotions[id].flatMap { now < $0.end + $0.pause ? min(2 * $0.pause, Self.memory) : nil } ?? Self.pauseMin
        demotions[id] = (pause, now + pause)
    }

    package func isDemoted(_ id: NodeID, at now: UInt64) -> Bool { !demotions.isEmpty && demotions[id]?.end ?? 0 > now }

    private func score(of id: NodeID, at now: UInt64) -> Score? { scores[id].flatMap { $0.time + Self.memory > now ? $0 : nil } }

    /// After so long, a small step is better tried with another replica.
    package func patience(with id: NodeID, isNear: Bool) -> UInt64 {
        guard let score = scores[id] else { return isNear ? 20_000_000 : 500_000_000 }
        return UInt64(2 * score.mean + 4 * score.deviation + 3_000_000)
    }

    /// Few replicas that are a majority of each group, in ascending order; nil if the candidates are no such majority.
    package func voters(of groups: [[NodeID]], among candidates: [Candidate], local: NodeID, at now: UInt64) -> [NodeID]? {
        let means: [Int64?] = candidates.map { score(of: $0.id, at: now)?.mean }
        // The own replica needs no message, so it is no measure for the others.
        let best: Int64? = zip(candidates, means).compactMap { !$0.isSuspect && $0.id != local ? $1 : nil }.min()
        func cost(_ candidate: Candidate, mean: Int64?) -> (Int, NodeID) {
            let isSlow: Bool =
                isDemoted(candidate.id, at: now) || best.map { mean ?? 0 > Self.speedRatio * $0 + Self.leadMin } == true
            // Each node prefers those that follow it, which spreads the votes.
            let place: Int = candidate.id == local ? 0 : (candidate.isNear ? 1 : 3) + (candidate.id > local ? 0 : 1)
            return ((candidate.isSuspect ? 16 : 0) + (isSlow ? 8 : 0) + place, candidate.id)
        }
        let ranked: [NodeID] = zip(candidates, means).map(cost).sorted(by: <).map(\.1)
        var chosen: [NodeID] = []
        for id in ranked where groups.contains(where: { $0.contains(id) && $0.count(where: chosen.contains) <= $0.count / 2 }) {
            chosen.append(id)
        }
        return RecordMachine.Quorum(groups).isMet(by: chosen) ? chosen.sorted() : nil
    }
}
