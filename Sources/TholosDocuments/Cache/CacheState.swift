// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import TholosClient

/// How a cache, a change event and a write name the same document or row.
struct CacheKey {
    /// The `_id` in a form in which equal values have equal bytes.
    let id: [UInt8]
    /// What `OwnWrites` knows it by.
    let partition: Int

    /// Without a `partition`, the document is one of its own.
    init(id: Value, partition: Int? = nil) {
        self.id = OrderedKey.encode(id)
        self.partition = partition ?? self.id.hashValue
    }
}

/// The result of a read by key.
struct CacheEntry<Element: Sendable>: Sendable {
    /// Nil if the key is absent.
    let element: Element?
    let size: Int
    /// From then on, a TTL may have changed it.
    var expiry: Instant?

    func isLive(at time: Instant) -> Bool { expiry.map { time < $0 } ?? true }
}

/// Decides what a near cache may answer. It has no clock and does no I/O.
///
/// An entry holds every write that was acknowledged before its read began, or before `currentAsOf`, whichever is later.
/// That is because an event comes only after a majority has its write. So a write that a quorum read has missed has its event
/// after the read began, and that event removes the entry, or else the read's right to store one.
struct CacheState<Element: Sendable> {
    /// A read that concurrent misses share.
    typealias Read = Promise<CacheEntry<Element>>

    enum Decision {
        case hit(Element?)
        case join(Read)
        /// The caller starts this read, and reports its end to `finish`.
        case start(Read)
        /// The caller reads from the server, and nothing is stored.
        case bypass
    }

    private let maxStaleness: Duration
    private var entries: BoundedCache<(entry: CacheEntry<Element>, start: Instant)>
    private var reads: [[UInt8]: (read: Read, start: Instant)] = [:]
    /// The events of all writes that were acknowledged before this time have been applied. Nil without a stream.
    private var currentAsOf: Instant?
    private var counts: TholosCacheStatistics = TholosCacheStatistics()

    init(capacity: Int, maxStaleness: Duration) {
        self.maxStaleness = maxStaleness
        entries = BoundedCache(capacity: capacity)
    }

    var statistics: TholosCacheStatistics {
        var statistics = counts
        statistics.bytes = entries.size
        return statistics
    }

    /// `ownWrite` is when the session's last write that may concern the key has ended.
    mutating func decide(_ id: [UInt8], ownWrite: Instant, now: Instant) -> Decision {
        guard let currentAsOf, currentAsOf.duration(to: now) <= maxStaleness else {
            counts.bypasses += 1
            return .bypass
        }
        if let (entry, start) = entries.value(for: id), max(start, currentAsOf) > ownWrite, entry.isLive(at: now) {
            counts.hits += 1
            return .hit(entry.element)
        }
        if let (read, start) = reads[id], max(start, currentAsOf) > ownWrite {
            counts.sharedMisses += 1
            return .join(read)
        }
        counts.misses += 1
        let read = Read()
        reads[id] = (read, now)
        return .start(read)
    }

    /// Stores the result of a read, unless it was overtaken. `entry` is nil if it has failed.
    mutating func finish(_ read: Read, of id: [UInt8], with entry: CacheEntry<Element>?) {
        guard let (wanted, start) = reads[id], wanted === read else { return }
        reads[id] = nil
        if let entry { entries.insert((entry, start), size: entry.size, for: id) }
    }

    /// Applies a batch of events, and the time up to which the stream is complete after it, if that is known.
    mutating func apply(changed ids: [[UInt8]], currentAsOf time: Instant?) {
        for id in ids {
            entries.remove(id)
            reads[id] = nil
        }
        if let time { currentAsOf = currentAsOf.map { max($0, time) } }
    }

    /// Forgets everything, for a new stream that was asked for at `time`, or for none.
    mutating func reset(streamOpenedAt time: Instant?) {
        entries.removeAll()
        reads = [:]
        currentAsOf = time
    }
}
