// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Model
internal import Node
internal import Words

/// Runs `$search` and `$searchMeta` on a collection.
final class SearchedDocuments: SearchSource {
    let mappings: SearchMappings
    private let search: WordSearch
    private let operation: Operation

    init(index name: String, of collection: Collection, _ operation: Operation) throws(DocumentError) {
        var quoted: String { ExtendedJSON.quoted(name) }
        guard let (index, parts) = collection.searchIndexes.first(where: { $0.index.name == name }) else {
            throw DocumentError(.indexNotFound, "\(collection.namespace) has no search index \(quoted); see createSearchIndexes")
        }
        guard let mappings = index.mappings, let part = parts.first else {
            throw DocumentError(.badValue, "the search index \(quoted) is of type vectorSearch; use $vectorSearch")
        }
        (self.mappings, self.operation, search) = (mappings, operation, WordSearch(part, of: collection.table, operation))
    }

    func terms(like similar: SimilarTerms) async throws(DocumentError) -> [[UInt8]] {
        try await search.run(.expand([similar]), for: operation).expansions[0]
    }

    func expand(_ query: WordQuery) async throws(DocumentError) -> WordQuery {
        let prepared: WordQuery?
        do { prepared = try await search.expand(query, through: operation.proxy) } catch {
            throw search.failure(error, of: operation)
        }
        guard let prepared else {
            throw DocumentError(
                .badValue,
                "the fuzzy words expand to over \(WordQuery.leavesMax) terms; lower maxExpansions, or use fewer"
            )
        }
        return prepared
    }

    func weigh(_ query: WordQuery) async throws(DocumentError) -> WordQuery { try await search.weigh(query, for: operation) }

    func matches(
        of query: WordQuery,
        between places: (after: WordHit?, before: WordHit?),
        needsDocuments: Bool,
        result: @escaping (Document, Float, WordHit) throws(DocumentError) -> Document?
    ) -> any DocumentStream {
        let rows = RankedRows(
            query,
            WordReader(search.index, of: search.table, SearchExtractor(mappings)),
            needsRows: needsDocuments,
            after: places.after
        )
        return WordMatches(rows, of: search, operation) { (document, score) throws(DocumentError) in
            guard let place = rows.place, places.before.map(place.precedes) != false else { return .stop }
            return try result(document, score, place).map(WordMatches.Verdict.give) ?? .skip
        }
    }

    func matches(
        leading count: Int,
        of sort: WordSort,
        isWeighed: Bool,
        result: @escaping (Document, Float) throws(DocumentError) -> Document?
    ) -> any DocumentStream {
        let reader: WordReader = WordReader(search.index, of: search.table, SearchExtractor(mappings))
        return SortedMatches(leading: count, of: sort, isWeighed: isWeighed, in: search, reader, operation, result: result)
    }

    func counts(of tally: WordTally) async throws(DocumentError) -> WordTally.Counts? {
        try await search.collect(.tally(tally), for: operation)?.tally
    }
}
