// SPDX-License-Identifier: Apache-2.0

package import Model

/// What one shard has seen of the other nodes as replicas of reads: how fast they are, what they have to do for it, and
/// whether they fail. Chooses whom to ask.
///
/// Of two that are drawn the better one is asked ("The Power of Two Choices in Randomized Load Balancing", Mitzenmacher
/// 2001), so that not all coordinators go to the same best one. A replica that fails several times in a row is asked last
/// for a while (a circuit breaker): gossip still takes it for alive.
package struct ReplicaScores: Sendable {
    private let breaker: BreakerRule
    /// The nodes that were asked, in ascending order: to hash an id would take longer than to look at some.
    private var ids: [NodeID] = []
    /// Their scores, in the same order.
    private var scores: [NodeScore] = []

    package init(_ breaker: BreakerRule = BreakerRule()) { self.breaker = breaker }

    /// Where the first id is that is at least `id`; `ids.count` if all are smaller.
    private func firstIndexAtLeast(_ id: NodeID) -> Int { ids.prefixCount { $0 < id } }

    /// Where the score of a node is; nil if it was never asked.
    private func place(of id: NodeID) -> Int? {
        let index = firstIndexAtLeast(id)
        return index < ids.count && ids[index] == id ? index : nil
    }

    private func score(of id: NodeID) -> NodeScore? { place(of: id).map { scores[$0] } }

    // MARK: What happens

    /// A replica was asked.
    package mutating func asked(_ id: NodeID) {
        let index = firstIndexAtLeast(id)
        if index == ids.count || ids[index] != id {
            ids.insert(id, at: index)
            scores.insert(NodeScore(), at: index)
        }
        scores[index].asked()
    }

    /// It has answered after so many nanoseconds.
    package mutating func answered(_ id: NodeID, after nanoseconds: UInt64, at now: UInt64) {
        if let index = place(of: id) { scores[index].answered(after: nanoseconds, at: now) }
    }

    /// It said that it couldn't, or nothing in time.
    package mutating func failed(_ id: NodeID, at now: UInt64) {
        if let index = place(of: id) { scores[index].failed(at: now, breaker) }
    }

    /// Its answer isn't waited for any more.
    ///
    /// - Parameter nanoseconds: since it was asked: it is at least that slow.
    package mutating func abandoned(_ id: NodeID, after nanoseconds: UInt64, at now: UInt64) {
        if let index = place(of: id) { scores[index].abandoned(after: nanoseconds, at: now) }
    }

    // MARK: Choosing

    /// Whether a replica fails so often that others are asked before it.
    package func isOpen(_ id: NodeID, at now: UInt64) -> Bool { score(of: id)?.isOpen(at: now) ?? false }

    /// Puts replicas that are equally near, those of `range`, in the order in which they should be asked.
    package func order(
        _ replicas: inout [Replica],
        in range: Range<Int>,
        at now: UInt64,
        using random: inout some RandomNumberGenerator
    ) {
        for position in range.dropLast() {
            // Each half of one number gives a place: to draw two takes many times as long where it isn't known what `random` is.
            let drawn: UInt64 = random.next()
            let count = UInt64(range.upperBound - position)
            let first = position + Int(((drawn >> 32) * count) >> 32)
            var second = position + Int(((drawn & 0xFFFF_FFFF) * (count - 1)) >> 32)
            if second >= first { second += 1 }
            let isSecond = isBetter(replicas[second].id, replicas[first].id, now)
            replicas.swapAt(position, isSecond ? second : first)
        }
    }

    private func isBetter(_ a: NodeID, _ b: NodeID, _ now: UInt64) -> Bool {
        let (scoreA, scoreB) = (score(of: a), score(of: b))
        let (openA, openB) = (scoreA?.isOpen(at: now) ?? false, scoreB?.isOpen(at: now) ?? false)
        if openA != openB { return openB }
        return (scoreA?.cost(at: now) ?? 0) < (scoreB?.cost(at: now) ?? 0)
    }
}
