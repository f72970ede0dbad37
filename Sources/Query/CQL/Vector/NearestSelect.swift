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
/// If memory is short, it searches for keys alone and reads their rows in steps.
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
    private let rows: TopRows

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
        rows = TopRows(request: request, column: ordering.column, limits: processor.limits, memory: processor.memory)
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
        if rows.isFiltered { nearest.makePredicate = { self.rows.makePredicate() } }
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

    private func fail(_ error: CQLError, _ completion: QueryProcessor.Completion) {
        completion(StatementOutcome(.failure(error), kind: rows.kind))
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
                return (kept.count, try rows.cells(of: kept))
            } then: { [self] (step: Step) throws(CQLError) in
                if step.rowCount < matches.count, answer.retryCount > 0 {
                    return search(keepsRows: false, retryCount: answer.retryCount - 1, answer.origin, answer.completion)
                }
                answer.rest.removeFirst(matches.count)
                answer.rowCount += step.rowCount
                if answer.cells.isEmpty { answer.cells = step.cells } else { answer.cells += step.cells }
                if areReread {
                    try rows.reserve(answer.cells.count, space: &answer.space, overflow: &answer.overflow)
                } else {
                    try rows.memory.requireRoom(forResult: answer.cells.count)
                }
                if answer.rest.isEmpty { finish(answer) } else { readRows(for: answer) }
            }
        } catch {
            fail(error, answer.completion)
        }
    }

    private func finish(_ answer: Answer) {
        answer.space = nil
        answer.overflow = nil
        answer.completion(rows.outcome(rowCount: answer.rowCount, cells: answer.cells, figures: answer.found.usage?.figures))
    }

    /// The matches whose rows still have a vector and pass the filter.
    ///
    /// - Parameter allowsMoves: whether a row at another distance keeps its place.
    private func stillFound(among matches: [VectorMatch], allowsMoves: Bool) throws(CQLError) -> [VectorMatch] {
        let reader = VectorReader(ordering.index, of: request.plan.table, extractors: nil)
        let predicate: VectorQuery.Predicate? = rows.isFiltered ? rows.makePredicate() : nil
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
        nearest.bounds = rows.bounds
        return nearest
    }

    private func error(_ failure: ProxyError) -> CQLError { TopRows.error(failure, of: ordering.index, at: level, node.proxy) }
}
