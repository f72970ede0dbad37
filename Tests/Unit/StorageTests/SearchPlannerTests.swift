// SPDX-License-Identifier: Apache-2.0

import Storage
import Testing

@Suite struct SearchPlannerTests {
    /// The rows that a search reads in all, if its conditions name `named` rows and every `gap`th row of its ranking meets them.
    private func rowsRead(limit: Int, named: Int, gap: Int, namesKeys: Bool) -> Int {
        var planner: SearchPlanner = SearchPlanner(limit: limit, namesKeys: namesKeys)
        var (ranked, scanned): (Int, Int) = (0, 0)
        while ranked / gap < limit {
            if let rows = planner.turnOfConditions(kept: ranked / gap, among: ranked) {
                scanned += min(rows, named)
                if named <= rows { break }
            }
            ranked += limit
        }
        return ranked + scanned
    }

    @Test(arguments: [1, 10, 1000], [false, true])
    func aSearchReadsAFewTimesWhatItsCheaperSideNeeds(limit: Int, namesKeys: Bool) {
        for named in [0, 50, 3000, 1_000_000] {
            for gap in [1, 2, 30, 1000] {
                let cheaper: Int = min(named, limit * gap)
                #expect(rowsRead(limit: limit, named: named, gap: gap, namesKeys: namesKeys) <= 12 * cheaper + 40 * limit + 24)
            }
        }
    }

    @Test func estimatesSpareTheTurnsThatWouldBeInVain() {
        func planner(named: Double, matching: Double) -> SearchPlanner {
            var planner: SearchPlanner = SearchPlanner(limit: 10)
            planner.expect(named: named, matching: matching, among: 100_000)
            return planner
        }
        var (tenant, rareWords, half) = (
            planner(named: 100, matching: 5000), planner(named: 100, matching: 3), planner(named: 50_000, matching: 90_000)
        )
        #expect(tenant.turnOfConditions(kept: 0, among: 0) ?? 0 >= 100)
        #expect(rareWords.turnOfConditions(kept: 0, among: 0) == nil)
        #expect(rareWords.turnOfConditions(kept: 1, among: 10) == nil)
        #expect(rareWords.turnOfConditions(kept: 1, among: 50) ?? 0 >= 100)
        #expect(half.turnOfConditions(kept: 0, among: 0) == nil && half.turnOfConditions(kept: 0, among: 10) == nil)
    }

    @Test func conditionsThatMostRowsMeetGetNoTurn() {
        #expect(rowsRead(limit: 10, named: 1_000_000, gap: 2, namesKeys: false) == 20)
        #expect(SearchPlanner(limit: 10).onlyTurnOfConditions(named: 20_000, among: 40_000, isExact: false) == nil)
        #expect(SearchPlanner(limit: 10).onlyTurnOfConditions(named: 40, among: 40_000, isExact: false) ?? 0 >= 40)
    }
}
