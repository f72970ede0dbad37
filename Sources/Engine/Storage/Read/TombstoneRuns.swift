// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import Model

/// A key range of one partition without live rows, and the digest of its tombstones and expired rows.
struct TombstoneSegment {
    /// A shorter run is cheaper to read than to jump over, in units of `ReadCost.work`.
    static let workMin: Int = 16
    /// A new segment ends at this length, so that a write into it invalidates little.
    static let workMax: Int = 128

    var lower: [UInt8] = []
    var upper: [UInt8] = []
    var work: Int = 0
    /// The sum of the entries' hashes, which does not depend on where a replica divides a run.
    var digest: SIMD2<UInt64> = .zero
    /// The digest leaves out purgeable tombstones, so it holds only for purge horizons between these two times.
    private var latestPurged: Int64 = .min
    private var earliestKept: Int64 = .max
    /// An earlier read may find live rows here.
    private var latestExpiry: Int64 = .min

    /// Notes the time of a deletion or an expiry, in seconds since 1970.
    mutating func note(_ time: Int64, horizon: Int64) {
        if time < horizon { latestPurged = max(latestPurged, time) } else { earliestKept = min(earliestKept, time) }
    }

    mutating func note(_ row: ByteView, horizon: Int64) throws(MalformedBytes) {
        var fragment = try RowFragment(row)
        if let deletion = fragment.deletion { note(deletion.localTime, horizon: horizon) }
        if let liveness = fragment.liveness {
            note(liveness.expiry, horizon: horizon)
            if !liveness.isTakenBack { latestExpiry = max(latestExpiry, liveness.expiry) }
        }
        while let cell = try fragment.nextCell() {
            note(cell.localTime, horizon: horizon)
            if cell.flags.hasValue { latestExpiry = max(latestExpiry, cell.localTime) }
        }
    }

    func isValid(now: Int64, horizon: Int64) -> Bool {
        now >= latestExpiry && horizon <= earliestKept && (latestPurged == .min || horizon > latestPurged)
    }

    fileprivate var byteCount: Int { 192 + lower.count + upper.count }

    fileprivate func overlaps(_ first: ByteView, through last: ByteView) -> Bool {
        upper.withView { first.compare($0) < 0 } && lower.withView { last.compare($0) >= 0 }
    }

    mutating func append(_ next: TombstoneSegment) {
        upper = next.upper
        work += next.work
        digest &+= next.digest
        latestPurged = max(latestPurged, next.latestPurged)
        earliestKept = min(earliestKept, next.earliestKept)
        latestExpiry = max(latestExpiry, next.latestExpiry)
    }
}

/// All that a read has hashed up to its last jump before a live row. Another read with the same start begins there.
struct TombstonePrefix {
    let segment: TombstoneSegment
    let isReversed: Bool
    let checkpoint: [UInt8]?
}

/// Caches the digests of long runs of tombstones of one table on one shard, such as those before the head of a queue.
///
/// A segment describes the merge of all sources, so it outlasts flushes and compactions. A write into it removes it.
struct TombstoneRuns {
    private struct Partition {
        /// Disjoint, and in key order.
        var segments: [TombstoneSegment] = []
        var prefix: TombstonePrefix?
        var deadRange: DeadRange?
        var lastUse: Int = 0
        var byteCount: Int = 0

        mutating func invalidate(_ key: ByteView, _ value: ByteView) {
            guard value[0] & EntryHeader.partitionDeletion == 0 else {
                prefix = nil
                return segments.removeAll()
            }
            let isRow = value[0] & EntryHeader.marker == 0
            let last = isRow ? key : (try? RangeDeletion(start: key, value: value).end) ?? key
            segments.removeAll { $0.overlaps(key, through: last) }
            if prefix?.segment.overlaps(key, through: last) == true { prefix = nil }
            if isRow, !SSTableCursor.isDeletedRow(value, at: nil) { deadRange?.exclude(key) }
        }
    }

    private static let segmentsMax: Int = 24

    /// By token. Segments have whole keys, so partitions may share one.
    private var partitions: [UInt64: Partition] = [:]
    private var useCount: Int = 0
    fileprivate var byteCount: Int = 0

    var isEmpty: Bool { byteCount == 0 }

    mutating func removeAll() { self = TombstoneRuns() }

    /// The valid segments that lie wholly within some bounds of one partition, in key order.
    mutating func segments(in bounds: KeyBounds, now: Int64, horizon: Int64) -> [TombstoneSegment] {
        guard let index = use(bounds.lower) else { return [] }
        let all = partitions.values[index].segments
        let start = all.prefixCount { $0.lower.sortsBefore(bounds.lower) }
        let end = all.prefixCount { !bounds.upper.sortsBefore($0.upper) }
        return all[start..<max(start, end)].filter { $0.isValid(now: now, horizon: horizon) }
    }

    /// The valid prefix that begins where a read does, and ends within it.
    mutating func prefix(of run: ReplicaRead.Run, horizon: Int64) -> TombstonePrefix? {
        guard let index = use(run.bounds.lower), let prefix = partitions.values[index].prefix, prefix.isReversed == run.isReversed,
            prefix.segment.isValid(now: run.now, horizon: horizon),
            run.isReversed ? prefix.segment.upper == run.bounds.upper : prefix.segment.lower == run.bounds.lower,
            !prefix.segment.lower.sortsBefore(run.bounds.lower), !run.bounds.upper.sortsBefore(prefix.segment.upper)
        else { return nil }
        return prefix
    }

    /// That of the key's token.
    mutating func deadRange(near key: [UInt8]) -> DeadRange? {
        guard let index = use(key) else { return nil }
        return partitions.values[index].deadRange
    }

    private mutating func use(_ key: [UInt8]) -> [UInt64: Partition].Index? {
        guard byteCount > 0, let index = partitions.index(forKey: key.withView { $0.leadingWord() }) else { return nil }
        useCount += 1
        partitions.values[index].lastUse = useCount
        return index
    }

    /// Adds a segment in place of those that it overlaps.
    mutating func insert(_ segment: TombstoneSegment) {
        change(at: segment.lower) { partition in
            let start = partition.segments.prefixCount { !segment.lower.sortsBefore($0.upper) }
            let end = partition.segments.prefixCount { $0.lower.sortsBefore(segment.upper) }
            partition.segments.replaceSubrange(start..<end, with: [segment])
            if partition.segments.count > Self.segmentsMax { Self.shorten(&partition.segments) }
        }
    }

    mutating func insert(_ prefix: TombstonePrefix) { change(at: prefix.segment.lower) { $0.prefix = prefix } }

    mutating func insert(_ range: DeadRange) {
        change(at: range.lower) { partition in
            if let old = exchange(&partition.deadRange, with: range) { partition.deadRange?.join(old) }
        }
    }

    private mutating func change(at key: [UInt8], _ body: (inout Partition) -> Void) {
        let token = key.withView { $0.leadingWord() }
        var partition = partitions.removeValue(forKey: token) ?? Partition()
        body(&partition)
        useCount += 1
        partition.lastUse = useCount
        byteCount -= partition.byteCount
        partition.byteCount = partition.segments.reduce(384) { $0 + $1.byteCount }
        if let prefix = partition.prefix { partition.byteCount += prefix.segment.byteCount + (prefix.checkpoint?.count ?? 0) }
        if let range = partition.deadRange { partition.byteCount += 96 + range.lower.count + range.upper.count }
        byteCount += partition.byteCount
        partitions[token] = partition
    }

    /// Removes the segments that an entry of a mutation may change.
    @inline(__always)
    mutating func noteWrite(_ key: ByteView, _ value: ByteView) {
        if byteCount > 0 { invalidate(key, value) }
    }

    private mutating func invalidate(_ key: ByteView, _ value: ByteView) {
        guard !value.isEmpty, let index = partitions.index(forKey: key.leadingWord()) else { return }
        partitions.values[index].invalidate(key, value)
    }

    /// Joins the shortest two neighbours, or else removes the shortest segment. Those at the ends change most, and stay short.
    private static func shorten(_ segments: inout [TombstoneSegment]) {
        let pairs = (2..<segments.count - 3).filter { segments[$0].upper == segments[$0 + 1].lower }
        let lengths = segments.map(\.work)
        func length(ofPair index: Int) -> Int { lengths[index] + lengths[index + 1] }
        if let index = pairs.min(by: { length(ofPair: $0) < length(ofPair: $1) }) {
            let next = segments.remove(at: index + 1)
            segments[index].append(next)
        } else if let index = lengths.indices.min(by: { lengths[$0] < lengths[$1] }) {
            segments.remove(at: index)
        }
    }

    fileprivate mutating func evictOlderHalf() {
        let median = partitions.values.map(\.lastUse).sorted()[partitions.count / 2]
        partitions = partitions.filter { $0.value.lastUse > median }
        byteCount = partitions.values.reduce(0) { $0 + $1.byteCount }
    }
}

/// Limits the memory that the `TombstoneRuns` of all tables of a shard take together.
struct TombstoneRunLimit {
    private struct Member {
        weak var table: TableStore?

        var byteCount: Int { table?.tombstoneRuns.byteCount ?? 0 }
    }

    var bytesMax: Int = 4 << 20
    private var members: [Member] = []

    var byteCount: Int { members.reduce(0) { $0 + $1.byteCount } }

    /// Shrinks the largest caches, after a table's has grown.
    mutating func noteGrowth(of table: TableStore) {
        members.removeAll { $0.table === table || $0.byteCount == 0 }
        members.append(Member(table: table))
        while byteCount > bytesMax {
            let largest = members.max { $0.byteCount < $1.byteCount }
            largest?.table?.tombstoneRuns.evictOlderHalf()
        }
    }
}

extension [UInt8] {
    func sortsBefore(_ other: [UInt8]) -> Bool { withView { key in other.withView { key.compare($0) < 0 } } }
}
