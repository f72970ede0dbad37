// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Synchronization
public import TholosClient

/// A near cache: it keeps the results of reads by key in this process, and a change stream removes those that change.
///
/// A read has every write that was acknowledged more than `maxStaleness` before it began, and every write of its own session.
/// While the stream cannot prove that, reads go to the server. Absent keys are cached too, and concurrent misses share one read.
/// The cache stops when it is released or its session is closed.
public final class TholosCache<Element: Decodable & Sendable>: Sendable {
    private let core: CacheCore<Element>
    private let follower: Task<Void, Never>

    /// `describe` is called after each stream has opened, and so after each change of the schema.
    init(
        _ table: OwnWrites.Table,
        in session: TholosSession,
        capacity: Int,
        maxStaleness: Duration,
        describe: @escaping @Sendable () async throws(TholosError) -> CacheSource<Element>
    ) async throws(TholosError) {
        guard capacity > 0 else { throw TholosError(.invalidArgument, "capacity: expected 1 byte or more, got \(capacity)") }
        guard maxStaleness >= .milliseconds(100) else {
            throw TholosError(.invalidArgument, "maxStaleness: expected 0.1 seconds or more, got \(maxStaleness)")
        }
        let core = CacheCore(table, session, capacity: capacity, maxStaleness: maxStaleness, describe: describe)
        let opened = Promise<Void>()
        self.core = core
        follower = Task { await core.follow(opened) }
        try await opened.value()
    }

    deinit { follower.cancel() }

    /// The document with this `_id`, or the row with these values of its primary key's columns; nil if there is none.
    public func value(for key: any Encodable...) async throws(TholosError) -> Element? {
        try await core.value(for: key.map { (part) throws(TholosError) in try CodedValue(encoding: part) })
    }

    /// What it has done since it was made.
    public var statistics: TholosCacheStatistics { core.state.withLock { $0.cache.statistics } }
}

/// The counters of a near cache. Each read counts in one of the first four.
public struct TholosCacheStatistics: Sendable, Equatable {
    /// Reads that were answered from memory.
    public internal(set) var hits: Int = 0
    /// Reads that went to the server, to be cached.
    public internal(set) var misses: Int = 0
    /// Reads that waited for the result of another miss.
    public internal(set) var sharedMisses: Int = 0
    /// Reads that went to the server because the stream was down or behind.
    public internal(set) var bypasses: Int = 0
    /// The estimated memory of the entries now.
    public internal(set) var bytes: Int = 0
}

/// How the keys of a collection or table are named and read.
struct CacheSource<Element: Sendable>: Sendable {
    let locate: @Sendable ([CodedValue]) throws(TholosError) -> CacheKey
    /// Reads from a majority.
    let read: @Sendable ([CodedValue]) async throws(TholosError) -> CacheEntry<Element>
}

/// The part of a cache that its tasks hold, so that releasing the `TholosCache` can end them.
private final class CacheCore<Element: Sendable>: Sendable {
    /// The source is nil only until the first stream has opened.
    let state: Mutex<(cache: CacheState<Element>, source: CacheSource<Element>?)>
    private let table: OwnWrites.Table
    private let session: TholosSession
    private let ownWrites: OwnWrites.Times
    private let describe: @Sendable () async throws(TholosError) -> CacheSource<Element>
    /// How long the server holds a request for events. Progress can be two of these old, and needs time to travel.
    private let wait: Duration

    init(
        _ table: OwnWrites.Table,
        _ session: TholosSession,
        capacity: Int,
        maxStaleness: Duration,
        describe: @escaping @Sendable () async throws(TholosError) -> CacheSource<Element>
    ) {
        self.table = table
        self.session = session
        self.describe = describe
        state = Mutex((CacheState(capacity: capacity, maxStaleness: maxStaleness), nil))
        ownWrites = session.ownWrites.times(of: table)
        wait = min(maxStaleness / 4, .seconds(1))
    }

    func value(for key: [CodedValue]) async throws(TholosError) -> Element? {
        guard let source = state.withLock({ $0.source }) else { throw .closed }
        let located = try source.locate(key)
        let ownWrite = ownWrites.lastWrite(to: located.partition)
        let now = Instant.now
        switch state.withLock({ $0.cache.decide(located.id, ownWrite: ownWrite, now: now) }) {
        case .hit(let element): return element
        case .bypass: return try await source.read(key).element
        case .join(let read):
            let entry = try await read.value()
            return entry.isLive(at: now) ? entry.element : try await source.read(key).element
        case .start(let read):
            // In a task of its own, so that cancelling this one does not fail those that share the read.
            Task { await load(key, of: located.id, from: source, into: read) }
            return try await read.value().element
        }
    }

    private func load(
        _ key: [CodedValue],
        of id: [UInt8],
        from source: CacheSource<Element>,
        into read: CacheState<Element>.Read
    ) async {
        let result: Result<CacheEntry<Element>, TholosError>
        do { result = .success(try await source.read(key)) } catch { result = .failure(error) }
        state.withLock { $0.cache.finish(read, of: id, with: try? result.get()) }
        read.complete(result)
    }

    /// Follows one stream after the other, until it is cancelled or the session is closed. It gives up if the first cannot be opened.
    ///
    /// It starts empty each time and never resumes: a node that has crashed may have lost a write that a read had seen.
    func follow(_ opened: Promise<Void>) async {
        while true {
            var failure: TholosError?
            do { try await followOneStream(opened) } catch { failure = error }
            state.withLock { $0.cache.reset(streamOpenedAt: nil) }
            guard let failure else { continue }
            if opened.complete(.failure(failure)) || failure.reason == .closed { return }
            do { try await pause(for: failure.isTransient ? .milliseconds(100) : .seconds(5)) } catch { return }
        }
    }

    /// Returns at an event of the whole collection or table.
    private func followOneStream(_ opened: Promise<Void>) async throws(TholosError) {
        let start = Instant.now
        let options: Document = ["showProgress": true, "showExpandedEvents": true]
        let cursor = try await session.openChanges(of: table, options: options, stages: [["$project": ["documentKey": 1]]])
        let source = try await describe()
        state.withLock { state in
            state.source = source
            state.cache.reset(streamOpenedAt: start)
        }
        opened.complete(.success(()))
        while true {
            let sent = Instant.now
            guard try await cursor.advance(wait: wait) else { return }
            var ids: [[UInt8]] = []
            while let event = cursor.take() {
                guard let id = event["documentKey"]?.asDocument?["_id"] else { return }
                ids.append(OrderedKey.encode(id))
            }
            // The server counts from the request's arrival, which is no earlier than `sent`. So the clocks need not agree.
            let progress = cursor.details["progressMicros"]?.asExactInt64.map { min(sent + .microseconds($0), .now) }
            state.withLock { $0.cache.apply(changed: ids, currentAsOf: progress) }
        }
    }
}

extension CodedValue {
    /// About the bytes that a Swift value made of it takes.
    var size: Int {
        switch shape {
        case .scalar(.string(let text)), .number(let text): 48 + text.utf8.count
        case .scalar(.data(let data)): 64 + data.count
        case .scalar, .absent: 16
        case .list(let values): values.reduce(48) { $0 + $1.size }
        case .fields(let fields): fields.reduce(48) { $0 + $1.name.utf8.count + $1.value.size }
        case .map(let entries): entries.reduce(96) { $0 + $1.key.size + $1.value.size }
        case .other: (origin as? Value).map { (["": $0] as Document).size } ?? 16
        }
    }
}
