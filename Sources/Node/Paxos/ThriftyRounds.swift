// SPDX-License-Identifier: Apache-2.0

internal import Cluster
internal import Model

/// Sends the prepare and the proposal of a first attempt only to a majority. The *spares* get them after a delay or a refusal.
///
/// To Paxos that is a slow network, so it affects only speed.
struct ThriftyRounds {
    /// What a shard has seen of earlier attempts.
    struct Statistics {
        /// When each node was last among the first to answer a request that all replicas got. A slow node never is.
        fileprivate var lastWins: [NodeID: Int64] = [:]
        /// A moving average of the microseconds that an operation takes.
        fileprivate var duration: Int64 = 0

        /// After so many nanoseconds the spares are asked.
        var patience: UInt64 { UInt64(min(2 * duration + 1000, 100_000)) * 1000 }
    }

    /// This node needs no messages, so it is passed over only if it has not won for so many microseconds.
    private static let localBonus: Int64 = 200_000

    private(set) var spares: [NodeID] = []
    /// The current round's request, which the spares lack.
    private var withheld: PaxosRequest?
    /// How many more answers make a majority in a round that all replicas have got.
    private var winnersLeft: Int
    /// In microseconds.
    private let start: Int64

    /// Has no spares before any node has won, while ranges move, or if other data centers take part.
    init(_ participants: [Replica], _ view: ClusterView, silent: [NodeID], _ statistics: Statistics, at now: Int64) {
        let majority: Int = participants.count / 2 + 1
        (winnersLeft, start) = (majority, now)
        guard !statistics.lastWins.isEmpty else { return }
        guard participants.allSatisfy({ !$0.isPending && !$0.isJoint && $0.dataCenter == view.localDataCenter }) else { return }
        func rank(_ id: NodeID) -> Int64 {
            silent.contains(id) ? -1 : (statistics.lastWins[id] ?? 0) + (id == view.local ? Self.localBonus : 0)
        }
        var alive: [NodeID] = participants.compactMap { $0.isAlive ? $0.id : nil }
        while alive.count > majority, let last = alive.indices.min(by: { rank(alive[$0]) < rank(alive[$1]) }) {
            spares.append(alive.remove(at: last))
        }
    }

    /// Those of `ids` that get a request now.
    ///
    /// - Parameter isLock: whether a value is a group's lock. Spares get only the write that ends it.
    mutating func recipients(of request: PaxosRequest, among ids: [NodeID], isLock: (PaxosValue) -> Bool) -> [NodeID] {
        guard !spares.isEmpty else { return ids }
        let isWithheld: Bool =
            switch request {
            case .prepare: withheld == nil
            // An empty value is never committed, and the next proposer must prepare twice if a replica lacks it.
            case .propose(let vote): !vote.value.isEmpty
            case .commit(let vote):
                if case .propose(let own) = withheld { own.ballot == vote.ballot && isLock(vote.value) } else { false }
            case .inquire: false
            }
        (spares, withheld) = isWithheld ? (spares, request) : ([], nil)
        return ids.filter { !spares.contains($0) }
    }

    /// Ends the thrift, and returns what the spares must be sent.
    mutating func widen() -> (request: PaxosRequest, ids: [NodeID])? {
        defer { (spares, withheld) = ([], nil) }
        return withheld.map { ($0, spares) }
    }

    mutating func noteAnswer(from id: NodeID, at now: Int64, in statistics: inout Statistics) {
        guard spares.isEmpty, winnersLeft > 0 else { return }
        winnersLeft -= 1
        statistics.lastWins[id] = now
    }

    func end(at now: Int64, _ statistics: inout Statistics) {
        statistics.duration += (min(now - start, 100_000) - statistics.duration) / 16
    }
}
