// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Words

extension WordStep {
    /// What a coordinator keeps for a word of a query, as it was written and as it was weighed, in bytes.
    private static let wordSize: Int = 256
    /// So many bytes need no reservation, so that short queries are never refused.
    private static let freeSize: Int = 8 << 10

    /// Reserves what the coordinator holds while the step runs or waits in the shards' queues. This bounds those queues.
    ///
    /// A query that finds no room fails as any plan does, since it would hold its memory while it waited.
    func reserve(in budget: MemoryBudget) throws(ProxyError) -> MemoryReservation? {
        let size: Int =
            switch self {
            case .expand(let words): words.reduce(0) { $0 + Self.wordSize + $1.prefix.count + $1.rest.count }
            case .count(let terms): terms.reduce(0) { $0 + Self.wordSize + $1.count }
            case .rank(let query, _, _): Self.size(of: query)
            case .tally(let tally):
                tally.facets.reduce(Self.size(of: tally.query)) { $0 + Self.wordSize + 64 * $1.boundaries.count }
            case .sort(let sort): Self.size(of: sort.query)
            }
        guard size > Self.freeSize else { return nil }
        let reservation: MemoryReservation = MemoryReservation(budget, .plans)
        // Long queries leave an eighth to other plans, unless that would keep one from ever running.
        let spare: Int = budget.limit(of: .plans) / 8
        let margin: Int = size > 8 * Self.freeSize && size < spare ? spare : 0
        guard budget.available(for: .plans) >= size + margin, reservation.resize(to: size) else {
            throw .caller(reservation.shortage(of: size))
        }
        return reservation
    }

    private static func size(of query: WordQuery) -> Int {
        query.leaves.reduce(0) { size, leaf in
            if case .term(let term) = leaf.test { size + wordSize + term.count } else { size + wordSize }
        }
    }
}
