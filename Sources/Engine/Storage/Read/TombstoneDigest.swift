// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// Hashes the tombstones and expired rows that one read of a partition leaves out of its answer.
///
/// It takes the digests of known runs from `TombstoneRuns`, and collects new runs for it.
struct TombstoneDigest: ~Copyable {
    private(set) var sum: SIMD2<UInt64> = .zero
    /// A key shortly before the end of the first long run.
    private(set) var checkpoint: [UInt8]?
    /// What is left to read behind a cached `TombstonePrefix`.
    private(set) var boundsBehindPrefix: KeyBounds?
    private var found: [TombstoneSegment] = []
    private var foundPrefix: TombstonePrefix?
    /// The sum of all closed segments; nil after a live row, or if a tombstone covers the start.
    private var leading: TombstoneSegment? = TombstoneSegment()
    private let readStart: [UInt8]

    private let isReversed: Bool
    private let purge: RowPurge
    /// The known segments ahead of the read, the next one last.
    private var ahead: [TombstoneSegment]
    /// The segment that is being read, its bounds in the direction of the read, and the read's work at its start.
    private var open: TombstoneSegment?
    private var start: ByteWriter = ByteWriter(capacity: 0)
    private var end: ByteWriter = ByteWriter(capacity: 0)
    private var workAtStart: Int = 0
    /// The length of the current run before the open segment.
    private var runWork: Int = 0
    private var isCheckpointFinal: Bool = false
    private var purged: ByteWriter = ByteWriter(capacity: 0)
    private var canonical: ByteWriter = ByteWriter(capacity: 0)

    /// - Parameter purge: has the time of the read and the partition's purge horizon.
    init(_ run: ReplicaRead.Run, of table: TableStore, purge: RowPurge) {
        let prefix = table.tombstoneRuns.prefix(of: run, horizon: purge.graceHorizon)
        let rest = prefix.map { run.bounds(from: run.isReversed ? $0.segment.lower : $0.segment.upper) }
        let known = table.tombstoneRuns.segments(in: rest ?? run.bounds, now: run.now, horizon: purge.graceHorizon)
        readStart = run.isReversed ? run.bounds.upper : run.bounds.lower
        isReversed = run.isReversed
        self.purge = purge
        ahead = run.isReversed ? known : known.reversed()
        boundsBehindPrefix = rest
        if let prefix { resume(behind: prefix) }
    }

    private mutating func resume(behind prefix: TombstonePrefix) {
        leading = prefix.segment
        sum = prefix.segment.digest
        runWork = prefix.segment.work
        checkpoint = prefix.checkpoint
        begin(at: isReversed ? prefix.segment.lower : prefix.segment.upper, work: 0)
    }

    /// Caches what the read has found.
    func save(in table: TableStore) {
        guard !found.isEmpty || foundPrefix != nil else { return }
        for segment in found { table.tombstoneRuns.insert(segment) }
        if let foundPrefix { table.tombstoneRuns.insert(foundPrefix) }
        table.blocks.tombstoneRunLimit.noteGrowth(of: table)
    }

    // MARK: Runs

    /// Jumps over a known run if the read has reached one at `key`, and returns the bound at which the read goes on.
    mutating func jump(at key: ByteView, work: Int) -> [UInt8]? {
        guard let first = ahead.last else { return nil }
        var bound = isReversed ? first.upper : first.lower
        guard bound.withView({ key.compare($0) < 0 }) == isReversed else { return nil }
        end.removeAll()
        end.append(bound)
        // However short the gap between two segments is, it costs a seek.
        close(work: work, workMin: runWork > 0 ? 0 : TombstoneSegment.workMin)
        var lastStart: [UInt8]?
        while let next = ahead.last, bound == (isReversed ? next.upper : next.lower) {
            ahead.removeLast()
            if runWork >= TombstoneSegment.workMax { lastStart = bound }
            sum &+= next.digest
            leading?.append(next)
            runWork += next.work
            bound = isReversed ? next.lower : next.upper
        }
        if let lastStart { noteCheckpoint(at: lastStart) }
        if var segment = leading {
            segment.lower = isReversed ? bound : readStart
            segment.upper = isReversed ? readStart : bound
            foundPrefix = TombstonePrefix(segment: segment, isReversed: isReversed, checkpoint: checkpoint)
        }
        begin(at: bound, work: work)
        return bound
    }

    /// Extends the current run, if there is one, up to and including `key`.
    mutating func extend(through key: ByteView) {
        end.removeAll()
        end.append(key)
        if !isReversed { end.append(UInt8(0)) }
    }

    /// Call it at each live row, and at the end of the read.
    mutating func endRun(work: Int) {
        leading = nil
        guard open != nil else { return }
        close(work: work)
        runWork = 0
        isCheckpointFinal = checkpoint != nil
    }

    private mutating func begin(at bound: [UInt8], work: Int) {
        open = TombstoneSegment()
        workAtStart = work
        start.removeAll()
        start.append(bound)
        end.removeAll()
        end.append(bound)
    }

    private mutating func close(work: Int, workMin: Int = TombstoneSegment.workMin) {
        guard var segment = open.take() else { return }
        sum &+= segment.digest
        segment.work = work - workAtStart
        runWork += segment.work
        leading?.append(segment)
        guard segment.work >= workMin, !start.view.equals(end.view) else { return }
        segment.lower = isReversed ? end.array : start.array
        segment.upper = isReversed ? start.array : end.array
        found.append(segment)
    }

    /// - Parameter bound: the key of an entry, or that key and a zero byte.
    private mutating func noteCheckpoint(at bound: [UInt8]) {
        if !isCheckpointFinal { checkpoint = bound.last == 0 ? Array(bound.dropLast()) : bound }
    }

    // MARK: Entries

    /// Adds a range marker, or a row that is not live.
    mutating func add(_ key: ByteView, _ value: ByteView, work: Int) throws(MalformedBytes) {
        if open == nil {
            begin(at: [], work: work)
            start.append(key)
            if isReversed { start.append(UInt8(0)) }
        }
        canonical.removeAll()
        if value[0] & EntryHeader.marker != 0 { encode(try RangeMarker(value)) } else { try encode(row: value) }
        let hash = hash(key)
        open?.digest &+= hash
        extend(through: key)
        guard work - workAtStart >= TombstoneSegment.workMax else { return }
        let bound = end.array
        close(work: work)
        noteCheckpoint(at: bound)
        begin(at: bound, work: work)
    }

    /// Adds the tombstones that cover the start of the read.
    mutating func addAtStart(partition: Deletion?, range: Deletion?) {
        guard partition != nil || range != nil else { return }
        leading = nil
        canonical.removeAll()
        encode(RangeMarker(before: partition, after: range))
        sum &+= hash(.empty)
    }

    private func hash(_ key: ByteView) -> SIMD2<UInt64> {
        var hash: (UInt64, UInt64) = (0, 0)
        if canonical.count > 0 { ReplicaRead.note(key, canonical.view, in: &hash) }
        return SIMD2(hash.0, hash.1)
    }

    /// Encodes a marker as a forward read sees it, so that a segment serves both directions.
    private mutating func encode(_ marker: RangeMarker) {
        let before = kept(isReversed ? marker.after : marker.before)
        let after = kept(isReversed ? marker.before : marker.after)
        if before != after { RangeMarker(before: before, after: after).append(to: &canonical) }
    }

    private mutating func kept(_ deletion: Deletion?) -> Deletion? {
        guard let deletion else { return nil }
        open?.note(deletion.localTime, horizon: purge.graceHorizon)
        return purge.canDrop(deletion, olderThan: .max) ? nil : deletion
    }

    private mutating func encode(row value: ByteView) throws(MalformedBytes) {
        if RowFragment.isPlainDeletion(value) {
            var reader = ByteReader(value.dropFirst(1))
            // It is in its canonical form already.
            if kept(try Deletion(from: &reader)) != nil { canonical.append(value) }
            return
        }
        let fragment = try RowFragment(value)
        // The cells of a view's dead row hide nothing, and may have yet to expire.
        let row = fragment.isStrict ? value.prefix(value.count - fragment.cells.count) : value
        try open?.note(row, horizon: purge.graceHorizon)
        purged.removeAll()
        try purge.purge(row, olderThan: .max, into: &purged)
        if !RowMerge.isEmpty(purged.view) { _ = try ReplicaRead.appendCanonical(purged.view, now: purge.now, to: &canonical) }
    }
}
