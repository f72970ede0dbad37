// SPDX-License-Identifier: Apache-2.0

package import Model

/// What a repair has to compare of a range: all but what no replica has written to since one and the same earlier repair.
package struct RepairScope: Sendable, Equatable {
    /// Marks cannot know of a disk that has lost data unnoticed. So a range is compared in full after so many microseconds.
    package static let fullInterval: Int64 = 28 * 86_400 * 1_000_000

    package let ranges: [TokenRange]
    /// If set, only the files that this earlier repair has not proven need a comparison.
    package let proof: UInt64?
    /// Set if all replicas can mark their files: when the range was last compared in full, this repair included.
    package let fullAt: Int64?

    /// - Parameters:
    ///   - answers: those of all replicas.
    ///   - now: when the repair began, in microseconds since 1970.
    package init(of range: TokenRange, _ answers: [RepairAnswer], isFull: Bool, now: Int64) {
        let marks = answers.compactMap(\.marks)
        guard let first = marks.first, marks.count == answers.count else {
            (ranges, proof, fullAt) = (isFull ? [range] : Self.ranges(of: range, answers), nil, nil)
            return
        }
        let isCommon = first.proof != nil && marks.allSatisfy { $0.proof == first.proof }
        guard !isFull, isCommon, (max(now - Self.fullInterval, 0)...now).contains(first.fullAt) else {
            (ranges, proof, fullAt) = ([range], nil, now)
            return
        }
        ranges = Self.ranges(of: range, answers)
        // A replica that has merged its proven files with new ones differs from the others in every leaf.
        let isMostProven = zip(marks, answers).allSatisfy { $0.unprovenSize <= $1.size / 2 }
        proof = isMostProven ? first.proof : nil
        fullAt = proof == nil && ranges == [range] ? now : first.fullAt
    }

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

    /// What two replicas, or two shards, have unchanged since the same repair.
    package static func common(_ one: [RepairedRange], _ other: [RepairedRange]) -> [RepairedRange] {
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
