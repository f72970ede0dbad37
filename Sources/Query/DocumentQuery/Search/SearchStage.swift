// SPDX-License-Identifier: Apache-2.0

package import BSON
internal import Bytes
package import Words

/// A collection's search index for text, as a pipeline uses it.
package protocol SearchSource: AnyObject {
    var mappings: SearchMappings { get }

    /// The terms that live documents have.
    func terms(like similar: SimilarTerms) async throws(DocumentError) -> [[UInt8]]

    /// Expands the fuzzy words of a query.
    func expand(_ query: WordQuery) async throws(DocumentError) -> WordQuery

    /// Weighs the words of an expanded query, which scores need.
    func weigh(_ query: WordQuery) async throws(DocumentError) -> WordQuery

    /// The matches of a weighed query, best first, as `result` makes them. That is metered, and may be repeated.
    ///
    /// - Parameters:
    ///   - places: only the matches between these two are given.
    ///   - needsDocuments: if false, `result` may get empty ones.
    ///   - result: gets a match's score and its place among all; nil drops it.
    func matches(
        of query: WordQuery,
        between places: (after: WordHit?, before: WordHit?),
        needsDocuments: Bool,
        result: @escaping (Document, _ score: Float, _ place: WordHit) throws(DocumentError) -> Document?
    ) -> any DocumentStream

    /// Some matches of an expanded query, in no order. Among them are the first `count` of a sort that `result` keeps, and their ties.
    ///
    /// - Parameter isWeighed: if false, only the matches that tie in the sort's column need their true scores.
    func matches(
        leading count: Int,
        of sort: WordSort,
        isWeighed: Bool,
        result: @escaping (Document, _ score: Float) throws(DocumentError) -> Document?
    ) -> any DocumentStream

    /// Nil if the matches must be read and counted instead.
    func counts(of tally: WordTally) async throws(DocumentError) -> WordTally.Counts?
}

/// `$search` and `$searchMeta`. Their operator is parsed once the index is known, since its analyzers make the words.
struct SearchStage: @unchecked Sendable {  // Immutable after `init`.
    static let name: String = "$search"
    static let metaName: String = "$searchMeta"
    private static let known: Set<String> = SearchCompiler.operators.union([
        "index", "facet", "count", "highlight", "sort", "concurrent", "searchAfter", "searchBefore",
    ])
    private static let unsupported: Set<String> = SearchCompiler.unsupportedOperators.union([
        "returnStoredSource", "returnScope", "scoreDetails", "tracking", "searchNodePreference",
    ])

    private let context: QueryContext
    private let index: String
    /// What has the operator; nil for facets of all documents.
    private let operatorOwner: SearchOptions?
    private var summary: SearchSummary
    private let highlighter: SearchHighlighter?
    private let order: SearchOrder?
    private let start: SearchPages.Start?
    private let sequel: SearchSequel
    /// Whether its documents get the hidden field of `MetadataFlow`.
    private var carriesMetadata: Bool = true
    /// Whether scores do more than order the ties of a sort.
    private var showsScores: Bool = true

    /// - Parameter later: the other stages of its pipeline.
    static func parse(_ operand: Value, _ context: QueryContext, before later: ArraySlice<Field>) throws -> SourceStage {
        var stage: SearchStage = try SearchStage(name, operand, context, SearchSequel(later))
        let isMetadataUsed: Bool = stage.start != nil || MetadataFlow.isRead(by: later, context)
        (stage.carriesMetadata, stage.showsScores) = (isMetadataUsed || stage.order != nil, isMetadataUsed || stage.order == nil)
        var kinds: [Metadata.Kind] = [.searchScore]
        if stage.highlighter != nil { kinds.append(.searchHighlights) }
        if stage.sequel.wantsSummary { kinds.append(.searchSummary) }
        if stage.sequel.wantsTokens { kinds.append(.searchSequenceToken) }
        return SourceStage(carrying: stage.carriesMetadata ? kinds : []) { [stage] collection, access in
            guard let source = try await access.searchSource(named: stage.index, in: collection) else { return ArrayStream([]) }
            return try await stage.results(of: source, in: access.database + "." + collection)
        }
    }

    static func parseMeta(_ operand: Value, _ context: QueryContext) throws -> SourceStage {
        let stage: SearchStage = try SearchStage(metaName, operand, context, SearchSequel([]))
        return SourceStage(needsCollection: true) { collection, access in
            guard let source = try await access.searchSource(named: stage.index, in: collection) else { return [] }
            let (query, words): (WordQuery, DocumentWords) = try await stage.prepare(source, isScored: false)
            return [try await stage.summary.document(of: query, source, words, context)]
        }
    }

    private init(_ name: String, _ operand: Value, _ context: QueryContext, _ sequel: SearchSequel) throws {
        guard let given = operand.asDocument else {
            let code: ErrorCode = (name == Self.name) != (operand.type == .array) ? 10065 : .failedToParse
            throw DocumentError(code, name, needs: "a document", got: operand)
        }
        let options: SearchOptions = try SearchOptions(
            .document(given.detached),
            named: name,
            known: Self.known,
            unsupported: Self.unsupported
        )
        (self.context, self.sequel) = (context, sequel)
        index = try options.string("index") ?? "default"
        // The shards always search at the same time.
        _ = try options.bool("concurrent")
        let count: SearchOptions? = try options.options("count", known: ["type", "threshold"])
        let threshold: Int = try count?.integer("threshold") ?? 1000
        let isTotal: Bool = try count?.choice("type", among: ["lowerBound", "total"]) == "total"
        summary = SearchSummary(threshold: isTotal ? nil : max(threshold, 1000))
        highlighter = try options.options("highlight", known: ["path", "maxCharsToExamine", "maxNumPassages"]).map(
            SearchHighlighter.init
        )
        if let collector = try options.options("facet", known: ["operator", "facets"]) {
            guard !SearchCompiler.operators.contains(where: { options[$0] != nil }) else {
                throw SearchOptions.mistake("\(name) takes either an operator or facet, which has an operator of its own")
            }
            operatorOwner = try collector.options(
                "operator",
                known: SearchCompiler.operators,
                unsupported: SearchCompiler.unsupportedOperators
            )
            let named: SearchOptions = try collector.require("facets", collector.options("facets", known: nil))
            summary.facets = try named.document.map { try SearchFacet($0, of: named) }
            guard !summary.facets.isEmpty else { throw collector.wrong("facets", needs: "at least one facet") }
        } else {
            operatorOwner = options
        }
        order = try options.options("sort", known: nil).map { try SearchOrder($0, context) }
        start = try SearchPages.Start(options)
        guard start == nil || name == Self.name else {
            throw SearchOptions.mistake("\(name) counts all matches, and takes neither searchAfter nor searchBefore")
        }
    }

    private func prepare(_ source: any SearchSource, isScored: Bool) async throws(DocumentError) -> (WordQuery, DocumentWords) {
        let paths: [[UInt8]] =
            operatorOwner?.document.contains(where: SearchPaths.hasWildcard) == true ? try await Self.paths(in: source) : []
        let words: DocumentWords = DocumentWords(source.mappings)
        let query: WordQuery = try await context.compute {
            for facet in summary.facets { try facet.check(against: words.mappings) }
            var compiler: SearchCompiler = SearchCompiler(words: words, knownPaths: paths, hasFacets: !summary.facets.isEmpty)
            if let operatorOwner { try compiler.add(operatorIn: operatorOwner) } else { compiler.query.combine(0, matching: 0) }
            return isScored ? compiler.query : compiler.query.unscored
        }
        return (try await source.expand(query), words)
    }

    /// The paths that the indexed documents have.
    private static func paths(in source: any SearchSource) async throws(DocumentError) -> [[UInt8]] {
        let terms: [[UInt8]] = try await source.terms(like: SimilarTerms(allOf: DocumentWords.presenceField))
        guard terms.count < SimilarTerms.countMax else {
            throw SearchOptions.mistake(
                "a wildcard path needs an index of fewer than \(SimilarTerms.countMax) fields; name the paths"
            )
        }
        return terms.map { $0.withView { WordTerm.unescaped($0.dropFirst(DocumentWords.presenceField.count + 1)) } }
    }

    private func results(of source: any SearchSource, in namespace: String) async throws(DocumentError) -> any DocumentStream {
        let (expanded, words): (WordQuery, DocumentWords) = try await prepare(source, isScored: true)
        let query: WordQuery = showsScores ? try await source.weigh(expanded) : expanded
        let pages: SearchPages? = start == nil && !sequel.wantsTokens ? nil : try await pages(of: query, in: namespace)
        let summary: Document? = sequel.wantsSummary ? try await summary.document(of: query, source, words, context) : nil
        var narrowed: WordQuery = pages?.query ?? query
        if !sequel.filters.isEmpty {
            narrowed = try await context.compute { [narrowed] in
                try SearchNarrowing.narrow(narrowed, by: sequel.filters, words, hasCollation: context.collator != nil)
            }
        }
        let terms: WordQuery.WantedTerms = highlighter == nil ? WordQuery.WantedTerms() : query.wantedTerms
        let isReversed: Bool = start?.isBefore == true
        var startKey: [UInt8]?
        if let order, let values = pages?.values {
            startKey = try await context.compute { try order.key(of: values, isReversed: isReversed) }
        }
        // A sort keeps only as many documents as the later stages need, if it can tell which of them pass their filters.
        var filters: [Filter]? = sequel.filters.isEmpty ? [] : nil
        if filters == nil, order != nil, sequel.limit != nil {
            filters = try await context.compute { try sequel.repeatableFilters(context) }
        }
        let limit: Int? = filters == nil ? nil : sequel.limit
        let result: (Document, Float, WordHit?) throws(DocumentError) -> Document? = {
            [startKey, filters] (document, score, hit) throws(DocumentError) in
            for filter in filters ?? [] where try !filter.matches(document) { return nil }
            var values: [(Metadata.Kind, Value)] = [(.searchScore, .double(Double(score)))]
            if let pages, let order {
                let place: [Value] = try order.place(of: document, score: values[0].1, words)
                if let startKey {
                    let key: [UInt8] = try order.key(of: place, isReversed: isReversed)
                    // The token's own document may have got another score since.
                    guard startKey.lexicographicallyPrecedes(key), place.last != pages.values?.last else { return nil }
                }
                if sequel.wantsTokens { values.append((.searchSequenceToken, try pages.token(of: place))) }
            } else if let pages, let hit, sequel.wantsTokens {
                values.append((.searchSequenceToken, try pages.token(of: hit)))
            }
            if let highlighter { values.append((.searchHighlights, try highlighter.highlights(in: document, of: terms, words))) }
            if let summary { values.append((.searchSummary, .document(summary))) }
            return carriesMetadata ? MetadataFlow.attaching(values.map { ($0.rawValue, $1) }, to: document) : document
        }
        let matches: any DocumentStream
        if let limit, let sort = order?.step(for: narrowed, from: pages?.values, isReversed: isReversed, words) {
            matches = source.matches(leading: limit, of: sort, isWeighed: showsScores) { (document, score) throws(DocumentError) in
                try result(document, score, nil)
            }
        } else {
            let places: (after: WordHit?, before: WordHit?) = isReversed ? (nil, pages?.hit) : (pages?.hit, nil)
            if !showsScores { narrowed = try await source.weigh(narrowed) }
            matches = source.matches(of: narrowed, between: places, needsDocuments: true, result: result)
        }
        return try ordered(matches, limit: limit, isReversed: isReversed, words)
    }

    private func pages(of query: WordQuery, in namespace: String) async throws(DocumentError) -> SearchPages {
        try await context.compute {
            let given: Field? = operatorOwner?.document.first { SearchCompiler.operators.contains($0.name) && !$0.value.isNullish }
            let search: Document = [
                "namespace": .string(namespace), "index": .string(index), "sort": order?.identity ?? .null,
                given?.name ?? "": given?.value ?? .null,
            ]
            return try SearchPages(of: search, query, order: order, start: start)
        }
    }

    /// As in MongoDB, the documents before a token come in reverse order.
    private func ordered(
        _ matches: any DocumentStream,
        limit: Int?,
        isReversed: Bool,
        _ words: DocumentWords
    ) throws(DocumentError) -> any DocumentStream {
        guard order != nil || isReversed else { return matches }
        let score: Metadata.Source = try MetadataFlow.carried([.searchScore]).source(Metadata.Kind.searchScore.rawValue)
        var countdown: Int64 = 0
        let sorter: Sorter = Sorter(
            limit: limit,
            context: context,
            key: { document in
                guard let order else {
                    countdown -= 1
                    return OrderedKey.encode(.int64(countdown))
                }
                return try order.key(of: order.place(of: document, score: score(document) ?? .null, words), isReversed: isReversed)
            }
        )
        guard let limit, !isReversed, order?.beginsWithScore == true else { return BlockingStream(matches, context, sorter) }
        return BlockingStream(BestScores(limit, of: matches, by: score), context, sorter)
    }
}
