// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// Evaluates a query from what is known of its leaves. Postings and rows share it, so that their scores agree to the bit.
///
/// Where something is only possible, the score is an upper bound. Used by one thread.
package final class WordScorer {
    package struct Match: Equatable {
        package enum Certainty: UInt8 { case no, maybe, yes }

        package var certainty: Certainty
        package var score: Float

        @_alwaysEmitIntoClient
        package init(_ certainty: Certainty, _ score: Float) { (self.certainty, self.score) = (certainty, score) }

        @_alwaysEmitIntoClient package static var none: Match { Match(.no, 0) }
        @_alwaysEmitIntoClient package static var unknown: Match { Match(.maybe, 1) }
    }

    /// What is known of each leaf, with the value that its `Scoring` gives. Set them before `evaluate`.
    package let leaves: UnsafeMutableBufferPointer<Match>
    /// The same for each phrase, by its first leaf. One that is `unknown` gets a bound from its words.
    package let phrases: UnsafeMutableBufferPointer<Match>
    /// Whether the leaves are from the row itself, which leaves no doubt.
    private let knowsRow: Bool
    private let clauses: UnsafeMutableBufferPointer<WordQuery.Clause>
    private let stack: UnsafeMutableBufferPointer<(match: Match, role: WordQuery.Role)>

    package init(_ query: WordQuery, knowsRow: Bool = false) {
        self.knowsRow = knowsRow
        phrases = .allocate(capacity: query.leaves.count)
        phrases.initialize(repeating: .unknown)
        leaves = .allocate(capacity: query.leaves.count)
        leaves.initialize(repeating: .none)
        clauses = Self.shortened(query.clauses)
        stack = .allocate(capacity: query.clauses.count + 1)
        stack.initialize(repeating: (.none, .should))
    }

    deinit {
        leaves.deallocate()
        phrases.deallocate()
        clauses.deallocate()
        stack.deallocate()
    }

    /// A copy without the compounds that only pass on the match of one child, as most of a plain query's do.
    private static func shortened(_ clauses: [WordQuery.Clause]) -> UnsafeMutableBufferPointer<WordQuery.Clause> {
        let kept: UnsafeMutablePointer<WordQuery.Clause> = .allocate(capacity: clauses.count)
        var count: Int = 0
        for clause in clauses {
            if clause.kind == .compound, clause.count == 1, clause.bound == 1, clause.weight == 1, !clause.isConstant,
                kept[count - 1].role == .should
            {
                kept[count - 1].role = clause.role
            } else {
                (kept + count).initialize(to: clause)
                count += 1
            }
        }
        return UnsafeMutableBufferPointer(start: kept, count: count)
    }

    package func evaluate() -> Match {
        var depth: Int = 0
        for clause in clauses {
            var match: Match
            switch clause.kind {
            case .leaf: match = leaves[clause.first]
            case .doubt: match = knowsRow || leaves[clause.first].certainty == .no ? .none : Match(.maybe, 0)
            case .phrase: match = phrases[clause.first].certainty == .maybe ? bound(ofPhrase: clause) : phrases[clause.first]
            case .compound:
                depth -= clause.count
                match = combine(depth..<depth + clause.count, matching: clause.bound)
            }
            // Boosts within boosts can overflow, and infinity times 0 would be no number.
            match.score = min(clause.isConstant ? clause.weight : min(clause.weight, .greatestFiniteMagnitude) * match.score, 1e30)
            stack[depth] = (match, clause.role)
            depth += 1
        }
        return stack[0].match
    }

    /// A phrase is no more frequent than its rarest word.
    private func bound(ofPhrase clause: WordQuery.Clause) -> Match {
        var score: Float = 1
        for leaf in leaves[clause.first..<clause.first + clause.count] {
            guard leaf.certainty != .no else { return .none }
            score = min(score, leaf.score)
        }
        return Match(.maybe, score * 1.000001)
    }

    @inline(__always)
    private func combine(_ children: Range<Int>, matching needed: Int) -> Match {
        var result: Match = Match(.yes, 0)
        var optionalCount: Int = 0
        for index in children {
            let (child, role) = stack[index]
            if child.certainty == .maybe { result.certainty = .maybe }
            switch role {
            case .should:
                guard child.certainty != .no else { continue }
                optionalCount += 1
                result.score += child.score
            case .must, .filter:
                guard child.certainty != .no else { return .none }
                if role == .must { result.score += child.score }
            case .mustNot: guard child.certainty != .yes else { return .none }
            }
        }
        return optionalCount >= needed ? result : .none
    }
}
