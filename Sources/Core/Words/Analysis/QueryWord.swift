// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// A word that is searched for. A text has it if it has one of its terms.
package struct QueryWord: Sendable {
    package let term: [UInt8]
    /// Its stem as it is typed without accents, if that is another. Texts that were typed so have only this one.
    package var plainTerm: [UInt8]?
    package let position: Int

    package init(term: [UInt8], plainTerm: [UInt8]? = nil, position: Int) {
        (self.term, self.plainTerm, self.position) = (term, plainTerm, position)
    }

    /// Adds the next term that an analyzer has found in a stored text. The two stems of a word have one position.
    static func append(_ term: [UInt8], at position: Int, to words: inout [QueryWord]) {
        if words.last?.position == position {
            words[words.count - 1].plainTerm = term
        } else {
            words.append(QueryWord(term: term, position: position))
        }
    }
}

extension Analyzer {
    /// The words of a query as terms of a field, and their count. It keeps at most one more than a query may have.
    package func words(ofQuery text: [UInt8], in field: [UInt8]) -> (words: [QueryWord], count: Int) {
        var (words, count, lastPosition): ([QueryWord], Int, Int) = ([], 0, -1)
        text.withView { view in
            forEachWord(in: view, isStored: true) { word, position, _ in
                if position != lastPosition { (count, lastPosition) = (count + 1, position) }
                if count <= WordQuery.clausesMax + 1 { QueryWord.append(WordTerm.term(word, in: field), at: position, to: &words) }
            }
        }
        return (words, count)
    }
}

extension WordQuery {
    /// Adds one clause for a word.
    package mutating func add(_ word: QueryWord, scoredIn field: [UInt8], test: ([UInt8]) -> Leaf.Test = { .term($0) }) {
        add(test(word.term), scoredIn: field)
        guard let plainTerm = word.plainTerm else { return }
        addSpelling { $0.add(test(plainTerm), scoredIn: field) }
    }

    /// Lets another clause match in place of the last. They share its weight, since a text with accents matches both.
    package mutating func addSpelling(_ addClause: (inout WordQuery) -> Void) {
        boost(by: 0.5)
        addClause(&self)
        boost(by: 0.5)
        combine(2, matching: 1)
    }
}
