// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Environment
internal import Model

/// Counts the segments whose counts are out of date, in short turns of the shard.
final class SegmentRecount: @unchecked Sendable {  // Owner: the shard's executor.
    /// Adjacent segments that one cursor reads.
    private struct Run {
        var parts: [(segment: SegmentCounts.Segment, version: Int, count: SegmentCounts.Count)]
        /// The keys that are left.
        var bounds: KeyBounds
        var current: Int = 0
    }

    private static let runLengthMax: Int = 16
    /// In rows, or in units of 4 KiB.
    private static let turnWork: Int = 4096

    private let store: ShardStore
    private let table: TableStore
    private let counts: SegmentCounts
    private let column: UInt32
    @ShardOwned private var pending: ArraySlice<SegmentCounts.Segment>
    @ShardOwned private var run: Run?
    @ShardOwned private var work: Int = 0
    /// Asked after each turn.
    var isWanted: () -> Bool = { true }

    init(
        _ segments: ArraySlice<SegmentCounts.Segment>,
        of counts: SegmentCounts,
        column: UInt32,
        _ table: TableStore,
        _ store: ShardStore
    ) {
        (pending, self.counts, self.column, self.table, self.store) = (segments, counts, column, table, store)
    }

    /// `done` is called on the executor, possibly within the call.
    func start(_ done: @escaping @Sendable (StorageError?) -> Void) {
        store.read { [self] () throws(StorageError) in
            guard !store.isClosed, store.has(table) else { throw .stopped }
            work = 0
            while work < Self.turnWork, var current = run.take() ?? nextRun() {
                var isFinished: Bool = false
                defer { if !isFinished { run = current } }
                isFinished = try read(&current)
            }
        } done: { [self] result in
            if case .failure(let error) = result { return done(error) }
            guard run != nil || !pending.isEmpty, isWanted() else { return done(nil) }
            store.executor.yield { [self] in start(done) }
        }
    }

    private func nextRun() -> Run? {
        pending = pending.drop { counts.drift(of: $0) == 0 }
        guard let first = pending.popFirst() else { return nil }
        var (segments, last): ([SegmentCounts.Segment], Token) = ([first], first.tokens.last)
        while segments.count < Self.runLengthMax, let next = pending.first, next.tokens.first.value - 1 == last.value,
            counts.drift(of: next) != 0
        {
            segments.append(pending.removeFirst())
            last = next.tokens.last
        }
        return Run(
            parts: segments.map { ($0, counts.version(of: $0), SegmentCounts.Count()) },
            bounds: KeyBounds(TokenRange(first.tokens.first, last))
        )
    }

    /// False if the turn has ended before the run.
    private func read(_ run: inout Run) throws(StorageError) -> Bool {
        let now: Int64 = store.environment.clock.secondsSinceEpoch()
        let cursor: MergeCursor = try table.cursor(lower: run.bounds.lower, upper: run.bounds.upper, now: now)
        cursor.workMax = Self.turnWork
        defer { work += cursor.cost.work + 32 }
        do throws(StorageError) {
            while try cursor.next() {
                let token: Token = Key.token(of: cursor.key)
                while run.parts[run.current].segment.tokens.last < token { run.current += 1 }
                add(cursor, token, to: &run.parts[run.current].count)
                work += cursor.value.count >> 12
                guard work + cursor.cost.work >= Self.turnWork else { continue }
                run.bounds = KeyBounds(lower: cursor.key.array + [0], upper: run.bounds.upper)
                return false
            }
        } catch {
            if let key = cursor.resumeKey {
                run.bounds = KeyBounds(lower: key + [0], upper: run.bounds.upper)
                store.blocks.release()
            }
            throw error
        }
        if cursor.isPaused, let key = cursor.resumeKey {
            run.bounds = KeyBounds(lower: key + [0], upper: run.bounds.upper)
            return false
        }
        for part in run.parts { counts.store(part.count, of: part.segment, version: part.version) }
        store.blocks.release()
        return true
    }

    private func add(_ cursor: MergeCursor, _ token: Token, to count: inout SegmentCounts.Count) {
        guard var row = try? RowFragment(cursor.value), let cell = try? row.nextCell(), cell.column == column, cell.flags.hasValue
        else { return }
        count.tally.rows += 1
        count.tally.bytes += cell.value.count
        count.tally.digest &+= token.biased
        count.storedBytes += cursor.key.count + cursor.value.count
        count.shadowed += cursor.sourceCount - 1
    }
}
