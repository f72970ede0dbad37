// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Words

/// The count and the facets of a search. They come from the index, or from the documents where that cannot decide.
struct SearchSummary {
    private typealias Counts = (matches: Int, facets: [SearchFacet])

    /// A count may stop after so many matches; nil for `total`.
    let threshold: Int?
    var facets: [SearchFacet] = []

    /// Facets need all matches.
    private var countMax: Int { facets.isEmpty ? threshold ?? .max : .max }

    /// - Parameter query: a prepared one.
    func document(
        of query: WordQuery,
        _ source: any SearchSource,
        _ words: DocumentWords,
        _ context: QueryContext
    ) async throws(DocumentError) -> Document {
        let lease: MemoryLease = MemoryLease("the facets of a search", context)
        defer { extendLifetime(lease) }
        let counts: Counts =
            if let known = try await countInIndex(query.unscored, source, words, lease, context) {
                known
            } else {
                try await countDocuments(query.unscored, source, words, lease, context)
            }
        // Where a count stops differs with the nodes, and the answer must not.
        let total: Value = [threshold == nil ? "total" : "lowerBound": .int64(Int64(min(counts.matches, countMax)))]
        guard !facets.isEmpty else { return ["count": total] }
        return try await context.compute {
            let results: [(String, Value)] = counts.facets.map { ($0.name, $0.result) }
            try charge(0)
            return ["count": total, "facet": .document(Document(results))]
        }
    }

    private func countInIndex(
        _ query: WordQuery,
        _ source: any SearchSource,
        _ words: DocumentWords,
        _ lease: MemoryLease,
        _ context: QueryContext
    ) async throws(DocumentError) -> Counts? {
        let asked: [WordTally.Facet] = try await context.compute { try facets.compactMap { try $0.tally(words) } }
        guard asked.count == facets.count,
            let found = try await source.counts(of: WordTally(query, facets: asked, enough: countMax))
        else { return nil }
        // The buckets exist twice, as the index and as the facets name them.
        try await lease.wait(for: found.buckets.reduce(0) { $0 + 2 * $1.keys.reduce(0) { $0 + WordTally.bucketSize + $1.count } })
        let counted: [SearchFacet] = try await context.compute { try zip(facets, found.buckets).compactMap { try $0.counted($1) } }
        return counted.count == facets.count ? (found.rowCount, counted) : nil
    }

    private func countDocuments(
        _ query: WordQuery,
        _ source: any SearchSource,
        _ words: DocumentWords,
        _ lease: MemoryLease,
        _ context: QueryContext
    ) async throws(DocumentError) -> Counts {
        let matches: any DocumentStream = source.matches(of: query, between: (nil, nil), needsDocuments: !facets.isEmpty) {
            document,
            _,
            _ in document
        }
        var (count, facets): Counts = (0, facets)
        while count < countMax, let documents = try await matches.next(wanted: countMax - count) {
            count += documents.count
            for number in facets.indices {
                let found: [Set<[UInt8]>] = try await context.compute { [facet = facets[number]] in
                    let found: [Set<[UInt8]>] = documents.map { facet.buckets(of: $0, words) }
                    try charge(0)
                    return found
                }
                for buckets in found { facets[number].count(buckets) }
            }
            try await lease.wait(for: facets.reduce(0) { $0 + $1.byteCount })
        }
        return (count, facets)
    }
}
