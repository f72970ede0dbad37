// SPDX-License-Identifier: Apache-2.0

internal import Environment
internal import Model

extension ShardStore {
    /// Gives a tally of this shard's rows for each range of a request.
    ///
    /// It is exact if the table is small or quiet, and otherwise within 2 %. Call it on the executor, where `done` is called too.
    package func countRows(
        _ request: RowCountRequest,
        of table: TableStore,
        done: @escaping @Sendable (Result<[RowTally], StorageError>) -> Void
    ) {
        RowCounter(request, table, self, done: done).start()
    }
}

/// Answers a `RowCountRequest` by the cheapest means that is precise enough. `docs/internals/storage.md` lists them.
private final class RowCounter: @unchecked Sendable {  // Owner: the shard's executor.
    private typealias Segments = ArraySlice<SegmentCounts.Segment>

    /// A table is quiet after this many nanoseconds without writes.
    private static let quietTime: UInt64 = 500_000_000
    /// Recounting this many rows costs about as much as an estimate.
    private static let cheapRows: Double = 2048
    /// A request does not wait for a recount of more rows, where 256 bytes count as another row.
    private static let awaitedRowsMax: Double = 2_000_000
    /// The rows of a node's sample, whose standard error is then 0.45 %.
    private static let sampleRows: Double = 50_000

    private let request: RowCountRequest
    private let table: TableStore
    private let store: ShardStore
    private let done: @Sendable (Result<[RowTally], StorageError>) -> Void
    private let totals: SourceTotals
    private let isChanging: Bool
    /// The shard's tokens of each requested range.
    private let ranges: [[TokenRange]]
    /// The fractions of all tokens that the shard owns, and that `ranges` have.
    private let share: (owned: Double, requested: Double)
    /// Whether `totals` describes the requested rows and no others.
    private let hasTotals: Bool
    private lazy var counts: SegmentCounts = segmentCounts()
    private lazy var byRange: [[SegmentCounts.Segment]] = ranges.map { $0.flatMap(counts.segments) }
    private lazy var segments: Segments = byRange.flatMap(\.self)[...]

    init(
        _ request: RowCountRequest,
        _ table: TableStore,
        _ store: ShardStore,
        done: @escaping @Sendable (Result<[RowTally], StorageError>) -> Void
    ) {
        (self.request, self.table, self.store, self.done) = (request, table, store, done)
        totals = SourceTotals(table, column: request.column, owned: store.spans)
        isChanging = table.recentWriteTime.map { store.environment.clock.monotonicNanoseconds() - $0 < Self.quietTime } ?? false
        ranges = request.ranges.map { [$0].common(with: store.spans) }
        let owned: Double = store.interleaving.map { 1 / Double($0.count) } ?? store.spans.reduce(0) { $0 + $1.share }
        share = (owned, ranges.joined().reduce(0) { $0 + $1.share })
        hasTotals = totals.isComplete && TokenRange.subtract(store.spans, request.ranges).isEmpty
    }

    private func segmentCounts() -> SegmentCounts {
        if let known = table.segmentCounts, !known.isTooCoarse(for: totals.entries) { return known }
        let span: TokenRange = TokenRange(store.spans.first?.first ?? .min, store.spans.last?.last ?? .max)
        let fresh: SegmentCounts = SegmentCounts(span: span, entries: totals.entries)
        table.segmentCounts = fresh
        return fresh
    }

    func start() {
        do throws(StorageError) {
            for range in request.ranges { try table.checkServed(range) }
        } catch {
            return done(.failure(error))
        }
        let options: RowCountRequest.Options = request.options
        guard share.requested > 0 else { return done(.success(ranges.map { _ in RowTally() })) }
        let isKnown: Bool = hasTotals && totals.isDisjoint && ranges.count == 1 && !options.contains(.digest)
        if isKnown, !options.contains(.bytes) { return finish(rows: totals.liveRows, bytes: 0, isExact: true) }
        if let answer = table.segmentCounts?.answer, answer.ranges == ranges { return finish(answer.tallies, isExact: true) }
        let sampleRows: Double = Double(512 * min(totals.sourceCount + 1, 16))
        if options.contains(.rough) { return sample(rows: sampleRows) { [self] in extrapolate($0, $1) } }
        let stale: Double = segments.reduce(0) { counts.drift(of: $1) == 0 ? $0 : $0 + $1.tokens.share } / share.requested
        if isSmall(totals.liveRows) || stale * Double(totals.entries) <= Self.cheapRows { return countExactly() }
        if isKnown {
            return sample(rows: sampleRows) { [self] count, _ in finish(rows: totals.liveRows, like: count, isExact: true) }
        }
        if !isChanging {
            if stale * Double(totals.entries + totals.bytes / 256) <= Self.awaitedRowsMax { return countExactly() }
            recountInBackground()
        }
        guard !options.contains(.exact) else { return finish(rows: 0, bytes: 0, isExact: false) }
        // Each deletion hides one row at most. A sample must show that overwrites hide hardly any.
        let deleted: Int = totals.entries - totals.liveRows
        guard hasTotals, deleted <= totals.liveRows / 200 else { return estimate() }
        sample(rows: sampleRows) { [self] count, _ in
            guard count.tally.rows > 0, count.shadowed <= count.tally.rows / 1000 else { return estimate() }
            finish(rows: totals.liveRows - deleted, like: count, isExact: false)
        }
    }

    private func isSmall(_ rows: Int) -> Bool { Double(rows) <= Double(RowCountRequest.smallCountMax) * share.owned }

    private func countExactly() { recount(segments) { [self] in finishFromSegments(isExact: true) } }

    private func estimate() {
        if isRecent(segments, tolerance: 0.005) { return finishFromSegments(isExact: false) }
        sample(rows: Self.sampleRows * share.owned) { [self] count, sampled in
            sampled < share.requested ? extrapolate(count, sampled) : finishFromSegments(isExact: false)
        }
    }

    /// Whether the writes since the segments were counted are at most a fraction of their rows, if those are many.
    private func isRecent(_ segments: Segments, tolerance: Double) -> Bool {
        var (rows, drift): (Int, Int) = (0, 0)
        for segment in segments {
            guard let writes = counts.drift(of: segment) else { return false }
            (rows, drift) = (rows + segment.count.tally.rows, drift + writes)
        }
        return drift == 0 || !isSmall(rows) && Double(drift) <= Double(rows) * tolerance
    }

    /// Counts leading segments until they have enough rows. Tokens are hashes, so those rows are a random sample.
    ///
    /// - Parameters:
    ///   - density: the assumed rows of the whole ring, which the sample corrects.
    ///   - body: gets the sample and its fraction of all tokens.
    private func sample(rows: Double, density: Double? = nil, _ body: @escaping @Sendable (SegmentCounts.Count, Double) -> Void) {
        let wanted: Double = rows / max(density ?? Double(totals.liveRows) / share.requested, 1)
        var (end, covered): (Int, Double) = (0, 0)
        while end < segments.count, covered < wanted { (end, covered) = (end + 1, covered + segments[end].tokens.share) }
        let finish: @Sendable () -> Void = { [self, end, covered] in
            let count: SegmentCounts.Count = segments[..<end].reduce(into: SegmentCounts.Count()) { $0.add($1.count) }
            guard end < segments.count else { return body(count, share.requested) }
            guard Double(count.tally.rows) < 0.9 * rows else { return body(count, covered) }
            sample(rows: rows, density: Double(count.tally.rows) / covered, body)
        }
        isRecent(segments[..<end], tolerance: 0.002) ? finish() : recount(segments[..<end], then: finish)
    }

    private func recount(_ segments: Segments, then body: @escaping @Sendable () -> Void) {
        SegmentRecount(segments, of: counts, column: request.column, table, store).start { [self] error in
            if let error { done(.failure(error)) } else { body() }
        }
    }

    /// It stops when writes resume. An error is left to the next request that reads those rows.
    private func recountInBackground() {
        guard !counts.isRecounting else { return }
        counts.isRecounting = true
        let job: SegmentRecount = SegmentRecount(segments, of: counts, column: request.column, table, store)
        job.isWanted = { [self, time = table.recentWriteTime] in table.recentWriteTime == time && table.segmentCounts === counts }
        job.start { [self] _ in counts.isRecounting = false }
    }

    // MARK: Answers

    private func finishFromSegments(isExact: Bool) {
        let tallies: [RowTally] = byRange.map { $0.reduce(into: RowTally()) { $0.add($1.count.tally) } }
        if isExact, segments.allSatisfy({ counts.drift(of: $0) == 0 }) { counts.answer = (ranges, tallies) }
        finish(tallies, isExact: isExact)
    }

    private func extrapolate(_ sample: SegmentCounts.Count, _ sampled: Double) {
        let factor: Double = share.requested / sampled
        finish(rows: Int(Double(sample.tally.rows) * factor), bytes: Int(Double(sample.tally.bytes) * factor), isExact: false)
    }

    /// For a count from `totals`, whose bytes are known too but for the overhead of each row.
    ///
    /// That varies far less than the size of the rows, of which the sample may have missed the largest.
    private func finish(rows: Int, like sample: SegmentCounts.Count, isExact: Bool) {
        let sampleCount: Double = Double(max(sample.tally.rows, 1))
        let overhead: Double = Double(sample.storedBytes - sample.tally.bytes) / sampleCount
        let bytes: Double =
            totals.entries - rows <= rows / 64
            ? Double(totals.bytes) - overhead * Double(totals.entries) : Double(sample.tally.bytes) / sampleCount * Double(rows)
        finish(rows: rows, bytes: max(Int(bytes.rounded()), 0), isExact: isExact)
    }

    /// Shares totals out among the ranges by their widths.
    private func finish(rows: Int, bytes: Int, isExact: Bool) {
        var (given, covered): (RowTally, Double) = (RowTally(), 0)
        let tallies: [RowTally] = ranges.map { parts in
            covered = parts.reduce(covered) { $0 + $1.share }
            var tally: RowTally = RowTally()
            tally.rows = Int((Double(rows) * (covered / share.requested)).rounded()) - given.rows
            tally.bytes = Int((Double(bytes) * (covered / share.requested)).rounded()) - given.bytes
            given.add(tally)
            return tally
        }
        finish(tallies, isExact: isExact)
    }

    private func finish(_ tallies: [RowTally], isExact: Bool) {
        var marked: [RowTally] = tallies
        for index in marked.indices where !ranges[index].isEmpty {
            (marked[index].isExact, marked[index].isChanging) = (isExact, isChanging)
        }
        guard request.options.contains(.durable) else { return done(.success(marked)) }
        store.whenDurable { [self, marked] error in done(error.map { .failure($0) } ?? .success(marked)) }
    }
}

extension TokenRange {
    /// Its fraction of all tokens.
    fileprivate var share: Double { (Double(last.biased - first.biased) + 1) * 0x1p-64 }
}
