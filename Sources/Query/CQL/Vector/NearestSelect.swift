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
/// As in Cassandra, all its rows come in one page.
final class NearestSelect: @unchecked Sendable {  // Immutable; the request has no shared mutable state.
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
        request = try SelectRequest(plan, bindings, parameters, processor.node.shardMap, map, processor.memory)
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
        let plan: SelectPlan = request.plan
        var search: NearestSearch = NearestSearch(nearestRequest, of: plan.table, at: level)
        search.wantsStatics = plan.needsStatics
        search.timeout = min(origin.running?.timeout ?? 0, 600_000_000_000)
        search.isCancelled = { [running = origin.running] in running?.isOver() == true }
        if !request.filters.isEmpty || request.scanEndings != nil || plan.table.dropTimes.affectsReads {
            search.makePredicate = { self.makePredicate() }
        }
        let answer: @Sendable (Result<NearestResult, ProxyError>) -> Void = { [self] found in
            // The origin's shard may not be the one that has the answer.
            var origin: StatementOrigin = origin
            origin.shard = nil
            let kind: StatementKind = plan.restrictions.namesPartitions ? .read : .rangeRead
            do throws(CQLError) {
                let result: NearestResult = try found.mapError(error).get()
                try processor.compute(origin, completion) { [self] (_) throws(CQLError) in
                    try rows(of: result.matches)
                } then: { [request] rows in
                    var outcome: StatementOutcome = StatementOutcome(
                        .success(.rows(rows)),
                        kind: kind,
                        figures: result.usage?.figures
                    )
                    if result.matches.count > request.pageSize {
                        outcome.warnings.append(
                            "Top-K queries do not support paging; the page size \(request.pageSize) was raised to the LIMIT"
                        )
                    }
                    completion(outcome)
                }
            } catch {
                completion(StatementOutcome(.failure(error), kind: kind))
            }
        }
        if request.pieces.isEmpty { answer(.success(NearestResult())) } else { node.proxy.findNearest(search, completion: answer) }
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

    private func rows(of matches: [VectorMatch]) throws(CQLError) -> RowsResult {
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
        try memory.requireRoom(forResult: cells.count)
        let metadata: ResultMetadata = ResultMetadata(columns: plan.columns, omitsColumns: request.skipMetadata, pagingState: nil)
        return RowsResult(metadata: metadata, rowCount: matches.count, cells: cells.array)
    }

    private func error(_ failure: ProxyError) -> CQLError {
        switch failure {
        case .staleSchema, .tableDropped:
            .invalid("The index \(ordering.index.name) or its table was dropped or truncated during the query; run it again")
        case .caller(let shortage as MemoryShortage): CQLError(shortage)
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
