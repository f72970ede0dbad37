// SPDX-License-Identifier: Apache-2.0

/// Finds the name that a misspelt one most likely stands for.
package enum Spelling {
    /// The candidate with the fewest edits, ignoring case, if those are few for the word's length.
    package static func nearest(to word: String, among candidates: some Sequence<String>) -> String? {
        let typed = Array(word.lowercased().unicodeScalars)
        guard typed.count <= 128 else { return nil }
        let limit = typed.count < 3 ? 0 : min(3, max(1, typed.count / 3))
        let close = candidates.map { (distance(typed, Array($0.lowercased().unicodeScalars.prefix(256))), $0) }
        return close.filter { $0.0 <= limit }.min { $0 < $1 }?.1
    }

    /// `"; did you mean NAME?"`, or nothing.
    package static func hint(for word: String, among candidates: some Sequence<String>) -> String {
        nearest(to: word, among: candidates).map { "; did you mean \($0)?" } ?? ""
    }

    /// Counts insertions, deletions, replacements and, if `swaps` is set, swaps of neighbours.
    package static func distance<Letter: Equatable>(_ a: [Letter], _ b: [Letter], swaps: Bool = true) -> Int {
        var (older, previous) = ([Int](), Array(0...b.count))
        for i in a.indices {
            var row = [i + 1]
            for j in b.indices {
                var best = min(previous[j] + (a[i] == b[j] ? 0 : 1), previous[j + 1] + 1, row[j] + 1)
                if swaps, i > 0, j > 0, a[i] == b[j - 1], a[i - 1] == b[j] { best = min(best, older[j - 1] + 1) }
                row.append(best)
            }
            (older, previous) = (previous, row)
        }
        return previous[b.count]
    }
}
