// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Model

/// Which part of which table was proven in sync as of when, and which is to be repaired next, so
/// that every part is within its table's `gc_grace_seconds`. Times are microseconds since 1970.
///
/// What was written before a repair began, and only that, is in sync when it has succeeded: so it
/// counts from its beginning.
package struct RepairSchedule: Sendable, Equatable {
    /// What a table asks for.
    package struct Table: Sendable, Hashable {
        package let id: UUID
        /// Its `gc_grace_seconds`, in microseconds.
        package let grace: Int64

        package init(id: UUID, grace: Int64) {
            self.id = id
            self.grace = grace
        }
    }

    /// What to repair next.
    package struct Job: Sendable, Equatable {
        package let table: UUID
        package let range: TokenRange
        /// As of when the range is in sync by now; 0 if never.
        package let provenTime: Int64
        /// When it must be done.
        package let deadline: Int64
    }

    /// How a schedule is kept.
    package struct Settings: Sendable {
        /// A range is due when this part of the grace has passed since it was last in sync, in percent:
        /// the rest is for the repair itself, and for trying again.
        package var duePercent: Int64 = 50
        /// Pause after a failure, twice as long with each more, up to `retryMax`.
        package var retryMin: Int64 = 60_000_000
        package var retryMax: Int64 = 3_600_000_000
        /// How far clocks may be apart: what is later than now by more can't be so.
        package var clockErrorMax: Int64 = 3_600_000_000

        package init() {}
    }

    private struct Span: Sendable, Equatable {
        var range: TokenRange
        var time: Int64
    }

    private struct Failure: Sendable, Equatable {
        let table: UUID
        let range: TokenRange
        var count: Int
        var retryTime: Int64
    }

    /// By table: what is proven, in order, apart from each other; the rest never was.
    private var proven: [UUID: [Span]] = [:]
    private var failures: [Failure] = []

    package init() {}

    /// A repair of a range, begun at a time, has succeeded: all replicas were there and agree.
    package mutating func succeeded(_ table: UUID, _ range: TokenRange, begun time: Int64) {
        failures.removeAll { $0.table == table && $0.range == range }
        let known = proven[table] ?? []
        var spans = range.without(known.map(\.range)).map { Span(range: $0, time: time) }
        for span in known {
            spans += span.range.without([range]).map { Span(range: $0, time: span.time) }
            if let common = span.range.intersection(range) { spans.append(Span(range: common, time: max(span.time, time))) }
        }
        spans.sort { $0.range.first < $1.range.first }
        proven[table] = RepairSchedule.joined(spans)
    }

    /// The spans, in order, with neighbors of the same time as one.
    private static func joined(_ spans: [Span]) -> [Span] {
        var joined: [Span] = []
        for span in spans {
            if let last = joined.last, last.time == span.time, last.range.last.next == span.range.first {
                joined[joined.count - 1].range = TokenRange(last.range.first, span.range.last)
            } else {
                joined.append(span)
            }
        }
        return joined
    }

    /// A repair has failed: the range waits a while, so that others have their turn.
    package mutating func failed(
        _ table: UUID,
        _ range: TokenRange,
        now: Int64,
        settings: Settings = .init()
    ) {
        var count = 1
        if let index = failures.firstIndex(where: { $0.table == table && $0.range == range }) {
            count = failures.remove(at: index).count + 1
        }
        let pause = min(settings.retryMax, settings.retryMin << Int64(min(count - 1, 16)))
        failures.append(
            Failure(table: table, range: range, count: count, retryTime: now + pause)
        )
    }

    /// What is in sync of a range, in order, and as of when.
    package func proven(_ table: UUID, in range: TokenRange) -> [(range: TokenRange, time: Int64)] {
        (proven[table] ?? []).compactMap { span in span.range.intersection(range).map { ($0, span.time) } }
    }

    /// As of when all of a range is in sync; nil if part of it never was.
    package func provenTime(_ table: UUID, _ range: TokenRange) -> Int64? {
        var next: Token = range.first
        var oldest = Int64.max
        guard let spans = proven[table] else { return nil }
        let start = spans.prefixCount { $0.range.last < range.first }
        for span in spans[start...] {
            guard span.range.first <= next else { return nil }
            oldest = min(oldest, span.time)
            if span.range.last >= range.last { return oldest }
            next = Token(span.range.last.value + 1)
        }
        return nil
    }

    /// The most urgent part that is due: the one whose grace ends first.
    ///
    /// - Parameters:
    ///   - tables: The tables to keep in sync; the schedule forgets nothing of others.
    ///   - ranges: The ranges to look after: those for which this node is the first replica that is
    ///     up, so that the cluster does each once.
    package func next(
        tables: [Table],
        ranges: [TokenRange],
        now: Int64,
        settings: Settings = .init()
    ) -> Job? {
        due(tables: tables, ranges: ranges, now: now, settings: settings).min { $0.deadline < $1.deadline }
    }

    /// All parts that are due, table by table.
    package func due(tables: [Table], ranges: [TokenRange], now: Int64, settings: Settings = .init()) -> [Job] {
        var jobs: [Job] = []
        for table in tables {
            for range in ranges {
                let time = provenTime(table.id, range) ?? 0
                guard now - time >= table.grace / 100 * settings.duePercent else { continue }
                let isWaiting = failures.contains {
                    $0.table == table.id && $0.range == range && $0.retryTime > now
                }
                if isWaiting { continue }
                jobs.append(Job(table: table.id, range: range, provenTime: time, deadline: time + table.grace))
            }
        }
        return jobs
    }

    /// The parts that are beyond their grace, oldest deadline first: what an operator must know.
    package func overdue(tables: [Table], ranges: [TokenRange], now: Int64) -> [Job] {
        var jobs: [Job] = []
        for table in tables {
            for range in ranges {
                let time = provenTime(table.id, range) ?? 0
                guard now - time > table.grace else { continue }
                jobs.append(
                    Job(
                        table: table.id,
                        range: range,
                        provenTime: time,
                        deadline: time + table.grace
                    )
                )
            }
        }
        return jobs.enumerated().sorted {
            ($0.element.deadline, $0.offset) < ($1.element.deadline, $1.offset)
        }.map(\.element)
    }

    /// Forgets what is proven, and what waits, as of a time that is far ahead: a clock was wrong. Else those ranges would be
    /// taken to be in sync until then.
    ///
    /// - Returns: whether anything was proven so.
    package mutating func forgetFuture(now: Int64, settings: Settings = .init()) -> Bool {
        let latest = now + settings.clockErrorMax
        failures.removeAll { $0.retryTime > latest + settings.retryMax }
        guard proven.values.contains(where: { spans in spans.contains { $0.time > latest } }) else { return false }
        proven = proven.mapValues { spans in spans.filter { $0.time <= latest } }
        return true
    }

    /// Lets the proofs of a period count only for its start, and returns whether there were any.
    package mutating func backdate(to start: Int64, through end: Int64) -> Bool {
        let isAffected = { (span: Span) in span.time > start && span.time <= end }
        guard proven.values.contains(where: { $0.contains(where: isAffected) }) else { return false }
        proven = proven.mapValues { spans in spans.map { isAffected($0) ? Span(range: $0.range, time: start) : $0 } }
        return true
    }

    /// Forgets what is proven of a table.
    package mutating func forget(_ table: UUID) { proven[table] = nil }

    /// Forgets tables that are gone.
    package mutating func keepOnly(_ tables: [UUID]) {
        let tables: Set<UUID> = Set(tables)
        proven = proven.filter { tables.contains($0.key) }
        failures.removeAll { !tables.contains($0.table) }
    }

    // MARK: Binary form

    private static let formatVersion: UInt8 = 1

    /// Appends what is proven; failures are forgotten.
    package func encode(to writer: inout ByteWriter) {
        writer.append(Self.formatVersion)
        let tables = proven.keys.sorted()
        writer.appendVarint(tables.count)
        for table in tables {
            writer.appendUUID(table)
            let spans = proven[table] ?? []
            writer.appendVarint(spans.count)
            for span in spans {
                writer.append(span.range)
                writer.appendSignedVarint(span.time)
            }
        }
    }

    /// Reads what `encode` wrote.
    package init(from reader: inout ByteReader) throws(MalformedBytes) {
        self.init()
        guard try reader.readByte() == Self.formatVersion else {
            throw MalformedBytes(offset: reader.offset - 1, expected: "repair format 1")
        }
        for _ in 0..<(try reader.readCount(max: reader.remaining / 17)) {
            let table = try reader.readUUID()
            var spans: [Span] = []
            for _ in 0..<(try reader.readCount(max: reader.remaining / 17)) {
                let range = try reader.readTokenRange()
                guard spans.last.map({ $0.range.last < range.first }) ?? true else {
                    throw MalformedBytes(offset: reader.offset, expected: "ranges in order")
                }
                let time = try reader.readSignedVarint()
                guard time >= 0, time < Int64.max / 4 else {
                    throw MalformedBytes(offset: reader.offset, expected: "a time")
                }
                spans.append(Span(range: range, time: time))
            }
            proven[table] = spans
        }
    }
}
