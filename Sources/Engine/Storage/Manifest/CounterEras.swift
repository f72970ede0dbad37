// SPDX-License-Identifier: Apache-2.0

package import Model

/// In which era this node counts, by token: the number behind its id in the paths of its own cells in counters.
///
/// A node counts on from what its own cell says, so it must have that cell, and the latest of it. Where it may have lost some,
/// others know more than it does, and what it wrote would hide that. So a new era begins for these tokens, in the same record of
/// the manifest that takes the rows away. In it the node begins cells of their own, and never adds to those of earlier eras.
package struct CounterEras: Equatable, Sendable {
    /// Tokens for which the same era has begun.
    struct Run: Equatable, Sendable {
        let range: TokenRange
        let number: UInt64
    }

    /// In the order of their tokens; none overlap.
    private(set) var runs: [Run] = []
    /// The number of the era that all other tokens are in.
    private var first: UInt64 = 0

    package init() {}

    /// The eras that the manifest knows of a table, as they hold for its data.
    ///
    /// Where the table was truncated, or dropped and made anew, snapshots may bring back what was counted before, and clients
    /// may have counted since. A later cell of the same path would hide that, so the first era is another one there: its number
    /// comes from the storage id, whose random half is greater than all numbers of the manifest.
    init(_ eras: CounterEras, of table: TableSchema) {
        runs = eras.runs
        first = table.storageID == table.id ? 0 : table.storageID.low
    }

    /// Begins an era for some tokens, but those that are in a later one: so it doesn't matter which of two comes first.
    mutating func begin(_ number: UInt64, in range: TokenRange) {
        // A cleanup begins one for each range between those that the node owns, so the other runs aren't looked at.
        let start = firstIndex(reaching: range.first)
        var end = start
        while end < runs.count, runs[end].range.first <= range.last { end += 1 }
        var begun = [range]
        var next: [Run] = []
        for run in runs[start..<end] {
            if run.number > number {
                begun = TokenRange.subtract(begun, run.range)
                next.append(run)
            } else {
                next += TokenRange.subtract([run.range], range).map { Run(range: $0, number: run.number) }
            }
        }
        next += begun.map { Run(range: $0, number: number) }
        runs.replaceSubrange(start..<end, with: next.sorted { $0.range.first < $1.range.first })
    }

    /// Begins all eras of `later`.
    mutating func begin(_ later: CounterEras) {
        for run in later.runs { begin(run.number, in: run.range) }
    }

    /// The number of a token's era; 0 as long as nothing of it was lost, in a table that was never truncated.
    package func number(of token: Token) -> UInt64 {
        let index = firstIndex(reaching: token)
        return index < runs.count && runs[index].range.contains(token) ? runs[index].number : first
    }

    /// The place of the first run that doesn't end before a token.
    private func firstIndex(reaching token: Token) -> Int { runs.prefixCount { $0.range.last < token } }

    /// The edits of the manifest that begin these eras.
    package func edits(of table: UUID) -> [ManifestEdit] {
        runs.map { .beginEra($0.number, table: table, range: $0.range) }
    }
}
