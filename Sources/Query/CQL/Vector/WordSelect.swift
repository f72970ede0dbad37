// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Cluster
internal import Environment
internal import Model
internal import Node
internal import Storage
internal import Words

/// Runs a SELECT with `BM25`: it reads the best rows in steps, and keeps those that meet its other conditions.
///
/// If `SearchPlanner` says so, it reads the rows that those conditions name instead, and scores them itself.
final class WordSelect: @unchecked Sendable {  // Owner: its current step.
    private let rows: TopRows
    private let index: IndexSchema
    private let query: WordQuery
    /// Spares most rows that are read by the conditions their analysis.
    private let sieve: WordSieve?
    private let level: Consistency
    private let processor: QueryProcessor
    private let bounds: [KeyBounds]
    /// Whether other nodes have rows of the table.
    private let isReplicated: Bool
    /// Where a read by the conditions gets its rows; nil for the shards.
    private let source: ReplicaSource?
    /// Nil unless an index or keys serve the conditions.
    private var planner: SearchPlanner?
    /// Set by `start`.
    private var run: (origin: StatementOrigin, completion: QueryProcessor.Completion, search: WordSearch)?
    /// All rankings of a page use the same statistics, so that their scores can be compared.
    private var prepared: WordQuery?
    /// The hits of the last round, by key.
    private var hits: [[UInt8]: WordHit] = [:]
    /// Rows that have left the ranking, and are not in the answer yet.
    private var pending: [VectorMatch] = []
    /// The limit, unless `page` asks for more rows.
    private var wantedCount: Int
    private var (rowCount, cells): (Int, RankedCells) = (0, RankedCells())
    /// These take the place of `cells` unless the rows are whole partitions.
    private var ranking: Ranking = Ranking()
    private var page: RankedPage?
    private var (space, overflow): (MemoryReservation?, MemoryReservation?) = (nil, nil)
    private let memory: MemoryReservation

    init(
        _ plan: SelectPlan,
        _ ordering: WordOrdering,
        _ bindings: borrowing Bindings,
        _ parameters: QueryParameters,
        _ processor: QueryProcessor
    ) throws(CQLError) {
        level = parameters.consistency
        if level.isSerial {
            throw .invalid("A search with BM25() cannot run at the consistency level \(level); use QUORUM or LOCAL_QUORUM")
        }
        if parameters.pagingState != nil { throw PagingState.invalid }
        let shards: ShardMap = processor.node.shardMap
        let restrictions: Restrictions = plan.restrictions
        // The ranking itself keeps to the named partitions, but not to their slices.
        let namesSlices: Bool = restrictions.namesPartitions && restrictions.restrictsClustering
        let hasOwnRows: Bool = namesSlices || !plan.indexed.isEmpty
        let remote: ReplicaSource? = ReplicaSource(of: plan.table.keyspace, at: level, processor.node)
        isReplicated = remote != nil
        source = hasOwnRows ? remote ?? (restrictions.namesPartitions ? nil : ReplicaSource(interleavedOn: processor.node)) : nil
        // Without a source, each shard reads the rows of the conditions by itself, and needs pieces of its own.
        let parts: [TokenRange]? = hasOwnRows && source == nil ? nil : shards.uncutParts
        let request = try SelectRequest(plan, bindings, parameters, shards, source?.map, processor.memory, parts: parts)
        guard request.limit <= WordOrdering.limitMax else {
            throw WordOrdering.badLimit(request.limit == .max ? "an unset one" : "LIMIT \(request.limit)")
        }
        rows = TopRows(request: request, column: ordering.column, limits: processor.limits, memory: processor.memory)
        (query, sieve) = try Self.query(try ordering.bound(bindings), ordering.index)
        (index, self.processor, bounds, wantedCount) = (ordering.index, processor, rows.bounds, request.limit)
        planner = hasOwnRows ? SearchPlanner(limit: request.limit, namesKeys: namesSlices) : nil
        memory = MemoryReservation(processor.node.memory.forRequest(), .stages)
    }

    /// A row matches if it has any word of the text.
    private static func query(_ text: [UInt8], _ index: IndexSchema) throws(CQLError) -> (WordQuery, WordSieve?) {
        let column: ColumnWords = ColumnWords(index)
        let (words, wordCount): ([QueryWord], Int) = column.analyzer.words(ofQuery: text, in: ColumnWords.field)
        try charge(0)
        guard wordCount <= WordQuery.clausesMax else {
            throw .invalid("The text of BM25() has \(wordCount) words; shorten it to at most \(WordQuery.clausesMax)")
        }
        var query: WordQuery = WordQuery()
        for word in words { query.add(word, scoredIn: ColumnWords.field) }
        query.combine(words.count, matching: 1)
        guard !column.usesStemmer else { return (query, nil) }
        var written: [[UInt8]] = []
        text.withView { column.analyzer.forEachWord(in: $0) { word, _, _ in written.append(word.array) } }
        try charge(0)
        return (query, WordSieve(written))
    }

    private var table: TableSchema { rows.request.plan.table }

    func start(_ given: StatementOrigin, _ completion: @escaping QueryProcessor.Completion) {
        // The origin's shard may not be the one that has the answer.
        var origin: StatementOrigin = given
        origin.shard = nil
        var search: WordSearch = WordSearch(index, of: table, at: level) { [running = origin.running] in running?.isOver() == true }
        search.timeout = min(origin.running?.timeout ?? 0, 600_000_000_000)
        if !bounds.isEmpty { search.tokens = TokenRange.joined(bounds.map(Self.tokens)) }
        run = (origin, completion, search)
        guard !rows.request.pieces.isEmpty else { return finish() }
        ask { [self, search, origin] proxy throws(ProxyError) in
            prepared = try await search.prepare(query, through: proxy)
            if let prepared, !rows.areWholePartitions {
                page = RankedPage(rows, at: level, processor, origin, completion) { [rows, index, sieve] in
                    Self.measure(by: prepared, sieve, index, rows)
                }
            }
            await estimateConditions(proxy)
            try await rank(search, proxy)
        }
    }

    private func estimateConditions(_ proxy: StorageProxy) async {
        let request: SelectRequest = rows.request
        guard planner != nil, let prepared, !request.plan.restrictions.namesPartitions else { return }
        let conditions: [IndexCondition] = request.conditions + request.rowConditions.map { IndexCondition($0, table) }
        guard let (named, total) = await proxy.estimate(conditions, in: table) else { return }
        let share: Double = prepared.clauses.filter { $0.kind == .leaf }.reduce(0) { $0 + BM25.share(ofWeight: $1.weight) }
        planner?.expect(named: named, matching: min(share, 1) * total, among: total)
    }

    private static func measure(
        by query: WordQuery,
        _ sieve: WordSieve?,
        _ index: IndexSchema,
        _ rows: TopRows
    ) -> RankedRead.Measure {
        let reader: WordReader? = WordReader(index, of: rows.request.plan.table, extractors: nil)
        let scorer: RowScorer = RowScorer(query)
        return { [now = rows.request.now] row in
            guard let reader, let cell = try? reader.cell(in: row, now: now) else { return nil }
            guard Work.charge(cell.value.count / 8), sieve?.passes(cell.value) != false else { return nil }
            return scorer.score(of: cell.value, reader).map { -Double($0) }
        }
    }

    private func rank(_ search: WordSearch, _ proxy: StorageProxy) async throws(ProxyError) {
        guard let prepared, let reader = WordReader(index, of: table, extractors: nil) else { throw .staleSchema }
        if page != nil, !isReplicated { ranking.witness = .moment(await TableMoment(presentOf: table, on: processor.node)) }
        try await advance(RankedRows(prepared, reader), search, proxy)
    }

    /// Answers with the best of the rows that the conditions name. If there are more than `rowsMax`, the ranking goes on.
    private func readConditions(rowsMax: Int, orAdvance ranked: RankedRows, _ search: WordSearch) {
        guard let prepared, let (origin, _, _) = run else { return }
        let noted = RankedRead([], upTo: nil, totalMax: rowsMax, of: rows, measure: Self.measure(by: prepared, sieve, index, rows))
        noted.run(SelectRequest(conditionsOf: rows.request, noting: noted), from: source, processor, origin) { [self] result in
            switch result {
            case .success(let found) where !noted.isCut:
                cells = found
                return finish()
            case .success: break
            // The cause may be a row that is not among the best. If it is not, the ranking meets it too.
            case .failure: planner = nil
            }
            ask { [self] proxy throws(ProxyError) in try await advance(ranked, search, proxy) }
        }
    }

    /// The tokens of some keys, and maybe one more.
    private static func tokens(of keys: KeyBounds) -> TokenRange {
        let (first, last): (UInt64, UInt64) = (keys.lower.withView { $0.leadingWord() }, keys.upper.withView { $0.leadingWord() })
        return TokenRange(Model.Token(biased: first), keys.upper.isEmpty ? .max : Model.Token(biased: max(first, last)))
    }

    private func ask(_ body: @escaping @Sendable (StorageProxy) async throws(ProxyError) -> Void) {
        Task(executorPreference: processor.node.homeShard.executor) { [self] in
            do throws(ProxyError) { try await body(processor.node.proxy) } catch { fail(error) }
        }
    }

    /// Gets the next rows for the ranking, and then has them scored.
    private func advance(_ ranked: RankedRows, _ search: WordSearch, _ proxy: StorageProxy) async throws(ProxyError) {
        while true {
            guard !search.isCancelled() else { throw .storage(.stopped) }
            let need: RankedRows.Need = ranked.need(wanted: wantedCount - rowCount)
            if case .nothing = need { return end(ranked, search) }
            if let rowsMax = planner?.turnOfConditions(kept: rowCount, among: ranked.readCount) {
                return readConditions(rowsMax: rowsMax, orAdvance: ranked, search)
            }
            switch need {
            case .nothing: break
            case .round(let step):
                let answer: WordAnswer = try await search.run(step, through: proxy)
                ranked.take(answer, of: step)
                hits = Dictionary(answer.hits.lazy.map { ($0.key, $0) }) { first, _ in first }
                let own: Int = (hits.count + ranking.suspects.count) * (96 + (answer.hits.last?.key.count ?? 0))
                let needed: Int = max(ranked.byteCount + own - NearestSearch.unreservedBytes, 0)
                guard memory.resize(to: needed) else { throw .caller(memory.shortage(of: needed)) }
            case .rows(let keys):
                ranked.take(
                    rows: try await proxy.read(keys, of: table, at: level, bytesMax: NearestSearch.unreservedBytes),
                    of: keys
                )
                return score(ranked, search)
            }
        }
    }

    private func score(_ ranked: RankedRows, _ search: WordSearch) {
        compute { [self] () throws(CQLError) in
            // A step that is stopped runs again, and goes on with the next row.
            do throws(MalformedBytes) {
                while let row = try ranked.next(now: rows.request.now) {
                    guard bounds.isEmpty || bounds.contains(key: row.key) else { continue }
                    pending.append(VectorMatch(distance: -Double(row.score), key: row.key, fragment: row.fragment, statics: nil))
                }
            } catch {
                throw CQLError(.server, "a row of table \(table.keyspace).\(table.name) can't be decoded: \(error)")
            }
            try charge(0)
        } then: { [self] in
            ranked.dropRows()
            ask { [self] proxy throws(ProxyError) in
                append(try await withStatics(exchange(&pending, with: []), proxy), ranked, search)
            }
        }
    }

    private func withStatics(_ matches: [VectorMatch], _ proxy: StorageProxy) async throws(ProxyError) -> [VectorMatch] {
        guard rows.request.plan.needsStatics, !matches.isEmpty else { return matches }
        let places: [[UInt8]] = matches.map { match in match.key.withView { Key.partition(of: $0).array } + [Key.staticRow] }
        return zip(matches, try await proxy.read(places, of: table, at: level)).map { match, statics in
            VectorMatch(distance: match.distance, key: match.key, fragment: match.fragment, statics: statics)
        }
    }

    /// The match with the score of its text. `RankedRows` gives a lower one to a row that has improved during the search.
    private func scoredAsRead(_ match: VectorMatch, _ reader: WordReader?) -> VectorMatch {
        let distance: Double? = match.fragment.withView { row in
            guard let prepared, let cell = try? reader?.cell(in: row, now: rows.request.now) else { return nil }
            if let hit = hits[match.key], hit.isExact, hit.version == cell.version, match.distance == -Double(hit.score) {
                return nil
            }
            return Self.measure(by: prepared, sieve, index, rows)(row)
        }
        return distance.map { VectorMatch(distance: $0, key: match.key, fragment: match.fragment, statics: match.statics) } ?? match
    }

    private func append(_ matches: [VectorMatch], _ ranked: RankedRows, _ search: WordSearch) {
        compute { [self] () throws(CQLError) -> (count: Int, cells: RankedCells, ranking: Ranking) in
            let predicate: VectorQuery.Predicate? = rows.isFiltered ? rows.makePredicate() : nil
            let reader: WordReader? = WordReader(index, of: table, extractors: nil)
            var (kept, part): ([VectorMatch], Ranking) = ([], Ranking())
            for match in matches where rowCount + kept.count < wantedCount {
                // A malformed row passes, so that the client gets the error with the rows.
                if predicate.flatMap({ try? match.passes($0) }) ?? true {
                    kept.append(scoredAsRead(match, reader))
                } else if page != nil {
                    // A write may have made it fail the filter.
                    part.suspects.append(SuspectHit(match, now: rows.request.now))
                }
                try charge(64 + match.byteCount / 8)
            }
            guard page != nil else { return (kept.count, try rows.cells(of: kept), part) }
            part.hits = kept.map { Ranking.Hit($0, of: rows) }
            return (kept.count, RankedCells(), part)
        } then: { [self] (step) throws(CQLError) in
            rowCount += step.count
            ranking.hits += step.ranking.hits
            ranking.suspects += step.ranking.suspects
            cells.append(step.cells)
            try rows.reserve(cells.bytes.count, space: &space, overflow: &overflow)
            guard rowCount < wantedCount else { return end(ranked, search) }
            ask { [self] proxy throws(ProxyError) in try await advance(ranked, search, proxy) }
        }
    }

    private func compute<Output: Sendable>(
        _ step: @escaping @Sendable () throws(CQLError) -> Output,
        then next: @escaping @Sendable (Output) throws(CQLError) -> Void
    ) {
        guard let (origin, completion, _) = run else { return }
        do throws(CQLError) {
            try processor.compute(origin, completion, { (_) throws(CQLError) in try step() }, then: next)
        } catch {
            completion(StatementOutcome(.failure(error), kind: rows.kind))
        }
    }

    private func end(_ ranked: RankedRows, _ search: WordSearch) {
        guard let page else { return finish() }
        for (hit, version) in ranked.staleHits where bounds.isEmpty || bounds.contains(key: hit.key) {
            ranking.suspects.append(SuspectHit(key: hit.key, distance: -Double(hit.score), version: version))
        }
        page.take(exchange(&ranking, with: Ranking())) { [self] count in
            (rowCount, wantedCount) = (0, count)
            ask { [self] proxy throws(ProxyError) in try await rank(search, proxy) }
        }
    }

    private func finish() {
        (space, overflow) = (nil, nil)
        run?.completion(rows.outcome(cells, figures: nil))
    }

    private func fail(_ failure: ProxyError) {
        run?.completion(
            StatementOutcome(.failure(TopRows.error(failure, of: index, at: level, processor.node.proxy)), kind: rows.kind)
        )
    }
}
