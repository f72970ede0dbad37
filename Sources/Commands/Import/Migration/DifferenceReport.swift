// SPDX-License-Identifier: Apache-2.0

/// Prints and counts the differences that `--verify` finds.
final class DifferenceReport {
    /// For each subject; further differences are only counted.
    private static let shownCountMax: Int = 20

    private let migration: Migration
    /// By subject, such as a table.
    private(set) var counts: [String: Int] = [:]
    private(set) var lines: [String] = []

    init(_ migration: Migration) { self.migration = migration }

    func onlyCounts(_ subject: some CustomStringConvertible) -> Bool { counts[subject.description] ?? 0 > Self.shownCountMax }

    func note(_ subject: some CustomStringConvertible, _ text: @autoclosure () -> String) {
        let count = counts[subject.description, default: 0]
        counts[subject.description] = count + 1
        guard count <= Self.shownCountMax else { return }
        let line = "\(subject): \(count < Self.shownCountMax ? text() : "further differences are only counted")"
        lines.append(line)
        migration.say(line)
    }

    /// Takes over the findings of an interrupted run, and prints them again.
    func restore(counts: [String: Int], lines: [String]) {
        self.counts = counts
        self.lines = lines
        lines.forEach(migration.say)
    }

    /// Prints the summary, and returns the exit code.
    func finish(compared: String) -> Int32 {
        let count = counts.values.reduce(0, +)
        migration.say("compared \(compared): \(count == 0 ? "no differences" : Migration.count(count, "difference"))")
        return count == 0 ? ImportExit.complete : ImportExit.someRejected
    }
}
