// SPDX-License-Identifier: Apache-2.0

package import Bytes

/// The terms of a field that a few edits turn into a word. An edit adds, removes or replaces a character, or swaps two neighbors.
package struct SimilarTerms: Hashable, Sendable {
    package static let editsMax: Int = 2
    package static let countMax: Int = 1000
    /// As a number of edits, it takes every term with the prefix.
    static let anyEdits: Int = editsMax + 1

    /// The field and the characters that must not change.
    package let prefix: [UInt8]
    /// The other characters.
    package let rest: [UInt8]
    package let edits: Int
    /// Only so many count: those with the fewest edits, and of those the first.
    package let count: Int

    init(prefix: [UInt8], rest: [UInt8], edits: Int, count: Int) {
        (self.prefix, self.rest, self.edits, self.count) = (prefix, rest, edits, count)
    }

    package init(to term: [UInt8], in field: [UInt8], fixedLength: Int, edits: Int, count: Int) {
        var end: Int = field.count + 1
        term.withView { view in
            for _ in 0..<min(fixedLength, view.count) where end < view.count { _ = view.readCharacter(at: &end) }
        }
        self.init(prefix: Array(term[..<end]), rest: Array(term[end...]), edits: edits, count: count)
    }

    /// The first terms of a field, whatever they are.
    package init(allOf field: [UInt8]) {
        self.init(prefix: WordTerm.range(of: field).lower, rest: [], edits: Self.anyEdits, count: Self.countMax)
    }

    /// The terms that have the prefix. No byte of UTF-8 is FF.
    package var range: WordRange { WordRange(lower: prefix, upper: prefix + [0xFF]) }

    /// The best of some terms, which may repeat.
    package func choose(among terms: [[UInt8]]) -> [[UInt8]] {
        var distance: EditDistance = EditDistance(self)
        let ranked: [(edits: Int, term: [UInt8])] = Set(terms).compactMap { term in
            if case .edits(let count) = term.withView({ distance.measure($0) }) { (count, term) } else { nil }
        }
        return ranked.sorted { $0.edits == $1.edits ? $0.term.lexicographicallyPrecedes($1.term) : $0.edits < $1.edits }
            .prefix(count).map(\.term)
    }
}

/// Measures how far terms are from the word of `SimilarTerms`.
package struct EditDistance {
    package enum Outcome: Equatable {
        case edits(Int)
        /// It takes too many edits. So does every term that shares `sharedSize` bytes with it, if that is set.
        case far(sharedSize: Int?)
    }

    private let similar: SimilarTerms
    private var word: [Int32] = []
    /// The last three rows of the usual table.
    private var rows: [Int]

    package init(_ similar: SimilarTerms) {
        self.similar = similar
        var (offset, word): (Int, [Int32]) = (0, [])
        similar.rest.withView { view in while offset < view.count { word.append(view.readCharacter(at: &offset)) } }
        self.word = word
        rows = Array(repeating: 0, count: 3 * (word.count + 1))
    }

    package mutating func measure(_ term: ByteView) -> Outcome {
        guard similar.prefix.withView({ term.hasPrefix($0) }) else { return .far(sharedSize: nil) }
        guard similar.edits != SimilarTerms.anyEdits else { return .edits(0) }
        let width: Int = word.count + 1
        for column in 0..<width { rows[column] = column }
        var (offset, length, previous): (Int, Int, Int32) = (similar.prefix.count, 0, -1)
        while offset < term.count {
            let character: Int32 = term.readCharacter(at: &offset)
            length += 1
            let (row, above, second): (Int, Int, Int) = (length % 3 * width, (length + 2) % 3 * width, (length + 1) % 3 * width)
            rows[row] = length
            var least: Int = length
            for column in 1..<width {
                var cost: Int = rows[above + column - 1] + (word[column - 1] == character ? 0 : 1)
                cost = min(cost, rows[above + column] + 1, rows[row + column - 1] + 1)
                if column > 1, word[column - 1] == previous, word[column - 2] == character {
                    cost = min(cost, rows[second + column - 2] + 1)
                }
                rows[row + column] = cost
                least = min(least, cost)
            }
            guard least <= similar.edits else { return .far(sharedSize: offset) }
            previous = character
        }
        let edits: Int = rows[length % 3 * width + word.count]
        return edits <= similar.edits ? .edits(edits) : .far(sharedSize: nil)
    }
}
