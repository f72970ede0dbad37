// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Cluster
internal import Environment
internal import Model
internal import Node
internal import Storage

/// Runs a SELECT with `ORDER BY … ANN OF`.
///
/// As in Cassandra, all its rows come in one page. If memory is short, it searches for keys alone and reads their rows in steps.
final class NearestSelect: @unchecked Sendable {  // Immutable; the request has no shared mutable state.
    private typealias Step = (rowCount: Int, cells: [UInt8])

    /// An answer that is built in steps.
    private final class Answer: @unchecked Sendable {  // Owner: its current step.
        let found: NearestResult
        let origin: StatementOrigin
        /// How many more searches may follow, if a row has changed since this one.
        let retryCount: Int
        let completion: QueryProcessor.Completion
        /// The matches whose rows are unread.
        var rest: ArraySlice<VectorMatch>
        /// Follows the size of the rows, since those beyond a read's bytes are read in vain.
        var keysPerRead: Int = 4
        var cells: [UInt8] = []
        var rowCount: Int = 0
        var space: MemoryReservation?
        var overflow: MemoryReservation?

        init(_ found: NearestResult, _ origin: StatementOrigin, retryCount: Int, _ completion: @escaping QueryProcessor.Completion)
        {
            self.found = found
            self.origin = origin
            self.retryCount = retryCount
            self.completion = completion
            rest = found.matches[...]
        }
    }

    private static let retriesMax: Int = 2

    private let request: SelectRequest
    private let ordering: NearestOrdering
    private let vector: [UInt8]
    private let level: Consistency
    private let processor: QueryProcessor
    private let node: Node
    private let limits: QueryLimits
    private let memory: StatementMemory

    init(
        _ plan: SelectPlan,
        _ ordering: NearestOrdering,
        _ bindings: borrowing Bindings,
        _ parameters: QueryParameters,
        _ remote: ReplicaSource?,
        _ processor: QueryProcessor
    ) throws(CQLError) {
        level = parameters.consistency
        if level.isSerial {
            throw .invalid("Top-K queries cannot be run with consistency level \(level); use QUORUM or a weaker one")
        }
        if parameters.pagingState != nil { throw PagingState.invalid }
        // With the replicas' map, a request has the conditions that they can test, but also a piece for each of their ranges.
        let map: ReplicaMap? = plan.testable.isEmpty ? nil : remote?.map
        let shards: ShardMap = processor.node.shardMap
        request = try SelectRequest(plan, bindings, parameters, shards, map, processor.memory, parts: shards.uncutParts)
        guard request.limit <= NearestOrdering.limitMax else {
            throw NearestOrdering.badLimit(request.limit == .max ? "NO LIMIT" : String(request.limit))
        }
        vector = try ordering.bound(bindings)
        self.ordering = ordering
        self.processor = processor
        node = processor.node
        limits = processor.limits
        memory = processor.memory
    }

    func start(_ origin: StatementOrigin, _ completion: @escaping QueryProcessor.Completion) {
        // The origin's shard may not be the one that has the answer.
        var detached = origin
        detached.shard = nil
        search(keepsRows: true, detached, completion)
    }

    private func search(
        keepsRows: Bool,
        retryCount: Int = NearestSelect.retriesMax,
        _ origin: StatementOrigin,
        _ completion: @escaping QueryProcessor.Completion
    ) {
        let plan: SelectPlan = request.plan
        var nearest: NearestSearch = NearestSearch(nearestRequest, of: plan.table, at: level)
        nearest.wantsStatics = plan.needsStatics
        nearest.rowBytesMax = keepsRows ? .max : 0
        nearest.timeout = min(origin.running?.timeout ?? 0, 600_000_000_000)
        nearest.isCancelled = { [running = origin.running] in running?.isOver() == true }
        if isFiltered { nearest.makePredicate = { self.makePredicate() } }
        let take: NearestResult.Completion = { [self] outcome in
            switch outcome {
            case .failure(.caller(let shortage)) where keepsRows && shortage is MemoryShortage:
                search(keepsRows: false, origin, completion)
            case .failure(let failure): fail(error(failure), completion)
            case .success(let found):
                let answer = Answer(found, origin, retryCount: retryCount, completion)
                if keepsRows { append(found.matches, areReread: false, to: answer) } else { readRows(for: answer) }
            }
        }
        if request.pieces.isEmpty { take(.success(NearestResult())) } else { node.proxy.findNearest(nearest, completion: take) }
    }

    private var isFiltered: Bool {
        !request.filters.isEmpty || request.scanEndings != nil || request.plan.table.dropTimes.affectsReads
    }

    private var kind: StatementKind { request.plan.restrictions.namesPartitions ? .read : .rangeRead }

    private func fail(_ error: CQLError, _ completion: QueryProcessor.Completion) {
        completion(StatementOutcome(.failure(error), kind: kind))
    }

    private func readRows(for answer: Answer) {
        guard answer.origin.running?.isOver() != true else { return fail(error(.storage(.stopped)), answer.completion) }
        let page = Array(answer.rest.prefix(answer.keysPerRead))
        read(page.map(\.key), for: answer) { [self] rows in
            let places: [[UInt8]] = page.prefix(request.plan.needsStatics ? rows.count : 0).map { match in
                match.key.withView { Key.partition(of: $0).array } + [Key.staticRow]
            }
            read(places, for: answer) { [self] statics in
                let matches: [VectorMatch] = (0..<(places.isEmpty ? rows.count : statics.count)).map { number in
                    VectorMatch(
                        distance: page[number].distance,
                        key: page[number].key,
                        fragment: rows[number] ?? [],
                        statics: places.isEmpty ? nil : statics[number]
                    )
                }
                answer.keysPerRead = min(2 * matches.count, 256)
                append(matches, areReread: true, to: answer)
            }
        }
    }

    /// Reads the rows of the first keys, and of one at least.
    private func read(_ keys: [[UInt8]], for answer: Answer, then next: @escaping @Sendable ([[UInt8]?]) -> Void) {
        guard !keys.isEmpty else { return next([]) }
        node.proxy.read(keys, of: request.plan.table, at: level, bytesMax: NearestSearch.unreservedBytes) { [self] outcome in
            // A read may end within its call, and a thousand of those would overflow the stack.
            node.shards[0].executor.execute { [self] in
                switch outcome {
                case .success(let rows): next(rows)
                case .failure(let failure): fail(error(failure), answer.completion)
                }
            }
        }
    }

    /// Adds the rows of the next matches, and goes on.
    private func append(_ matches: [VectorMatch], areReread: Bool, to answer: Answer) {
        do throws(CQLError) {
            try processor.compute(answer.origin, answer.completion) { [self] (_) throws(CQLError) -> Step in
                let kept = areReread ? try stillFound(among: matches, allowsMoves: answer.retryCount == 0) : matches
                return (kept.count, try cells(of: kept))
            } then: { [self] (step: Step) throws(CQLError) in
                if step.rowCount < matches.count, answer.retryCount > 0 {
                    return search(keepsRows: false, retryCount: answer.retryCount - 1, answer.origin, answer.completion)
                }
                answer.rest.removeFirst(matches.count)
                answer.rowCount += step.rowCount
                if answer.cells.isEmpty { answer.cells = step.cells } else { answer.cells += step.cells }
                if areReread { try reserveSpace(for: answer) } else { try memory.requireRoom(forResult: answer.cells.count) }
                if answer.rest.isEmpty { finish(answer) } else { readRows(for: answer) }
            }
        } catch {
            fail(error, answer.completion)
        }
    }

    private func reserveSpace(for answer: Answer) throws(CQLError) {
        let size = answer.cells.count
        guard size <= limits.answerBytesMax else { throw .tooLongAnswer(max: limits.answerBytesMax) }
        let space = answer.space ?? MemoryReservation(memory.budget, .responses)
        answer.space = space
        try memory.resize(overflow: &answer.overflow, forResult: size)
        try memory.requireRoom(forResult: size, counted: space.size)
        space.force(to: min(size, memory.answerSpace.ordinaryMax))
    }

    private func finish(_ answer: Answer) {
        answer.space = nil
        answer.overflow = nil
        let metadata = ResultMetadata(columns: request.plan.columns, omitsColumns: request.skipMetadata, pagingState: nil)
        let rows = RowsResult(metadata: metadata, rowCount: answer.rowCount, cells: answer.cells)
        var outcome = StatementOutcome(.success(.rows(rows)), kind: kind, figures: answer.found.usage?.figures)
        if answer.rowCount > request.pageSize {
            outcome.warnings.append(
                "Top-K queries do not support paging; the page size \(request.pageSize) was raised to the LIMIT"
            )
        }
        answer.completion(outcome)
    }

    /// The matches whose rows still have a vector and pass the filter.
    ///
    /// - Parameter allowsMoves: whether a row at another distance keeps its place.
    private func stillFound(among matches: [VectorMatch], allowsMoves: Bool) throws(CQLError) -> [VectorMatch] {
        let reader = VectorReader(ordering.index, of: request.plan.table, extractors: nil)
        let predicate: VectorQuery.Predicate? = isFiltered ? makePredicate() : nil
        var kept: [VectorMatch] = []
        for match in matches {
            let distance: Double? = match.fragment.withView { try? reader?.distance(of: $0, from: vector, now: request.now) }
            let keepsPlace = allowsMoves ? distance != nil : distance == match.distance
            // A malformed row passes, so that the client gets the error with the rows.
            if keepsPlace, predicate.flatMap({ try? match.passes($0) }) ?? true { kept.append(match) }
            try charge(64 + match.byteCount / 8)
        }
        return kept
    }

    private var nearestRequest: NearestRequest {
        let plan: SelectPlan = request.plan
        var nearest: NearestRequest =
            NearestRequest(
                storageID: plan.table.storageID,
                index: ordering.index.id,
                vector: vector,
                limit: request.limit,
                now: request.now
            )
        nearest.conditions = request.rowConditions
        for condition in request.conditions {
            guard let index = plan.indexed.first(where: { $0.index.id == condition.index })?.index else { continue }
            nearest.conditions.append(RowCondition(index, terms: condition.terms, ranges: condition.ranges))
        }
        if plan.restrictions.namesPartitions || !plan.restrictions.token.isEmpty {
            nearest.bounds = request.pieces.map(\.bounds).sorted { $0.lower.lexicographicallyPrecedes($1.lower) }
        }
        return nearest
    }

    private func makePredicate() -> VectorQuery.Predicate {
        let plan: SelectPlan = request.plan
        // The vector of a column that was dropped and added again may be hidden.
        let slots: [ColumnSchema] =
            plan.slots.contains { $0.id == ordering.column.id } ? plan.slots : plan.slots + [ordering.column]
        let vectorSlot: Int = slots.firstIndex { $0.id == ordering.column.id } ?? 0
        let decoder: RowDecoder = RowDecoder(table: plan.table, slots: slots)
        return { [request] (key, fragment, statics) throws(MalformedBytes) in
            guard try decoder.decode(key: key, fragment: fragment, statics: statics, now: request.now),
                decoder.values[vectorSlot] != nil
            else { return false }
            if let endings = request.scanEndings {
                let ending: [UInt8] = key.dropFirst(Key.partitionLength(of: key) + 1).array
                let count: Int = endings.prefixCount { !ending.lexicographicallyPrecedes($0.lower) }
                guard count > 0, ending.lexicographicallyPrecedes(endings[count - 1].upper) else { return false }
            }
            // A filter that fails for a row passes it, so that the client gets the error with the rows.
            return request.filters.allSatisfy { (try? $0.filter.passes(decoder.values[$0.slot])) ?? true }
        }
    }

    private func cells(of matches: [VectorMatch]) throws(CQLError) -> [UInt8] {
        let plan: SelectPlan = request.plan
        let decoder: RowDecoder = RowDecoder(table: plan.table, slots: plan.slots, keepsTimes: plan.needsTimes)
        var evaluator = SelectorEvaluator(
            decoder: decoder,
            functions: request.functions,
            now: request.now,
            answerMax: limits.answerBytesMax,
            memory: memory
        )
        var cells: ByteWriter = ByteWriter(capacity: 256)
        for match in matches {
            try charge(64 + match.fragment.count / 8)
            // The decoder's values point into the row.
            try match.fragment.withView { (fragment) throws(CQLError) in
                try match.key.withView { (key) throws(CQLError) in
                    do throws(MalformedBytes) {
                        try (match.statics ?? []).withView { (statics) throws(MalformedBytes) in
                            _ = try decoder.decode(
                                key: key,
                                fragment: fragment,
                                statics: statics.isEmpty ? nil : statics,
                                now: request.now
                            )
                        }
                    } catch {
                        throw CQLError(
                            .server,
                            "a row of table \(plan.table.keyspace).\(plan.table.name) can't be decoded: \(error)"
                        )
                    }
                    for (slot, filter) in request.filters { _ = try filter.passes(decoder.values[slot]) }
                    evaluator.takenBytes = 0
                    for selector in request.selectors { try evaluator.append(selector, to: &cells) }
                }
            }
        }
        return cells.array
    }

    private func error(_ failure: ProxyError) -> CQLError {
        switch failure {
        case .staleSchema, .tableDropped:
            .invalid("The index \(ordering.index.name) or its table was dropped or truncated during the query; run it again")
        default: CQLError(failure, level, node.proxy)
        }
    }
}

extension RowDecoder {
    /// Takes a row of any partition apart; false if it is not live.
    fileprivate func decode(key: ByteView, fragment: ByteView, statics: ByteView?, now: Int64) throws(MalformedBytes) -> Bool {
        let length: Int = Key.partitionLength(of: key)
        try enterPartition(key.prefix(length))
        if let statics { try enterStatic(statics, now: now) }
        return try decode(key: key, partitionLength: length, fragment: fragment, now: now)
    }
}
