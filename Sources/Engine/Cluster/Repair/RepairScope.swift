// SPDX-License-Identifier: Apache-2.0

package import Model

/// What a repair has to compare of a range: all but what no replica has written to since one and the same earlier repair.
package enum RepairScope {
    /// Runs of fewer bytes are compared with what is around them: that costs less than to begin anew behind them.
    private static let sizeMin = 64 << 10

    /// - Parameter answers: those of all replicas.
    package static func ranges(of range: TokenRange, _ answers: [RepairAnswer]) -> [TokenRange] {
        guard let first = answers.first else { return [range] }
        var unchanged: [TokenRange] = []
        for run in answers.dropFirst().reduce(first.unchanged, { common($0, $1.unchanged) }) {
            if let own = run.range.intersection(range) { unchanged.appendMerging(own) }
        }
        if unchanged == [range] { return [] }
        let size = Double(answers.map(\.size).max() ?? 0)
        return range.without(unchanged.filter { size * ($0.fraction / range.fraction) >= Double(sizeMin) })
    }

    /// What two replicas have unchanged since the same repair.
    private static func common(_ one: [RepairedRange], _ other: [RepairedRange]) -> [RepairedRange] {
        var found: [RepairedRange] = []
        var (index, otherIndex) = (0, 0)
        while index < one.count, otherIndex < other.count {
            let (a, b) = (one[index], other[otherIndex])
            if a.repair == b.repair, let both = a.range.intersection(b.range) {
                found.append(RepairedRange(both, by: a.repair))
            }
            if a.range.last < b.range.last { index += 1 } else { otherIndex += 1 }
        }
        return found
    }
}
