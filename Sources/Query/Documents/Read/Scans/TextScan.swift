// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Model
internal import Node
internal import Words

/// Finds the matches of a `$text` query in a word index. The filter and MongoDB's scores are computed on the documents.
struct TextScan {
    private let words: TextWords
    private let search: WordSearch
    private let reader: WordReader
    private let scan: ScanContext

    /// Nil unless the filter has a `$text` that the index can look up.
    init?(_ index: Collection.Index, _ scan: ScanContext) throws(DocumentError) {
        guard let words = try TextWords(of: scan.filter) else { return nil }
        (self.words, self.scan, search) = (words, scan, WordSearch(index.schema, of: scan.table, scan.operation))
        reader = WordReader(index.schema, of: scan.table, TextExtractor(definition: index.definition))
    }

    /// All matches, in the order of their keys.
    func all() -> any DocumentStream {
        WordMatches(RankedRows(words.query.unscored, reader), of: search, scan.operation) {
            [scan] (document, _) throws(DocumentError) in
            let isMatch: Bool = try scan.filter.matches(document)
            try scan.note(keys: 1, documents: 1, matches: isMatch ? 1 : 0)
            return isMatch ? .give(document) : .skip
        }
    }

    /// The `count` matches with the best scores, all that tie with them, and a few more.
    func best(_ count: Int) -> any DocumentStream {
        // The best scores so far, which are sorted and cut now and then.
        var (scores, least): ([Double], Double) = ([], 0)
        let matches = WordMatches(RankedRows(words.query, reader), of: search, scan.operation) {
            [scan, words] (document, bound) throws(DocumentError) in
            // The margin covers the rounding of a sum of floats.
            guard Double(bound) * 1.001 >= least else { return .stop }
            let score: Double? = try scan.filter.matches(document) ? try words.score(of: document) ?? 0 : nil
            try scan.note(keys: 1, documents: 1, matches: score == nil ? 0 : 1)
            guard let score else { return .skip }
            if score > least { scores.append(score) }
            if scores.count - count >= count / 16 {
                scores.sort(by: >)
                scores.removeLast(scores.count - count)
                least = scores[count - 1]
            }
            return .give(document)
        }
        matches.expectedCount = min(count, 1 << 20) + 8
        return matches
    }
}

/// The documents that have a word in a text index. A hint of that index without a `$text` gives only those.
final class IndexedTexts: DocumentStream {
    private let input: any DocumentStream
    private let definition: IndexDefinition
    private let operation: Operation

    init(_ input: any DocumentStream, in definition: IndexDefinition, _ operation: Operation) {
        (self.input, self.definition, self.operation) = (input, definition, operation)
    }

    func next(wanted: Int) async throws(DocumentError) -> [Document]? {
        guard let batch = try await input.next(wanted: wanted) else { return nil }
        return try await operation.run { () throws(DocumentError) in
            let kept: [Document] = batch.filter { !TextWords.terms(of: $0, in: definition).isEmpty }
            try charge(0)
            return kept
        }
    }
}
