// SPDX-License-Identifier: Apache-2.0

internal import TextFormat

/// What a read costs beside another one.
struct ReadComparison: Sendable {
    /// What was measured of a read.
    struct Cost: Sendable {
        /// Processor time in microseconds.
        var time = Double.infinity
        /// The deletions that it had to look at.
        var deletions = 0
    }

    let name: String
    let cost: Cost
    let other: Cost
    /// What the ratio of their times should be at most; nil if nothing is aimed at.
    let aim: Double?

    init(_ name: String, _ cost: Cost, beside other: Cost, aim: Double? = nil) {
        self.name = name
        self.cost = cost
        self.other = other
        self.aim = aim
    }

    /// Of the times; one that is too short to be measured counts as a nanosecond.
    var ratio: Double { cost.time / max(other.time, 0.001) }

    static let heading = line("line", ["CPU us", "beside", "ratio", "aim", "deletions"])

    var row: String {
        let aimed = aim.map { Text.decimal($0) } ?? "-"
        let times = [cost.time, other.time].map { Text.decimal($0, digits: 3) }
        return ReadComparison.line(name, times + [Text.decimal(ratio), aimed, String(cost.deletions)])
    }

    var json: String {
        var members = [
            "\"line\":\"\(name)\"",
            "\"cpu_us_per_op\":\(Text.decimal(cost.time, digits: 4))",
            "\"beside_cpu_us_per_op\":\(Text.decimal(other.time, digits: 4))",
            "\"ratio\":\(Text.decimal(ratio))",
            "\"deletions\":\(cost.deletions)",
        ]
        if let aim { members.append("\"aim\":\(Text.decimal(aim))") }
        return "{" + members.joined(separator: ",") + "}"
    }

    private static func line(_ name: String, _ cells: [String]) -> String {
        name.padding(16) + cells.map { BenchOutput.padded($0, 11) }.joined()
    }
}
