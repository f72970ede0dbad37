// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// What a search asks of a word index: a tree of clauses, whose children stand before them.
///
/// A language builds it from its words. `expand` then replaces the fuzzy clauses, and `weigh` adds the statistics.
@usableFromInline
package struct WordQuery: Hashable, Sendable {
    /// The most clauses that a client may write, as in Lucene.
    package static let clausesMax: Int = 1024
    /// The most terms after the expansion of fuzzy words.
    package static let leavesMax: Int = 4096

    /// What a clause is to the compound around it.
    package enum Role: UInt8, Sendable { case should, must, filter, mustNot }

    /// What a posting of a leaf counts, before its clause's weight.
    @usableFromInline
    package enum Scoring: Hashable, Sendable {
        case constant
        case bm25(averageLength: Float)
        /// The posting's `WordWeight`.
        case stored

        @_alwaysEmitIntoClient @inline(__always)
        package func value(frequency: Float, lengthCode: UInt8) -> Float {
            switch self {
            case .constant: 1
            case .bm25(let average): BM25.saturation(frequency: frequency, lengthCode: lengthCode, averageLength: average)
            case .stored: WordWeight.weight(ofFrequency: Int(frequency))
            }
        }
    }

    /// Something that a row has or lacks.
    package struct Leaf: Hashable, Sendable {
        package enum Test: Hashable, Sendable {
            case term([UInt8])
            /// Any term in these ranges, which are in order and apart.
            case ranges([WordRange])
            case similar(SimilarTerms)
        }

        package var test: Test
        /// The field of a word, by whose statistics it scores; empty if it needs none.
        package var field: [UInt8] = []
        package var scoring: Scoring = .constant
        /// Its position in a phrase.
        package var position: Int = 0
        /// Set for the expansions of a fuzzy word, to the first one's index. They all weigh as the commonest, or typos would win.
        var group: Int?
    }

    package struct Clause: Hashable, Sendable {
        package enum Kind: UInt8, Sendable {
            case leaf, phrase, compound
            /// Matches nothing, but the index cannot judge the rows that have its leaf.
            case doubt
        }

        package var kind: Kind
        package var role: Role = .should
        /// Its first leaf.
        package var first: Int = 0
        /// The number of a phrase's leaves, or of a compound's children.
        package var count: Int = 1
        /// A phrase's slop, or the fewest children with the role `should` that must match.
        package var bound: Int = 0
        /// What its score is multiplied by.
        package var weight: Float = 1
        /// Whether the weight is the score.
        package var isConstant: Bool = false
        /// Whether it is a phrase that the positions in the index may decide.
        package var usesPositions: Bool = false
    }

    package internal(set) var leaves: [Leaf] = []
    package internal(set) var clauses: [Clause] = []

    package init() {}

    /// Adds a clause of one leaf.
    package mutating func add(_ test: Leaf.Test, scoredIn field: [UInt8] = []) {
        clauses.append(Clause(kind: .leaf, first: leaves.count))
        leaves.append(Leaf(test: test, field: field))
    }

    /// Adds a clause that scores the `WordWeight` of a term's posting.
    package mutating func add(weighted term: [UInt8]) {
        add(.term(term))
        leaves[leaves.count - 1].scoring = .stored
    }

    package mutating func addDoubt(about term: [UInt8]) {
        add(.term(term))
        clauses[clauses.count - 1].kind = .doubt
    }

    /// - Parameter edition: that of the index.
    package mutating func add(
        phrase words: [(term: [UInt8], position: Int)],
        slop: Int,
        in field: [UInt8],
        of edition: Analyzer.Edition
    ) {
        guard words.count > 1 else { return words.isEmpty ? combine(0, matching: 1) : add(.term(words[0].term), scoredIn: field) }
        clauses.append(
            Clause(kind: .phrase, first: leaves.count, count: words.count, bound: slop, usesPositions: edition.hasPositions)
        )
        leaves += words.map { Leaf(test: .term($0.term), field: field, position: $0.position) }
    }

    /// Makes a compound of the last clauses that are in none. At least `matching` of those with the role `should` must match.
    package mutating func combine(_ count: Int, matching: Int) {
        clauses.append(Clause(kind: .compound, count: count, bound: matching))
    }

    /// Sets the role of the last clause.
    package mutating func set(_ role: Role) { clauses[clauses.count - 1].role = role }

    /// Multiplies the score of the last clause.
    package mutating func boost(by factor: Float) { clauses[clauses.count - 1].weight *= factor }

    /// Replaces the score of the last clause.
    package mutating func set(score: Float) {
        (clauses[clauses.count - 1].weight, clauses[clauses.count - 1].isConstant) = (score, true)
    }

    /// The numbers of the leaves in the clauses that `usesPositions`.
    package var leavesWithPositions: [Int] { clauses.flatMap { $0.first..<$0.first + ($0.usesPositions ? $0.count : 0) } }

    /// The same matches, all with one score, so that they come in the order of their keys.
    package var unscored: WordQuery {
        var query: WordQuery = self
        query.set(score: 1)
        for index in leaves.indices { (query.leaves[index].field, query.leaves[index].scoring) = ([], .constant) }
        return query
    }

    /// The terms of the clauses that are within no `mustNot`.
    package struct WantedTerms {
        fileprivate var terms: Set<[UInt8]> = []
        fileprivate var ranges: [WordRange] = []

        package init() {}

        package func contains(_ term: [UInt8]) -> Bool {
            terms.contains(term) || term.withView { view in ranges.contains { $0.contains(view) } }
        }
    }

    package var wantedTerms: WantedTerms {
        var open: [[Leaf.Test]] = []
        for clause in clauses {
            var terms: [Leaf.Test] = []
            if clause.kind == .compound {
                terms = open.suffix(clause.count).flatMap(\.self)
                open.removeLast(clause.count)
            } else {
                terms = leaves[clause.first..<clause.first + clause.count].map(\.test)
            }
            open.append(clause.role == .mustNot ? [] : terms)
        }
        var wanted: WantedTerms = WantedTerms()
        for test in open.joined() {
            if case .term(let term) = test { wanted.terms.insert(term) }
            // Several ranges are the values of `in`, which are no words.
            if case .ranges(let ranges) = test, ranges.count == 1 { wanted.ranges += ranges }
        }
        return wanted
    }

    // MARK: Statistics

    /// The fuzzy words, in order.
    package var similarTerms: [SimilarTerms] {
        leaves.compactMap { if case .similar(let similar) = $0.test { similar } else { nil } }
    }

    /// Replaces each of `similarTerms` with the terms that were found for it. Those score less for each edit, as in Lucene.
    package mutating func expand(to found: [[[UInt8]]]) {
        let old: WordQuery = exchange(&self, with: WordQuery())
        var lists: ArraySlice<[[UInt8]]> = found[...]
        for var clause in old.clauses {
            if clause.kind == .leaf, case let leaf = old.leaves[clause.first], case .similar(let similar) = leaf.test {
                let terms: [[UInt8]] = lists.popFirst() ?? []
                add(terms, for: similar, in: leaf.field)
                (clause.kind, clause.first, clause.count, clause.bound) = (.compound, 0, terms.count, 1)
            } else if clause.kind != .compound {
                leaves += old.leaves[clause.first..<clause.first + clause.count]
                clause.first = leaves.count - clause.count
            }
            clauses.append(clause)
        }
    }

    private mutating func add(_ terms: [[UInt8]], for similar: SimilarTerms, in field: [UInt8]) {
        func length(_ term: [UInt8]) -> Int { term.dropFirst(field.count + 1).count { $0 & 0xC0 != 0x80 } }
        var distance: EditDistance = EditDistance(similar)
        let group: Int = leaves.count
        for term in terms {
            add(.term(term), scoredIn: field)
            leaves[leaves.count - 1].group = group
            guard case .edits(let edits) = term.withView({ distance.measure($0) }) else { continue }
            boost(by: max(1 - Float(edits) / Float(max(min(length(term), length(similar.prefix + similar.rest)), 1)), 0))
        }
    }

    /// The words whose counts `weigh` needs, in order. Each run of them with one field follows that field.
    package var countedTerms: [[UInt8]] {
        var (terms, lastField): ([[UInt8]], [UInt8]) = ([], [])
        for leaf in leaves where !leaf.field.isEmpty {
            guard case .term(let term) = leaf.test else { continue }
            if terms.isEmpty { terms.reserveCapacity(leaves.count + 1) }
            if exchange(&lastField, with: leaf.field) != leaf.field { terms.append(leaf.field) }
            terms.append(term)
        }
        return terms
    }

    /// Gives the words their weights, and the fields their average lengths.
    ///
    /// - Parameter counts: those of `countedTerms`.
    package mutating func weigh(by counts: [TermCount]) {
        var (rest, lastField, ofField): (ArraySlice<TermCount>, [UInt8], TermCount) = (counts[...], [], TermCount())
        let found: [(rowCount: Int, field: TermCount)] = leaves.map { leaf in
            guard !leaf.field.isEmpty, case .term = leaf.test else { return (0, TermCount()) }
            if exchange(&lastField, with: leaf.field) != leaf.field { ofField = rest.removeFirst() }
            return (rest.removeFirst().rows, ofField)
        }
        var commonest: [Int: Int] = [:]
        for (leaf, count) in zip(leaves, found) {
            if let group = leaf.group { commonest[group] = max(commonest[group] ?? 0, count.rowCount) }
        }
        for (number, clause) in clauses.enumerated() where clause.kind != .compound && !leaves[clause.first].field.isEmpty {
            let field: TermCount = found[clause.first].field
            var weight: Float = 0
            for index in clause.first..<clause.first + clause.count {
                leaves[index].scoring = .bm25(averageLength: max(Float(Double(field.occurrences) / Double(max(field.rows, 1))), 1))
                let rowCount: Int = leaves[index].group.flatMap { commonest[$0] } ?? found[index].rowCount
                weight += BM25.weight(rowCount: rowCount, of: field.rows)
            }
            if !clause.isConstant { clauses[number].weight *= weight }
        }
    }
}
