// SPDX-License-Identifier: Apache-2.0

/// Decides whether a ranked search starts from its other conditions or from its ranking (docs/internals/search.md).
///
/// The ranking reads the best rows until enough meet the conditions, so it is dear if few do. The conditions name their rows by an
/// index or by keys, and all of those are scored, so they are dear if many do. The conditions may read as many rows as the ranking
/// is expected to need. If they have more, the ranking goes on. Both give the same answer.
package struct SearchPlanner: Sendable {
    /// A row that comes in the order of the keys costs this much less than one that a ranking has found.
    private static let scanRatio: Int = 4

    private let limit: Int
    private let namesKeys: Bool
    /// The rows of the conditions' last turn.
    private var lastTurn: Int = 0
    /// About how many rows the conditions name; 0 if that is unknown.
    private var namedCount: Double = 0
    /// Set if the conditions go first.
    private var firstTurn: Int?

    /// - Parameter namesKeys: whether the conditions name runs of keys. Those are mostly short, so they get the first turn.
    package init(limit: Int, namesKeys: Bool = false) { (self.limit, self.namesKeys) = (limit, namesKeys) }

    /// So many rows cost about what a search without conditions does.
    private var cheapCount: Int { 4 * limit + 24 }

    /// Takes estimates before the first turn, so that no turn is spent on finding out which side is cheaper.
    ///
    /// - Parameter matching: how many rows the ranking has in all.
    package mutating func expect(named: Double, matching: Double, among total: Double) {
        namedCount = named
        guard named <= Double(Self.scanRatio) * matching else { return }
        firstTurn = onlyTurnOfConditions(named: named, among: total, isExact: false)
    }

    /// How many rows the conditions may read now; nil if it is the ranking's turn.
    ///
    /// Each turn is at least twice the last, so a caller may begin again at each.
    ///
    /// - Parameter kept: how many of the ranking's rows have met the conditions.
    package mutating func turnOfConditions(kept: Int, among ranked: Int) -> Int? {
        if let rows = firstTurn.take() {
            lastTurn = rows
            return rows
        }
        let expected: Int = Self.rankedCount(toFind: max(limit - kept, 0), kept: Double(kept), among: Double(ranked))
        let rows: Int = max(expected, Self.scanRatio * ranked, cheapCount)
        guard namesKeys || ranked + expected >= cheapCount, rows >= 2 * lastTurn, Double(rows) >= namedCount else { return nil }
        lastTurn = rows
        return rows
    }

    /// The same for a search that has one turn, and estimates of the rows that its conditions name and of all rows.
    ///
    /// - Parameter isExact: whether the ranking would scan all rows.
    package func onlyTurnOfConditions(named: Double, among total: Double, isExact: Bool) -> Int? {
        let expected: Int =
            isExact ? Int(min(total, 1e12)) / Self.scanRatio : Self.rankedCount(toFind: limit, kept: named, among: total)
        let rows: Int = max(expected, cheapCount)
        // The margin is for the error of the estimates.
        return named <= Double(rows) ? 2 * rows : nil
    }

    /// The half keeps a sample without any kept row from promising none.
    private static func rankedCount(toFind lacking: Int, kept: Double, among total: Double) -> Int {
        Int(min(Double(lacking) * total / (kept + 0.5), 1e12))
    }
}
