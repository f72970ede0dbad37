// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Environment
internal import Model
internal import Node
internal import Storage

/// Turns the ranking of a top-K query into a page that has all of a write to a partition, or none (docs/internals/storage.md).
///
/// A search reads each row by itself. So the rows are read again as `IN` would read them, from one state of each partition.
/// A write may have come between the index's answer and that read, with any timestamp. One of three things settles a partition:
///
/// 1. Its hits are as the search has read them, and the ranking's `Witness` rules out an earlier write.
/// 2. A second ranking has the same rows in the same versions, so that no write has come between.
/// 3. A read of all its rows, which scores them itself. For a large partition that is the last resort, which no write can spoil.
final class RankedPage: @unchecked Sendable {  // Owner: its current step.
    /// Searches for so many rows, and passes the result to `take`.
    typealias Search = @Sendable (_ count: Int) -> Void
    private typealias Row = RankedCells.Row

    private static let attemptsMax: Int = 16
    /// The most rows of a partition that each of the first attempts reads. A longer read would only give writers time to interfere.
    private static let rowCountsMax: [Int] = [64, 256, 64, 64, 64]

    private let top: TopRows
    private let level: Consistency
    private let makeMeasure: @Sendable () -> RankedRead.Measure
    private let processor: QueryProcessor
    private let origin: StatementOrigin
    private let completion: QueryProcessor.Completion
    private var attemptCount: Int = 0
    /// How many rows the last search was asked for. More than the limit make up for those that writes have removed.
    private var wantedCount: Int
    private var ranking: Ranking = Ranking()
    /// The place behind which the ranking tells nothing; nil if it has all matches.
    private var horizon: Ranking.Place?
    /// By partition.
    private var rows: [[UInt8]: [Row]] = [:]
    /// The partitions that were read whole.
    private var settled: Set<[UInt8]> = []
    /// Whether the next ranking is the second of an attempt.
    private var awaitsSecond: Bool = false
    private var (space, overflow): (MemoryReservation?, MemoryReservation?) = (nil, nil)

    init(
        _ top: TopRows,
        at level: Consistency,
        _ processor: QueryProcessor,
        _ origin: StatementOrigin,
        _ completion: @escaping QueryProcessor.Completion,
        makeMeasure: @escaping @Sendable () -> RankedRead.Measure
    ) {
        (self.top, self.level, self.processor, self.completion) = (top, level, processor, completion)
        (self.makeMeasure, self.origin, wantedCount) = (makeMeasure, origin, top.request.limit)
    }

    /// Answers the query, or searches again.
    func take(_ latest: Ranking, orSearch search: @escaping Search) {
        let reach: Ranking.Place? = latest.hits.count < wantedCount ? nil : latest.hits.map(\.place).max()
        guard exchange(&awaitsSecond, with: false) else { return attempt(latest, upTo: reach, search) }
        horizon = [horizon, reach].compactMap(\.self).min()
        compute { [self] () throws(CQLError) in
            try charge(64 * (ranking.suspects.count + latest.suspects.count))
            return ranking.partitions(differingIn: latest, upTo: horizon).subtracting(settled)
        } then: { [self] changed in
            readWhole(changed) { [self] isSettled in
                guard isSettled else { return attempt(latest, upTo: reach, search) }
                if !answerOrWiden() { search(wantedCount) }
            }
        }
    }

    private func attempt(_ latest: Ranking, upTo reach: Ranking.Place?, _ search: @escaping Search) {
        attemptCount += 1
        guard attemptCount <= Self.attemptsMax else {
            return fail(CQLError(.overloaded, "the best rows changed during each of \(Self.attemptsMax) searches; try again"))
        }
        (ranking, horizon, rows, settled) = (latest, reach, [:], [])
        // One read takes partitions that have equally many rows to read.
        let parts: [[UInt8]: [Ranking.Hit]] = Dictionary(grouping: latest.hits, by: \.place.partition)
        let reads: [Int: [[Ranking.Hit]]] = Dictionary(grouping: parts.values, by: \.count)
        readHits(reads.sorted { $0.key < $1.key }.map { Array($0.value.joined()) }[...], changed: [], search)
    }

    /// - Parameter changed: the partitions so far whose hits are not as the search has read them.
    private func readHits(_ reads: ArraySlice<[Ranking.Hit]>, changed: Set<[UInt8]>, _ search: @escaping Search) {
        guard let hits = reads.first else {
            return readWhole(changed) { [self] isSettled in
                if isSettled { askWitness(search) } else { confirm(search) }
            }
        }
        let noted: RankedRead = RankedRead(hits, upTo: horizon, of: top, measure: makeMeasure())
        run(SelectRequest(top.request, rows: hits.map(\.place.key), noting: noted, processor.node.shardMap), noted) {
            [self] found in
            rows.merge(found) { _, read in read }
            readHits(reads.dropFirst(), changed: changed.union(hits.filter { !noted.confirms($0) }.map(\.place.partition)), search)
        }
    }

    private func askWitness(_ search: @escaping Search) {
        @Sendable func goOn(isInDoubt: Bool) {
            if isInDoubt { confirm(search) } else if !answerOrWiden() { search(wantedCount) }
        }
        // A row that is all of its partition cannot show a part of a write.
        if top.areWholePartitions { return goOn(isInDoubt: false) }
        if case .oneState = ranking.witness { return goOn(isInDoubt: false) }
        compute { [self] () throws(CQLError) -> [Model.Token] in
            try charge(16 * ranking.suspects.count)
            return (ranking.hits.map(\.place.key) + ranking.suspects.map(\.key)).compactMap { key in
                key.withView { !settled.isEmpty && settled.contains(Key.partition(of: $0).array) ? nil : Key.token(of: $0) }
            }
        } then: { [self] tokens in
            guard !tokens.isEmpty, case .moment(let moment) = ranking.witness else { return goOn(isInDoubt: !tokens.isEmpty) }
            Task(executorPreference: processor.node.homeShard.executor) { goOn(isInDoubt: await moment.mayBeOutdated(at: tokens)) }
        }
    }

    private func confirm(_ search: Search) {
        awaitsSecond = true
        search(wantedCount)
    }

    /// Reads and scores all rows of some partitions, and tells whether none was too large for that.
    private func readWhole(_ partitions: Set<[UInt8]>, then next: @escaping @Sendable (Bool) -> Void) {
        guard !partitions.isEmpty else { return next(true) }
        let rowCountMax: Int = Self.rowCountsMax.dropFirst(attemptCount - 1).first ?? .max
        let noted: RankedRead = RankedRead(ranking.hits, upTo: horizon, rowCountMax: rowCountMax, of: top, measure: makeMeasure())
        run(SelectRequest(top.request, partitions: partitions, noting: noted, processor.node.shardMap), noted) { [self] found in
            for partition in partitions.subtracting(noted.largePartitions) {
                rows[partition] = found[partition]
                settled.insert(partition)
            }
            next(noted.largePartitions.isEmpty)
        }
    }

    /// Runs a read, and passes on its rows by partition.
    private func run(_ request: SelectRequest, _ noted: RankedRead, then next: @escaping @Sendable ([[UInt8]: [Row]]) -> Void) {
        let remote: ReplicaSource? = ReplicaSource(of: request.plan.table.keyspace, at: level, processor.node)
        noted.run(request, from: remote, processor, origin) { [self] result in
            // The execution gives its memory back when this call has returned.
            processor.node.homeShard.executor.execute { [self] in
                do throws(CQLError) {
                    let found: RankedCells = try result.get()
                    let size: Int = rows.values.joined().reduce(found.bytes.count) { $0 + $1.cells.count }
                    try top.reserve(size, space: &space, overflow: &overflow)
                    next(Dictionary(grouping: found.rows, by: \.place.partition))
                } catch {
                    fail(error)
                }
            }
        }
    }

    /// A search may have rejected very many rows, which are then compared off the shard.
    private func compute<Output: Sendable>(
        _ step: @escaping @Sendable () throws(CQLError) -> Output,
        then next: @escaping @Sendable (Output) -> Void
    ) {
        do throws(CQLError) {
            try processor.compute(origin, { [self] in end(with: $0) }, { (_) throws(CQLError) in try step() }, then: next)
        } catch {
            fail(error)
        }
    }

    /// Returns false if the rows up to the horizon do not fill the page. The next search then asks for more.
    private func answerOrWiden() -> Bool {
        let limit: Int = top.request.limit
        let best: ArraySlice<Row> = rows.values.joined().filter { $0.place <= horizon ?? $0.place }.sorted { $0.place < $1.place }
            .prefix(limit)
        guard best.count == limit || horizon == nil else {
            wantedCount = min(2 * wantedCount + 4, 4 * limit + 64)
            return false
        }
        end(with: top.outcome(rowCount: best.count, cells: best.flatMap(\.cells), figures: ranking.figures))
        return true
    }

    private func fail(_ error: CQLError) { end(with: StatementOutcome(.failure(error), kind: top.kind)) }

    private func end(with outcome: StatementOutcome) {
        (rows, space, overflow) = ([:], nil, nil)
        completion(outcome)
    }
}
